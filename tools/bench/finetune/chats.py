# SPDX-License-Identifier: MIT
"""Two ordinary fine-tuning jobs, from public files that are not in this repository.

`math` reads gsm8k.jsonl, the test part of GSM8K (Cobbe et al. 2021, MIT licence): short questions with worked answers.
`intents` reads banking77.csv, the test part of BANKING77 (Casanueva et al. 2020, CC BY 4.0). It takes 12 classes,
lists them in one instruction for all records, and has a label as the answer. `all-intents` has all 77 and no list.
"""
import argparse
import csv
import json
import random
from pathlib import Path
from typing import Any

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
_INSTRUCTION = "You sort the messages of a bank's customers. Reply with one of these labels and nothing else: "

Chat = list[dict[str, str]]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("files", type=Path, help="the directory of gsm8k.jsonl and banking77.csv")
    parser.add_argument("job", choices=("math", "intents", "all-intents"))
    parser.add_argument("--seed", type=int, default=0, help="of the records' order")


def _chat(**turns: str) -> Chat:
    return [{"role": role, "content": text} for role, text in turns.items()]


def load(args: argparse.Namespace) -> list[Chat]:
    if args.job == "math":
        with (args.files / "gsm8k.jsonl").open() as file:
            chats = [_chat(user=row["question"], assistant=row["answer"]) for row in map(json.loads, file)]
    else:
        with (args.files / "banking77.csv").open(newline="") as file:
            rows = list(csv.DictReader(file))
        labels, system = sorted({row["category"] for row in rows}), "Classify."
        if args.job == "intents":
            labels = labels[3::6][:12]
            system = _INSTRUCTION + ", ".join(labels)
        chats = [_chat(system=system, user=row["text"].strip(), assistant=row["category"])
                 for row in rows if row["category"] in labels]
    random.Random(args.seed).shuffle(chats)
    return chats


def json_lines(chats: list[Chat]) -> str:
    return "".join(json.dumps({"messages": chat}) + "\n" for chat in chats)


def tokens(tokenizer: Any, chat: Chat) -> tuple[list[int], list[int]]:
    """Returns the context, and the answer with its end token."""
    prompt = tokenizer.apply_chat_template(chat[:-1], add_generation_prompt=True, tokenize=False)
    context, answer = tokenizer([prompt, chat[-1]["content"]], add_special_tokens=False)["input_ids"]
    return context, [*answer, tokenizer.eos_token_id]


if __name__ == "__main__":
    _parser = argparse.ArgumentParser(description="Prints a job's records as JSON Lines.")
    add_arguments(_parser)
    print(json_lines(load(_parser.parse_args())), end="")
