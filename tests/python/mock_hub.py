# SPDX-License-Identifier: MIT
"""A mock of the Hugging Face Hub on loopback, which serves one model under any name."""
import hashlib
import http.server
import json
import threading

CUT_OFF = "cut off"


class _Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def _listing(self, commit):
        files = self.server.commits[commit]
        if "/tree/" in self.path:
            return [{"type": "file", "path": name, "size": len(body), "oid": hashlib.sha1(body).hexdigest()}
                    for name, body in files.items()]
        return {"id": "some/model", "sha": commit, "siblings": [{"rfilename": name} for name in files]}

    def do_GET(self):
        hub = self.server
        name = self.path.partition("?")[0].rpartition("/")[2]
        commit = next((commit for commit in hub.commits if commit in self.path), hub.main)
        body, trouble = hub.commits[commit].get(name), hub.troubles.get(name)
        status, headers = 200, {"X-Repo-Commit": commit}
        if isinstance(trouble, int):
            status, body, headers = trouble, b"", {"X-Error-Message": "the hub's reason"}
        elif self.path.startswith("/api/") and name != "additional_chat_templates":
            body = json.dumps(self._listing(commit)).encode()
        elif body is None:
            status, body = 404, b""
            headers["X-Error-Code"] = "EntryNotFound"
        headers |= {"ETag": f'"{hashlib.sha1(body).hexdigest()}"', "Content-Length": len(body)}
        self.send_response(status)
        for header, value in headers.items():
            self.send_header(header, value)
        self.end_headers()
        hub.requested.append(name)
        if self.command == "GET" and trouble != CUT_OFF:
            self.wfile.write(body)

    do_HEAD = do_GET


class MockHub(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.reset()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def reset(self):
        self.commits, self.main = {}, None
        self.troubles = {}  # an HTTP status or CUT_OFF, by the name of a file
        self.requested = []

    def push(self, commit, files):
        self.commits[commit] = {name: body.encode() if isinstance(body, str) else body for name, body in files.items()}
        self.main = commit
