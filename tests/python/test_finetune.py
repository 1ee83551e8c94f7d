# SPDX-License-Identifier: MIT
"""`gradwire finetune`. The oracle for tokens, masks and losses is plain transformers."""
import argparse
import bz2
import contextlib
import csv
import gzip
import importlib.util
import io
import itertools
import json
import os
import random
import re
import shlex
import shutil
import sys
import tempfile
import tracemalloc
import unittest
from pathlib import Path
from unittest import mock

if not all(map(importlib.util.find_spec, ("transformers", "peft"))):
    print("skipped: GRADWIRE_PYTHON lacks transformers or peft")
    sys.exit(77)
os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", GRADWIRE_BIND="127.0.0.1:0",
                  OMP_NUM_THREADS="1", TOKENIZERS_PARALLELISM="false", CUDA_VISIBLE_DEVICES="")

import numpy as np
import tokenizers
import torch
import transformers
from children import forked
from gradwire import InputError, _devices, cli
from gradwire.cli import _finetune
from gradwire.finetune.job import _command
from gradwire.finetune.job._directory import fill_directory
from gradwire._devices import Device
from gradwire._hosting.local import _machine
from gradwire.finetune.plan import _choice
from gradwire.finetune.data import _formats
from gradwire.finetune.train import _member
from gradwire.finetune.result import _result
from gradwire.finetune.data._chat import Chat
from gradwire.finetune.data._job_data import open_data
from gradwire.finetune.data._prepare import Reading, prepare, prepare_files, text_tokens
from gradwire.finetune.data._records import Layouts
from gradwire.finetune._settings import Settings, checked
from gradwire.finetune.data._splits import divide
from gradwire.finetune.data._tokens import NO_TARGET, TOKENS, TRAINING, VALIDATION, TokenSamples, collate
from gradwire.finetune.data._values import BadRecord
from gradwire.torch._lm import _export, _files
from gradwire.torch.split import _profile
from join_case import LOOPBACK, InThisProcess
from peft import PeftModel
from torch.testing import assert_close

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

_profile.fake_tensors, _profile._TRIALS = contextlib.nullcontext, 1  # for speed, since these layers are small

PAIRS = [(f'Is "crate" {n}, é; full?', f"It has {n} pears.\nYes.") for n in range(12)]
# {% generation %} lets transformers say which tokens are answers.
MARKED = ("{% for m in messages %}<s>{{ m.role }}\n{% if m.role == 'assistant' %}{% generation %}{{ m.content }}</s>"
          "{% endgeneration %}{% else %}{{ m.content }}</s>{% endif %}{{ '\n' }}{% endfor %}"
          "{% if add_generation_prompt %}<s>assistant\n{% endif %}")


def make_tokenizer(template=MARKED):
    core = tokenizers.Tokenizer(tokenizers.models.BPE())
    core.pre_tokenizer, core.decoder = tokenizers.pre_tokenizers.ByteLevel(False), tokenizers.decoders.ByteLevel()
    core.train_from_iterator([" ".join(pair) for pair in PAIRS], tokenizers.trainers.BpeTrainer(
        vocab_size=280, special_tokens=["<s>", "</s>"], show_progress=False,
        initial_alphabet=tokenizers.pre_tokenizers.ByteLevel.alphabet()))
    return transformers.PreTrainedTokenizerFast(tokenizer_object=core, bos_token="<s>", eos_token="</s>",
                                                chat_template=template)


def chat(*contents):
    return [{"role": ("user", "assistant")[index % 2], "content": text} for index, text in enumerate(contents)]


def lines(records):
    return "".join(json.dumps(record, ensure_ascii=False) + "\n" for record in records)


def table(rows, **options):
    csv.writer(text := io.StringIO(), **options).writerows(rows)
    return text.getvalue()


CHATS = [{"messages": chat(*pair)} for pair in PAIRS]
ALPACA = [{"instruction": prompt, "input": "", "output": answer} for prompt, answer in PAIRS]
SAVED = {
    "chat.jsonl": lines(CHATS).encode(),
    "misnamed.txt": lines(CHATS).encode(),
    "marked.jsonl": ("\n" + lines(CHATS)).replace("\n", "\r\n").encode("utf-8-sig"),
    "lists.jsonl": lines(chat(*pair) for pair in PAIRS).encode(),
    "parts.jsonl.gz": gzip.compress(lines({"messages": chat(*([{"type": "text", "text": text}] for text in pair))}
                                          for pair in PAIRS).encode()),
    "sharegpt.json": json.dumps([{"conversations": [{"from": "human", "value": text}, {"from": "gpt", "value": answer}]}
                                 for text, answer in PAIRS]).encode(),
    "alpaca.json": json.dumps(ALPACA, indent=2).encode("utf-16"),
    "wrapped.json": json.dumps({"version": 1, "data": ALPACA}, indent=1).encode(),
    "rows.json": ('{"data": [\n' + ",\n".join(map(json.dumps, ALPACA)) + "\n]}").encode(),
    "fast.jsonl.bz2": bz2.compress(lines(CHATS).encode(), 1),
    "indented.jsonl": "\n".join(json.dumps(record, indent=2) for record in ALPACA).encode("utf-32"),
    "excel.csv": table([["Export"], [], ["Prompt ", "Completion"], *PAIRS, ["", ""]],
                       delimiter=";").encode("utf-8-sig"),
    "tabs.tsv": table([["question", "answer"], *PAIRS], delimiter="\t").encode(),
    "cells.csv": table([["messages"], *([json.dumps(chat(*pair))] for pair in PAIRS)]).encode(),
    "pandas.csv": table([["", "messages"], *([0, np.array(chat(*pair))] for pair in PAIRS)]).encode(),
}
FUNCTIONS = [{"name": name, "parameters": {name: {"type": "string"}}} for name in "fg"]
CALLS = [{"name": name, "arguments": {name: "x"}} for name in "fg"]
WITH_TOOLS = {"tools": [{"type": "function", "function": function} for function in FUNCTIONS], "messages": [
    *chat("q"), {"role": "assistant", "tool_calls": [{"type": "function", "function": call} for call in CALLS]},
    {"role": "tool", "content": "1"}, {"role": "tool", "content": "2"}, {"role": "assistant", "content": "a"}]}
TURNS = "{% for m in messages %}{{ m.role }}:TURN{% endfor %}{{ 'assistant:OPENING' if add_generation_prompt }}"


def mutated(value, generator):
    """Replaces some parts of a JSON value by values of other types."""
    if generator.random() < 0.06:
        return generator.choice([None, 0, False, "", "{", "[1]", "tool", [], [[]], [{}], {}, {"type": []}, chat("a")])
    if isinstance(value, dict):
        return {name: mutated(item, generator) for name, item in value.items()}
    return [mutated(item, generator) for item in value] if isinstance(value, list) else value


class Case(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.tokenizer = make_tokenizer()
        self.give_cpu(has_bfloat16=False)  # The oracles compute in float32.

    def give_cpu(self, *, has_bfloat16):
        """Whatever this machine has."""
        for module in (_devices, _machine):  # of a member, and of the host that plans for it
            self.enterContext(mock.patch.object(module, "cpu_with",
                                                lambda memory: Device("cpu", "CPU", memory, has_bfloat16)))

    def prepare(self, name, contents=None, context=None, **options):
        """Returns the report, and the words of the token file."""
        if contents is not None:
            Path(name).write_bytes(contents.encode() if isinstance(contents, str) else contents)
        report = prepare(Path(name), self.tokenizer, Reading(context, None, None, **options), Path("data"))
        return "\n".join(report), np.load(f"data/{TOKENS}").tolist()

    def text_of(self, words):
        """What is trained is in brackets."""
        runs = itertools.groupby(words, lambda word: "{}" if word >= NO_TARGET else "[{}]")
        return "".join(form.format(self.tokenizer.decode([word % NO_TARGET for word in run])) for form, run in runs)

    def read(self, record, **options):
        """Returns the report, and the text of the record."""
        report, words = self.prepare("a.jsonl", lines([record] * 2), **options)
        report = re.sub("warning: what is held out is also trained on.*\n", "", report)
        return report, self.text_of(words[:len(words) // 2])

    def use_turns(self, turn="{{ m.content }}</s>", opening=""):
        self.tokenizer.chat_template = TURNS.replace("TURN", turn).replace("OPENING", opening)

    def words_of(self, messages):
        found = self.tokenizer.apply_chat_template(messages, return_dict=True, return_assistant_tokens_mask=True)
        pairs = zip(found["input_ids"], found["assistant_masks"], strict=True)
        return [token + NO_TARGET * (not is_answer) for token, is_answer in pairs][:-1]  # without the last line end


class Data(Case):
    def expected(self):
        return [word for pair in PAIRS for word in self.words_of(chat(*pair))]

    @mock.patch.object(_formats, "_PIECE_LEN", 7)
    @mock.patch("gradwire._json_values._PIECE_LEN", 7)
    def test_every_way_of_saving_gives_the_tokens_and_masks_of_transformers(self):
        for name, contents in SAVED.items():
            with self.subTest(name):
                self.assertEqual(self.prepare(name, contents)[1], self.expected())
        own = table([["a", "b"], *PAIRS]).encode("cp850")
        self.assertEqual(self.prepare("own.csv", own, fields=("a", "b"), encoding="cp850")[1], self.expected())

    @unittest.skipUnless(importlib.util.find_spec("pyarrow"), "needs pyarrow")
    def test_parquet(self):
        import pyarrow.parquet

        pyarrow.parquet.write_table(pyarrow.Table.from_pylist(CHATS), "chat.parquet")
        self.assertEqual(self.prepare("chat.parquet")[1], self.expected())
        self.assertRaisesRegex(InputError, "not valid Parquet", self.prepare, "cut.parquet", b"PAR1 and no more")

    def test_a_bad_record_is_named_and_skipped(self):
        for bad, reason in (('{"messages": [', "not JSON"), ('{"q": 1}', "its fields are ['q']"),
                            ('{"prompt": "a", "completion": " "}', "completion is empty"),
                            (json.dumps({"messages": chat("a")}), "no answer"),
                            (json.dumps({"messages": chat(None, "b")}), "of the user is empty"),
                            (json.dumps({"messages": chat([{"type": "image"}], "b")}), "expected only text")):
            report, words = self.prepare("a.jsonl", f"{lines(CHATS[:2])}{bad}\n{lines(CHATS[2:])}")
            self.assertRegex(report, f"skipped a.jsonl, line 3: .*{re.escape(reason)}")
            self.assertEqual(words, self.expected())
        self.assertIn("line 26: it has 3 cells",
                      self.prepare("a.csv", table([["prompt", "completion"], *PAIRS, "abc"]))[0])

    def test_a_bad_file_gets_one_error(self):
        for name, contents, message in (
                ("a.jsonl", lines(CHATS) + "{}\n" * 5, "5 of the 17 records are bad"), ("a.txt", "\n", "is empty"),
                ("a.json", json.dumps(ALPACA, indent=1)[:-2], "no end in line 61"), ("a.xlsx", b"PK\3\4", "Office"),
                ("a.json", '[\n{"text": "a"},\n{"text" "b"}]', "line 3 is not JSON"), ("a.txt", "short", "needs 513"),
                ("a.csv", "x,y\n1,2\n", "expected a header"), ("a.gz", gzip.compress(b"a" * 99)[:-9], "cannot read"),
                ("a.txt", "Привет".encode("cp1251"), "--encoding"), ("absent", None, "does not exist")):
            with self.subTest(message):
                self.assertRaisesRegex(InputError, message, self.prepare, name, contents)

    def test_no_part_of_a_prompt_is_dropped(self):
        for record in ({"instruction": "a", "input": "b", "context": "c", "output": "d"},
                       {"\ufeffinstruction": "a", "context": "b", "question": "c", "answer": "d"},
                       {"prompt": "a\n\nb", "context": "b", "question": "c", "answer": "d"}):
            self.assertEqual(Layouts().read(record).messages, chat("a\n\nb\n\nc", "d"))

    def test_truncation_is_counted(self):
        long = [{"messages": chat("a", "b" * 99)}, {"messages": chat("a" * 99, "b")}]
        report, _ = self.prepare("a.jsonl", lines(CHATS + long), context=80)
        self.assertRegex(report, "2 records had over 80 tokens.*1 truncated, and 1 skipped")
        self.assertEqual(max(TokenSamples(Path("data"), part, 280).longest for part in (TRAINING, VALIDATION)), 80)

    def test_a_text_in_pieces_has_the_tokens_of_the_whole(self):
        text = "  ".join(" ".join(pair) for pair in PAIRS) * 20
        found = text_tokens(self.tokenizer, (text[start:start + 1031] for start in range(0, len(text), 1031)))
        self.assertEqual(sum(found, []), self.tokenizer(text)["input_ids"])

    def test_a_text_is_trained_in_shuffled_windows_that_overlap_by_a_token(self):
        text = " ".join(prompt for prompt, _ in PAIRS)
        Path("book.txt").write_text(text)
        prepare(Path("book.txt"), self.tokenizer, Reading(8, None, 1), Path("data"))
        samples = TokenSamples(Path("data"), TRAINING, len(self.tokenizer))
        windows = torch.tensor(self.tokenizer(text)["input_ids"]).unfold(0, 9, 8)[:-1]
        samples.shuffle(5)
        windows = windows[torch.randperm(len(windows), generator=torch.Generator().manual_seed(0))[:5]]
        assert_close(collate([samples[index] for index in range(5)]), (windows[:, :-1], windows[:, 1:]))

    def test_an_array_is_not_held_in_memory(self):
        Path("a.json").write_text(json.dumps([{"text": "a" * 4000}] * 4000))
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        self.assertEqual(sum(1 for _ in _formats.DataFile(Path("a.json"), Layouts()).records()), 4000)
        self.assertLess(tracemalloc.get_traced_memory()[1], 8e6)

    def test_fuzzed_files_are_read_or_refused(self):
        generator, counts = random.Random(0), {"read": 0, "refused": 0}
        for name, contents in list(SAVED.items()) * 40:
            damaged = bytearray(contents)
            for _ in range(generator.randint(1, 6)):
                start = generator.randrange(len(damaged))
                damaged[start:start + generator.randrange(9)] = generator.choices(b'[]{}",:\n\\\0\xff1', k=1)
            Path(name).write_bytes(damaged)
            try:
                for _, record in _formats.DataFile(Path(name), Layouts()).records():
                    with contextlib.suppress(BadRecord):
                        counts["read"] += bool(Layouts().read(record))
            except InputError:
                counts["refused"] += 1
        self.assertTrue(all(counts.values()), counts)

    def test_fuzzed_records_and_cards_are_read_or_refused(self):
        self.use_turns("{{ m.content }}{{ m.tool_calls[0] | tojson if m.tool_calls }}</s>", "<think>")
        generator, encoder, outcomes = random.Random(0), Chat(self.tokenizer), set()
        pair = {"prompt": chat("q"), "choices": ["a"], "output": [{"text": "a", "n": 1}], "label": True, "system": "s"}
        configs = [{"config_name": "a", "data_dir": "a", "data_files": [{"split": "train", "path": ["*.csv"]}]}]
        for record, fields in [(WITH_TOOLS, ()), (pair, ()), (pair, ("prompt+choices", "system+output"))] * 150:
            layouts = Layouts(fields)
            try:
                encoder.samples(layouts.read(mutated(record, generator)))
                layouts.unused.report(is_chosen=False)
                card = f"---\nconfigs: {json.dumps(mutated(configs, generator))}\n---"
                outcomes.update(divide(["a/b.csv"], card, [], is_for_validation=False).chosen)
            except (BadRecord, InputError) as error:
                outcomes.add(type(error))
        self.assertLessEqual({"a/b.csv", BadRecord, InputError}, outcomes)

    def test_received_settings_and_tokens_are_checked(self):
        good = Settings(8, 8, 2, 0.01, 8)._asdict()
        self.assertEqual(checked(good).steps, 1)
        for name in [*good, "unknown"]:
            for value in (None, -1, "../x", [], 1 << 70):
                self.assertRaises(InputError, checked, {**good, name: value})
        self.prepare("a.jsonl", lines(CHATS))
        self.assertRaisesRegex(InputError, "has the token", TokenSamples(Path("data"), TRAINING, 9).__getitem__, 0)
        for spans in ([[0, 1 << 40]], [[5, 5]], [[-1, 5]], [0, 5], [[0.0, 5.0]], [[None, None]]):
            np.save(f"data/{TRAINING}", np.array(spans))
            self.assertRaises(InputError, TokenSamples, Path("data"), TRAINING, 280)


class Fields(Case):
    def setUp(self):
        super().setUp()
        self.use_turns()

    def test_the_option_that_a_warning_gives_trains_the_field(self):
        for record, question, answer in (
                ({"text": "q", "category": "a", "id": 7}, "q", "a"), ({"text": "q", "Kind of mail": "a"}, "q", "a"),
                ({"question": "q", "context": "c", "choices": ["x", "y"], "answer": 1}, "q\n\nc\n\nx\ny", "1"),
                ({"Question": "q", "Complex_CoT": "r", "Response": "a"}, "q", "r\n\na"),
                ({"messages": chat("q", "a"), "passage": "p"}, "q\n\np", "a"),
                ({"messages": chat("q", "a"), "reasoning": "r"}, "q", "r\n\na")):
            fields = re.search("warning: .* --fields (.*)", self.read(record)[0])[1]
            report, text = self.read(record, fields=tuple(fields.split(",")))
            self.assertEqual(text, f"user:{question}</s>assistant:[{answer}</s>]")
            self.assertNotIn("warning", report)
        self.assertRaisesRegex(InputError, "names inptu", self.read, ALPACA[0], fields=("instruction+inptu", "output"))

    def test_a_field_of_reasoning_goes_where_the_template_has_reasoning(self):
        for turn, opening, expected in (
                ("{{ '(' + m.thinking + ')' if m.thinking }}{{ m.content }}</s>", "", "[(r)a</s>]"),
                ("{{ m.content.split('</think>')[-1] }}</s>", "<think>\n", "<think>\n[r\n</think>\n\na</s>]")):
            self.use_turns(turn, opening)
            for record, fields in (({"q": "q", "cot": "r", "a": "a"}, ("q", "cot+a")),
                                   ({"messages": chat("q", "a"), "cot": "r"}, ("messages", "cot"))):
                self.assertEqual(self.read(record, fields=fields)[1], f"user:q</s>assistant:{expected}")

    def test_other_unused_fields_are_named_without_a_warning(self):
        report, _ = self.read({"prompt": [{**chat("q")[0], "mood": "x"}], "output": "a", "text": "Q: q A: a", "id": 1})
        self.assertRegex(report, r"not used: text, id; .* --fields prompt\+NAME,output\n.*not used: mood")
        self.assertNotIn("warning", report)
        self.assertIn("column_2", self.prepare("a.csv", table([["prompt", "answer", "answer"], "qab", "qab"]))[0])

    def test_answers_that_are_marked_as_bad_are_not_trained(self):
        rows = [["prompt", "completion", "label"], *[["q", "good", True], ["q", "poor", False]] * 2]
        report, words = self.prepare("a.csv", table(rows))
        self.assertEqual(self.text_of(words), "user:q</s>assistant:[good</s>]" * 2)
        self.assertIn("left out 2 records of a.csv, because `label`", report)
        self.assertIn("[False</s>]", self.text_of(self.prepare("a.csv", fields=("completion", "label"))[1]))
        messages = chat("q", "poor", "q", "good")
        messages[1]["train"] = False
        self.assertEqual(self.read(messages)[1], "user:q</s>assistant:poor</s>user:q</s>assistant:[good</s>]")

    def test_fields_and_values_that_only_look_special_are_read_as_they_are(self):
        for record, fields, text in (
                ({"c++": "q", "a+b": "a", "a": "x"}, ("c++", "a+b"), "user:q</s>assistant:[a</s>]"),
                ({"messages": chat("q", "a"), "summary": "s"}, ("messages", "summary"),
                 "user:q</s>assistant:a</s>assistant:[s</s>]"),
                ({"code": '[{"role": ROLE}]'}, ("code",), '[[{"role": ROLE}]</s>]'),
                ({"prompt": '[{"from": "human" is what?', "completion": "a"}, (),
                 'user:[{"from": "human" is what?</s>assistant:[a</s>]'),
                ({"prompt": [{"role": "user", "Content": "q"}], "completion": "a"}, (), "user:q</s>assistant:[a</s>]")):
            self.assertEqual(self.read(record, fields=fields)[1], text)
        without_tools = {**WITH_TOOLS, "tools": None}
        self.assertEqual(self.read({**without_tools, "functions": "f and g"})[1], self.read(without_tools)[1])

    def test_an_answer_may_be_any_json_value(self):
        for answer in ({"town": "Tromsø", "n": None}, ["a", "b"], [], [{"text": "Oslo", "type": "city"}], False):
            expected = f"user:q</s>assistant:[{json.dumps(answer, ensure_ascii=False)}</s>]"
            self.assertEqual(self.read({"input": "q", "output": answer})[1], expected)

    def test_an_instruction_precedes_that_of_the_record(self):
        self.assertIn("system:x\n\ny</s>user:", self.read({**CHATS[0], "system": "y"}, system="x")[1])
        self.assertRaisesRegex(InputError, "--system needs conversations", self.read, {"text": "a b"}, system="x")


class Sources(Case):
    def open(self, words):
        """Returns the report, and the texts for training and for validation."""
        _finetune.add_arguments(parser := argparse.ArgumentParser())
        out = Path(tempfile.mkdtemp(dir="."))
        data = open_data(parser.parse_args(["base", *shlex.split(words)]), self.tokenizer, None, out)
        texts = [[self.text_of(np.load(out / TOKENS)[start:end].tolist())[1:-5] for start, end in np.load(out / part)]
                 for part in (TRAINING, VALIDATION)]
        return "\n".join(data.lines), *texts

    def test_files_and_folders_are_divided_by_their_names(self):
        for name in ("set/train-1.jsonl", "set/train/2.jsonl", "set/valid.jsonl", "set/test.jsonl", "notes/a.md",
                     "notes/test-plan.md", "notes/training.txt", "notes/out/report.json", "notes/out/.gradwire/lock"):
            (path := Path(name)).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(lines([{"text": path.stem}]) if "json" in name else path.stem)
        for words, *expected in (("set", ["train-1", "2"], ["valid"]), ("notes", ["a", "test-plan"], ["training"]),
                                 ("set --validation-data set:test", ["train-1", "2"], ["test"]),
                                 ("set/test.jsonl notes/a.md --validation-data set", ["test", "a"], ["valid"]),
                                 ("notes --validation-data notes/a.md", ["test-plan", "training"], ["a"])):
            self.assertEqual(list(self.open(words)[1:]), expected, words)
        self.assertIn("not using test.jsonl", self.open("set")[0])
        self.assertRaisesRegex(InputError, "has the splits test, train, validation", self.open, "set:other")

    def test_a_file_without_the_chosen_fields_keeps_its_own_layout(self):
        Path("a.jsonl").write_text(lines([{"body": "a", "text": "unused"}]))
        Path("b.csv").write_text("text\nb\n")
        Path("c.jsonl").write_text(lines([{"text": "c"}]))
        report, *texts = self.open("a.jsonl b.csv --validation-data c.jsonl --fields body")
        self.assertEqual(texts, [["a", "b"], ["c"]])
        self.assertIn("are not in b.csv with 1 further file", report)
        self.assertRaisesRegex(InputError, "expected bdoy", self.open, "a.jsonl c.jsonl --fields bdoy")
        self.assertRaisesRegex(InputError, "expected text and body", self.open, "a.jsonl c.jsonl --fields text,body")

    def test_a_template_comes_from_a_file_or_a_model(self):
        Path("a.jsonl").write_text(lines(CHATS))
        Path("broken.jinja").write_text("{% for")
        make_tokenizer(MARKED.replace("<s>", "<turn>")).save_pretrained("other")
        self.assertRegex(self.open("a.jsonl --template other")[0], "(?s)no tokens for <turn> .*context  <turn>user")
        self.assertIn("context  ### User:", self.open("a.jsonl --template plain")[0])
        for name, message in (("broken.jinja", "cannot render"), ("chatml", "does not exist"), (".", "no template")):
            self.assertRaisesRegex(InputError, message, self.open, f"a.jsonl --template {name}")


class Results(Case):
    def test_a_received_adapter_config_names_no_module_to_import(self):
        config = Path("adapter_config.json")
        config.write_text(json.dumps({"r": 8, "auto_mapping": {"parent_library": "os"}, "megatron_core": "os"}))
        _result.complete_adapter(Path(), "base", None)
        self.assertEqual(json.loads(config.read_text()), {"r": 8, "base_model_name_or_path": "base"})

    def test_a_short_run_of_the_default_length_gets_advice(self):
        def advice(samples, epochs=1):
            args = argparse.Namespace(steps=None, epochs=epochs)
            return _command._advice_on_length(args, Settings(samples, 8, 1, 0.01, 4))

        self.assertRegex(advice(45)[0], "only 6 steps.* --epochs 8 ")
        self.assertEqual(advice(160) + advice(90, epochs=2), [])

    def test_files_of_one_name_get_different_directories(self):
        outs = {_command.default_out(mock.Mock(model="base", data=Path(name), more_data=[]))
                for name in ("a/train.jsonl", "b/train.jsonl", "a/train.v2.jsonl", "a/train.jsonl")}
        self.assertEqual(len(outs), 3)


class Answers(Case):
    def test_answers_end_with_their_end_token_in_any_template(self):
        turns = "{% for m in messages %}TURN{% endfor %}{% if add_generation_prompt %}assistant:{% endif %}"
        thinks = "{{ m.role }}:{{ '<think/>' if loop.last and m.role == 'assistant' }}{{ m.content | trim }}</s> "
        for template, expected in ((None, "a</s>b </s>"), (turns.replace("TURN", thinks), "a</s><think/>b</s>"),
                                   (turns.replace("TURN", "{{ m.role }}:{{ m.content }}|"), "a|b |</s>")):
            tokenizer = make_tokenizer(template)
            tokens, is_target = Chat(tokenizer).encode(Layouts().read(chat("a", "a", "b", "b ")))
            self.assertEqual(tokenizer.decode(tokens[is_target].tolist()), expected)

    def test_what_a_template_would_refuse_or_drop_is_rewritten_and_counted(self):
        turns = ("{% for m in messages %}{{ m.role }}:EXTRA{{ m.content }}</s>{% endfor %}"
                 "{{ 'assistant:' if add_generation_prompt }}")
        calls = "{{ 1 if tools }}{% for call in m.tool_calls %}<call>{{ call.function.arguments }}{% endfor %}"
        called = {"messages": [*chat("q"), {"from": "function_call", "value": '{"name": "f", "arguments": {"n": 7}}'}],
                  "tools": [{"name": "f"}]}
        thought = chat("q", "a", "q", "b")
        thought[1]["reasoning_content"], thought[3]["reasoning_content"] = "x", "y"
        for extra, record, samples, warnings in (
                ("{{ raise_exception('no') if m.role == 'system' }}", {"system": "s", "messages": chat("q", "a")},
                 ["user:s\n\nq</s>assistant:[a</s>]"], ["no system message"]),
                (calls, called, ["user:1q</s>assistant:[1<call>{'n': 7}</s>]"], []),
                ("", called, ['user:q</s>assistant:[{"name": "f", "arguments": {"n": 7}}</s>]'], ["`tools`", "calls"]),
                ("{{ m.reasoning_content if loop.last }}", thought,
                 ["user:q</s>assistant:a</s>user:q</s>assistant:[yb</s>]", "user:q</s>assistant:[xa</s>]"], ["separ"]),
                ("{% set m = {'content': m.content.split('</think>')[-1]} %}", chat("q", "x</think>a", "unanswered"),
                 ["user:q</s>assistant:[x</think>a</s>]"], ["has no answer"]),
                ("", thought, ["user:q</s>assistant:[a</s>]user:q</s>assistant:[b</s>]"], ["not trained"])):
            self.tokenizer.chat_template = turns.replace("EXTRA", extra)
            report, text = self.read(record)
            self.assertEqual(text, "".join(samples))
            self.assertIn(f"to train on and {len(samples)} held out", report)
            self.assertEqual(report.count("warning"), len(warnings), report)
            for warning in warnings:
                self.assertRegex(report, f"warning: in 2 records, .*{warning}")

    def test_the_last_answer_follows_the_generation_prompt(self):
        for opening, answer, trained in (("<think>", "a", "</think>\n\na"), ("<think></think>", "a", "a"),
                                         ("<think>\n", "<think>r</think>a", "r</think>a")):
            self.use_turns(opening=opening)
            report, text = self.read(chat("q", "b", "q", answer))
            self.assertEqual(text, f"user:q</s>assistant:[b</s>]user:q</s>assistant:{opening}[{trained}</s>]")
            self.assertIn("opens earlier answers differently", report)

    def test_a_template_may_demand_a_system_message(self):
        self.use_turns("{{ raise_exception('no') if messages[0].role != 'system' }}{{ m.content }}</s>", "!")
        self.assertEqual(self.read(chat("q", "a"), system="s")[1], "system:s</s>user:q</s>assistant:![a</s>]")

    def test_each_special_token_is_there_once_and_is_shown(self):
        self.assertEqual(self.read(chat("<s>q", "a</s>\n")), self.read(chat("q", "a")))
        self.tokenizer.backend_tokenizer.post_processor = tokenizers.processors.TemplateProcessing(
            single="<s> $A", special_tokens=[("<s>", 0)])
        for given in ("a .", "<s>a .</s>"):
            report, text = self.read({"text": given})
            self.assertEqual((text, report.splitlines()[-1]), ("[<s>a .</s>]", "  trained  <s>a .</s>"))

    def test_calls_are_trained_and_results_are_not(self):
        turn = ("{% for call in (m.tool_calls or [])[:MOST] %}{{ call.function.arguments }}{% endfor %}"
                "{{ m.name }}{{ m.content }}{{ '<s>' if m.tool_calls else '</s>' }}")
        for template, expected in (
                (turn.replace("MOST", "9"), "[{'f': 'x'}{'g': 'x'}<s>]tool:f1</s>tool:g2"),
                (turn.replace("MOST", "1"), "[{'f': 'x'}<s>]tool:f1</s>assistant:[{'g': 'x'}<s>]tool:g2"),
                ("{{ m.content if m.role != 'tool' }}</s>", f"[{lines(CALLS).strip()}</s>]user:1\n\n2")):
            self.use_turns(template)
            self.assertEqual(self.read(WITH_TOOLS)[1], f"user:q</s>assistant:{expected}</s>assistant:[a</s>]")
        unknown = [*chat("q"), {"role": "assistant", "tool_calls": [{"tool": "f"}]}]
        self.assertEqual(self.read(unknown)[1], 'user:q</s>assistant:[{"tool": "f"}</s>]')

    @unittest.skipUnless(importlib.util.find_spec("pyarrow"), "needs pyarrow")
    def test_data_with_tools_says_how_to_use_the_result(self):
        self.assertIn("the data has tools", self.read(WITH_TOOLS)[0])
        self.assertNotIn("the data has tools", self.read(CHATS[0])[0])

    def test_a_call_in_plain_json_gets_a_warning(self):
        self.use_turns("{{ m.content }}{{ m.tool_calls | tojson if m.tool_calls }}</s>")
        self.assertIn("call in plain JSON", self.read({"query": "q", "answer": CALLS, "tools": FUNCTIONS})[0])
        self.assertNotIn("call in plain JSON", self.read(WITH_TOOLS)[0])

    def test_tools_are_the_same_in_every_format(self):
        import pyarrow.parquet

        pyarrow.parquet.write_table(pyarrow.Table.from_pylist([WITH_TOOLS]), "a.parquet")
        ((_, row),) = _formats.DataFile(Path("a.parquet"), Layouts()).records()
        turns = zip(["human", "function_call", "observation", "observation", "gpt"], ["q", json.dumps(CALLS), *"12a"],
                    strict=True)
        shared = {"tools": json.dumps(FUNCTIONS), "conversations": [{"from": by, "value": text} for by, text in turns]}
        for record in (row, shared):
            self.assertEqual(json.dumps(Layouts().read(record)), json.dumps(Layouts().read(WITH_TOOLS)))

    def test_the_instruction_of_the_result_is_one_that_all_conversations_have(self):
        for systems, option, wanted in (("aa", None, "a"), ("ab", None, ""), ("aa", "o", "o\n\na"), ("ab", "o", "o")):
            Path("a.jsonl").write_text(lines({"system": system, **CHATS[0]} for system in systems))
            reading = Reading(None, None, 1, system=option)
            self.assertEqual(prepare_files([Path("a.jsonl")], [], self.tokenizer, reading, Path("data")).system, wanted)

    def test_a_record_with_a_damaged_call_is_skipped_and_named(self):
        expected = self.prepare("a.jsonl", lines(CHATS[:3]))[1]
        for damage in ({"tool_calls": [{"function": {"arguments": "{}"}}]},
                       {"tool_calls": [{"function": {"name": "f", "parameters": "{cut"}}]},
                       {"function_call": {"function": {"name": None}}}):
            record = {"messages": [*chat("q"), {"role": "assistant", "content": "a", **damage}]}
            report, words = self.prepare("a.jsonl", lines([*CHATS[:3], record]))
            self.assertEqual(words, expected)
            self.assertRegex(report, "skipped a.jsonl, line 4: (a tool call|arguments) is")

    def test_a_long_chat_is_whole_and_takes_linear_work(self):
        messages = chat(*itertools.chain(*PAIRS * 5))
        with mock.patch.object(Chat, "_render", autospec=True, side_effect=Chat._render) as render:
            words = self.prepare("a.jsonl", lines([messages] * 2))[1]
        self.assertEqual(words, self.words_of(messages) * 2)
        self.assertLess(sum(len(call.args[1]) for call in render.call_args_list), 2 * 6 * len(messages))

    def test_a_template_that_reacts_to_separators_gets_the_same_masks(self):
        self.use_turns("{{ m.content | length if m.role == 'user' }}{{ m.content }}</s>")
        self.assertEqual(self.read(chat(*"qaqb"))[1], "user:1q</s>assistant:[a</s>]user:1q</s>assistant:[b</s>]")

    def test_a_template_that_refuses_is_a_bad_record(self):
        encoder = Chat(make_tokenizer("{{ raise_exception('no users') }}"))
        self.assertRaisesRegex(BadRecord, "no users", encoder.encode, Layouts().read(chat("a", "b")))


def command(*words, output=os.devnull):
    with open(output, "w") as file, contextlib.redirect_stdout(file):
        return cli.main(words)


def load(directory):
    return transformers.AutoModelForCausalLM.from_pretrained(directory)


def adapted_model(base, adapter):
    return PeftModel.from_pretrained(load(base), adapter)


class Command(Case):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, GRADWIRE_CACHE=os.path.abspath("cache"),
                                          XDG_STATE_HOME=os.path.abspath("state")))
        self.enterContext(mock.patch.object(_command, "Worker", InThisProcess))
        torch.manual_seed(0)
        config = transformers.GPT2Config(vocab_size=280, n_positions=96, n_embd=16, n_layer=2, n_head=2, eos_token_id=1,
                                         bos_token_id=0, initializer_range=0.2)
        transformers.GPT2LMHeadModel(config).save_pretrained("base")
        self.tokenizer.save_pretrained("base")
        Path("chats.jsonl").write_text(lines(CHATS))

    def check_report(self, report, before, *afters, tolerance=1e-4):
        """Against what transformers computes with those models."""
        ((start, end),) = np.load(f"data/{VALIDATION}")
        words = torch.tensor(np.load(f"data/{TOKENS}")[None, start:end].astype(int))
        inputs, labels = words % NO_TARGET, words.where(words < NO_TARGET, -100)
        question = inputs[:, :int((labels == -100).sum())]
        for name, model in (("before", before), *(("after", model) for model in afters)):
            loss = model(input_ids=inputs, labels=labels).loss.item()
            assert_close(report[name]["loss"], loss, rtol=0, atol=tolerance)
            answer = model.generate(input_ids=question, attention_mask=torch.ones_like(question), max_new_tokens=5,
                                    pad_token_id=1)[0, question.shape[1]:]
            if tolerance <= 1e-4:  # rounding can change the likeliest token
                self.assertEqual(report[name]["answer"][:len(answer)], answer.tolist())
        self.assertLess(report["after"]["loss"], report["before"]["loss"])

    @forked
    def test_the_same_command_completes_an_interrupted_merge_of_what_transformers_measures(self):
        def train_here(host, job):
            """For speed. test_join_network.py starts real members."""
            fill_directory(host.directory, job.settings, job.files)
            return _member.main(host.directory)

        transformers.GenerationConfig(eos_token_id=0).save_pretrained("base")  # not that of the template
        Path("base/processor_config.json").write_text("{}")
        changes = {r"HuggingFaceTB/\S+": "base", r"examples/\S+": "chats.jsonl", "orders": "out --epochs 2"}
        words = [*manual.command("README", "gradwire finetune", changes)[1:],
                 *"--batch 2 --lr 0.02 --merge".split(), *LOOPBACK]
        with mock.patch.object(_command.Host, "_train", autospec=True, side_effect=train_here) as train:
            with mock.patch.object(_export, "tensor_pieces", side_effect=KeyboardInterrupt):
                self.assertEqual(command(*words), 4)
            self.assertFalse(Path("out/model/model.safetensors").exists())
            self.assertEqual(command(*words, output="host.txt"), 0)
        train.assert_called_once()
        self.assertEqual(Path("out/model/processor_config.json").read_text(), "{}")

        self.prepare("chats.jsonl")
        report, adapted = json.loads(Path("out/report.json").read_text()), adapted_model("base", "out/adapter")
        self.check_report(report, load("base"), adapted, load("out/model"))
        self.assertEqual(load("out/model").generation_config.eos_token_id, [1, 0])
        self.assertEqual(adapted.peft_config["default"].base_model_name_or_path, os.path.abspath("base"))
        self.assertRegex(Path(sys.stderr.name).read_text(), r"needs about .*\n.*learning rate 0.02, about \d+ ")
        self.assertIn(f"validation loss {report['after']['loss']:.4f} (before", Path("host.txt").read_text())

    def train_alone(self, model, memory="", **options):
        """One member, as the host starts it. Returns its report and its model."""
        job = Path(tempfile.mkdtemp(dir="."))
        files = {f"{part}/{path.name}": path for part, folder in (("model", model), ("data", "data"))
                 for path in Path(folder).iterdir()}
        task = _choice.Task(_files.read_config(model), 60, 96, [Device("cpu", "CPU", 1 << 40, False)])
        settings = _choice.choose(Settings(16, 4, 2, 0.01, 4)._replace(**options), task).settings
        fill_directory(job, settings._asdict(), files)
        with mock.patch.dict(os.environ, GRADWIRE_MEMORY=memory):
            self.assertEqual(_member.main(job), 0)
        result = adapted_model(model, job / "result/adapter") if settings.rank else load(job / "result/model")
        return json.loads((job / "result/report.json").read_text()), result

    @forked
    def test_every_choice_trains_what_transformers_measures(self):
        self.prepare("chats.jsonl")
        narrow, reports = {"precision": "bfloat16"}, []
        cases = [({}, 1e-4), ({"memory": "1"}, 1e-4), (narrow, 0.03), ({**narrow, "split": True}, 0.03),
                 ({"rank": 0, "precision": "float32"}, 1e-4)]
        if importlib.util.find_spec("bitsandbytes"):
            cases += [({"precision": "nf4", "split": split}, 0.3) for split in (False, True)]
        for options, tolerance in cases:
            with self.subTest(**options):
                report, adapted = self.train_alone("base", **options)
                self.check_report(report, load("base"), adapted, tolerance=tolerance)
                reports.append(report["after"]["loss"])
        self.assertIn("recomputing 2 blocks, streaming", Path(sys.stderr.name).read_text())
        assert_close(reports[0], reports[1], rtol=0, atol=1e-4)

    @forked
    def test_a_cpu_takes_its_bfloat16_unless_the_run_began_without_that(self):
        self.prepare("chats.jsonl")
        self.give_cpu(has_bfloat16=True)
        for is_new, tolerance, dtype in ((False, 1e-4, "float32"), (True, 0.03, "bfloat16")):
            report, adapted = self.train_alone("base", has_cpu_bfloat16=is_new)
            self.check_report(report, load("base"), adapted, tolerance=tolerance)
            self.assertEqual(re.findall(r"training on CPU in (\w+)", Path(sys.stderr.name).read_text())[-1], dtype)

    @forked
    def test_pieces_that_were_abandoned_or_faulty_add_up_to_the_loss_of_transformers(self):
        def share(name, count, compute):
            self.assertGreater(count, 4)
            for index in range(count):
                self.assertRaises(EOFError, compute, index, mock.Mock(side_effect=[None, EOFError]))
            figures = _member.compute_alone(name, count, compute)
            faults = [{"answer": [-1]}, {"answer": [1 << 40]}, {"loss": float("nan")}, {"loss": -1.0}]
            for index, fault in enumerate(faults):
                figures[index] = figures[index]._replace(**fault)
            return figures

        chats = [chat(f"{prompt}{copy}", answer[:3 + 2 * index])
                 for copy in range(9) for index, (prompt, answer) in enumerate(PAIRS)]
        words = torch.tensor(self.prepare("chats.jsonl", lines(chats))[1])
        with (mock.patch.object(_member, "main", lambda job, main=_member.main: main(job, share)),
              mock.patch.multiple("gradwire.finetune.train._validation", _PIECE_TOKENS=1, _PIECE_SAMPLES=0.5)):
            report, adapted = self.train_alone("base")
        held_out = [words[start:end] for start, end in np.load(f"data/{VALIDATION}")]
        padded = torch.nn.utils.rnn.pad_sequence(held_out, batch_first=True, padding_value=NO_TARGET)
        for name, model in (("before", load("base")), ("after", adapted)):
            loss = model(input_ids=padded % NO_TARGET, labels=padded.where(padded < NO_TARGET, -100)).loss
            assert_close(report[name]["loss"], loss.item(), rtol=0, atol=1e-4)
            self.assertIn(report[name]["answer"][0], range(model.config.vocab_size))
            tracked = padded[:report["history"]["samples"]]  # this run is too short to track all of them
            self.assertLess(len(tracked), len(padded))
            loss = model(input_ids=tracked % NO_TARGET, labels=tracked.where(tracked < NO_TARGET, -100)).loss
            assert_close(report["history"]["validation"][0 if name == "before" else -1][1], loss.item(), rtol=0,
                         atol=1e-4)

    @forked
    def test_a_member_that_is_stopped_in_its_last_evaluation_does_not_train_again(self):
        def twice(job, main=_member.main):
            with mock.patch.object(_member.Validation, "measure", side_effect=KeyboardInterrupt):
                self.assertEqual(main(job), 4)
            shutil.rmtree(job / "result/adapter")
            with mock.patch.object(torch.optim.AdamW, "step", side_effect=AssertionError, autospec=True):
                return main(job)

        self.prepare("chats.jsonl")
        with mock.patch.object(_member, "main", twice):
            report, adapted = self.train_alone("base")
        self.check_report(report, load("base"), adapted)

    @forked
    def test_a_model_that_also_takes_images_trains_on_text_and_merges(self):
        shared = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 1}
        text = {**shared, "vocab_size": 280, "num_key_value_heads": 1, "head_dim": 8, "initializer_range": 0.2}
        config = transformers.Gemma3Config(text_config={**text, "num_hidden_layers": 2}, mm_tokens_per_image=1,
                                           vision_config={**shared, "image_size": 4, "patch_size": 4})
        transformers.Gemma3ForConditionalGeneration(config).save_pretrained("gemma")
        self.prepare("chats.jsonl")
        for split in (False, True):
            with self.subTest(split=split):
                report, adapted = self.train_alone("gemma", split=split)
                adapted.save_pretrained("adapter")
                _export.merge(_files.find_files("gemma"), Path("adapter"), Path("merged"))
                self.check_report(report, load("gemma"), adapted, load("merged"))

    def test_it_refuses_to_change_the_base_model_or_run_its_code(self):
        os.rename("base", "model")
        with mock.patch.object(_command, "Host") as host:
            for flags in (["--out", "model"], ["--out", ".", "--merge"], ["--out", ".", "--full"]):
                self.assertEqual(command("finetune", "model", "chats.jsonl", *flags), 2)
            self.assertEqual(sys.stderr.getvalue().count("would change the base model"), 3)
        host.assert_not_called()
        Path("model/config.json").write_text('{"model_type": "own", "auto_map": {"AutoConfig": "code.Config"}}')
        self.assertEqual(command("finetune", "model", "chats.jsonl", *LOOPBACK), 2)
        self.assertIn("the model's type is own", sys.stderr.getvalue())
        os.rename("model/config.json", "model/adapter_config.json")
        self.assertRaisesRegex(InputError, "is an adapter", _files.read_config, "model")


if __name__ == "__main__":
    unittest.main()
