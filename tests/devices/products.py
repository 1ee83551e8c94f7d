#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Matrix products with a device, through the commands and the Python package. The oracle is a loop in NumPy."""

import functools
import ctypes
import json
import os
import re
import sys
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
from numpy.typing import NDArray

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "serve"))
from service import Service, e2e, main  # noqa: E402

Array = NDArray[Any]
GPU = ("--device", "gpu")
HERE = ("--standalone", 0, "--threads", 2)
PRODUCT = ("matmul", "a.npy", "b.npy", "-o", "c.npy", "--json")
IS_REAL_CARD = os.environ.get("GRADWIRE_REAL_CARD") == "1"
LONG_INNER, ITS_RANGE = 20_000, 6_672  # The shape decides the inner ranges. These are for 20 x 30 results.
random = np.random.default_rng(5)


def numbers(*shape: int, dtype: str = "f4") -> Array:
    """Their products are exact, so NumPy needs no fused multiply-add. Their sums are rounded."""
    bits = 11 if dtype == "f4" else 25
    return np.ldexp(random.integers(-(2**bits), 2**bits, shape), random.integers(-8, 8, shape)).astype(dtype)


def chained(a: Array, b: Array) -> Array:
    total = None
    for first in range(0, a.shape[-1], 256):
        chain = np.zeros((), a.dtype)
        for term in range(first, min(first + 256, a.shape[-1])):
            chain = chain + a[..., :, term, None] * b[..., None, term, :]
        total = chain if total is None else total + chain
    assert total is not None
    return total


def ordered(a: Array, b: Array, inner_range: int | None = None) -> Array:
    step = inner_range or a.shape[-1]
    ranges = [chained(a[..., at : at + step], b[..., at : at + step, :]) for at in range(0, a.shape[-1], step)]
    return np.asarray(sum(part.astype("f8") for part in ranges), a.dtype)


def same(actual: Array, expected: Array) -> None:
    assert (actual.dtype, actual.shape) == (expected.dtype, expected.shape), (actual.dtype, actual.shape)
    assert actual.tobytes() == expected.tobytes(), f"{np.sum(actual != expected)} elements differ"


def card(**settings: int) -> dict[str, str]:
    """Returns the environment for a stand-in with these faults. Each place adds its own state directory."""
    inherited = {name: value for name, value in os.environ.items() if name != "XDG_STATE_HOME"}
    return {**inherited, **{f"STAND_IN_{name.upper()}": str(value) for name, value in settings.items()}}


class Product(e2e.Place):  # type: ignore[misc, name-defined]
    def __init__(self, m: int, k: int, n: int, dtype: str = "f4") -> None:
        super().__init__(1, 1)
        self.a, self.b = numbers(m, k, dtype=dtype), numbers(k, n, dtype=dtype)
        np.save(self.path / "a.npy", self.a)
        np.save(self.path / "b.npy", self.b)

    def result(self, process: Any) -> tuple[dict[str, Any], str, bytes]:
        """Checks some rows of an ordered result, and returns the summary, the log and the file."""
        out, log = e2e.finish(process, within=240)
        summary, path = json.loads(out), self.path / "c.npy"
        assert summary["arithmetic"] == "ordered", (summary, log)
        same(np.load(path)[::37], ordered(self.a[::37], self.b, summary["inner_range"]))
        content = path.read_bytes()
        path.unlink()
        return summary, log, content

    def listen(self, nodes: int, *words: object) -> tuple[Any, int]:
        port = e2e.free_port()
        run = self.coordinator(*PRODUCT, "--nodes", nodes, "--listen", f"127.0.0.1:{port}", *words)
        e2e.wait_for(run, "0/|waiting|listening")
        return run, port

    def recorded_tiles(self) -> int:
        """The journal has a head of 64 bytes, and 24 for each tile."""
        journal = self.path / "c.npy.partial/matmul.journal"
        return max(0, journal.stat().st_size - 64) // 24 if journal.exists() else 0


def command() -> None:
    with Product(140, 600, 150) as place:
        summary = place.result(place.coordinator(*PRODUCT, *HERE, *GPU))[0]
        assert summary["device"].startswith("gpu:"), summary
        assert ", ordered sums" in e2e.finish(place.coordinator(*PRODUCT[:-1], *HERE, *GPU))[0]
        summary = json.loads(e2e.finish(place.coordinator(*PRODUCT, *HERE, "--device", "cpu"))[0])
        assert (summary["arithmetic"], summary["device"]) == ("blas", "cpu"), summary
    with Product(260, 600, 270, "f8") as place:
        summary, log, _ = place.result(place.coordinator(*PRODUCT, "--standalone", 1, "--threads", 1, "--check", *GPU))
        assert (summary["device"], summary["nodes_wrong"]) == ("nodes", 0), summary


def opencl() -> None:
    with Product(300, 1100, 280) as place:
        summary, log, content = place.result(place.coordinator(*PRODUCT, *HERE, "--device", "opencl"))
        assert summary["device"].startswith("opencl") and "instead of" not in log, log
        run, port = place.listen(1)
        node = place.node(port, "--device", "opencl", "--threads", 2)
        assert place.result(run)[2] == content
        assert "instead of" not in e2e.finish(node)[1]


def spent_on_opening(setting: str) -> int:
    """Returns the fewest launches or allocations with which the card passes its proof."""
    with Product(1, 1, 1) as place:
        runs = (place.coordinator(*PRODUCT, *HERE, *GPU, env=card(**{setting: count})) for count in range(100))
        return next(count for count, run in enumerate(runs) if run.wait() == 0)


def failing_cards() -> None:
    """The card is lost or full at various points. The result keeps its bytes."""
    lost = card(lost_after_launches=spent_on_opening("lost_after_launches") + 1)
    full = card(full_after=spent_on_opening("full_after") + 4)
    with Product(300, 1100, 280) as place:  # Each tile has two slices, so the first launch leaves a sum there.
        content = place.result(place.coordinator(*PRODUCT, *HERE, *GPU))[2]
        for faults in (lost, full, card(memory_mib=2)):
            _, log, again = place.result(place.coordinator(*PRODUCT, *HERE, *GPU, env=faults))
            assert again == content and log.count("computing on the CPU instead of gpu:0") == 1, log
            run, port = place.listen(1)
            node = place.node(port, *GPU, env=faults)
            assert place.result(run)[2] == content
            log = e2e.finish(node)[1]
            assert "computing on the CPU instead of gpu:0" in log, log
            assert faults is not lost or "failed with unfinished tiles" in log, log


def resume() -> None:
    """A product keeps the arithmetic with which it began, even if only a node had the card."""
    with Product(1100, 700, 1100) as place:
        content = place.result(place.coordinator(*PRODUCT, *HERE, *GPU))[2]
        for first, second, arithmetic in (("gpu", "cpu", "ordered"), ("cpu", "gpu", "blas")):
            run, port = place.listen(1)
            node = place.node(port, "--device", first, "--rate-limit", "8mbit")
            e2e.wait_until(place.recorded_tiles, "a recorded tile", within=60)
            run.kill()
            node.kill()
            run.wait()
            summary = json.loads(e2e.finish(place.coordinator(*PRODUCT, *HERE, "--device", second))[0])
            assert summary["arithmetic"] == arithmetic and 0 < summary["blocks_resumed"] < summary["blocks"], summary
            assert ((place.path / "c.npy").read_bytes() == content) == (arithmetic == "ordered")


def node_counts() -> None:
    """A node's card gets slices of 1,024 terms, and each panel and tile crosses the bus once."""

    def counts(place: Product) -> tuple[Array, int]:
        run, port = place.listen(1)
        node = place.node(port, *GPU, env=card(counts=1))
        tiles = json.loads(e2e.finish(run)[0])["blocks"]
        found = re.search(r"launches=(\d+) copies=(\d+) copied_bytes=(\d+)", e2e.finish(node)[1])
        assert found
        return np.array(found.groups(), int), tiles

    with Product(1, 1, 1) as place:
        opening = counts(place)[0]
    with Product(512, 2048, 512) as place:
        total, tiles = counts(place)
        launches, copies, copied_bytes = total - opening
        # C has 2 x 2 tiles for each of two inner ranges, and A and B have four panels each.
        assert (tiles, launches, copies) == (8, 8, 4 + 4 + tiles), (tiles, launches, copies)
        assert copied_bytes == place.a.nbytes + place.b.nbytes + 2 * 512 * 512 * 4, copied_bytes


def counted(call: Callable[[], object]) -> dict[str, int]:
    """Returns what the call costs in this process, with a card that takes no time."""
    driver = ctypes.CDLL("libcuda.so.1")
    driver.stand_in_counts.restype = ctypes.c_char_p
    driver.stand_in_take_no_time(True)
    before = counts_in(driver.stand_in_counts().decode())
    call()
    return {name: count - before[name] for name, count in counts_in(driver.stand_in_counts().decode()).items()}


def counts_in(text: str) -> dict[str, int]:
    line = re.search(r"launches=.*", text)
    assert line, text
    return {name: int(count) for name, count in re.findall(r"(\w+)=(\d+)", line[0])}


def own_tiles() -> None:
    """The card's tiles end within these matrices, and its launches within the inner ranges of the last two."""
    import gradwire

    warnings.simplefilter("error")
    a, b = numbers(2100, 9), numbers(9, 2060)
    same(gradwire.matmul(a, b, device="gpu"), ordered(a, b))
    same(gradwire.matmul(a, a.T, device="gpu"), ordered(a, a.T))
    matrix = np.tile(numbers(2200, 41, dtype="f8"), 100)
    x, y = numbers(2, 2200, dtype="f8"), numbers(4100, 1, dtype="f8")
    same(gradwire.matmul(x, matrix, device="gpu"), np.tile(ordered(x, matrix[:, :41], 448), 100))
    same(gradwire.matmul(matrix, y, device="gpu")[::50], ordered(matrix[::50], y, 464))


def small_card() -> None:
    """The usual tiles of a card would not fit its budget of 16 MiB, which would give a warning."""
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])  # Each thread needs room for a tile of the CPU's size.
    os.environ["STAND_IN_MEMORY_MIB"] = "32"
    import gradwire

    warnings.simplefilter("error")
    a, b = numbers(2048, 9), numbers(9, 1040)
    same(gradwire.matmul(a, b, device="gpu"), ordered(a, b))
    x, matrix = numbers(1, 250), np.tile(numbers(250, 100), 100)
    same(gradwire.matmul(x, matrix, device="gpu"), np.tile(ordered(x, matrix[:, :100]), 100))
    with e2e.Place(1, 1) as place:
        with_card = Service(place, *GPU)
        with gradwire.Cluster(with_card.socket) as cluster:
            same(cluster.matmul(a, b), ordered(a, b))
        assert "on the CPU" not in with_card.stop()


def little_memory() -> None:
    """A launch's panels pass through the host's memory, so a limit on that shortens the launches."""
    with Product(300, 8192, 300) as place:
        results = [
            place.result(place.start(*limit, e2e.COORDINATOR, *PRODUCT, *HERE, *GPU, env=card(counts=1)))
            for limit in ((), ("prlimit", f"--data={700 << 20}"))
        ]
    ample, little = (counts_in(log)["launches"] for _, log, _ in results)
    assert little > ample and results[0][2] == results[1][2], (ample, little)


def local_counts() -> None:
    """A launch fills the card, and a thread waits once for its tile, and once for each panel that it shares."""
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])  # A further thread would grow its buffer, which waits too.
    import gradwire

    warnings.simplefilter("error")
    matrix = np.zeros((4096, 4096), "f4")
    a, b = (matrix.ravel()[at : at + 4000 * 4000].reshape(4000, 4000) for at in (0, 1))
    gradwire.matmul(a[:1, :1], b[:1, :1], device="gpu")
    _, counts = (counted(lambda: gradwire.matmul(a, b, device="gpu")) for _ in range(2))
    assert (counts["launches"], counts["waits"], counts["copied_bytes"]) == (4, 8, 3 * a.nbytes), counts

    def serve(calls: int) -> dict[str, int]:
        with mock.patch.dict(os.environ, card(counts=1, instant_after=opening)), e2e.Place(1, 1) as place:
            with_card = Service(place, *GPU)
            with gradwire.Cluster(with_card.socket) as cluster:
                cached = cluster.cache(matrix)
                for _ in range(calls):
                    cluster.matmul(matrix[0], cached)
            return counts_in(with_card.stop())

    opening = spent_on_opening("lost_after_launches")
    first, both = serve(1), serve(2)
    assert [both[name] - first[name] for name in ("launches", "waits", "copies")] == [1, 1, 2], (first, both)


def killed_node() -> None:
    """One node with a card and two without, at 5 % loss."""
    with Product(1100, 700, 1100) as place:
        contents = []
        for is_killed in (False, True):
            run, port = place.listen(3, "--impair", "loss=5%")
            with_card = place.node(port, "--name", "card", *GPU, "--rate-limit", "16mbit")
            for _ in range(2):
                place.node(port, "--device", "cpu", "--rate-limit", "4mbit")
            if is_killed:
                e2e.wait_until(lambda: place.recorded_tiles() >= 4, "some recorded tiles", within=60)
                with_card.kill()
            summary, log, content = place.result(run)
            assert not is_killed or ("node=card" in log and summary["blocks_again"] > 0), (summary, log)
            contents.append(content)
        assert contents[0] == contents[1]


def automatic() -> None:
    """Under `auto`, a node starts its card only for a long product."""
    with Product(300, 600, 300) as place:
        run, port = place.listen(1)
        node = place.node(port, "--device", "auto")
        assert json.loads(e2e.finish(run)[0])["arithmetic"] == "blas"
        assert 'device="cpu"' in e2e.finish(node)[1]
        for name, shape in (("a.npy", (1500, 500_000)), ("b.npy", (500_000, 1500))):
            np.lib.format.open_memmap(place.path / name, "w+", "i1", shape)  # The file is one hole.
        run, port = place.listen(2)  # The second node never comes.
        e2e.wait_for(place.node(port, "--device", "auto"), 'joined .* device="gpu:', within=60)


def array_cases() -> Iterator[tuple[Array, Array, Array]]:
    for dtype in ("f4", "f8"):
        a, b = numbers(130, 300, dtype=dtype), numbers(300, 133, dtype=dtype)
        yield a, b, ordered(a, b)
        yield np.asfortranarray(a), b[:, ::2], ordered(a, b[:, ::2])
        yield a, a.T, ordered(a, a.T)
        yield a[0], b, ordered(a[:1], b)[0]
        yield a, b[:, 0], ordered(a, b[:, :1])[:, 0]
        a, b = numbers(3, 5, 270, dtype=dtype), numbers(3, 270, 4, dtype=dtype)
        for left, right in ((a, b), (a, b[0]), (a[0], b)):
            yield left, right, ordered(left, right)
        a, b = numbers(20, LONG_INNER, dtype=dtype), numbers(LONG_INNER, 30, dtype=dtype)
        yield a, b, ordered(a, b, ITS_RANGE)


def arrays() -> None:
    import gradwire

    warnings.simplefilter("error")
    for a, b, expected in array_cases():
        same(gradwire.matmul(a, b, device="gpu"), expected)
    a, b = random.integers(-100, 100, (40, 300), "i1"), numbers(300, 20)
    same(gradwire.matmul(a, b, device="gpu"), ordered(a.astype("f4"), b))
    a = numbers(1300, 20)
    for _ in range(2):  # No panel of the first call may serve the second.
        a *= 2
        same(gradwire.matmul(a, a.T, device="gpu")[::100], ordered(a[::100], a.T))


def multiplies_without_its_card(multiply: Any) -> None:
    a, b = numbers(20, 1100), numbers(1100, 30)
    for _ in range(8):
        same(multiply(a, b), ordered(a, b))


def later_calls() -> None:
    """The calls after the loss of a card, or after a fork, keep their bits."""
    import gradwire

    os.environ["STAND_IN_LOST_AFTER_LAUNCHES"] = str(spent_on_opening("lost_after_launches") + 2)
    on_gpu = functools.partial(gradwire.matmul, device="gpu")
    on_gpu(numbers(2, 2), numbers(2, 2))
    child = os.fork()
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        multiplies_without_its_card(on_gpu)
        assert gradwire.nearest(np.eye(5) + np.eye(5)[::-1], top=1, device="gpu").indices[0, 0] == 4
    (warning,) = caught
    assert ("forked" if child == 0 else "launch failure") in str(warning.message), warning
    if child == 0:
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0

    with e2e.Place(1, 1) as place:
        with_card = Service(place, *GPU)
        with gradwire.Cluster(with_card.socket) as cluster:
            multiplies_without_its_card(cluster.matmul)
            assert (cluster.last_report.arithmetic, cluster.last_report.device) == ("ordered", "cpu")
        assert with_card.stop().count("computing on the CPU instead of gpu:0") == 1


def exclusive_card() -> None:
    """The card admits only one process, which is the Cluster's service."""
    import gradwire

    warnings.simplefilter("error")
    a, b = numbers(20, 1100), numbers(1100, 30)
    with gradwire.Cluster.start(device="gpu") as cluster:
        os.environ["STAND_IN_BUSY"] = "1"
        same(cluster.matmul(a, b), ordered(a, b))
        assert cluster.last_report.device.startswith("gpu:")
        same(cluster.nearest(a, top=2).indices, gradwire.nearest(a, top=2).indices)
        same(cluster.add(a, a), a + a)


def service() -> None:
    import gradwire

    a, b = numbers(300, 1100), numbers(1100, 280)
    expected = ordered(a, b)
    with e2e.Place(1, 1) as place:
        with_card = Service(place, *GPU)
        with gradwire.Cluster(with_card.socket) as cluster:
            for scale in (1, 2):
                cached = cluster.cache(b * scale)
                for _ in range(2):
                    same(cluster.matmul(a, cached), expected * scale)
                    same(cluster.matmul(a[0], cached), ordered(a[:1], b * scale, 368)[0])
                cached.release()
            assert cluster.last_report.arithmetic == "ordered" and cluster.last_report.device.startswith("gpu:")
            cluster.add(a, a)
            assert (cluster.last_report.arithmetic, cluster.last_report.device) == (None, "cpu")
            same(cluster.matmul(a, b, distribute=False), expected)
            assert cluster.last_report.device.startswith("gpu:")
        assert "instead of" not in with_card.stop()

        without = Service(place, "--distribute", "--check")
        without.node("cpu", "--device", "cpu")
        with gradwire.Cluster(without.socket) as cluster:
            cluster.matmul(a, b)
            assert (cluster.last_report.arithmetic, cluster.last_report.device) == ("blas", "nodes")
            without.node("card", *GPU)
            same(cluster.matmul(a, b), expected)
            same(cluster.matmul(a, cluster.cache(b)), expected)
            assert (cluster.last_report.arithmetic, cluster.last_report.device) == ("ordered", "nodes")
        assert "wrong node" not in without.stop()


@contextmanager
def simulated_tensors(torch: Any) -> Iterator[tuple[Any, Any]]:
    """The stand-in's memory is that of the host, so a tensor of the CPU can view it."""
    driver, context, stream = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_void_p()
    assert driver.cuInit(0) == driver.cuDevicePrimaryCtxRetain(ctypes.byref(context), 0) == 0
    assert driver.cuCtxPushCurrent_v2(context) == driver.cuStreamCreate(ctypes.byref(stream), 1) == 0

    def allocate(shape: tuple[int, ...], dtype: Any) -> Any:
        address, length = ctypes.c_uint64(), max(1, int(np.prod(shape))) * dtype.itemsize
        assert driver.cuMemAlloc_v2(ctypes.byref(address), ctypes.c_size_t(length)) == 0
        flat = torch.frombuffer((ctypes.c_char * length).from_address(address.value), dtype=dtype)
        return flat[: int(np.prod(shape))].view(shape).as_subclass(OnCard)

    class OnCard(torch.Tensor):  # type: ignore[misc]
        is_cuda = True

        def get_device(self) -> int:
            return 0

        def new_empty(self, shape: tuple[int, ...]) -> Any:
            return allocate(shape, self.dtype)

    def upload(array: Array) -> Any:
        tensor = torch.from_numpy(array)
        return allocate(array.shape, tensor.dtype).copy_(tensor)

    def download(tensor: Any) -> Array:
        assert tensor.numel() == 0 or tensor.isnan().all(), "the call has waited for the stream"
        assert driver.cuStreamSynchronize(stream) == 0
        return np.asarray(tensor.numpy())

    with mock.patch("torch.cuda.current_stream", return_value=mock.Mock(cuda_stream=stream.value)):
        yield upload, download


@contextmanager
def real_tensors(torch: Any) -> Iterator[tuple[Any, Any]]:
    with torch.cuda.stream(torch.cuda.Stream()):
        yield (lambda array: torch.from_numpy(array).cuda()), (lambda tensor: tensor.cpu().numpy())


def tensors() -> None:
    import gradwire
    import torch

    warnings.simplefilter("error")
    on_gpu = functools.partial(gradwire.matmul, device="gpu")
    with (real_tensors if IS_REAL_CARD else simulated_tensors)(torch) as (upload, download):
        for a, b, expected in array_cases():
            result = on_gpu(upload(a.copy()), upload(b.copy()))
            assert result.is_cuda
            same(download(result), expected)
        x = numbers(301, 140)
        on_card = upload(x)
        same(download(on_gpu(on_card.T, on_card)), ordered(x.T, x))
        same(download(on_gpu(on_card[1:, 1::3].T, on_card[:-1, 3:])), ordered(x[1:, 1::3].T, x[:-1, 3:]))
        assert download(on_gpu(on_card[:0], on_card.T)).shape == (0, 301)
        with np.testing.assert_raises_regex(gradwire.InputError, "cannot multiply"):
            on_gpu(on_card, on_card)


if __name__ == "__main__":
    main(
        command,
        opencl,
        failing_cards,
        node_counts,
        own_tiles,
        small_card,
        little_memory,
        local_counts,
        resume,
        killed_node,
        automatic,
        arrays,
        later_calls,
        exclusive_card,
        service,
        tensors,
    )
