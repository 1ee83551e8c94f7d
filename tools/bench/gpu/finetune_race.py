# SPDX-License-Identifier: MIT
"""`gradwire finetune` against peft_peer.py, on a random model of a published shape and on random chats."""

import json
import os
import random
import subprocess
import sys
from pathlib import Path

import chats
import peft_peer
import shapes
import tokenizers
import torch
import transformers
from racing import Race

_HERE = Path(__file__).resolve().parent
_BATCH, _STEPS = 32, 36
_TRIAL_BATCH, _TRIAL_STEPS = 2, 6
_TRIAL_SHAPE = {"hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 1, "num_attention_heads": 2}
_SPECIAL_WORDS = ["</s>", "<unknown>", "user", "assistant"]
_WORDS = [f"w{number}" for number in range(1000)]
_TEMPLATE = (
    "{% for message in messages %}{{ message.role }} {{ message.content }}</s>{% endfor %}"
    "{% if add_generation_prompt %}assistant {% endif %}"
)


def _write_model(race: Race, shape: str, path: Path) -> None:
    config = shapes.config_of(shape)
    config.update({"bos_token_id": None, "eos_token_id": 0})
    if race.is_trial:
        config.update(_TRIAL_SHAPE | {"num_key_value_heads": 1, "head_dim": 16, "vocab_size": 1024})
    torch.manual_seed(1)
    with torch.device(race.torch_device):
        transformers.AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16).save_pretrained(path)
    numbers = {word: number for number, word in enumerate(_SPECIAL_WORDS + _WORDS)}
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel(numbers, "<unknown>"))
    words.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
    tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=words, eos_token="</s>", chat_template=_TEMPLATE)
    tokenizer.save_pretrained(path)


def _write_chats(count: int, path: Path) -> float:
    """Returns the mean tokens of a chat. A question has about 35, and an answer about 110."""
    draw = random.Random(1)

    def message(role: str, log_mean: float, most: int) -> dict[str, str]:
        length = 5 + min(most, int(draw.lognormvariate(log_mean, 0.65)))
        return {"role": role, "content": " ".join(draw.choices(_WORDS, k=length))}

    found = [[message("user", 3.2, 150), message("assistant", 4.4, 400)] for _ in range(count)]
    path.write_text(chats.json_lines(found))
    return sum(2 + len(each["content"].split()) for chat in found for each in chat) / count


def _step_seconds(race: Race, first: int, last: int, *words: object) -> float:
    """Runs a side, and returns the mean time of its steps from the end of the first to the end of the last."""
    marks = race.directory / "marks"
    marks.write_text("")
    variables = {
        "STOPWATCH": json.dumps([str(marks), first, last]),
        "PYTHONPATH": os.pathsep.join([str(_HERE / "stopwatch"), os.environ["PYTHONPATH"]]),
    }
    if race.torch_device == "cpu":
        variables["CUDA_VISIBLE_DEVICES"] = ""
    if subprocess.call([sys.executable, *map(str, words)], env=os.environ | variables):
        sys.exit(1)  # Its own last line says why.
    times = list(map(float, marks.read_text().split()))
    if len(times) != 2:
        sys.exit(f"the stopwatch has {len(times)} times; expected those of the steps {first} and {last}")
    return (times[1] - times[0]) / (last - first)


def race(race: Race, shape: str) -> None:
    model, data, out = (race.directory / name for name in ("model", "chats.jsonl", "tuned"))
    batch, steps = (_TRIAL_BATCH, _TRIAL_STEPS) if race.is_trial else (_BATCH, _STEPS)
    _write_model(race, shape, model)
    torch.cuda.empty_cache()
    step_tokens = batch * _write_chats(batch * steps, data)
    options = ["--out", out, "--batch", batch, "--validation", 0, "--listen", "127.0.0.1:0"]
    warmup = peft_peer.WARMUP_STEPS
    own_s = _step_seconds(race, warmup, steps, "-m", "gradwire", "finetune", model, data, *options)
    member = json.loads((out / "report.json").read_text())["member"]
    if race.torch_device == "cuda" and member["device"] not in torch.cuda.get_device_name():
        sys.exit(f"finetune has trained on the {member['device']}; expected the {torch.cuda.get_device_name()}")
    peer_s = _step_seconds(race, warmup, warmup + steps, peft_peer.__file__, model, data, batch, race.torch_device)
    note = f"{step_tokens / own_s:,.0f} tokens/s in {member['method']}, and the peer {step_tokens / peer_s:,.0f}"
    race.report(own_s, "PEFT, tuned", peer_s, 2, note)
