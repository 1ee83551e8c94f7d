# SPDX-License-Identifier: MIT
"""tools/uv_install.py with the real pip and uv of $GRADWIRE_PYTHON, and local indexes. It installs nothing."""

import functools
import http.server
import os
import socket
import subprocess
import tempfile
import threading
import unittest
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PYTHON = os.environ.get("GRADWIRE_PYTHON") or ROOT / "build/env/bin/python"


class Settings(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.home / "sample").mkdir()
        with zipfile.ZipFile(self.home / "sample/sample-1-py3-none-any.whl", "w") as wheel:
            wheel.writestr("sample-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: sample\nVersion: 1\n")
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=self.home)
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        self.index = f"http://127.0.0.1:{server.server_port}"

    def resolve(self, **settings):
        isolated = {"HOME": self.home, "PIP_CONFIG_FILE": os.devnull, "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
        command = [PYTHON, ROOT / "tools/uv_install.py", "--no-config", "--dry-run", "sample"]
        done = subprocess.run(command, env=isolated | settings, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("+ sample==1", done.stderr)
        return done.stderr

    def test_the_setting_user_is_ignored(self):
        self.resolve(PIP_INDEX_URL=self.index, PIP_USER="yes")

    def test_only_an_unreachable_extra_index_is_skipped(self):
        refusing = self.enterContext(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        unreachable = f"http://name:secret@127.0.0.1:{refusing.getsockname()[1]}"
        output = self.resolve(PIP_INDEX_URL=f"{self.index}/empty", PIP_EXTRA_INDEX_URL=f"{unreachable} {self.index}")
        self.assertEqual(output.count("skipping pip's extra index at 127.0.0.1"), 1)
        self.assertNotIn("secret", output)


if __name__ == "__main__":
    unittest.main()
