# SPDX-License-Identifier: MIT
"""Cluster.start and the default service of KNeighborsTransformer, which belong to the caller's process."""

import contextlib
import io
import ipaddress
import multiprocessing
import os
import pty
import re
import select
import signal
import socket
import subprocess
import sys
import threading
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

os.environ["OMP_NUM_THREADS"] = "1"

import numpy as np
from service import ROOT, e2e, main

# isort: split
import gradwire
from gradwire import _default_cluster, _terminal

expect = unittest.TestCase()
X = np.random.default_rng(1).integers(-9, 10, (300, 20)).astype("f4")  # Sums are exact.
PRODUCT = X @ X.T
# The survey of these repeated rows takes many minutes, and no memory.
ENDLESS = "nearest_async(np.ones(2048, 'i1'), np.broadcast_to(np.ones(2048, 'i1'), (1 << 30, 2048)), top=1)"
PRELUDE = "import gradwire, numpy as np, os, signal, sys\nsignal.signal(signal.SIGINT, signal.default_int_handler)\n"


@contextlib.contextmanager
def clean_place():
    """The working, temporary and home directory must be empty afterwards."""
    with e2e.Place(1, 1) as place:
        (empty := place.path / "empty").mkdir()
        os.environ.update(TMPDIR=str(empty), HOME=str(empty), PYTHONPATH=str(ROOT / "python"))
        with contextlib.chdir(empty):
            yield place
        assert not list(empty.rglob("*")), list(empty.rglob("*"))


def stat_fields(pid):
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return ["Z", "0"]


def children(parent=None):
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return {pid for pid in pids if stat_fields(pid)[1] == str(parent or os.getpid())}


def descendants(parent):
    return {pid for child in children(parent) for pid in (child, *descendants(child))}


def await_end(pids):
    e2e.wait_until(lambda: all(stat_fields(pid)[0] == "Z" for pid in pids), f"the end of {pids}")


def await_work(pid):
    before = int(stat_fields(pid)[11])
    e2e.wait_until(lambda: int(stat_fields(pid)[11]) > before + 10, "the request is being computed")


def start_script(place, script):
    command = sys.executable, "-Bc", PRELUDE + script
    return place.start(*command, cwd=os.getcwd(), stdin=subprocess.PIPE, process_group=0, is_private=True)


def on_default_service(a, b):
    return _default_cluster._compute(lambda cluster: cluster.matmul_async(a, b).result())


def check_product(factor=1, multiply=on_default_service):
    """It neither imports np.testing nor calls BLAS, whose locks a fork in a different thread would copy."""
    assert np.array_equal(multiply(factor * X, X.T), factor * PRODUCT)


def check_in_worker(factor):
    check_product(factor)
    return children()


def own_service_calls():
    with clean_place():
        socket.setdefaulttimeout(0.001)  # This makes new sockets non-blocking.
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(check_product, range(16)))
        (service,) = children()
        scores = X @ X.T - np.diag(np.full(len(X), np.inf))
        found = gradwire.nearest(X, top=100, metric="dot")
        np.testing.assert_array_equal(found.indices, np.argsort(-scores, kind="stable")[:, :100])
        expect.assertRaisesRegex(gradwire.InputError, "top or within", gradwire.nearest, X)
        expect.assertRaisesRegex(gradwire.InputError, "directions.*metric=", gradwire.nearest, X[:, :3], top=1)
        with expect.assertWarnsRegex(RuntimeWarning, "zero rows") as caught:
            gradwire.nearest(X[:, :2] * 0, top=1, metric="cosine")
        assert caught.filename == __file__
        assert children() == {service}, "it outlives the thread that started it"
        assert len({str(fd.readlink()) for fd in Path(f"/proc/{service}/fd").iterdir() if fd.is_socket()}) == 1

        descriptors = len(os.listdir("/proc/self/fd"))
        with gradwire.Cluster.start(threads=2) as cluster:
            result = cluster.matmul_async(cluster.cache(X), X.T).result()
        assert children() == {service}
        np.testing.assert_array_equal(result, X @ X.T)
        expect.assertRaisesRegex(gradwire.PeerError, "closed", cluster.matmul, X, X.T)
        del cluster, result
        check_product(1, gradwire.Cluster.start().matmul)
        assert children() == {service}, "it ends with the last reference"
        e2e.wait_until(lambda: len(os.listdir("/proc/self/fd")) <= descriptors, "the descriptors are closed")
        for name, value in (("threads", 0), ("threads", 1.5), ("nodes", 2), ("pool", ""), ("pool", 4)):
            expect.assertRaisesRegex(gradwire.InputError, f"^{name} is", gradwire.Cluster.start, **{name: value})


def own_service_dies():
    with clean_place():
        with gradwire.Cluster.start() as cluster:
            (service,) = children()
            call = eval(f"cluster.{ENDLESS}", {"cluster": cluster, "np": np})
            await_work(service)
            os.kill(service, signal.SIGKILL)
            expect.assertRaisesRegex(gradwire.PeerError, "killed by signal 9", call.result)
            expect.assertRaisesRegex(gradwire.PeerError, "killed by signal 9", cluster.matmul_async, X, X.T)

        kept = on_default_service(X, X.T)
        for number in (signal.SIGKILL, signal.SIGTERM):
            (service,) = children()
            os.kill(service, number)
            os.waitid(os.P_PID, service, os.WEXITED | os.WNOWAIT)
            with warnings.catch_warnings(action="error"):
                check_product(2)
        np.testing.assert_array_equal(kept, X @ X.T)

        class KillsService:
            def __array__(self, *_, **__):
                for pid in children() & victims:
                    os.kill(pid, signal.SIGKILL)
                    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
                return X

        victims = children()
        with expect.assertWarnsRegex(RuntimeWarning, "signal 9.*repeating"):
            np.testing.assert_array_equal(on_default_service(KillsService(), X.T), kept)


def own_service_forks():
    """Other threads are starting services, and using them, during the forks."""
    with clean_place(), ThreadPoolExecutor(1) as thread, warnings.catch_warnings(action="error"):
        warnings.simplefilter("ignore", DeprecationWarning)
        local = threading.local()  # A forked child frees this thread's Cluster at once.
        thread.submit(lambda: setattr(local, "cluster", gradwire.Cluster.start())).result()
        for method in ("fork", "fork", "spawn"):
            busy = thread.submit(lambda: [check_product(factor) for factor in range(20)])
            with multiprocessing.get_context(method).Pool(2) as pool:
                services = set.union(*pool.map(check_in_worker, range(4)))
            assert 1 <= len(services) <= 2
            await_end(services)
            busy.result()
        thread.submit(lambda: check_product(1, lambda a, b: local.cluster.cache(a) @ b)).result()


def own_service_signals():
    script = f"""
os.close(1)
cluster = gradwire.Cluster.start()
if (child := os.fork()) == 0:
    sys.stdin.read()
    sys.exit()
try:
    print("child", child, file=sys.stderr)
    cluster.{ENDLESS}.result()
except KeyboardInterrupt:
    print("then", cluster.cache([2]) @ [3], file=sys.stderr)
cluster.{ENDLESS}.result()
"""
    with clean_place() as place:
        client = start_script(place, script)
        child = int(e2e.wait_for(client, r"child (\d+)\n")[1])
        (service,) = children(client.pid) - {child}
        assert os.getpgid(service) != client.pid, "a terminal signals the whole group"
        await_work(service)
        client.send_signal(signal.SIGINT)
        e2e.wait_for(client, "then 6")
        await_work(service)
        client.kill()
        await_end([service])
        assert stat_fields(child)[0] != "Z"
        client.stdin.close()
        await_end([child])

        strict = "import warnings; warnings.simplefilter('error')\n"
        quiet = start_script(place, strict + "print(gradwire.Cluster.start().cache([2]) @ [3])")
        output, errors = e2e.finish(quiet)
        assert output == "6.0\n" and "Warning" not in errors, errors
        for words, text in ((["1"], "inherited Unix socket"), (["9", "--socket", "s"], "together")):
            assert text in e2e.finish(place.coordinator("serve", "--standalone", 0, "--client-fd", *words), 2)[1]


def own_service_progress():
    def shown_on(**attributes):
        stream = type("Stream", (io.StringIO,), attributes)()
        with contextlib.redirect_stderr(stream), mock.patch.object(_terminal, "time") as clock:
            clock.monotonic.return_value = 0
            with _terminal.ProgressLine("matmul", 0) as line, _terminal.ProgressLine("other", 0) as other:
                for now, share in ((0.5, 0), (20, 0.25), (21, 0.25)):
                    clock.monotonic.return_value = now
                    line.update(share)
                    other.update(share)
        return stream.getvalue()

    first = "gradwire: matmul: 25 % after 0:20, about 1:00 left"
    drawn = f"\r{first}\rgradwire: matmul: 25 % after 0:21, about 0:59 left\r"
    assert shown_on() == first + "\n"
    assert shown_on(isatty=lambda _: True) == drawn + " " * len(first) + "\r"
    assert (
        shown_on(__module__="ipykernel.iostream") == drawn + "gradwire: matmul: done in 0:21".ljust(len(first)) + "\n"
    )


# It must outlast the quiet first second on many fast cores, and is interrupted after 1 %.
LONG_SEARCH = "x = np.random.default_rng(1).random((600_000, 128), 'f4')\n{}"
UNDER_WAY = r"\rgradwire: nearest: [1-9]\d? % after \d+:\d\d, about [\d:]+ left"


def progress_in_a_terminal():
    for call in ("gradwire.nearest(x, top=1)", "gradwire.Cluster.start().nearest_async(x, top=1).result()"):
        with clean_place() as place:
            screen, terminal = pty.openpty()
            client = subprocess.Popen([sys.executable, "-Bc", PRELUDE + LONG_SEARCH.format(call)], stderr=terminal)
            place.running.append(client)
            shown = ""
            while not re.search(UNDER_WAY, shown):
                assert select.select([screen], [], [], e2e.PATIENCE)[0] and "\n" not in shown, shown
                shown += os.read(screen, 4096).decode()
            services = children(client.pid)
            client.send_signal(signal.SIGINT)
            assert client.wait(e2e.PATIENCE) == -signal.SIGINT
            await_end(services)


def progress_in_jupyter():
    from jupyter_client import KernelManager

    def run(code, until=None):
        shown = ""

        def on_output(message):
            nonlocal shown, until
            shown += message["content"].get("text", "")
            if until and re.search(until, shown):
                until = None
                manager.interrupt_kernel()

        reply = client.execute_interactive(code, output_hook=on_output, timeout=e2e.PATIENCE, stop_on_error=False)
        return reply["content"].get("ename"), shown

    with e2e.Place(1, 1) as place:
        os.environ["HOME"] = str(place.path)
        manager = KernelManager(transport="ipc", ip=str(place.path / "kernel"))
        manager.start_kernel()
        client = manager.client()
        try:
            client.start_channels()
            client.wait_for_ready(e2e.PATIENCE)
            assert run(f"import sys; sys.path.insert(0, {str(ROOT / 'python')!r})\n{PRELUDE}") == (None, "")
            assert run(LONG_SEARCH.format("gradwire.nearest(x, top=1)"), UNDER_WAY)[0] == "KeyboardInterrupt"
            assert run("print(gradwire.matmul([2], [3]))")[1].endswith("6.0\n")
        finally:
            client.stop_channels()
            manager.shutdown_kernel(now=True)


def own_service_in_a_pool():
    address = ipaddress.IPv4Address("127.64.0.0") + os.getpid()  # Its port stays free between the jobs.
    start = f"cluster = gradwire.Cluster.start('lab', listen='{address}:0')\n"
    script = """
future = cluster.nearest_async(np.random.default_rng(1).random((400_000, 64), "f4"), top=1)
print("sent", file=sys.stderr)
input()
assert future.cancel()
assert (cluster.matmul(np.eye(3), np.ones((3, 3)), distribute=True) == 1).all()
print("remote", cluster.last_report.remote_blocks, file=sys.stderr)
input()
"""

    def kill(client):
        started = descendants(client.pid)
        client.kill()
        await_end(started)

    with clean_place() as place:
        os.environ["GRADWIRE_CACHE"] = str(place.path / "cache")
        expect.assertRaisesRegex(gradwire.InputError, "not a pool's name", gradwire.Cluster.start, "-a/b")
        owner = start_script(place, start + script)
        ticket = e2e.wait_for(owner, r"gradwire join .*?(gw1\S+)")[1]
        e2e.wait_for(owner, "sent\n")
        joiner = place.start(sys.executable, "-m", "gradwire", "join", "--stay", "--threads", 1, ticket)
        e2e.wait_for(owner, r"(?s)measured node.*measured node")
        nodes = [pid for pid in descendants(joiner.pid) if Path(f"/proc/{pid}/comm").read_text() == "gradwire-node\n"]
        await_work(*nodes)  # It takes part in the request that began before it joined.
        os.write(owner.stdin.fileno(), b"\n")
        e2e.wait_for(owner, "remote 1\n")

        queued = start_script(place, start)
        e2e.wait_for(queued, "waiting for its turn")
        kill(queued)
        kill(owner)
        with gradwire.Cluster.start("lab", nodes=2, distribute=True) as cluster:
            expect.assertRaisesRegex(gradwire.InputError, "still has the pool lab", gradwire.Cluster.start, "lab")
            check_product(1, cluster.matmul)
            (host,) = children() - {process.pid for process in place.running}
            started = {host, *descendants(host)}
        await_end(started)
        kept = {path.name for path in (place.path / "state").rglob("*") if not path.is_dir()}
        assert kept == {"pool.json", "lock", "ticket", "machines.json", "machines.lock"}, kept
        assert joiner.poll() is None
        joiner.terminate()
        joiner.wait(e2e.PATIENCE)


if __name__ == "__main__":
    main(
        own_service_calls,
        own_service_dies,
        own_service_forks,
        own_service_signals,
        own_service_progress,
        own_service_in_a_pool,
        progress_in_a_terminal,
        progress_in_jupyter,
    )
