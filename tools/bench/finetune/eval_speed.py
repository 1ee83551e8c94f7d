# SPDX-License-Identifier: MIT
"""Times `gradwire eval` against a loop of plain `generate`, and compares their answers.

Both sides load the same adapter, and answer the job's last records greedily in float32 with the same threads and the
same limit. The times include loading, but not the imports. `eval` also computes the loss. If OUT has no adapter, one is
first trained there on the other records.
"""

import argparse
import contextlib
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import chats
import torch
from gradwire import cli
from peft import AutoPeftModelForCausalLM
from transformers import AutoTokenizer


def with_gradwire(args: argparse.Namespace, data: Path) -> list[str]:
    answers = data.with_name("answers.jsonl")
    words = ["eval", args.out, data, "--answers", answers, "--max-tokens", args.max_tokens]
    if code := cli.main([*map(str, words), *([] if args.base else ["--no-base"])]):
        sys.exit(code)
    return [json.loads(line)["generated"] for line in answers.read_bytes().splitlines()]


def with_generate(args: argparse.Namespace, records: list[chats.Chat]) -> list[str]:
    model = AutoPeftModelForCausalLM.from_pretrained(args.out / "adapter", dtype=torch.float32)
    tokenizer, answers = AutoTokenizer.from_pretrained(args.out / "adapter"), []
    for is_base in (True, False) if args.base else (False,):
        with model.disable_adapter() if is_base else contextlib.nullcontext():
            for chat in records:
                prompt = torch.tensor([chats.tokens(tokenizer, chat)[0]])
                inputs = {"input_ids": prompt, "attention_mask": torch.ones_like(prompt)}
                tokens = model.generate(**inputs, max_new_tokens=args.max_tokens, do_sample=False)
                answers.append(str(tokenizer.decode(tokens[0, prompt.shape[1] :], skip_special_tokens=True)))
    return answers


def timed(name: str, work: Callable[[], list[str]]) -> tuple[list[str], float]:
    start, cpu_start = time.monotonic(), time.process_time()
    answers = work()
    seconds = time.monotonic() - start
    print(f"{name}: {seconds:.1f} s, and {time.process_time() - cpu_start:.1f} s of CPU time", flush=True)
    return answers, seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    chats.add_arguments(parser)
    parser.add_argument("out", metavar="OUT", type=Path)
    parser.add_argument("--records", type=int, default=200)
    parser.add_argument("--max-tokens", type=int, default=24)
    parser.add_argument("--base", action="store_true", help="both sides also ask the base model")
    args = parser.parse_args()
    records = chats.load(args)
    training, asked = records[: -args.records], records[-args.records :]
    with tempfile.TemporaryDirectory() as scratch:
        data = Path(scratch, "data.jsonl")
        if not (args.out / "adapter").exists():
            data.write_text(chats.json_lines(training))
            command = ["finetune", chats.MODEL, data, "--out", args.out, "--listen", "127.0.0.1:0"]
            subprocess.run([sys.executable, "-m", "gradwire", *map(str, command)], check=True)
        data.write_text(chats.json_lines(asked))
        found, own_s = timed("gradwire eval", lambda: with_gradwire(args, data))
    expected, plain_s = timed("plain generate", lambda: with_generate(args, asked))
    same = sum(own == plain for own, plain in zip(found, expected, strict=True))
    print(f"eval is {plain_s / own_s:.2f} times as fast, and {same} of {len(found)} answers are the same")


if __name__ == "__main__":
    main()
