# SPDX-License-Identifier: MIT
"""A mock of the Hugging Face Hub on loopback, which serves one model and one data set under any name."""
import hashlib
import http.server
import json
import threading
import urllib.parse

CUT_OFF, BRIEF, NO_RANGES = "cut off", "sends only 100 kB at a time", "ignores ranges"
DATA_COMMIT = "d" * 40  # the files that are pushed under it are the data set


class _Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def _listing(self, commit):
        files = self.server.commits[commit]
        if "/tree/" in self.path:
            return [{"type": "file", "path": name, "size": len(body), "oid": hashlib.sha1(body).hexdigest()}
                    for name, body in files.items()]
        siblings = [{"rfilename": name, "size": len(body) if "blobs=" in self.path else None}
                    for name, body in files.items()]
        return {"id": "some/model", "sha": commit, "siblings": siblings}

    def do_GET(self):
        hub = self.server
        path, is_data = urllib.parse.unquote(self.path.partition("?")[0]), "/datasets/" in self.path
        commit = next((commit for commit in hub.commits if commit in path), DATA_COMMIT if is_data else hub.main)
        name = path.rpartition(f"{commit}/" if is_data and commit in path else "/")[2]
        body, trouble = hub.commits[commit].get(name), hub.troubles.get(name)
        status, headers = 200, {"X-Repo-Commit": commit}
        if isinstance(trouble, int):
            status, body, headers = trouble, b"", {"X-Error-Message": "the hub's reason"}
        elif isinstance(trouble, MockHub):
            status, body, headers = 302, b"", {"Location": trouble.endpoint + self.path}
        elif self.path.startswith("/api/") and name != "additional_chat_templates":
            body = json.dumps(self._listing(commit)).encode()
        elif body is None:
            status, body = 404, b""
            headers["X-Error-Code"] = "EntryNotFound"
        elif self.headers["Range"] and trouble != NO_RANGES:
            status, body = 206, body[int(self.headers["Range"].removeprefix("bytes=").partition("-")[0]):]
        hub.authorizations.add(self.headers["Authorization"])
        headers |= {"ETag": f'"{hashlib.sha1(body).hexdigest()}"', "Content-Length": len(body)}
        self.send_response(status)
        for header, value in headers.items():
            self.send_header(header, value)
        self.end_headers()
        hub.requested.append(name)
        if self.command == "GET" and trouble != CUT_OFF:
            self.wfile.write(body[:100_000] if trouble == BRIEF else body)

    do_HEAD = do_GET


class MockHub(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.reset()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def reset(self):
        self.commits, self.main = {}, None
        self.troubles = {}  # by the name of a file: an HTTP status, one of the above, or a hub to redirect to
        self.requested, self.authorizations = [], set()

    def push(self, commit, files):
        self.commits[commit] = {name: body.encode() if isinstance(body, str) else body for name, body in files.items()}
        if commit != DATA_COMMIT:
            self.main = commit
