# SPDX-License-Identifier: MIT
"""Starts `serve` on loopback and talks to it. The helpers of tests/e2e are `e2e`, since the package has their name."""
import contextlib
import http.client
import importlib.util
import json
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "python"))
spec = importlib.util.spec_from_file_location("e2e", ROOT / "tests/e2e/gradwire.py")
e2e = importlib.util.module_from_spec(spec)
spec.loader.exec_module(e2e)


class Service:
    def __init__(self, place, *words):
        self.place, self.socket = place, place.path / "s"
        where = () if "--standalone" in words else ("--listen", "127.0.0.1:0")
        self.process = place.coordinator("serve", "--socket", self.socket, "--http", ":0", "--json", *where, *words)
        self.address = e2e.wait_for(self.process, r"serving at http://(\S+)/v2")[1]
        if "--nodes" not in words:
            assert json.loads(self.process.stdout.readline())["http"] == self.address

    def node(self, name, *words, within=e2e.PATIENCE, **keys):
        port = e2e.wait_for(self.process, r"listening at 127.0.0.1:(\d+)")[1]
        node = self.place.node(port, "--name", name, *words, **keys)
        e2e.wait_for(self.process, f"measured node={name} ", within)
        return node

    def connect(self):
        connection = http.client.HTTPConnection(self.address, timeout=e2e.PATIENCE)
        connection.connect()
        return connection

    def request(self, path, body=None, headers=None, expect=200):
        """Returns the JSON of the response."""
        with contextlib.closing(self.connect()) as connection:
            connection.request("GET" if body is None else "POST", path,
                               json.dumps(body).encode() if isinstance(body, dict) else body, headers or {})
            response = connection.getresponse()
            data = response.read()
        assert expect in (None, response.status), (response.status, data, str(body)[:200])
        return json.loads(data)

    def stop(self):
        self.process.terminate()
        return e2e.finish(self.process)[1]


def main(*cases):
    for name in sys.argv[1:]:
        {case.__name__: case for case in cases}[name]()
