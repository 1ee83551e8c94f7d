# SPDX-License-Identifier: MIT
"""`gradwire eval`, against plain PEFT and a mock server on the loopback interface."""

import http.server
import json
import os
import shutil
import sys
import threading
import unittest
from pathlib import Path
from unittest import mock

from lm_case import plain_peft, pretrained

# isort: split
import standin
import test_finetune_result as results
import torch
from gradwire import _devices
from gradwire.finetune.data import _prepare
from gradwire.finetune.data._held_out import HELD_OUT
from gradwire.finetune.data._reply import ReplyParser
from gradwire.finetune.data._tokens import VALIDATION, TokenSamples
from gradwire.finetune.evaluation._comparison import _agreement
from gradwire.finetune.evaluation._measures import Answer, Loss, Measured, Outcome, Share, answer_shares, mean_loss
from gradwire.finetune.result._origin import ORIGIN, read_origin

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

QUESTIONS = ("w1 w2", "w30", "w4 w50 w6", "w9")


def chat(question, answer, system=""):
    turns = {"system": system, "user": question, "assistant": answer}
    return [{"role": role, "content": text} for role, text in turns.items() if text]


def write(path, records):
    Path(path).write_text("".join(json.dumps(record) + "\n" for record in records))


def entries(model, path="out/eval-answers.jsonl"):
    return [entry for entry in map(json.loads, Path(path).read_bytes().splitlines()) if entry["model"] == model]


def outcome(expected, generated, is_cut_off=False):
    return Outcome([Answer(*map(ReplyParser().parse_text, (expected, generated)), is_cut_off)])


class Handler(http.server.BaseHTTPRequestHandler):
    """Repeats the question, unless the server has a `fault`, or its `script` returns a reply to the request."""

    def reply(self, status, value, headers=()):
        self.send_response_only(status)
        for header in headers:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def do_GET(self):
        self.reply(200, {"data": [{"id": name, **self.server.details} for name in self.server.models]})

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.requests.append({**request, "path": self.path, "key": self.headers["Authorization"]})
        echo = 200, {"choices": [{"message": request["messages"][-1]}]}
        self.reply(*self.server.fault or self.server.script(request) or echo)

    def log_message(self, *_):
        pass


class EvalCase(results.ResultCase):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch("gradwire.cli._eval.usable_gpus"))
        write("data.jsonl", [{"messages": chat(question, "w30")} for question in QUESTIONS])

    def train(self, family="llama", **options):
        results.publish(family)
        results.save_varied_adapter()
        results.finish(**options)

    def eval(self, words, code=0):
        return "\n".join(self.command(f"eval {words} --max-tokens 4", code=code))

    def assert_refused(self, words, message, code=2):
        self.command(f"eval {words}", code=code)
        self.assertRegex(self.log.getvalue().splitlines()[-1], message)

    def assert_like(self, name, model, system="", delta=1e-3):
        for entry, question in zip(entries(name), QUESTIONS, strict=True):
            messages = chat(question, "w30", system)
            tokens = torch.tensor([results.make_tokenizer().apply_chat_template(messages)["input_ids"]])
            logits = model.eval()(input_ids=tokens).logits[0, -3:-1]
            loss = torch.nn.functional.cross_entropy(logits, tokens[0, -2:]).item()
            self.assertAlmostEqual(entry["loss"], loss, delta=delta)
            self.assertEqual((entry["prompt"], entry["expected"]), (messages[:-1], "w30"))
            self.assertEqual([entry["generated"]], results.answers(model, system, question))

    def serve(self, *models):
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        server.models, server.requests, server.fault = models, [], None
        server.script, server.details = lambda _: None, {}
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        self.addCleanup(server.shutdown)
        return server, f"127.0.0.1:{server.server_port}"


class Quick(EvalCase):
    def test_the_intervals_are_those_of_wilson_and_student(self):
        # Wilson's bounds are the shares from which the observed one is 1.96 standard errors away.
        for bound in Share(8, 10).interval:
            self.assertAlmostEqual(abs(0.8 - bound) / (bound * (1 - bound) / 10) ** 0.5, 1.96)
        loss = mean_loss([Outcome([], (Loss(2.0 * value, 2),)) for value in range(1, 11)])
        self.assertEqual([round(value, 2) for value in (loss.value, *loss.interval)], [5.5, 3.33, 7.67])

    def test_json_is_strict_and_long_answers_have_no_accuracy(self):
        expected = '{"a": 1, "b": 2}'
        texts = [f"<think>x</think>\n{expected}", '{"b":2,"a":1}', '{"a": true, "b": 2}', "[NaN]", "7", "[" * 10**5]
        shares = answer_shares([outcome(expected, text) for text in texts])
        self.assertEqual(shares, {"exact match": (1, 6), "valid JSON": (3, 6), "equal JSON": (2, 6)})
        self.assertEqual(answer_shares([outcome("word " * 100, "")]), {})

    def test_the_base_the_result_and_a_server_answer_the_held_out_records(self):
        self.train(system="w7")
        shutil.copy("data.jsonl", Path("out", HELD_OUT))
        server, address = self.serve("other", "out:latest")
        table = self.eval(f"out --url {address}")
        self.assert_like("base", pretrained("base"), "w7")
        self.assert_like("out/adapter", plain_peft("base"), "w7")
        self.assertRegex(table, rf"(?s)\nw30 .*1/4\n.*out:latest at {address} +4 +- +25.0% \(4.6-69.9\) 1/4")
        sent = [(each["path"], each["temperature"], each["messages"]) for each in server.requests]
        self.assertCountEqual(sent, [("/v1/chat/completions", 0, chat(text, "", "w7")) for text in QUESTIONS])

    def test_a_served_model_is_found_under_the_name_that_merge_has_printed(self):
        self.train()
        shutil.copytree("out/adapter", "out/best")
        os.rename("out", "My_Run")
        server, address = self.serve("my-run:latest", "my-run-best:latest")
        for given, name in zip(("My_Run", "My_Run/best"), server.models, strict=True):
            self.assertIn(name, self.eval(f"{given} data.jsonl --url {address} --server-only"))

    def test_a_right_tool_call_agrees_in_either_spelling(self):
        served, local = (
            Measured("", [outcome(form % "a", form % name) for name in names])
            for form, names in (("[TOOL_CALLS]%s[ARGS]{}", "aab"), ("<function=%s>{}</function>", "abc"))
        )
        self.assertIn("for 1 of 3", _agreement(served, local))

    def test_answers_that_are_cut_off_after_different_reasoning_do_not_agree(self):
        served, local = (Measured("", [outcome("a", f"{text}</think>", True)]) for text in "xy")
        self.assertIn("for 0 of 1", _agreement(served, local))

    def test_a_failing_server_gets_one_error_and_keeps_the_earlier_answers(self):
        server, address = self.serve("a", "b")
        words = f"data.jsonl --url http://{address}/v1/"
        self.assert_refused(words, "has the models a, b; choose one with --model")
        with mock.patch.dict(os.environ, GRADWIRE_API_KEY="made-up"):
            self.eval(f"{words} --model b --limit 3")
        self.assertEqual([(each["model"], each["key"]) for each in server.requests], [("b", "Bearer made-up")] * 3)
        for status, message in ((200, "expected JSON with choices"), (401, "GRADWIRE_API_KEY"), (307, "HTTP 307")):
            server.fault = status, {"error": "no"}
            self.assert_refused(f"{words} --model b --limit 1", message, code=3)
        self.assertEqual(len(entries(f"b at {address}", "eval-answers.jsonl")), 3)
        self.assertEqual(Path("eval-answers.jsonl").stat().st_mode & 0o777, 0o600)

    def test_bad_arguments_are_refused_before_a_model_is_loaded(self):
        self.train()
        self.assert_refused("out", "has no held-out records.*gradwire eval OUT DATA")
        self.assert_refused("out absent.jsonl", "absent.jsonl does not exist")
        self.assert_refused("out data.jsonl --answers data.jsonl", "is kept")
        self.assert_refused("out data.jsonl --answers absent/a.jsonl", "cannot write absent/a.jsonl")
        self.assert_refused("out data.jsonl --fields a,b", "no usable record; data.jsonl, line 1")
        self.assert_refused("out data.jsonl --url http://", "--url is not valid")
        self.assertNotIn("loading", self.log.getvalue())


class Results(EvalCase):
    def test_the_commands_of_the_guide(self):
        self.train(merge=True)
        shutil.copy("data.jsonl", Path("out", HELD_OUT))
        shutil.copytree("out/adapter", "out/best", dirs_exist_ok=True)
        shutil.copytree("out", "rank16")
        changes = {"tuned": "out", "test.jsonl": "data.jsonl", "localhost:11434": self.serve("out")[1]}
        for words in manual.commands("finetune-result#measure-it", changes=changes):
            self.assertIn("exact match", self.eval(" ".join(words[2:])))

    def test_an_adapter_keeps_its_4_bits_and_its_merged_model_shares_the_base(self):
        self.train(merge=True, has_4_bits=True)
        self.eval("out/model out data.jsonl")
        self.assert_like("base (4 bits)", pretrained("base", bnb_4bit_quant_type="nf4"), delta=0.02)
        self.assert_like("out/adapter (4 bits)", plain_peft("base", True), delta=0.02)
        self.assert_like("out/model", pretrained("out/model"))

    def test_the_base_of_a_merged_mixture_keeps_the_16_bit_experts_that_it_was_trained_with(self):
        self.train("qwen3_moe", merge=True, has_4_bits=True)
        losses = []
        for given in ("out/adapter", "out/model"):
            self.eval(f"{given} data.jsonl")
            losses.append([entry["loss"] for entry in entries("base (4 bits)")])
        torch.testing.assert_close(*losses, rtol=0, atol=1e-5)

    def test_merge_prints_an_eval_command_that_works(self):
        def printed(options):
            self.command(f"merge out {options}")
            return self.log.getvalue().rpartition("  gradwire eval ")[2].splitlines()[0]

        self.train(fields=["question", "label"])
        self.assertEqual(printed(""), "out/model DATA")
        shutil.copy("data.jsonl", Path("out", HELD_OUT))
        self.assertIn("4 held-out records", self.eval(printed("")))
        self.assertIn("4 records", self.eval(printed("--out 'far away'")))

    def test_a_gpu_does_not_round_a_merged_model_to_bfloat16(self):
        self.train(merge=True)
        self.device.return_value = standin.DEVICE
        with mock.patch.object(_devices, "describe", return_value=_devices.Device("standin", "card", 1 << 33, True)):
            self.eval("out/model data.jsonl --no-base")
        self.assertIn("running on card in float", self.log.getvalue())
        self.assert_like("out/model", pretrained("out/model"), delta=3e-3)

    def test_text_is_measured_on_the_tokens_that_training_has_held_out(self):
        self.train(context=3)  # as if the run had chosen it for its conversations
        Path("book.txt").write_text(" ".join(f"w{number}" for number in range(90)))
        _prepare.prepare(Path("book.txt"), results.make_tokenizer(), _prepare.Reading(8, None, 2), Path("out"))
        self.eval("out --no-base")
        held, model = TokenSamples(Path("out"), VALIDATION, len(results.WORDS)), plain_peft("base")
        for entry, (inputs, targets) in zip(entries("out/adapter"), (held[0], held[1]), strict=True):
            loss = torch.nn.functional.cross_entropy(model(input_ids=inputs[None]).logits[0], targets)
            self.assertEqual(entry["tokens"], 8)
            self.assertAlmostEqual(entry["loss"], loss.item(), delta=1e-3)

    def test_an_earlier_call_is_generated_from_its_own_prompt(self):
        self.train()
        call = {"role": "assistant", "tool_calls": [{"name": "w5", "arguments": {}}]}
        write("data.jsonl", [[*chat(question, ""), call, *chat("w2", "w3")] for question in QUESTIONS])
        self.assertIn("right call", self.eval("out data.jsonl --no-base"))
        model = plain_peft("base")
        for entry, question in zip(entries("out/adapter"), QUESTIONS, strict=True):
            self.assertEqual([each["generated"] for each in entry["earlier"]], results.answers(model, "", question))

    def test_a_hybrid_of_an_earlier_release(self):
        self.train("lfm2")
        for path in list(Path("out").rglob(ORIGIN)):
            path.unlink()
        self.eval("out data.jsonl --no-base --answers out/eval-answers.jsonl")
        self.assert_like("out/adapter", plain_peft("base"))

    def test_several_results_get_their_own_instruction_and_only_what_all_have_held_out(self):
        self.train()
        shutil.copytree("out", "other")
        for out, system, rate, own in (("out", "w7", 0.1, "w60"), ("other", "w8", 0.25, "w61")):
            changes = {"system": system, "given_system": system, "settings": {"lr": rate, "seed": 0}}
            for directory in (Path(out), Path(out, "adapter")):
                read_origin(directory)._replace(**changes).write(directory)
            write(Path(out, HELD_OUT), [{"messages": chat(text, "w30", system)} for text in (own, *QUESTIONS)])
        self.assertRegex(self.eval("out other"), r"(?s)exact match +system +lr\n.*w7 +0.1\n.*w8 +0.25$")
        self.assert_like("other/adapter", plain_peft("base"), "w8")
        self.assert_like("base of other/adapter", pretrained("base"), "w8")
        shutil.copytree("other/adapter", "out/earlier")
        self.assert_refused("out/earlier", "has no held-out records")

    def test_a_gpu_takes_documents_and_skips_what_is_bad_or_too_long(self):
        self.train()
        self.device.return_value = standin.DEVICE
        write("data.jsonl", [{"text": "w1 w2"}, {"messages": chat("w1 " * 3000, "w2")}, {}, chat("w1", "w2")])
        self.assertIn("2 records", self.eval("out data.jsonl"))
        self.assertRegex(self.log.getvalue(), "(?s)skipped data.jsonl, line 3.*line 2: it has 3,006 tokens")
        tokens = torch.tensor([[7, 8, 1]])
        loss = plain_peft("base")(input_ids=tokens, labels=tokens).loss.item()
        self.assertAlmostEqual(entries("out/adapter")[0]["loss"], loss, delta=0.03)


if __name__ == "__main__":
    unittest.main()
