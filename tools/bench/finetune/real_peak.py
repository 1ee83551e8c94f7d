# SPDX-License-Identifier: MIT
"""Checks the count of peak.py: runs `gradwire finetune` with SmolLM2's weights on the tests' simulated GPU.

The run takes two steps of two samples of text, in which every token is a target. Nothing is timed.
"""
import argparse
import importlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from chats import MODEL

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import records  # noqa: E402
import tables  # noqa: E402


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("free", type=float, help="the card's free GiB")
    parser.add_argument("--tokens", type=int, default=512)
    args = parser.parse_args()
    sys.path.append(str(records.ROOT / "tests/python"))
    cards = importlib.import_module("standin_cards")
    environment = os.environ | cards.environment(cards.Card(memory=int(args.free * 2**30)))
    with tempfile.TemporaryDirectory() as scratch:
        text, out = Path(scratch, "text.txt"), Path(scratch, "out")
        text.write_text(" ".join(map(str, range(4 * args.tokens))))
        subprocess.run([sys.executable, "-m", "gradwire", "finetune", MODEL, text, "--out", out, "--batch", "2",
                        "--steps", "2", "--validation", "1", "--context", str(args.tokens), "--listen", "127.0.0.1:0"],
                       env=environment, stdout=subprocess.DEVNULL, check=True)
        member = json.loads((out / "report.json").read_text())["member"]
    tables.show(f"GiB for {MODEL} with {args.tokens} tokens",
                [{"Free": args.free, "Peak": f"{member['peak_bytes'] / 2**30:.2f}", "Method": member["method"]}])


if __name__ == "__main__":
    main()
