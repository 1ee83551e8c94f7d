# SPDX-License-Identifier: MIT
"""A small, slow training run with a dashboard on loopback."""
import http.client
import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))
import gradwire as e2e  # noqa: E402

TOKEN = "a test token, with an é"
MARKUP = '<!--<script><img src=x>"\\&amp;</script>'  # as a path, this is two directories
RELEASED = e2e.ROOT / "tests/compat/fixtures"


class Dashboard:
    def __init__(self, place, *words, token=None, address=":0"):
        self.headers = {}
        if token:
            (place.path / "token").touch(0o600)
            (place.path / "token").write_bytes(token.encode() + b"\n")
            self.headers = {"Authorization": f"Bearer {token}".encode()}
            words += ("--http-token-file", "token")
        self.process = place.coordinator(*words, "--http", address)
        self.address = e2e.wait_for(self.process, r"dashboard at http://([\d.:]+)/")[1]

    def request(self, path, expect=200, method="GET", headers=None):
        connection = http.client.HTTPConnection(self.address, timeout=e2e.PATIENCE)
        connection.request(method, path, headers=self.headers if headers is None else headers)
        response = connection.getresponse()
        assert response.status == expect, (path, response.status)
        return response

    def status(self):
        return json.load(self.request("/status"))

    def metrics(self):
        return self.request("/metrics").read().decode()


def train(place, out, names, **keys):
    """Returns the dashboard and the nodes, once each is measured. The delay keeps the CPUs idle."""
    port = e2e.free_port()
    dashboard = Dashboard(place, "train", "run.json", "--out", out, "--nodes", len(names), *e2e.ALL_NODES,
                          "--listen", f"127.0.0.1:{port}", "--set", f"train.epochs={e2e.ENDLESS}", **keys)
    nodes = [place.node(port, "--name", name, "--impair", "delay=5ms") for name in names]
    with dashboard.request("/status/stream") as stream:
        assert any(status.get("test_accuracy") and len(status["nodes"]) == len(names) and
                   all(node["step_p50_s"] for node in status["nodes"]) for status in statuses(stream))
    return dashboard, nodes


def statuses(stream):
    return (json.loads(line.removeprefix(b"data: ")) for line in stream if line.strip())
