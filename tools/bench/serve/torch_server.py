# SPDX-License-Identifier: MIT
"""torch_server.py CONFIG eager|compiled: a PyTorch model behind http.server, batched, one process per core.

Prints the port, and ends when standard input closes.
"""
import json
import os
import sys
import threading
from collections import deque
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import torch

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "common"))
from torch_infer import compiled
from torch_train import build_model

torch.set_num_threads(1)
LAYERS = json.loads(Path(sys.argv[1]).read_text())["model"]["layers"]
NETWORK = torch.nn.Sequential(build_model(LAYERS), torch.nn.Softmax(1)).eval()
MODEL = compiled(NETWORK, torch.rand(8, 1, 28, 28), any_batch=True) if sys.argv[2] == "compiled" else NETWORK
LOCK = threading.Lock()  # threads that take turns inside the model only slow each other
WAITING: deque[tuple[bytes, list[bytes]]] = deque()


def infer(image: bytes) -> bytes:
    """The thread that gets the lock computes all the requests that are waiting, as one batch."""
    answer: list[bytes] = []
    WAITING.append((image, answer))
    with LOCK, torch.inference_mode():
        if not answer:
            images, answers = zip(*(WAITING.popleft() for _ in range(len(WAITING))), strict=True)
            batch = torch.frombuffer(bytearray().join(images), dtype=torch.uint8).view(-1, 1, 28, 28)
            for row, out in zip(MODEL(batch / 255).numpy(), answers, strict=True):
                out.append(row.tobytes())
    return answer[0]


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        split = int(self.headers["Inference-Header-Content-Length"])
        assert json.loads(body[:split])["inputs"][0]["shape"][0] == 1
        answer = infer(body[split:])
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer), answer))


class Server(ThreadingHTTPServer):
    allow_reuse_port, request_queue_size = True, 128


def main() -> None:
    first = Server(("127.0.0.1", 0), Handler)
    others = [Server(("127.0.0.1", first.server_port), Handler) for _ in range(len(os.sched_getaffinity(0)) - 1)]
    print(first.server_port, flush=True)
    mine = next((server for server in others if os.fork() == 0), first)
    threading.Thread(target=mine.serve_forever, daemon=True).start()
    sys.stdin.read()
    os._exit(0)


main()
