# SPDX-License-Identifier: MIT
"""`finetune` with `join` as a user runs them, with nothing patched. The oracle is plain PEFT."""

import json
import os
import unittest

os.environ.update(HF_HUB_OFFLINE="1", OMP_NUM_THREADS="1", CUDA_VISIBLE_DEVICES="", GRADWIRE_BIND="127.0.0.1:0")

import peft
import torch
import transformers
from gradwire._check._job import DATA, MODEL, chats, write_job
from join_case import LOOPBACK, JoinCase


class Defaults(JoinCase):
    def test_two_machines_make_an_adapter_with_the_reported_loss(self):
        home = self.root / "host"
        write_job(home)
        chat = [chats()[0][0], chats()[1][1]]
        self.write({"held-out.jsonl": json.dumps({"messages": chat})})
        words = ("finetune", MODEL, DATA, "--validation-data", "held-out.jsonl", "--out", "tuned", "--nodes", 2)
        host = self.start("host", *words, *LOOPBACK)
        self.start("joiner", "join", host.ticket()).expect(0, "has finished")
        host.expect(0, "on 2 devices", "saved the adapter")

        tokenizer = transformers.AutoTokenizer.from_pretrained(home / MODEL)
        tokens = torch.tensor([tokenizer.apply_chat_template(chat, return_dict=False)])
        labels = tokens.clone()
        labels[0, : len(tokenizer.apply_chat_template(chat[:1], add_generation_prompt=True, return_dict=False))] = -100
        base = transformers.AutoModelForCausalLM.from_pretrained(home / MODEL, dtype=torch.float32)
        before = base(tokens, labels=labels).loss.item()
        after = peft.PeftModel.from_pretrained(base, home / "tuned/adapter")(tokens, labels=labels).loss.item()
        self.assertLess(after, before - 0.05)
        self.assertAlmostEqual(json.loads((home / "tuned/report.json").read_text())["after"]["loss"], after, delta=0.02)


if __name__ == "__main__":
    unittest.main()
