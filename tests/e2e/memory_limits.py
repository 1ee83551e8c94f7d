# SPDX-License-Identifier: MIT
"""Limits on committed memory, memory.high and huge pages, without a guest kernel.

`ulimit -d` counts the same pages as vm.overcommit_memory=2, but for one process. The other settings are imitated by
files in a mount namespace, and nothing enforces them.
"""

import contextlib
import http.client
import io
import json
import platform
import re
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
from machines import MIB, RANDOM, build_library, skip
from matrix_files import Files
from PIL import Image

from gradwire import COORDINATOR, NODE, Place, finish, free_port, main, one_line, wait_for, wait_until

SEARCH = ("nearest", "a.npy", "--top", 3)


def data_limit(mib: int) -> tuple[str, ...]:
    """Returns the words before a command that limit it. The limit on CPU time ends a program that spins."""
    return "prlimit", f"--data={mib * MIB}", f"--stack={8 * MIB}", "--cpu=30"


def mounted(place: Place, sources: dict[str, str]) -> tuple[str, ...]:
    """Returns the words before a command that show it these files of the place at other paths."""
    mounts = "".join(f"mount --bind {source} {target} && " for target, source in sources.items())
    words = ("unshare", "-rm", "sh", "-c", mounts + 'exec "$@"', "sh")
    if subprocess.run([*words, "true"], cwd=place.path, check=False).returncode != 0:
        skip("nothing may be mounted over /proc and /sys here")
    return words


def commit_limit(place: Place, mib: int) -> tuple[str, ...]:
    meminfo = re.sub(r"(?m)^Commit.*\n", "", Path("/proc/meminfo").read_text())
    (place.path / "meminfo").write_text(
        f"{meminfo}CommitLimit: {(1000 + mib) << 10} kB\nCommitted_AS: {1000 << 10} kB\n"
    )
    (place.path / "mode").write_text("2\n")
    return mounted(place, {"/proc/meminfo": "meminfo", "/proc/sys/vm/overcommit_memory": "mode"})


def small_jobs() -> None:
    """The coordinator and each node commit less than 400 MiB."""
    with Files() as place:
        place.save(a=RANDOM.random((500, 64), "f4"))
        finish(place.coordinator(*SEARCH, "-o", "free", "--standalone", 0))
        finish(place.start(*data_limit(400), COORDINATOR, *SEARCH, "-o", "limited", "--standalone", 2, "--threads", 1))
        assert place.bytes("limited") == place.bytes("free")
    with Place(train=64, test=8, epochs=1) as place:
        place.train("free", "--standalone", 0)
        words = ("train", "run.json", "--out", "limited", "--standalone", 2, "--threads", 1)
        finish(place.start(*data_limit(200), COORDINATOR, *words))
        assert place.hash("limited") == place.hash("free")
        # A training that could never connect to all of its nodes does not wait for them.
        words = ("train", "run.json", "--out", "crowded", "--nodes", 64, "--listen", "127.0.0.1:0")
        log = finish(place.start(*data_limit(200), COORDINATOR, *words), 3)[1]
        assert re.search(r"connections to 64 nodes need .* ulimit", log), log


def named_limits() -> None:
    """A job gets fewer threads or is refused, and the message names the limit."""
    with Files() as place:
        place.save(a=RANDOM.random((900, 900), "f4"))
        words = (COORDINATOR, "matmul", "a.npy", "a.npy", "--standalone", 0, "--threads", 64, "-o")
        log = finish(place.start(*commit_limit(place, 1024), *words, "fewer"))[1]
        assert re.search(r"using [1-7] of 64 threads.* vm.overcommit_memory=2 leaves", log), log
        assert np.allclose(np.load(place.path / "fewer"), np.linalg.matrix_power(np.load(place.path / "a.npy"), 2))
        one_line(finish(place.start(*commit_limit(place, 1), *words, "none"), 3)[1], "vm.overcommit_memory=2")
        one_line(finish(place.start(*data_limit(100), *words, "none"), 3)[1], "OpenBLAS", "ulimit -d")

        (place.path / "cgroup/memory").mkdir(parents=True)
        for name in ("memory.high", "memory/memory.high"):
            (place.path / "cgroup" / name).write_text(f"{128 * MIB}\n")
        log = finish(place.start(*mounted(place, {"/sys/fs/cgroup": "cgroup"}), *words, "high"))[1]
        assert re.search(r"using \d+ of 64 threads.* memory.high allows 128 MiB", log), log
        assert place.bytes("high") == place.bytes("fewer")


def small_memory_high() -> None:
    """The process's own memory counts against memory.high, and a full cgroup gets a warning."""
    with Files() as place:
        place.save(a=RANDOM.random((900, 900), "f4"))
        (place.path / "cgroup/memory").mkdir(parents=True)

        def limited(mib: int, files: dict[str, object]) -> tuple[str, ...]:
            for directory in ("cgroup", "cgroup/memory"):
                for name, text in {"memory.high": mib * MIB, **files}.items():
                    (place.path / directory / name).write_text(f"{text}\n")
            return mounted(place, {"/sys/fs/cgroup": "cgroup"})

        words = (COORDINATOR, "matmul", "a.npy", "a.npy", "--standalone", 0, "-o")
        hard = {"memory.high": "max", "memory.max": 8 * MIB, "memory.limit_in_bytes": 8 * MIB}
        one_line(finish(place.start(*limited(8, {}), *words, "none"), 3)[1], "memory.high allows 8 MiB")
        finish(place.start(*limited(8, hard), *words, "hard"))

        with Place(train=64, test=8, epochs=1) as training:
            words = ("train", training.path / "run.json", "--out", "run", "--standalone", 0)
            process = place.start(*limited(2, {"memory.max": "max", "memory.limit_in_bytes": 0}), COORDINATOR, *words)
            one_line(finish(process, 1)[1], "not enough memory", "memory.high")

        full = {"memory.max": "max", "memory.limit_in_bytes": 0, "memory.current": 129 * MIB}
        service, node = start_service(place, *limited(128, full))
        for process in (place.start(*limited(128, full), *node), service):
            wait_for(process, "have reached its memory.high of 128 MiB")


def stolen_buffer() -> None:
    """OpenBLAS would retry for ever."""
    if platform.machine() != "x86_64":
        skip("OpenBLAS has a different size of buffer here")
    with Files() as place:
        place.save(a=RANDOM.random((500, 64), "f4"))
        thief = ("env", f"LD_PRELOAD={build_library(place, 'memory_thief.c', 'thief.so')}")
        process = place.start(*data_limit(400), *thief, COORDINATOR, *SEARCH, "-o", "none", "--standalone", 0)
        one_line(finish(process, 1)[1], "OpenBLAS cannot map its buffer", "ulimit")


def status_mib(process: subprocess.Popen[bytes], key: str) -> float:
    return int(re.search(rf"{key}:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) / 1024


def start_service(place: Place, *before: str) -> tuple[subprocess.Popen[bytes], tuple[object, ...]]:
    """Returns it, and the command of a node for it."""
    address = f"127.0.0.1:{free_port()}"
    service = place.start(*before, COORDINATOR, "serve", "--socket", "socket", "--listen", address, "--threads", 1)
    wait_for(service, "listening")
    return service, (NODE, "--join", address, "--threads", 1)


def idle_nodes() -> None:
    """They take no huge page of the coordinator, which returns their memory when they have left."""
    count = 8
    with Files() as place:
        library = build_library(place, "huge_pages.c", "huge_pages.so")
        service, node = start_service(place, "env", f"LD_PRELOAD={library}")
        place.start(*node)
        wait_for(service, "joined")
        before_mib = status_mib(service, "RssAnon")
        nodes = [place.start(*node) for _ in range(count)]
        wait_until(lambda: service.log.read_text().count("joined") == 1 + count, "all have joined")
        joined_mib = status_mib(service, "RssAnon")
        assert joined_mib - before_mib < 0.3 * count, (before_mib, joined_mib)
        for process in nodes:
            process.terminate()
        wait_until(lambda: status_mib(service, "RssAnon") < joined_mib - 0.008 * count, "memory was returned")


def many_clients() -> None:
    """Each connection has a thread, whose stack counts against `ulimit -d`."""
    with Files() as place:
        service = place.start(*data_limit(600), COORDINATOR, "serve", "--http", ":0", "--standalone", 0, "--threads", 1)
        address = wait_for(service, r"serving at http://(\S+)/v2")[1]
        clients = [http.client.HTTPConnection(address, timeout=100) for _ in range(256)]
        for client in clients:
            client.request("GET", "/v2")
            assert client.getresponse().status == 200


def refused_node() -> None:
    """A coordinator without memory for a connection says so, and goes on."""
    with Files() as place:
        service, node = start_service(place)
        place.start(*node)
        wait_for(service, "joined")
        limit = int((status_mib(service, "VmData") + 1) * MIB)
        finish(place.start("prlimit", "--pid", service.pid, f"--data={limit}"))
        place.start(*node)
        wait_for(service, "refusing further connections, because ulimit -d")
        service.terminate()
        finish(service)


def memory_max(place: Place, mib: int) -> tuple[str, ...]:
    (place.path / "cgroup/memory").mkdir(parents=True, exist_ok=True)
    for file in "memory.max", "memory.limit_in_bytes", "memory/memory.max", "memory/memory.limit_in_bytes":
        (place.path / "cgroup" / file).write_text(f"{mib * MIB}\n")
    return mounted(place, {"/sys/fs/cgroup": "cgroup"})


def post(address: str, path: str, samples: np.ndarray | None = None) -> tuple[int, dict]:
    body, headers = b"", {}
    if samples is not None:
        tensor = {"name": "x", "datatype": "UINT8", "shape": samples.shape}
        head = json.dumps({"inputs": [tensor | {"parameters": {"binary_data_size": samples.nbytes}}]}).encode()
        body, headers = head + samples.tobytes(), {"Inference-Header-Content-Length": len(head)}
    connection = http.client.HTTPConnection(address, timeout=100)
    connection.request("POST", path, body, headers)
    response = connection.getresponse()
    return response.status, json.load(response)


def served_models() -> None:
    """Neither eight threads' activations nor the floats of the large request would fit."""
    wide = [{"conv": 64, "kernel": 1}, "relu", {"conv": 64, "kernel": 3, "pad": 1, "groups": 64}, "global_pool"]
    models = {"wide": ([1, 200, 200], wide), "heavy": ([4000], [{"dense": 256}, "relu"]), "thin": ([4000], [])}
    with Files() as place, ThreadPoolExecutor(8) as clients:
        samples, expected, words = {}, {}, ["serve", "--http", ":0", "--standalone", 0, "--threads", 8]
        for name, (shape, layers) in models.items():
            samples[name] = RANDOM.integers(0, 256, (4, *shape), "u1")
            place.save(x=samples[name], y=np.array([0, 1, 0, 1], "u1"))
            model = {"input": shape, "layers": [*layers, {"dense": 2}], "loss": "cross_entropy"}
            data, train = {"train": {"images": "x.npy", "labels": "y.npy"}}, {"batch": 4, "optimizer": {"lr": 1e-4}}
            (place.path / "model.json").write_text(json.dumps({"model": model, "data": data, "train": train}))
            finish(place.coordinator("train", "model.json", "--out", name, "--standalone", 0, "--threads", 1))
            finish(place.coordinator("predict", name, "x.npy", "-o", "p.npy"))
            expected[name] = np.load(place.path / "p.npy")[:, 1:]
            words += ["--model", f"{name}={name}"]

        def check(name: str, copies: int = 1) -> None:
            status, answer = post(address, f"/v2/models/{name}/infer", np.concatenate([samples[name]] * copies))
            assert status == 200, answer
            scores = np.array(answer["outputs"][1]["data"], "f4").reshape(-1, 2)
            assert np.array_equal(scores, np.concatenate([expected[name]] * copies))

        assert "model wide: not enough memory" in finish(place.start(*memory_max(place, 64), COORDINATOR, *words), 3)[1]
        service = place.start(*memory_max(place, 160), COORDINATOR, *words)
        address = wait_for(service, r"serving at http://(\S+)/v2")[1]
        list(clients.map(check, ["wide"] * 8))
        check("thin", 1000)
        status, answer = post(address, "/v2/models/thin/infer", np.zeros((15000, 4000), "u1"))
        assert status == 413 and "more memory" in answer["error"], answer
        held_mib = []
        for _ in range(10):
            assert post(address, "/v2/repository/models/heavy/load")[0] == 200
            check("heavy")
            held_mib.append(status_mib(service, "RssAnon"))
        assert max(held_mib) < held_mib[0] + 3, held_mib
        assert status_mib(service, "VmHWM") < 160

        # With ample memory, each connection's thread has a heap of its own that could keep old weights.
        service = place.start(COORDINATOR, *words)
        address = wait_for(service, r"serving at http://(\S+)/v2")[1]
        with contextlib.ExitStack() as connections:
            held_mib = []
            for _ in range(10):
                connection = http.client.HTTPConnection(address, timeout=100)
                connections.callback(connection.close)
                connection.request("POST", "/v2/repository/models/heavy/load")
                assert connection.getresponse().status == 200
                held_mib.append(status_mib(service, "RssAnon"))
        assert max(held_mib) < held_mib[0] + 7, held_mib  # A version takes 8 MiB, and a connection 0.4.


class PhotoService:
    """A model of images on a server with the smallest budget, 16 MiB. That leaves about 13 MiB for requests."""

    INFER, LOAD = "/v2/models/m/infer", "/v2/repository/models/m/load"

    def __init__(self, place: Files) -> None:
        for i in range(4):
            folder = place.path / "photos" / "ab"[i % 2]
            folder.mkdir(parents=True, exist_ok=True)
            Image.fromarray(RANDOM.integers(0, 256, (16, 16, 3), "u1")).save(folder / f"{i}.png")
        model = {"input": [3, 16, 16], "layers": [{"dense": 256}, "relu", {"dense": 2}], "loss": "cross_entropy"}
        data, train = {"train": {"folder": "photos"}}, {"batch": 4, "optimizer": {"lr": 1e-4}}
        (place.path / "model.json").write_text(json.dumps({"model": model, "data": data, "train": train}))
        finish(place.coordinator("train", "model.json", "--out", "m", "--standalone", 0, "--threads", 1))
        words = ("serve", "--http", ":0", "--standalone", 0, "--threads", 1, "--model", "m=m")
        self.process = place.start(*memory_max(place, 48), COORDINATOR, *words)
        self.address = wait_for(self.process, r"serving at http://(\S+)/v2")[1]

    def request(self, path: str, body: bytes | None = None) -> tuple[http.client.HTTPResponse, str]:
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=100)) as connection:
            connection.request("GET" if body is None else "POST", path, body)
            response = connection.getresponse()
            return response, response.read().decode()

    def expect(self, path: str, body: bytes | None, status: int, part: str = "") -> http.client.HTTPResponse:
        response, text = self.request(path, body)
        assert response.status == status and part in text, (response.status, text)
        return response


def gray_jpeg(width: int, height: int, **options: bool) -> bytes:
    out = io.BytesIO()
    Image.linear_gradient("L").resize((width, height), Image.NEAREST).save(out, "jpeg", **options)
    return out.getvalue()


def served_photos() -> None:
    """A JPEG file needs memory for its reduced size, and a progressive one also 2 bytes for each full-size value."""
    with Files() as place:
        service = PhotoService(place)
        service.expect(service.INFER, gray_jpeg(4000, 3000), 200)
        before_mib = status_mib(service.process, "VmHWM")
        service.expect(service.INFER, gray_jpeg(2000, 1500, progressive=True), 200)
        service.expect(service.INFER, gray_jpeg(4000, 3000, progressive=True), 413, "more memory")
        assert status_mib(service.process, "VmHWM") < before_mib + 13


def served_tables() -> None:
    """A small body can stand for very many names, cells or values. The server has 16 MiB for all of them."""
    with Files() as place:
        (place.path / "t.csv").write_text("a,b,y\n" + "".join(f"{i / 7},{'uvw'[i % 3]},{i % 2}\n" for i in range(40)))
        finish(place.coordinator("init", "t.csv", "--label", "y", "-o", "t.json"))
        words = ("--standalone", 0, "--threads", 1)
        finish(place.coordinator("train", "t.json", "--out", "m", "--set", "train.epochs=1", *words))
        service = place.start(*memory_max(place, 48), COORDINATOR, "serve", "--http", ":0", "--model", "m=m", *words)
        address = wait_for(service, r"serving at http://(\S+)/v2")[1]

        def status_of(body: object) -> int:
            with contextlib.closing(http.client.HTTPConnection(address, timeout=100)) as connection:
                text = body if isinstance(body, str) else json.dumps(body, separators=(",", ":"))
                connection.request("POST", "/v2/models/m/infer", text)
                return connection.getresponse().status

        row, names = {"a": 1, "b": "u"}, [f"{i:x}_" for i in range(40000)]
        tensors = [
            {"name": "a", "datatype": "INT8", "shape": [len(names)], "data": [1] * len(names)},
            {"name": "b", "datatype": "BYTES", "shape": [len(names)], "data": names},
        ]
        bodies = {
            "columns": f"a,b,{','.join(names)}\n1,u{',' * len(names)}\n",
            "categories": "a,b\n" + "".join(f"1,{name}\n" for name in names),
            "categories in a tensor": {"inputs": tensors},
            "keys": row | dict.fromkeys(names, 1),
            "a key in each row": [row, *({name: 1} for name in names[:3000])],
            "empty rows": [row | dict.fromkeys(names[:1000], 1), *[{}] * 10000],
            "nested objects": row | {"c": [{}] * 100000},
        }
        assert status_of([row] * 5000) == 200
        before_mib = status_mib(service, "VmRSS")
        for kind, body in bodies.items():
            assert status_of(body) == 413, kind
            assert status_mib(service, "VmHWM") < before_mib + 16, kind
        assert status_of([row] * 5000) == 200


def has_unread_bytes(client: socket.socket) -> bool:
    """Whether either end of its connection has any in a queue."""
    ports = {client.getsockname()[1], client.getpeername()[1]}
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    queues = [row[4] for row in rows if {int(end.partition(":")[2], 16) for end in row[1:3]} == ports]
    return queues != ["00000000:00000000"] * 2


def crowded_server() -> None:
    """While an unfinished upload holds the memory, large requests and reloads are refused, and small ones answered."""
    small, large = gray_jpeg(64, 64), gray_jpeg(2000, 1500, progressive=True)
    with Files() as place:
        service = PhotoService(place)
        with contextlib.closing(http.client.HTTPConnection(service.address, timeout=100)) as upload:
            upload.request("POST", service.INFER, bytes(17 * MIB // 2), {"Content-Length": str(9 * MIB)})
            wait_until(lambda: not has_unread_bytes(upload.sock), "the server has read the upload")
            assert service.expect(service.INFER, large, 429, "memory").getheader("Retry-After") == "1"
            service.expect(service.LOAD, b"", 503, "model m: not enough memory")
            service.expect(service.INFER, small, 200)
            service.expect("/v2/health/ready", None, 200)
            service.expect("/metrics", None, 200, "\ngradwire_http_refused_requests_total 1\n")
        wait_until(lambda: service.request(service.INFER, large)[0].status == 200, "the upload's memory was released")
        service.expect(service.LOAD, b"", 200)


if __name__ == "__main__":
    cases = (small_jobs, named_limits, small_memory_high, stolen_buffer, idle_nodes, refused_node, many_clients)
    main({case.__name__: case for case in (*cases, served_models, served_photos, served_tables, crowded_server)})
