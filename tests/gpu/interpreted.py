# SPDX-License-Identifier: MIT
"""The embedded PTX in the stand-in's interpreter, and faults that these tests must notice."""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "devices"))
from products import Array, e2e, main, numbers, ordered, same  # noqa: E402

COORDINATOR = e2e.BIN / "gradwire-coordinator"
COMPARE = (e2e.BIN.parent / "bin-tests/compare_backends", "--device", "cuda")
ORDERED_PRODUCT = e2e.BIN.parent / "bin-tests/test_ordered_product"
HERE = ("--standalone", 0, "--threads", 1)
SEARCH = ("nearest", "rows.npy", "--top", 3, *HERE)
SEEDS = 77  # These reach every layer; see tests/backends/CMakeLists.txt.
TILE_NETWORKS = ("--list", "networks", "--seed", 5, "--seeds", 2)
TINY_NETWORK = ("--list", "networks", "--seed", 7)
KEEPS_SUBNORMALS, FLUSHES_SUBNORMALS = 2, 3
ONLY_FOR_TENSORS = ("ieee_total_f32", "ieee_total_f64")


def run(*words: object, cwd: Path | None = None, code: int = 0, **settings: int) -> str:
    """Runs a program on a stand-in with these settings, and returns its output."""
    environment = os.environ | {f"STAND_IN_{name.upper()}": str(value) for name, value in settings.items()}
    done = subprocess.run(list(map(str, words)), cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == code, f"{words} has exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def interpret(*words: object, cwd: Path | None = None, **settings: int) -> str:
    return run(*words, cwd=cwd, code=0, ptx=1, profile=1, **settings)


def counts_by_kernel(output: str, name: str) -> Counter[str]:
    counts: Counter[str] = Counter()
    for kernel, count in re.findall(rf"^kernel=(\w+)(?: \S+)*? {name}=(\d+)", output, re.MULTILINE):
        counts[kernel] += int(count)
    return counts


@contextmanager
def folder_with_rows() -> Iterator[Path]:
    """A device takes only large tiles. The width leaves the last chunk of each row partly empty."""
    with tempfile.TemporaryDirectory() as name:
        np.save(Path(name, "rows.npy"), np.random.default_rng(1).standard_normal((1100, 200), np.float32))
        yield Path(name)


def search() -> None:
    with folder_with_rows() as folder:
        run(COORDINATOR, *SEARCH, "-o", "cpu.npz", "--device", "cpu", cwd=folder)
        output = interpret(COORDINATOR, *SEARCH, "-o", "gpu.npz", "--device", "gpu", cwd=folder)
        assert (folder / "gpu.npz").read_bytes() == (folder / "cpu.npz").read_bytes()
        # A warp's mma has 16 x 8 x 32 terms. A proof alone would have far fewer than one triangle of the search.
        assert counts_by_kernel(output, "mma").total() * 16 * 8 * 32 > 1100 * 1100 * 200 / 2, output


def multiply(a: Array, b: Array) -> str:
    """Checks the product's bits, and returns the output."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        np.save(folder / "a.npy", a)
        np.save(folder / "b.npy", b)
        words = ("matmul", "a.npy", "b.npy", "-o", "c.npy", "--json", *HERE, "--device", "gpu")
        output = interpret(COORDINATOR, *words, cwd=folder)
        summary, _ = json.JSONDecoder().raw_decode(output)
        same(np.load(folder / "c.npy"), ordered(a, b, summary["inner_range"]))
    return output


def product() -> None:
    output = multiply(numbers(140, 300), numbers(300, 130))
    assert counts_by_kernel(output, "fma").total() * 32 >= 140 * 300 * 130, output


def swap_registers_of_mma(program: bytes) -> tuple[bytes, int]:
    """Exchanges the second and the third register of A."""
    return re.subn(rb"(mma\.sync\S+ \{[^}]+\}, \{%\w+, )(%\w+), (%\w+)", rb"\1\3, \2", program)


def leave_a_further_group(program: bytes) -> tuple[bytes, int]:
    return re.subn(rb"(cp\.async\.wait_group )([0-8]);", lambda m: b"%s%d;" % (m[1], int(m[2]) + 1), program)


def mutants() -> None:
    """The PTX is text in the program's file, and these changes keep its length. The card must then fail its proof."""
    mutations: list[Callable[[bytes], tuple[bytes, int]]] = [swap_registers_of_mma, leave_a_further_group]
    with folder_with_rows() as folder:
        for mutate in mutations:
            content, changes = mutate(COORDINATOR.read_bytes())
            assert changes > 0, mutate.__name__
            mutant = folder / mutate.__name__
            mutant.write_bytes(content)
            mutant.chmod(0o700)
            output = run(mutant, *SEARCH, "-o", "out.npz", "--device", "gpu", cwd=folder, ptx=1)
            assert "does not give the CPU's results in a search" in output, output


def every_kernel() -> None:
    """Each tile is a kernel of its own. A new one needs a shape for which the host chooses it."""
    outputs = [
        interpret(*COMPARE, "--seeds", SEEDS),
        interpret(*COMPARE, *TILE_NETWORKS, processors=1),
        interpret(ORDERED_PRODUCT),
    ]
    with folder_with_rows() as folder:
        outputs.append(interpret(COORDINATOR, *SEARCH, "-o", "out.npz", "--device", "gpu", cwd=folder))
    runs = counts_by_kernel("".join(outputs), "runs")
    missed = [
        kernel for kernel, count in runs.items() if count == 0 and not kernel.startswith(("test_", *ONLY_FOR_TENSORS))
    ]
    assert runs and not missed, f"no case has run {missed}"


def tensors() -> None:
    """This case needs PyTorch."""
    runs = counts_by_kernel(
        interpret(sys.executable, "-B", Path(__file__).parents[1] / "devices/products.py", "tensors"), "runs"
    )
    assert all(runs[kernel] for kernel in ONLY_FOR_TENSORS), runs


def subnormals() -> None:
    """Training must flush them, and matrix products must keep them. A real card gets the same cases."""
    interpret(*COMPARE, *TINY_NETWORK)
    output = run(*COMPARE, *TINY_NETWORK, code=1, wrong_bits=KEEPS_SUBNORMALS)
    assert "1 of 1 seeds differ" in output, output
    with tempfile.TemporaryDirectory() as name:
        np.save(Path(name, "a.npy"), numbers(2, 2))
        words = ("matmul", "a.npy", "a.npy", "-o", "c.npy", *HERE, "--device", "gpu")
        output = run(COORDINATOR, *words, cwd=Path(name), wrong_bits=FLUSHES_SUBNORMALS)
        assert "does not give the CPU's results in a matrix product" in output, output


if __name__ == "__main__":
    main(search, product, mutants, every_kernel, tensors, subnormals)
