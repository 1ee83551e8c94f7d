# SPDX-License-Identifier: MIT
"""The inference server. `predict` is the oracle, bit for bit."""
import contextlib
import csv
import fcntl
import io
import json
import os
import random
import re
import select
import shutil
import signal
import socket
import struct
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import numpy as np
from service import Service, e2e, main

INFER = "/v2/models/m/infer"
IMAGES = np.random.default_rng(1).integers(0, 256, (70, 1, 10, 10)).astype("u1")
TRITON = """
import sys
import numpy as np
import tritonclient.http as triton
client, x = triton.InferenceServerClient(sys.argv[1]), np.load("x.npy")
assert client.is_server_live() and client.is_server_ready() and client.is_model_ready("m")
assert not client.is_model_ready("other") and client.get_model_repository_index()[0]["name"] == "m"
described = client.get_model_metadata("m", "1")["inputs"][0]
for binary in (True, False):
    tensor = triton.InferInput(described["name"], x.shape, described["datatype"])
    tensor.set_data_from_numpy(x, binary)
    outputs = None if binary else [triton.InferRequestedOutput("probabilities", False)]
    result = client.infer("m", [tensor], outputs=outputs)
    assert np.array_equal(result.as_numpy("probabilities"), np.load("y.npy"))
    assert not binary or np.array_equal(result.as_numpy("prediction"), np.load("y.npy").argmax(1))
    client.load_model("m")
"""


def tensor(values, name="input", datatype="UINT8", **changes):
    values = np.asarray(values)
    return {"name": name, "datatype": datatype, "shape": values.shape, "data": values.ravel().tolist(), **changes}


def predict(place, run, data, *words):
    return list(csv.reader(io.StringIO(e2e.finish(place.coordinator("predict", run, data, *words))[0])))[1:]


def trained(place, run="m", seed=1):
    """Trains a small CNN and returns its probabilities for IMAGES."""
    place.config["model"].update(input=[10, 10], layers=[{"conv": 3, "kernel": 3}, "tanh", {"max_pool": 2},
                                                         {"dense": 20}, "relu", {"dense": 5}])
    place.config["data"]["normalize"] = {"mean": 0.3, "deviation": 0.4}
    place.write()
    place.train(run, "--standalone", 0, "--threads", 1, "--set", f"train.seed={seed}")
    np.save(place.path / "x.npy", IMAGES)
    return np.array([row[1:] for row in predict(place, run, "x.npy")], "f4")


def scores(response):
    output = response["outputs"][-1]
    return np.array(output["data"], "f4").reshape(output["shape"])


def images():
    with e2e.Place(64, 1) as place:
        want = trained(place)
        service = Service(place, "--standalone", 0, "--model", "m=m")
        described = service.request("/v2/models/m")["inputs"]
        assert described == [{"name": "input", "datatype": "UINT8", "shape": [-1, 1, 10, 10]}], described
        for count, datatype in ((1, "UINT8"), (2, "FP32"), (5, "INT64"), (17, "FP64"), (70, "UINT8")):
            response = service.request(INFER, {"id": 'a"\n', "inputs": [tensor(IMAGES[:count], datatype=datatype)]})
            assert np.array_equal(scores(response), want[:count]) and response["id"] == 'a"\n', count
            assert response["outputs"][0]["data"] == want[:count].argmax(1).tolist()
        curl = ("curl", "-sSf", "--noproxy", "*", f"http://{service.address}{INFER}", "--data-binary")
        nested = json.dumps({"inputs": [tensor(IMAGES, data=IMAGES.tolist())]})
        assert np.array_equal(scores(json.loads(e2e.finish(place.start(*curl, nested))[0])), want)
        head = json.dumps({"inputs": [tensor(IMAGES, data=None, parameters={"binary_data_size": IMAGES.size})],
                           "outputs": [{"name": "probabilities", "parameters": {"binary_data": True}}]}).encode()
        (place.path / "in").write_bytes(head + IMAGES.tobytes())
        e2e.finish(place.start(*curl, "@in", "-H", f"Inference-Header-Content-Length: {len(head)}", "-o", "out"))
        assert (place.path / "out").read_bytes().endswith(b"}" + want.tobytes())
        service.stop()


def time_slices(process):
    """Returns how often each thread has run."""
    files = Path(f"/proc/{process.pid}/task").glob("*/status")
    slices = {}
    for file in files:
        with contextlib.suppress(OSError):  # The thread of a connection may end meanwhile.
            slices[file] = re.findall(r"ctxt_switches:\s*(\d+)", file.read_text())
    return slices


def one_sample_wakes_helpers(place):
    service = Service(place, "--standalone", 0, "--threads", 8, "--model", "m=m")
    service.request(INFER, {"inputs": [tensor(IMAGES[:1])]})
    before = time_slices(service.process)
    service.request(INFER, {"inputs": [tensor(IMAGES[:1])]})

    def count_woken():
        return sum(file in before and slices != before[file] for file, slices in time_slices(service.process).items())

    # Without helpers, those would be the listener, the event loop, the tile's thread and the last connection's.
    e2e.wait_until(lambda: count_woken() >= 7, "four helpers")
    service.stop()


def shared_layers():
    """A model that is worth several threads has the outputs of one, however its samples are grouped and placed."""
    with e2e.Place(2, 1) as place, ThreadPoolExecutor(2) as pool:
        wide = [{"conv": 256, "kernel": 3, "pad": 1}, "relu"]
        place.config["model"].update(input=[10, 10], layers=[*wide, *wide, "global_pool", {"dense": 5}])
        place.write()
        place.train("m", "--standalone", 0, "--threads", 1)
        np.save(place.path / "x.npy", IMAGES[:4])
        np.save(place.path / "one.npy", IMAGES[:1])
        rows = predict(place, "m", "x.npy", "--threads", 1)
        assert predict(place, "m", "x.npy", "--threads", 3) == rows and predict(place, "m", "one.npy") == rows[:1]
        want = np.array([row[1:] for row in rows], "f4")
        for words in (("--standalone", 0), ("--standalone", 0, "--threads", 4), ("--standalone", 1, "--distribute")):
            service = Service(place, *words, "--model", "m=m")

            def check(part, service=service):
                assert np.array_equal(scores(service.request(INFER, {"inputs": [tensor(IMAGES[part])]})), want[part])

            parts = [slice(0, 1), slice(1, 4), slice(3, 4)]
            for part in parts:
                check(part)
            list(pool.map(check, parts))
            service.stop()
        one_sample_wakes_helpers(place)


def tables():
    """Categories, missing values, standardized features and targets, and class names."""
    rng = random.Random(1)
    towns = ['Zürich, "old"', "Oslo", "Rio"]
    new = {"town": [*towns, "Atlantis"], "size": [1234.5, None, -3.25, 0.1], "pet": [True, False, True, False],
           "rooms": [1, 2, -3, 4]}
    types = {"town": "BYTES", "size": "FP64", "pet": "BOOL", "rooms": "INT8"}
    answers = {"classes": ("--label", towns), "binary": ("--label", ["cat", "dog"]), "price": ("--target", range(999))}
    with e2e.Place(1, 1) as place:
        def write(name, rows):
            with open(place.path / name, "w", encoding="utf-8") as file:
                csv.writer(file).writerows(rows)

        write("new.csv", [new, *zip(*new.values(), strict=True)])
        for name, (flag, values) in answers.items():
            write("t.csv", [("rooms", "y", "size", "town", "pet"), *(
                (rng.randrange(9), rng.choice(values), rng.gauss(900, 300), rng.choice(towns), rng.random() < 0.5)
                for _ in range(60))])
            e2e.finish(place.coordinator("init", "t.csv", flag, "y", "-o", f"{name}.json"))
            e2e.finish(place.coordinator("train", f"{name}.json", "--out", name, "--standalone", 0, "--threads", 1,
                                         "--set", "train.epochs=2"))
        service = Service(place, "--standalone", 0, *(w for name in answers for w in ("--model", f"{name}={name}")))
        for name in answers:
            path, want = f"/v2/models/{name}", predict(place, name, "new.csv")
            assert [item["name"] for item in service.request(path)["inputs"]] == ["rooms", "size", "town", "pet"]
            for rows in (*(slice(i, i + 1) for i in range(4)), slice(4)):
                inputs = [tensor(values[rows], column, types[column]) for column, values in new.items()]
                response = service.request(f"{path}/infer", {"inputs": inputs})
                assert np.array_equal(scores(response), np.array([r[name != "price":] for r in want[rows]], "f4"))
                assert name == "price" or response["outputs"][0]["data"] == [row[0] for row in want[rows]]
            assert "Atlantis" in str(response["parameters"]), response
            with_nan = json.dumps({"inputs": inputs}).replace("null", "NaN").encode()
            assert service.request(f"{path}/infer", with_nan)["outputs"] == response["outputs"]
        deepest = b'[{"a":' + b'{"a":' * 2040 + b"1" + b"}" * 2040 + b"}]"  # It must fit a connection's stack.
        service.request(f"{path}/infer", deepest, expect=400)
        assert "'town'" in service.request(f"{path}/infer", {"inputs": inputs[1:]}, expect=400)["error"]
        for wrong, text in (([{**inputs[0], "name": "twon"}, *inputs[1:]], "unknown input 'twon'; missing: 'town' ("),
                            ([tensor([1], "area")], "unknown input 'area'; missing: 'rooms', 'size', 'town', 'pet' ("),
                            ([tensor([1, 1e300], "size", "FP64")], "input 'size': sample 1 has the value 1e+300 (")):
            error = service.request(f"{path}/infer", {"inputs": wrong}, expect=400)["error"]
            assert error.startswith(text), error
        inputs[1] = tensor(["big"] * 4, "size", "BYTES")
        assert "size (4)" in str(service.request(f"{path}/infer", {"inputs": inputs})["parameters"])
        service.stop()


def bad_requests():
    with e2e.Place(64, 1) as place:
        want = trained(place)
        service = Service(place, "--standalone", 0, "--model", "m=m")
        good = {"inputs": [tensor(IMAGES[:1])]}
        slow, vanishing = service.connect(), service.connect()
        for connection in (slow, vanishing):
            connection.request("POST", INFER, b"{", {"Content-Length": "1000"})
        vanishing.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        vanishing.close()
        for body in (b"", b"\xff", b"[]", b"[" * 100000, {"inputs": [1]}, {"inputs": good["inputs"] * 2},
                     {**good, "outputs": [{"name": "other"}]}):
            assert service.request(INFER, body, expect=400)["error"]
        for change in ({"shape": [2, 50]}, {"shape": [0, 100]}, {"shape": [-1, 100]}, {"shape": [1] * 6},
                       {"data": [1] * 99}, {"data": [256] * 100}, {"data": [0.5] * 100}, {"data": ["1"] * 100},
                       {"datatype": "FP8"}, {"datatype": "FP32", "data": [1e300] * 100},
                       {"datatype": "BYTES", "data": ["1"] * 100}, {"parameters": {"binary_data_size": 100}},
                       {"parameters": {"binary_data_size": -1}}):
            assert service.request(INFER, {"inputs": [tensor(IMAGES[:1], **change)]}, expect=400)["error"]
        for datatype, value, allowed in (("FP32", 1e300, "-3.4e38 to 3.4e38"), ("UINT8", 256, "integers from 0 to 255"),
                                         ("INT8", 0.5, "integers from -128 to 127")):
            wrong = tensor(IMAGES[:3], datatype=datatype, data=[0] * 199 + [value] * 101)
            error = service.request(INFER, {"inputs": [wrong]}, expect=400)["error"]
            assert error.startswith(f"input 'input': sample 1 has the value {value} (allowed: {allowed}"), error
        for data in "[01]", "[1.]", "[1,]", "[1 2]", "[+1]", "[1e]", "[NaN]", "[[[1]]]", "[1", "1", '["]':
            body = json.dumps({"inputs": [tensor(IMAGES[:1], datatype="FP32", data="?")]})
            service.request(INFER, body.replace('"?"', data.replace("[", "[" + "1," * 99, 1)).encode(), expect=400)
        head = json.dumps({"inputs": [tensor([0], datatype="FP64", parameters={"binary_data_size": 8})]}).encode()
        error = service.request(INFER, head + struct.pack("d", 1e300),
                                {"Inference-Header-Content-Length": len(head)}, 400)
        assert "sample 0 has the value 1e+300" in error["error"], error
        error = service.request(INFER, {"inputs": [*good["inputs"], tensor([1], "mask")]}, expect=400)["error"]
        assert error.startswith("unknown input 'mask' ("), error
        errors = [service.request(INFER, {"inputs": [tensor([[1, 2]], name)]}, expect=400)["error"]
                  for name in ("input", "x")]
        assert errors[0] == errors[1], errors  # an array model takes any name, so the shape is the fault
        for length in ("x", "-1", "99999"):
            service.request(INFER, good, {"Inference-Header-Content-Length": length}, 400)
        service.request(INFER, {"inputs": [tensor([1], shape=[1 << 32, 1 << 32])]}, expect=413)
        service.request(INFER, b"", {"Content-Length": str((64 << 20) + 1)}, 413)
        service.request(INFER, b" " * (9 << 20), expect=413)
        service.request(INFER, good, {"Content-Encoding": "gzip"}, 415)
        service.request(INFER, expect=405)
        service.request("/v2/models/%22%ff/infer", good, expect=404)
        rng = random.Random(1)
        for _ in range(100):
            body = bytearray(json.dumps(good).encode())
            body[rng.randrange(100)] = rng.choice(b'0-9[]{}",.e\\\0')
            assert {"error", "outputs"} & set(service.request(INFER, body, expect=None))
        assert np.array_equal(scores(service.request(INFER, good)), want[:1])
        slow.close()
        service.stop()


def access():
    with e2e.Place(1, 1) as place:
        for *words, text in (("--http", "0.0.0.0:0", "needs --http-token-file"), ("--model", "m", "NAME=RUN_DIR"),
                             ("--model", "m=none", "model.safetensors"), ("run", "unexpected argument"),
                             ("--http", ":0", "--http-token-file", "none", ": --http-token-file none")):
            e2e.one_line(e2e.finish(place.coordinator("serve", "--standalone", 0, *words), 2)[1], text)
        service = Service(place, "--standalone", 0)
        assert service.address.startswith("127.0.0.1:")
        crowd = [service.connect() for _ in range(256)]
        assert "256" in service.request("/v2", expect=429)["error"]
        for headers, status in (({"Host": "a.invalid"}, 403), ({"Origin": "null"}, 403), ({"Host": "localhost"}, 200)):
            crowd[0].request("GET", "/v2", headers=headers)
            response = crowd[0].getresponse()
            assert response.status == status and response.read()
        crowd += [service.connect() for _ in range(74)]
        assert service.request("/v2/health/live") == {"live": True}
        crowd[0].request("GET", "/metrics")
        metrics = crowd[0].getresponse().read().decode()
        for line in "connections 256", "excess_connections_total 76", "refused_requests_total 1":
            assert f"\ngradwire_http_{line}\n" in metrics, metrics
        crowd.clear()
        e2e.wait_until(lambda: "name" in service.request("/v2", expect=None), "room for a connection")
        assert service.stop().count("all 256 HTTP connections are in use") == 1
        (place.path / "token").touch(0o600)
        (place.path / "token").write_text("sixteen-or-more-bytes\n")
        service = Service(place, "--standalone", 0, "--http-token-file", "token")
        for given in ("", "Bearer ", "Bearer sixteen-or-more-byte", "Basic sixteen-or-more-bytes"):
            service.request("/v2", headers={"Authorization": given}, expect=401)
        service.request("/v2", headers={"Authorization": "Bearer sixteen-or-more-bytes"})
        service.request("/v2/health/live")
        service.stop()


def queue_and_drain():
    """Requests wait while the service lacks its --nodes, which makes the queue's length certain."""
    with e2e.Place(64, 1) as place, ThreadPoolExecutor(9) as pool:
        want = trained(place)
        service = Service(place, "--model", "m=m", "--queue", 8, "--nodes", 1, "--threads", 1, "--wait", 300)
        service.request("/v2/health/ready", expect=503)
        futures = [pool.submit(service.request, INFER, {"inputs": [tensor(IMAGES[i:i + 2])]}, expect=None)
                   for i in range(9)]
        refused = next(as_completed(futures))
        assert "queue is full" in service.request(INFER, b"", expect=429)["error"]
        service.node("a")
        for i, future in enumerate(futures):
            assert future is refused or np.array_equal(scores(future.result()), want[i:i + 2])
        assert max(f.result()["parameters"]["batch_size"] for f in futures if f is not refused) > 2

        body = json.dumps({"inputs": [tensor(IMAGES)]}).encode()
        connection, stalled = service.connect(), service.connect()
        for upload in (connection, stalled):
            upload.request("POST", INFER, None, {"Content-Length": len(body), "Expect": "100-continue"})
            upload.sock.recv(1, socket.MSG_PEEK)  # the request has been admitted
        stalled.sock.recv(100)
        stalled.send(body[:100])
        service.process.terminate()
        e2e.wait_until(lambda: not service.socket.exists(), "draining")
        service.request(INFER, body, expect=503)
        sent = 0
        while not select.select([stalled.sock], [], [], 0.2)[0]:  # only the upload that makes progress stays
            assert sent < 100, "the stalled upload keeps the server from stopping"
            connection.send(body[sent:sent + 1])
            sent += 1
        connection.send(body[sent:])
        assert np.array_equal(scores(json.load(connection.getresponse())), want)
        e2e.finish(service.process)


def failures_and_reloads():
    """Clients never fail while nodes freeze and die and the model is replaced."""
    with e2e.Place(64, 1) as place, ThreadPoolExecutor(3) as pool:
        old, new = trained(place), trained(place, "next", seed=2)
        want = {place.hash("m"): old, place.hash("next"): new}
        service = Service(place, "--model", "m=m", "--distribute")
        seen, done = [], threading.Event()

        def client(i):
            while not done.wait(0.002):
                response = service.request(INFER, {"inputs": [tensor(IMAGES[i:2 * i])]})
                assert np.array_equal(scores(response), want[response["parameters"]["weights_xxh3"]][i:2 * i])
                seen.append((response["parameters"]["weights_xxh3"], response["parameters"]["on_nodes"]))

        def expect(version, on_nodes):
            seen.clear()
            e2e.wait_until(lambda: seen.count((list(want)[version], on_nodes)) > 5 or any(c.done() for c in clients),
                           f"answers of version {version}, on_nodes={on_nodes}", 200)

        clients = [pool.submit(client, i) for i in (1, 2, 3)]
        try:
            for name, fate in (("a", signal.SIGSTOP), ("b", signal.SIGKILL)):
                node = service.node(name)
                expect(0, True)
                node.send_signal(fate)
                expect(0, False)
            service.node("c")
            (place.path / "m/model.safetensors").write_bytes(b"damaged")
            service.request("/v2/repository/models/m/load", b"", expect=400)
            expect(0, True)
            shutil.copy(place.path / "next/model.safetensors", place.path / "m")
            service.request("/v2/repository/models/m/load", b"")
            expect(1, True)
        finally:
            done.set()
        for finished in clients:
            finished.result()
        service.stop()


def switched_during_load():
    """A file lease holds the server between opening the configuration and opening the weights."""
    with e2e.Place(64, 1) as place, ThreadPoolExecutor(1) as pool:
        want, _ = trained(place), trained(place, "next", seed=2)
        (place.path / "live").symlink_to("m")
        (place.path / "staged").symlink_to("next")
        (place.path / "back").symlink_to("m")
        service = Service(place, "--standalone", 0, "--model", "m=live")
        signal.signal(signal.SIGIO, signal.SIG_IGN)

        def load_while_renaming(source, target, status):
            with open(place.path / "m/config.json") as file:
                fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
                load = pool.submit(service.request, "/v2/repository/models/m/load", b"", expect=status)
                e2e.wait_until(lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK, "the load")
                os.replace(place.path / source, place.path / target)
            answer = load.result()
            assert np.array_equal(scores(service.request(INFER, {"inputs": [tensor(IMAGES)]})), want)
            return answer

        load_while_renaming("staged", "live", 200)
        os.replace(place.path / "back", place.path / "live")
        assert "changed while" in load_while_renaming("next/model.safetensors", "m/model.safetensors", 400)["error"]
        service.stop()


def tritonclient():
    python = os.environ.get("GRADWIRE_PYTHON") or sys.exit(77)
    with e2e.Place(64, 1) as place:
        np.save(place.path / "y.npy", trained(place))
        service = Service(place, "--standalone", 0, "--model", "m=m")
        e2e.finish(place.start(python, "-c", TRITON, service.address))
        service.stop()


main(images, shared_layers, tables, bad_requests, access, queue_and_drain, failures_and_reloads, switched_during_load,
     tritonclient)
