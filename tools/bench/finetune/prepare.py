# SPDX-License-Identifier: MIT
"""Compares the CPU time that two source trees take to prepare records, and checks that their tokens are equal.

The public files are small, so they are repeated. Each repetition gets different numbers, which gives new words too.
"""

import argparse
import importlib
import itertools
import random
import re
import sys
import tempfile
import time
from pathlib import Path

import chats
from transformers import AutoTokenizer


def _records(args: argparse.Namespace) -> list[chats.Chat]:
    generator = random.Random(0)

    def varied(message: dict[str, str], number: int) -> dict[str, str]:
        text = re.sub(r"\d", lambda _: str(generator.randrange(10)), message["content"])
        return {**message, "content": f"{text} ({number})" if message["role"] == "user" else text}

    repeated = itertools.islice(itertools.cycle(chats.load(args)), args.records)
    return [[varied(message, number) for message in chat] for number, chat in enumerate(repeated)]


def _measure(tree: Path, model: str, data: Path) -> tuple[float, bytes]:
    """Returns the seconds without imports and loading, and the token file."""
    for name in [name for name in sys.modules if name.partition(".")[0] == "gradwire"]:
        del sys.modules[name]
    sys.path.insert(0, str(tree / "python"))
    has_subpackages = (tree / "python/gradwire/finetune/data").is_dir()
    module = importlib.import_module(f"gradwire.finetune{'.data' * has_subpackages}._prepare")
    assert Path(str(module.__file__)).is_relative_to(tree)
    tokenizer = AutoTokenizer.from_pretrained(model)
    start = time.process_time()
    module.prepare(data, tokenizer, module.Reading(None, None, 32), data.parent)
    return time.process_time() - start, (data.parent / "tokens.npy").read_bytes()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    chats.add_arguments(parser)
    parser.add_argument("other", type=Path, help="the built source tree of a different version")
    parser.add_argument("--records", type=int, default=50_000)
    parser.add_argument("--model", default=chats.MODEL)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        data = Path(scratch, "records.jsonl")
        data.write_text(chats.json_lines(_records(args)))
        own_s, own_tokens = _measure(Path(__file__).resolve().parents[3], args.model, data)
        other_s, other_tokens = _measure(args.other.resolve(), args.model, data)
    if own_tokens != other_tokens:
        sys.exit("the tokens differ")
    print(f"{args.records:,} records, equal tokens: {own_s:.1f} s against {other_s:.1f} s, or {own_s / other_s:.0%}")


if __name__ == "__main__":
    main()
