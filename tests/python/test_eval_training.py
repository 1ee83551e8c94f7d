# SPDX-License-Identifier: MIT
"""The accuracy with which `gradwire finetune` ends, against PEFT's `generate`, and `gradwire eval` on its result."""

import json
import shutil
import unittest
from pathlib import Path

import test_finetune as common
import test_finetune_tuning as tuning

HELD_OUT = [common.chat(question, answer) for question in ("qq", "r", "qr") for answer in ("XYZW", "XYZ")]
HELD_OUT.append(common.chat("r", "W") + common.chat("q", "XYZW"))


class Closing(tuning.Case):
    def plain_matches(self, model):
        matches = 0
        for chat in HELD_OUT:
            inputs = self.tokenizer.apply_chat_template(chat[:-1], add_generation_prompt=True, return_tensors="pt")
            tokens = model.generate(**inputs, max_new_tokens=6)[0, inputs["input_ids"].shape[1] :]
            matches += self.tokenizer.decode(tokens) == chat[-1]["content"] + "</s>"
        return matches

    def check(self, engine):
        Path("chats.jsonl").write_text(common.lines([common.chat(text, "XYZW") for text in ("q", "rr", "rq", "s")]))
        Path("held.jsonl").write_text(common.lines([{"messages": chat} for chat in HELD_OUT]))
        self.finetune(f"{tuning.OVERFITTING} {engine}")
        report = json.loads(Path("out/report.json").read_text())
        for moment, model in (("before", common.load("base")), ("after", common.adapted_model("base", "out/adapter"))):
            self.assertEqual((report[moment]["matches"], report[moment]["samples"]), (self.plain_matches(model), 7))
        self.assertGreater(report["after"]["matches"], 0)
        return report

    def test_elastic(self):
        report = self.check("")
        self.assertEqual(json.loads(Path("out/gradwire.json").read_text())["data"]["fields"], ["messages"])
        self.assertEqual(common.command("eval", "out"), 0)
        entries = list(map(json.loads, Path("out/eval-answers.jsonl").read_bytes().splitlines()))
        for moment, own in (("before", entries[:7]), ("after", entries[7:])):
            self.assertEqual(sum(entry["match"] for entry in own), report[moment]["matches"])
            loss = sum(entry["loss"] * entry["tokens"] for entry in own) / sum(entry["tokens"] for entry in own)
            self.assertAlmostEqual(loss, report[moment]["loss"], delta=1e-3)

    def test_a_wrong_call_before_a_right_last_answer_is_no_match(self):
        def record(call):
            return {"messages": common.chat("q", call) + common.chat("Tool result: r", "XYZW")}

        single = {"messages": common.chat("q", "XYZW")}
        Path("chats.jsonl").write_text(common.lines([record("XYZW")] * 4))
        Path("held.jsonl").write_text(common.lines([single, record("XYZW"), record("XYZ")]))
        for engine in ("", "--split"):
            self.finetune(f"{tuning.OVERFITTING} {engine}")
            self.assertEqual(json.loads(Path("out/report.json").read_text())["after"]["matches"], 2)
            self.assertEqual(common.command("eval", "out", "--no-base"), 0)
            entries = map(json.loads, Path("out/eval-answers.jsonl").read_bytes().splitlines())
            outcomes = [(entry["generated"], entry["match"]) for entry in entries]
            self.assertEqual(outcomes, [("XYZW", True), ("XYZW", True), ("XYZW", False)])
            shutil.rmtree("out")

    def test_split(self):
        self.check("--split")


if __name__ == "__main__":
    unittest.main()
