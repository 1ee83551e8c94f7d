# SPDX-License-Identifier: MIT
"""Saved models, `gradwire merge` and `gradwire chat`, against plain transformers and PEFT."""
import argparse
import contextlib
import io
import json
import os
import random
import shlex
import shutil
import subprocess
import sys
import unittest
import warnings
from pathlib import Path
from unittest import mock

from lm_case import CPU, INPUTS, Case, loaded, lora_for, plain_peft, planner_for, pretrained, saved, vary_adapter

# isort: split
import peft
import standin
import tokenizers
import torch
import transformers
from gradwire import InputError, _devices, cli
from gradwire.finetune.result._fingerprint import fingerprint
from gradwire.finetune.result._origin import ORIGIN, Origin, read_origin
from gradwire.finetune.result._result import Prepared, complete
from gradwire.finetune.train._training import save
from gradwire.finetune.result._usage import usage_text
from gradwire.torch._lm import _export, _opening
from gradwire.torch._lm._files import find_files, read_config
from gradwire.torch._lm._generation import Generation, Request
from mock_hub import MockHub
from safetensors.torch import load_file, save_file
from torch.testing import assert_close

TEMPLATE = ("{% for m in messages %}<s> {{ m.role }} {{ m.content }} </s> {% endfor %}"
            "{{ '<s> assistant ' if add_generation_prompt }}")
WORDS = ["<s>", "</s>", "<end>", "system", "user", "assistant", *(f"w{number}" for number in range(90))]
QUESTIONS = ("w1 w2", "w30", "w4 w50")
SIDE_FILES = {"LICENSE": "terms", "tokenizer.model": "pieces", "preprocessor_config.json": "{}"}

LOCAL_WORK = """
import sys, torch
from gradwire import cli
from gradwire.torch._lm._quantized import require_4_bits
from peft.import_utils import is_bnb_4bit_available

assert cli.main(["merge", "out"]) == 0
assert "bitsandbytes" not in sys.modules
kernels, seen = sys.modules.get("kernels"), []

class Watcher:  # Only some CPUs make that module use `kernels`.
    def find_spec(name, *_):
        if name == "bitsandbytes.backends.cpu.ops":
            seen.append(sys.modules.get("kernels", "importable"))

sys.meta_path.insert(0, Watcher)
require_4_bits(torch.device("cpu"))
assert seen == [None], seen
assert sys.modules.get("kernels") is kernels and is_bnb_4bit_available()
"""


def make_tokenizer(template=TEMPLATE, end="</s>"):
    core = tokenizers.Tokenizer(tokenizers.models.WordLevel({word: n for n, word in enumerate(WORDS)}, "w0"))
    core.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
    core.add_special_tokens(WORDS[:3])
    return transformers.PreTrainedTokenizerFast(tokenizer_object=core, bos_token="<s>", eos_token=end,
                                                chat_template=template)


def publish(family, template=TEMPLATE):
    """Writes base/ in two shards, with a tensor that transformers ignores and the template in the older place."""
    for name in ("base", "out", "scratch"):
        shutil.rmtree(name, ignore_errors=True)
    base = Path(shutil.copytree(saved(family), "base", ignore=shutil.ignore_patterns("*.safetensors")))
    tensors = load_file(saved(family) / "model.safetensors") | {"mtp.extra": torch.arange(3)}
    if family == "qwen3":  # its tied head is published too
        tensors["lm_head.weight"] = tensors["model.embed_tokens.weight"].clone()
    shards = {name: f"model-0000{1 + index % 2}-of-00002.safetensors" for index, name in enumerate(tensors)}
    for shard in set(shards.values()):
        save_file({name: tensors[name] for name in tensors if shards[name] == shard}, base / shard, {"format": "pt"})
    (base / "model.safetensors.index.json").write_text(json.dumps({"metadata": {}, "weight_map": shards}))
    make_tokenizer(None).save_pretrained(base)
    config = json.loads((base / "tokenizer_config.json").read_text()) | {"chat_template": template}
    for name, text in {**SIDE_FILES, "tokenizer_config.json": json.dumps(config), "private.jsonl": "{}"}.items():
        (base / name).write_text(text)


def save_varied_adapter():
    model = _opening.open_model(read_config("base"), find_files("base"), lora_for("base"), CPU)
    vary_adapter(model.module)
    save(model, Path("out/adapter"))


def finish(tokenizer=None, *, system="", full=False, merge=False, has_4_bits=False, **recorded):
    (tokenizer or transformers.AutoTokenizer.from_pretrained("base")).save_pretrained("scratch/tokenizer")
    origin = Origin(os.path.abspath("base"), "", system, has_4_bits, full, fingerprint(find_files("base")), **recorded)
    prepared = Prepared(find_files("base"), {}, Path("scratch/tokenizer"), origin, None, [])
    with contextlib.redirect_stdout(io.StringIO()):
        complete(argparse.Namespace(model="base", full=full, merge=merge), Path("out"), prepared)


def continuation(model, tokens, count):
    answer = []
    while len(answer) < count:
        answer.append(int(model.eval()(input_ids=torch.tensor([tokens + answer])).logits[0, -1].argmax()))
    return answer


def answers(model, system, *questions):
    tokenizer, messages = make_tokenizer(), [{"role": "system", "content": system}] * bool(system)
    for question in questions:
        messages.append({"role": "user", "content": question})
        prompt = tokenizer.apply_chat_template(messages, add_generation_prompt=True)["input_ids"]
        text = tokenizer.decode(continuation(model, prompt, 4)).partition("</s>")[0].strip()
        messages.append({"role": "assistant", "content": text})
    return [message["content"] for message in messages if message["role"] == "assistant"]


class ResultCase(Case):
    def setUp(self):
        super().setUp()
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.enterContext(mock.patch.dict(os.environ, GRADWIRE_CACHE=os.path.abspath("cache")))
        self.device = self.enterContext(mock.patch.object(_devices, "current", return_value=CPU))
        self.enterContext(mock.patch("gradwire.cli._chat.usable_gpus"))

    def command(self, words, text="", code=0):
        with mock.patch("sys.stdin", io.StringIO(text)), contextlib.redirect_stdout(io.StringIO()) as output:
            self.assertEqual(cli.main(shlex.split(words)), code, self.log.getvalue())
        return output.getvalue().splitlines()

    def chat(self, words, text=None):
        return self.command(f"chat {words} --max-tokens 4", text or "\n".join(QUESTIONS))

    def assert_replaces_base(self, model=Path("out/model"), full=False):
        rewritten = ("config.json", "model.safetensors.index.json") if full else ()
        self.assertFalse((model / "private.jsonl").exists() or (model / "model.safetensors").exists())
        for path in Path("base").iterdir():
            if path.suffix == ".safetensors":
                self.assertEqual(*({name: (full or each.dtype, each.shape) for name, each in load_file(file).items()}
                                   for file in (path, model / path.name)))
            elif path.name not in ("private.jsonl", *rewritten):
                self.assertEqual((model / path.name).read_bytes(), path.read_bytes(), path)


class Quick(ResultCase):
    def test_a_result_chats_and_merges_afterwards(self):
        publish("llama")
        save_varied_adapter()
        finish(system="w7")
        tuned = plain_peft("base")
        self.assertEqual(self.chat("out", "w1 w2\n\nw3\n/clear\nw3"),
                         answers(tuned, "w7", "w1 w2", "w3") + answers(tuned, "w7", "w3"))
        self.assertEqual(self.chat("out", '"""w1\n\n"""w2\n"""\nw3'), answers(tuned, "w7", "w1\n\nw2", "w3"))
        self.command("merge out --like-base")
        self.assert_replaces_base()
        self.assertIn('"<s> system w7 </s> <s> user "', Path("out/model/Modelfile").read_text())
        for words, message in (("merge out --out base", "would change the base"), ("merge out/model", "whole model"),
                               ("merge out --out scratch", "is not empty"), ("chat scratch", "holds no result"),
                               ("merge out --out out", "is not empty"),
                               ("chat absent", "not a directory"), ("chat base --base", "does not name its base")):
            self.command(words, code=2)
            self.assertIn(message, self.log.getvalue().splitlines()[-1])

    def test_the_adapter_of_a_text_model_loads_on_both_classes(self):
        publish("qwen3_5")
        save_varied_adapter()
        logits = plain_peft("base").eval()(input_ids=INPUTS).logits
        for auto in (transformers.AutoModelForCausalLM, transformers.AutoModelForImageTextToText):
            base = auto.from_pretrained("base", dtype=torch.float32, device_map="cpu", use_kernels=False)
            with warnings.catch_warnings():
                warnings.filterwarnings("error", ".*missing adapter keys")
                adapted = peft.PeftModel.from_pretrained(base, "out/adapter", torch_device="cpu")
            assert_close(adapted(input_ids=INPUTS).logits, logits)

    def test_the_commands_are_quoted(self):
        out = Path("-Bob's $run")
        text = usage_text(out, out / "model", is_merged=False, held_out=out, best=out / "best")
        self.assertEqual([shlex.split(line)[1:5] for line in text.splitlines() if line.startswith(" ")], [
            ["chat", f"./{out}"], ["eval", f"./{out}"], ["merge", f"./{out}/best"], ["merge", f"./{out}", "--gguf"],
            ["create", "bob-s-run", "-f", f"./{out}/model/Modelfile"]])

    def test_a_fuzzed_origin_is_read_or_refused(self):
        generator, outcomes = random.Random(0), set()
        for _ in range(200):
            fields = {generator.choice(Origin._fields): generator.choice([None, 1, "a", True, [], {}])}
            Path(ORIGIN).write_text(json.dumps(fields)[:generator.randrange(60)])
            try:
                outcomes.add(tuple(map(type, read_origin(Path()))))
            except InputError:
                outcomes.add("refused")
        self.assertEqual(outcomes, {tuple(map(type, Origin())), "refused"})


class Privacy(ResultCase):
    def test_local_work_does_not_contact_the_hub(self):
        publish("llama")
        save_varied_adapter()
        finish()
        hub = MockHub()
        self.addCleanup(hub.shutdown)
        hub.push("c" * 40, {})
        online = os.environ | {"HF_HUB_OFFLINE": "0", "HF_ENDPOINT": hub.endpoint, "no_proxy": "127.0.0.1"}
        result = subprocess.run([sys.executable, "-c", LOCAL_WORK], env=online, capture_output=True, text=True,
                                check=False)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertNotIn("kernels", result.stderr)
        self.assertEqual(hub.requested, [])


class Layout(ResultCase):
    def families(self):
        """The last is treated like one whose files only transformers can convert."""
        for family in ("qwen3", "qwen3_5", "gemma3", "qwen3_moe"):
            publish(family)
            yield family
        publish("qwen3_moe")
        with mock.patch.object(_opening, "find_renamed", return_value={}):
            yield "converted"

    def test_a_merged_model_replaces_its_base(self):
        for family in self.families():
            with self.subTest(family):
                save_varied_adapter()
                finish()
                shutil.copytree("out/adapter", "out/best")
                self.command("merge out/best --like-base")
                self.assert_replaces_base(Path("out/best-model"))
                wanted = plain_peft("base").merge_and_unload().state_dict()
                assert_close(pretrained("out/best-model").state_dict(), wanted, rtol=0.01, atol=1e-3)

    def test_a_fully_trained_model_replaces_its_base_also_after_an_interruption(self):
        def rename_one(files, out, rename=_export._rename_partials):
            rename(dict([min(files.items())]), out)
            raise KeyboardInterrupt

        for family in self.families():
            with self.subTest(family):
                model = _opening.open_model(read_config("base"), find_files("base"), None, CPU)
                model.load(list(model.stored_names))
                for tensor in model.base.parameters():
                    tensor.detach().mul_(1.001)  # which 16 bits would round away
                save(model, Path("out/model"))
                with mock.patch.object(_export, "_rename_partials", rename_one):
                    self.assertRaises(KeyboardInterrupt, finish, full=True)
                finish(full=True)
                self.assert_replaces_base(full=True)
                config = read_config("out/model")
                self.assertEqual(config.get_text_config().dtype or config.dtype, torch.float32)
                assert_close(dict(pretrained("out/model").named_parameters()),
                             {name: 1.001 * tensor for name, tensor in pretrained("base").named_parameters()})

    def test_a_fully_trained_model_outranks_the_adapter_of_an_earlier_run(self):
        publish("llama")
        save_varied_adapter()
        finish(merge=True)
        pretrained("base").save_pretrained("out/model")
        with mock.patch.object(_export, "_rename_partials", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, finish, full=True)
        self.command("merge out/adapter --out out/model", code=2)
        finish(full=True)
        self.assertIn("out/adapter is not from this run", self.log.getvalue())
        self.assertEqual(self.chat("out"), answers(pretrained("base"), "", *QUESTIONS))
        self.command("merge out", code=2)

    def test_a_different_template_and_end_token_reach_every_file_that_has_them(self):
        publish("llama")
        save_varied_adapter()
        template = TEMPLATE.replace("</s>", "<end>")
        finish(make_tokenizer(template, "<end>"), merge=True)
        tokenizer = transformers.AutoTokenizer.from_pretrained("out/model")
        self.assertEqual((tokenizer.chat_template, tokenizer.eos_token), (template, "<end>"))
        self.assertEqual(json.loads(Path("out/model/tokenizer_config.json").read_text())["chat_template"], template)
        self.assertEqual(pretrained("out/model").generation_config.eos_token_id, [2, 1])
        self.assertIn('PARAMETER stop "<end>"', Path("out/model/Modelfile").read_text())


class Chatting(ResultCase):
    def test_every_directory_answers_like_transformers(self):
        publish("llama")
        save_varied_adapter()
        finish(system="w7", merge=True, has_4_bits=True)
        self.assertEqual(self.chat("out/adapter"), answers(plain_peft("base", True), "w7", *QUESTIONS))
        self.assertEqual(self.chat("out/model --system w8"), answers(pretrained("out/model"), "w8", *QUESTIONS))
        self.assertEqual(self.chat("out/model --base"), answers(pretrained("base"), "w7", *QUESTIONS))
        for path in list(Path("out").rglob(ORIGIN)):  # release 0.3.0 wrote none
            path.unlink()
        tuned, original = (answers(model, "", *QUESTIONS) for model in (plain_peft("base"), pretrained("base")))
        self.assertNotEqual(tuned, original)
        self.assertEqual([self.chat(words) for words in ("out", "out --base", "out/model --base")],
                         [tuned, original, original])

    def test_a_model_without_a_template_continues_text(self):
        publish("llama", None)
        wanted = make_tokenizer().decode(continuation(pretrained("base"), [7, 8], 4))
        self.assertEqual(self.chat("base", "w1 w2"), [wanted])

    def test_old_turns_make_way_and_a_question_that_cannot_fit_is_refused(self):
        publish("llama")
        with mock.patch("gradwire.finetune.inference._dialogue.context_max", return_value=16):
            found = self.command("chat base --max-tokens 4", "w1 w2\n" * 2 + "w1 " * 20, code=2)
        self.assertEqual(found, answers(pretrained("base"), "", "w1 w2") * 2)
        self.assertRegex(self.log.getvalue(), "(?s)leaving out 1 earlier question.*the prompt has 25 tokens")

    def test_a_small_gpu_streams_4_bits(self):
        publish("llama")
        save_varied_adapter()
        finish()
        self.device.return_value = standin.DEVICE
        with mock.patch.object(_devices, "describe", return_value=_devices.Device("standin", "card", 1 << 20, False)):
            self.assertEqual(self.chat("out"), answers(plain_peft("base", True), "", *QUESTIONS))
        self.assertRegex(self.log.getvalue(), "running on card in float16.*streaming.*4 bits")

    def test_an_answer_continues_after_running_out_of_memory(self):
        planner = planner_for(path := saved("llama"), standin.DEVICE, "float32")
        whole = loaded(path, planner, planner.choose())
        whole.model.module.eval()
        tokens = Generation(whole, [Request([5, 6, 7], 6)], ()).tokens()
        found = [next(tokens), next(tokens)]
        standin.fail_allocation(90)
        found += [next(tokens) for _ in range(4)]
        self.assertNotEqual(whole.method, planner.choose())
        self.assertEqual(found, continuation(plain_peft(path), [5, 6, 7], 6))


if __name__ == "__main__":
    unittest.main()
