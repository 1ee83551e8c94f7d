# SPDX-License-Identifier: MIT
"""Drives headless Chromium through its DevTools pipe, for the dashboard's tests."""
import base64
import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

FLAGS = ("--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run",
         "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-extensions",
         "--disable-dev-shm-usage", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
TIMEOUT_S = 90


class Browser:
    """One tab. `errors` collects exceptions and policy violations, and `urls` every request."""

    def __init__(self) -> None:
        self.profile = tempfile.TemporaryDirectory(prefix="gradwire-chromium-", ignore_cleanup_errors=True)
        self.log = Path(self.profile.name) / "log"
        flags = [*FLAGS, f"--user-data-dir={self.profile.name}", *["--no-sandbox"] * (os.geteuid() == 0)]
        with self.log.open("w") as log:  # Chromium reads descriptor 3 and writes 4
            self.process = subprocess.Popen(
                ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >&2', "sh", *flags, "--no-startup-window"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, process_group=0)
        self.received, self.last_id, self.loads = b"", 0, 0
        self.errors: list[str] = []
        self.urls: list[str] = []
        self.session: dict[str, str] = {}

    def __enter__(self) -> "Browser":
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")
        self.resize(1366, 900)
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.profile.cleanup()

    def receive(self) -> Any:
        assert self.process.stdout
        while b"\0" not in self.received:
            data = os.read(self.process.stdout.fileno(), 1 << 20)
            assert data, f"Chromium exited:\n{self.log.read_text()}"
            self.received += data
        text, _, self.received = self.received.partition(b"\0")
        message = json.loads(text)
        event, details = message.get("method"), message.get("params")
        if event == "Page.frameNavigated" and details["frame"]["url"] != "about:blank":
            self.loads += 1
        elif event == "Network.requestWillBeSent":
            self.urls.append(details["request"]["url"])
        elif event == "Runtime.exceptionThrown" or (
                event == "Log.entryAdded" and details["entry"]["source"] != "network"
                and details["entry"]["level"] == "error"):
            self.errors.append(json.dumps(details))
        return message

    def call(self, method: str, **params: Any) -> Any:
        assert self.process.stdin
        self.last_id += 1
        request = {"id": self.last_id, "method": method, "params": params, **self.session}
        self.process.stdin.write(json.dumps(request).encode() + b"\0")
        self.process.stdin.flush()
        while (reply := self.receive()).get("id") != self.last_id:
            pass
        assert "result" in reply, (method, reply)
        return reply["result"]

    def evaluate(self, script: str) -> Any:
        reply = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in reply, (script, reply)
        return reply["result"].get("value")

    def wait(self, condition: str) -> None:
        end = time.monotonic() + TIMEOUT_S
        while not self.evaluate(f"Boolean({condition})"):
            assert not self.errors, self.errors
            assert time.monotonic() < end, f"never true: {condition}\n{self.evaluate('document.body.innerText')}"
            time.sleep(0.1)

    def open(self, url: str) -> None:
        before = self.loads
        self.call("Page.navigate", url=url)
        while self.loads == before:
            self.receive()
        self.wait("document.readyState === 'complete'")

    def resize(self, width: int, height: int, scheme: str = "light") -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path: Path) -> None:
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
