# SPDX-License-Identifier: MIT
"""usage: served_eval.py DIR ANSWER COUNT

Runs `gradwire eval --url` on DIR/questions.jsonl, against a server that gives COUNT answers and then refuses the key.
A pending answer is tied to its server's URL, so the port is fixed, and this must run in a new network namespace.
"""

import json
import subprocess
import sys
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer

PORT = 8080
DIRECTORY, ANSWER, COUNT = sys.argv[1:]


class Handler(BaseHTTPRequestHandler):
    answered = 0

    def reply(self, status: int, value: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def do_GET(self) -> None:
        self.reply(HTTPStatus.OK, {"data": [{"id": "model"}]})

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        if Handler.answered == int(COUNT):
            self.reply(HTTPStatus.UNAUTHORIZED, {"error": "the key has expired"})
            return
        Handler.answered += 1
        self.reply(HTTPStatus.OK, {"choices": [{"message": {"content": ANSWER}, "finish_reason": "stop"}]})


def main() -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    server = HTTPServer(("127.0.0.1", PORT), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    arguments = ["questions.jsonl", "--answers", "answers.jsonl", "--url", f"http://127.0.0.1:{PORT}"]
    code = subprocess.call([sys.executable, "-m", "gradwire", "eval", *arguments], cwd=DIRECTORY, stdout=sys.stderr)
    print(json.dumps({"exit_code": code, "answered": Handler.answered}))


if __name__ == "__main__":
    main()
