# SPDX-License-Identifier: MIT
"""Ctrl-C ends every blocking call within two seconds, although its peer is silent. PyTorch has test_ctrl_c_torch.py.

A new public call fails the first test until it has a case here, or is listed as one that waits for no other process.
"""

import asyncio
import inspect
import os
import select
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

import gradwire
import numpy as np
from ctrl_c_case import CtrlCCase, blocking, inside, leaving, public_calls, silent_program, unclosed, until
from ctrl_c_groups import ELASTIC_NEVER_WAITS, elastic_cases
from gradwire import Cluster, Elastic, Group, Model, Nodes, _coordinator, _coordinator_process, layers, rdt
from gradwire._matrices import _service
from gradwire._native import program
from ports import free_port

NEVER_WAIT = """
    Interrupt.__init__ Interrupt.set Interrupt.__enter__ Interrupt.__exit__
    Endpoint.__init__ Endpoint.__enter__ Endpoint.fileno Endpoint.is_tcp Endpoint.peer_finished Endpoint.stats
    Endpoint.borrowed Listener.__init__ Listener.__enter__ Listener.fileno
    Group.__enter__ Request.__init__ Request.done
    Cluster.__enter__ Cached.__init__ Cached.transpose Cached.T Cached.ndim Cached.release average matmul nearest
    Model.__init__ Model.load Model.start Model.state_dict Model.load_weights
    Run.__init__ Run.__enter__ Run.directory Run.done
    Nodes.__init__ Nodes.arguments
"""
X = np.random.default_rng(1).normal(size=(16, 4)).astype(np.float32)
Y = (X[:, 0] > 0).astype(np.int64)
MANY = np.tile(X, (1000, 1)), np.tile(Y, 1000)  # Each epoch is an event, and tiny ones would flood their reader.
LARGE = bytes(1 << 20)


# ---------- rdt ----------


def silent_address(scene):
    port = free_port()
    scene.sockets = socket.create_server(("127.0.0.1", port)), socket.socket(type=socket.SOCK_DGRAM)
    scene.sockets[1].bind(("127.0.0.1", port))
    return f"127.0.0.1:{port}"


def listener(scene):
    return rdt.Listener("127.0.0.1:0", plain=True)


def distant(address):
    """Returns the address of a relay with a long round trip, on which a close repeats its last packet for seconds."""
    relay, ends = socket.socket(type=socket.SOCK_DGRAM), [("127.0.0.1", int(address.rpartition(":")[2]))]
    relay.bind(("127.0.0.1", 0))

    def forward():
        while True:
            datagram, source = relay.recvfrom(1 << 16)
            ends[1:] = ends[1:] or [source]
            threading.Timer(0.05, relay.sendto, (datagram, ends[source == ends[0]])).start()

    threading.Thread(target=forward, daemon=True).start()
    return relay.getsockname()


def listener_with_pending_peer(scene):
    server = listener(scene)
    pid = scene.peer(lambda: vars(scene).update(client=rdt.Endpoint.connect(distant(server.address), 60, plain=True)))
    select.select([server], [], [])
    scene.silence(pid)
    return server


def endpoint(scene):
    """Its peer has not received the latest message."""
    scene.server = listener_with_pending_peer(scene)
    accepted = scene.server.accept()
    accepted.send(b"unanswered")
    return accepted


def send_for_ever(connection):
    while True:
        connection.send(LARGE)


async def send_for_ever_async(connection):
    while True:
        await connection.send_async(LARGE)


async def leave_async(connection):
    async with connection:
        pass


async def idle_async(connection):
    async with connection:
        await asyncio.sleep(60)


def close_and_idle(server):
    server.close()
    time.sleep(60)


RDT = {
    "Endpoint.connect": blocking(silent_address, lambda at: rdt.Endpoint.connect(at, None, plain=True)),
    "Endpoint.connect by TCP": blocking(silent_address, lambda at: rdt.Endpoint.connect(at, 60, plain=True, tcp=True)),
    "Endpoint.connect_async": blocking(silent_address, lambda at: rdt.Endpoint.connect_async(at, None, plain=True)),
    "Endpoint.send": blocking(endpoint, send_for_ever),
    "Endpoint.send_async": blocking(endpoint, send_for_ever_async),
    "Endpoint.receive": blocking(endpoint, rdt.Endpoint.receive),
    "Endpoint.receive_async": blocking(endpoint, rdt.Endpoint.receive_async),
    "Endpoint.__iter__": blocking(endpoint, list),
    "Endpoint.__anext__": blocking(endpoint, rdt.Endpoint.__anext__),
    "Endpoint.close": blocking(endpoint, rdt.Endpoint.close),
    "Endpoint.close at exit": unclosed(endpoint, 3),
    "Endpoint.close_async": blocking(endpoint, rdt.Endpoint.close_async),
    "Endpoint.abort": blocking(endpoint, lambda connection: connection.abort(60)),
    "Endpoint.__exit__": leaving(endpoint),
    "Endpoint.__exit__ after Ctrl-C": inside(endpoint),
    "Endpoint.__aexit__": blocking(endpoint, leave_async),
    "Endpoint.__aexit__ after Ctrl-C": blocking(endpoint, idle_async),
    "Listener.accept": blocking(listener, rdt.Listener.accept),
    "Listener.accept_async": blocking(listener, rdt.Listener.accept_async),
    "Listener.close": blocking(listener_with_pending_peer, close_and_idle),
    "Listener.__exit__": inside(listener_with_pending_peer),
}


def idle_endpoint(scene):
    """It has nothing to deliver, so its end only repeats the last packet."""
    with listener_with_pending_peer(scene) as server:
        return server.accept()


LINGERING = {
    "Endpoint.close": blocking(idle_endpoint, rdt.Endpoint.close),
    "Endpoint.abort": blocking(idle_endpoint, lambda connection: connection.abort(60)),
    "Endpoint.close at exit": unclosed(endpoint),
    "Listener.close": RDT["Listener.close"],
}

# ---------- Group ----------


def group(scene, io_threads=1):
    """Rank 1 has contributed to the latest sum, but is frozen before it gets the result."""
    address = f"127.0.0.1:{free_port()}"
    marker = Path(address)

    def rank_1():
        other = Group(1, 2, address, io_threads=io_threads)
        other.barrier()
        scene.request = other.all_reduce(np.ones(4), wait=False)
        other.send(X, 0)
        marker.touch()

    pid = scene.peer(rank_1)
    own = Group(0, 2, address, io_threads=io_threads)
    own.barrier()
    own.receive(X.copy(), 1)
    until(marker.exists)
    scene.silence(pid)
    own.all_reduce(np.ones(4))
    return own


def group_before_exit(scene):
    """A child of multiprocessing ends with os._exit, to which the package adds a wait."""
    os._exit = lambda _: None
    return group(scene)


GROUP = {
    "Group.__init__": blocking(silent_address, lambda at: Group(1, 2, at)),
    "Group.__init__ as rank 0": blocking(lambda _: free_port(), lambda port: Group(0, 2, ("127.0.0.1", port))),
    "Group.connect": blocking(
        silent_address, lambda at: (own := Group(0, 2, bind="127.0.0.1:0")).connect([own.address, at])
    ),
    "Group.all_reduce": blocking(group, lambda own: own.all_reduce(X.copy())),
    "Group.average": blocking(group, lambda own: own.average([X])),
    "Group.reduce": blocking(group, lambda own: own.reduce(X.copy())),
    "Group.reduce_scatter": blocking(group, lambda own: own.reduce_scatter(X[:8].copy(), X)),
    "Group.all_gather": blocking(group, lambda own: own.all_gather(X.copy(), X[:8])),
    "Group.all_to_all": blocking(group, lambda own: own.all_to_all(X.copy(), X)),
    "Group.broadcast": blocking(group, lambda own: own.broadcast(X.copy(), 1)),
    "Group.barrier": blocking(group, Group.barrier),
    "Group.send": blocking(group, lambda own: own.send(X, 1)),
    "Group.receive": blocking(group, lambda own: own.receive(X.copy())),
    "Group.close": blocking(group, Group.close),
    "Group.close with several threads": blocking(lambda scene: group(scene, 3), Group.close),
    "Group.close at exit": unclosed(group, 3),
    "Group.close by os._exit": blocking(group_before_exit, lambda _: os._exit(0)),
    "Group.__exit__": leaving(group),
    "Group.__exit__ after Ctrl-C": inside(group),
    "Request.wait": blocking(group, lambda own: own.barrier(wait=False).wait(60)),
    "Request.source": blocking(group, lambda own: own.receive(X.copy(), wait=False).source),
}

# ---------- the matrix service ----------


def cached(scene):
    """Its connection has a spare buffer, so a small call only waits for its result."""
    scene.cluster = Cluster.start(threads=1, progress=False)
    matrix = scene.cluster.cache(X[:4])
    matrix @ X[:4]
    scene.silence(scene.cluster._service._process.pid)
    return matrix


def with_service(call):
    return blocking(cached, lambda matrix: call(matrix._cluster, matrix))


def silent_socket(scene):
    scene.socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    scene.socket.bind("service")
    scene.socket.listen()
    return "service"


def start_silent_service(scene):
    _service.program = silent_program


def cluster_with_request(scene):
    matrix = cached(scene)
    scene.future = scene.cluster.matmul_async(matrix, matrix.T, out=X[:4].copy())
    return scene.cluster


def memmap():
    return np.lib.format.open_memmap("x.npy", "w+", np.float32, (1 << 16, 4))


def submit_for_ever(cluster, matrix):
    while True:
        cluster.matmul_async(matrix, matrix)


CLUSTER = {
    "Cluster.__init__": blocking(silent_socket, Cluster),
    "Cluster.start": blocking(start_silent_service, lambda _: Cluster.start()),
    **{
        f"Cluster.{name}": with_service(lambda cluster, a, name=name: getattr(cluster, name)(a, a))
        for name in ("matmul", "add", "sub")
    },
    **{
        f"Cluster.{name}": with_service(lambda cluster, a, name=name: getattr(cluster, name)(a, a).result())
        for name in ("matmul_async", "add_async", "sub_async")
    },
    "Cluster.average": with_service(lambda cluster, a: cluster.average([a, a])),
    "Cluster.average_async": with_service(lambda cluster, a: cluster.average_async([a, a]).result()),
    "Cluster.nearest": with_service(lambda cluster, a: cluster.nearest(a, top=1)),
    "Cluster.nearest_async": with_service(lambda cluster, a: cluster.nearest_async(a, top=1).result()),
    "Cluster.matmul with a new buffer": with_service(lambda cluster, a: np.ones((1 << 13, 4), np.float32) @ a),
    "Cluster.matmul with a file": with_service(lambda cluster, a: cluster.matmul(memmap(), a)),
    "Cluster.matmul_async with a full queue": with_service(submit_for_ever),
    "Cluster.matmul_async and cancel": with_service(lambda cluster, a: cluster.matmul_async(a, a).cancel()),
    "Cluster.cache": with_service(lambda cluster, _: cluster.cache(X)),
    "Cluster.empty": with_service(lambda cluster, _: cluster.empty(1 << 20)),
    "Cluster.close": blocking(cluster_with_request, close_and_idle),
    "Cluster.close at exit": unclosed(cluster_with_request),
    "Cluster.__exit__": inside(cluster_with_request),
    **{
        f"Cached.{name}": blocking(cached, lambda matrix, name=name: getattr(matrix, name)(X[:4]))
        for name in ("__matmul__", "__rmatmul__", "dot", "matvec", "rmatvec", "matmat", "rmatmat")
    },
}

# ---------- Model and Run ----------

TRAINED = []


def model(scene):
    return TRAINED[0]


def model_with_silent_program(scene):
    gradwire._onnx = mock.Mock()  # It needs an optional library, but only after the wait.
    _coordinator.program = silent_program
    return model(scene)


def model_with_silent_reader(scene):
    Path("x.arrow").write_bytes(b"ARROW1" + bytes(100) + b"ARROW1")
    sys.executable = silent_program()
    return model(scene)


def waiting_run(scene):
    """Its node never arrives."""
    return model(scene).start(X, Y, nodes=Nodes(1, listen="127.0.0.1:0"))


def frozen_run(scene):
    run = waiting_run(scene)
    assert run.address
    scene.silence(run._coordinator.process.pid)
    return run


def run_with_frozen_node(scene):
    Path("key").touch(0o600)
    Path("key").write_text("0123456789abcdef" * 4)
    nodes = Nodes(1, listen="127.0.0.1:0", token_file="key")
    run = model(scene).start(*MANY, nodes=nodes, epochs=10**6)
    node = subprocess.Popen([program("node"), "--token-file", "key", "--threads", "1", "--join", run.address])
    next(event for event in run if "epoch" in event)
    scene.silence(node.pid)
    return run


def run_with_frozen_local_node(scene):
    run = model(scene).start(*MANY, nodes=Nodes(2, threads=1), epochs=10**6)
    next(event for event in run if "epoch" in event)
    pid = run._coordinator.process.pid
    node = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[-1]
    os.kill(scene.own(int(node)), signal.SIGSTOP)
    return run


def wait_for_checkpoint(run):
    try:
        run.wait()
    finally:
        assert run.done() and run.wait()["outcome"] == "stopped"
        assert run.wait()["steps"] == 0 or run.wait()["checkpoint"]


def silent_start(scene):
    _coordinator_process.program = silent_program
    return model(scene)


MODEL = {
    "Model.plan": blocking(model_with_silent_program, Model.plan),
    "Model.evaluate": blocking(model_with_silent_reader, lambda trained: trained.evaluate("x.arrow")),
    "Model.weights_xxh3": blocking(model_with_silent_program, lambda trained: trained.weights_xxh3),
    "Model.classes_": blocking(model_with_silent_program, lambda trained: trained.classes_),
    "Model.save": blocking(model_with_silent_program, lambda trained: trained.save("model.onnx")),
    "Model.predict": blocking(model_with_silent_reader, lambda trained: trained.predict("x.arrow")),
    "Model.predict_proba": blocking(model_with_silent_reader, lambda trained: trained.predict_proba("x.arrow")),
    "Model.fit": blocking(model, lambda trained: trained.fit(X, Y, nodes=Nodes(1, listen="127.0.0.1:0"))),
    "Model.resume": blocking(silent_start, lambda trained: trained.resume("run")),
    "Run.address": blocking(silent_start, lambda m: m.start(X, Y, nodes=Nodes(1, listen="127.0.0.1:0")).address),
    "Run.__iter__": blocking(frozen_run, list),
    "Run.wait": blocking(frozen_run, gradwire.Run.wait),
    "Run.wait for a node": blocking(run_with_frozen_node, wait_for_checkpoint),
    "Run.wait for a local node": blocking(run_with_frozen_local_node, wait_for_checkpoint),
    "Run.stop": blocking(frozen_run, gradwire.Run.stop),
    "Run.__exit__": leaving(frozen_run),
    "Run.__exit__ after Ctrl-C": inside(frozen_run),
}


# ---------- Elastic ----------


def elastic(name):
    weights = [np.zeros(4, np.float32)]

    def update(gradient, _step):
        weights[0] -= 0.01 * gradient[0]

    return Elastic(weights, update, checkpoint=name, progress=False), weights


def train_elastic(run, weights, epochs):
    for x in run.batches(X, batch=8, micro_batch=4, epochs=epochs):
        run.step(None, [weights[0] - x.mean(axis=0)])


ELASTIC = elastic_cases(elastic, train_elastic)


class Members(CtrlCCase):
    def test_every_blocking_call_ends(self):
        self.check(ELASTIC, at_once=7)


class CtrlC(CtrlCCase):
    def test_every_public_call_is_listed(self):
        exported = [getattr(gradwire, name) for name in gradwire.__all__]
        in_rdt = [item for name, item in vars(rdt).items() if not name.startswith("_")]
        public = public_calls(*exported, *(item for item in in_rdt if inspect.getmodule(item) is rdt))
        self.check_complete(public, RDT | GROUP | CLUSTER | MODEL | ELASTIC, NEVER_WAIT + ELASTIC_NEVER_WAITS)

    def test_lingering_ends_at_once(self):
        with mock.patch("ctrl_c_case.PROMISED_S", 0.9):
            self.check(LINGERING, at_once=4)

    def test_every_blocking_call_ends(self):
        TRAINED.append(Model(4, [layers.dense(2)]))
        TRAINED[0].fit(X, Y, epochs=1)
        self.check(RDT | GROUP | CLUSTER | MODEL, at_once=24)


if __name__ == "__main__":
    unittest.main()
