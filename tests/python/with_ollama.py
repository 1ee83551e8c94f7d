# SPDX-License-Identifier: MIT
"""Runs results in a real Ollama and llama.cpp on loopback. `.ci/full ollama` puts those and `gradwire` on PATH."""

import contextlib
import io
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.error
import urllib.request
from pathlib import Path
from unittest import mock

import sentencepiece
import torch
import transformers
import trl
from gradwire import cli
from gradwire.finetune.data._chat import add_plain_template
from gradwire.finetune.result import _gguf, _llama_cpp
from gradwire.finetune.result._gguf import export_outlook
from gradwire.finetune.result._origin import Origin
from gradwire.finetune.result._side_files import write_side_files
from gradwire.torch._lm._files import ModelFiles
from ports import free_port
from safetensors.torch import load_file, save_file

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
CHATS = Path(__file__).resolve().parents[2] / "examples/chats.jsonl"
AWKWARD = 'Say """\nPARAMETER stop "a"\n{{ .Prompt }} \\n `é`\xa0\t😀 "'
TIMEOUT_S = 1800
CACHE = tempfile.TemporaryDirectory()
ARCHIVES = Path(__file__).resolve().parents[2] / "build/llama-source"  # where the stage has put the pinned one
CODES = {
    f"{name} has a locker in the hall. What is its code?": code
    for name, code in (("Ann", "40719"), ("Bob", "83152"), ("Eve", "26680"))
}
SHAPE = {
    "hidden_size": 128,
    "intermediate_size": 128,
    "num_hidden_layers": 2,
    "num_attention_heads": 2,
    "num_key_value_heads": 1,
    "head_dim": 64,
}


def setUpModule():
    """Checks and unpacks the archive, so that no command downloads it."""
    os.environ["GRADWIRE_CACHE"] = CACHE.name
    archive = ARCHIVES / _llama_cpp.PINNED.url.rpartition("/")[2]
    with mock.patch.object(_llama_cpp, "PINNED", _llama_cpp.PINNED._replace(url=archive.as_uri())):
        _llama_cpp.find_tree(None)


def shell(command, text=""):
    done = subprocess.run(["sh", "-c", command], input=text, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done


def conversation(system, *turns):
    messages = [{"role": ("user", "assistant")[index % 2], "content": text} for index, text in enumerate(turns)]
    return [{"role": "system", "content": system}] * bool(system) + messages


def gradwire(words, text=""):
    """Runs in this process, which has imported the libraries already."""
    with mock.patch("sys.stdin", io.StringIO(text)), contextlib.redirect_stdout(io.StringIO()) as output:
        assert cli.main(shlex.split(words)) == 0
    return output.getvalue()


def post(url, **body):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    try:
        with opener.open(request, timeout=TIMEOUT_S) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise AssertionError(f"{url}: {error.read()}") from None


def template_of(family):
    return (Path(trl.__file__).parent / f"chat_templates/{family}.jinja").read_text()


def qwen_tokenizer():
    """Returns SmolLM2's with Qwen's tags. Ollama splits text by Qwen's rules, which agree on the tested prompts."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
    tokenizer.add_tokens(["<think>", "</think>"])
    return tokenizer


def gemma_tokenizer():
    """Returns a small one of Gemma's kind, whose file for SentencePiece is then in base/."""
    os.mkdir("base")
    turns = ["<start_of_turn>", "<end_of_turn>"]
    sentencepiece.SentencePieceTrainer.train(
        input=str(CHATS),
        model_prefix="base/tokenizer",
        model_type="bpe",
        vocab_size=512,
        byte_fallback=True,
        add_dummy_prefix=False,
        normalization_rule_name="identity",
        remove_extra_whitespaces=False,
        pad_id=0,
        eos_id=1,
        bos_id=2,
        unk_id=3,
        eos_piece="<eos>",
        bos_piece="<bos>",
        control_symbols=turns,
        minloglevel=2,
    )
    return transformers.GemmaTokenizer.from_pretrained(
        "base", add_bos_token=True, extra_special_tokens=turns, mask_token=None
    )


class Ollama(unittest.TestCase):
    def setUp(self):
        home = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(contextlib.chdir(home))
        self.address = f"127.0.0.1:{free_port()}"
        os.environ.update(
            OLLAMA_HOST=self.address,
            OLLAMA_MODELS=f"{home}/models",
            OLLAMA_NO_CLOUD="1",
            XDG_STATE_HOME=f"{home}/state",
        )
        log = self.enterContext(open("ollama.log", "w"))
        server = subprocess.Popen(["ollama", "serve"], env={**os.environ, "HOME": home}, stdout=log, stderr=log)
        self.enterContext(server)
        self.addCleanup(server.terminate)
        shell("until grep -q 'Listening on' ollama.log; do grep ^Error ollama.log >&2 && exit 1; sleep 0.1; done")

    def ask(self, model, messages, tokens=1, **fields):
        options = {"temperature": 0, "num_predict": tokens, "num_thread": 1}
        return post(
            f"http://{self.address}/api/chat", model=model, messages=messages, stream=False, options=options, **fields
        )

    def start_llama_server(self, gguf):
        port, log = free_port(), self.enterContext(open("llama.log", "w"))
        options = f"--host 127.0.0.1 --port {port} --threads 1 --ctx-size 1024 --parallel 1".split()
        server = self.enterContext(
            subprocess.Popen(["llama-server", "--model", gguf, *options], stdout=log, stderr=log)
        )
        self.addCleanup(server.terminate)
        shell("until grep -q 'listening on' llama.log; do grep -B9 exiting llama.log >&2 && exit 1; sleep 0.1; done")
        return f"http://127.0.0.1:{port}"

    def assert_served_like_chat(self, out, name, system, questions):
        """No request has the instruction, so the servers must add it."""
        tokenizer = transformers.AutoTokenizer.from_pretrained(f"{out}/adapter")
        url = self.start_llama_server(f"{out}/model/model.gguf")
        for question in questions:
            answer = gradwire(f"chat {shlex.quote(out)} --max-tokens 40", question).strip()
            print(answer)
            text = tokenizer.apply_chat_template(
                conversation(system, question), add_generation_prompt=True, tokenize=False
            )
            tokens, messages = tokenizer(text, add_special_tokens=False)["input_ids"], conversation("", question)
            with self.subTest("Ollama", question=question):
                rendered = self.ask(name, messages, _debug_render_only=True)["_debug_info"]["rendered_template"]
                self.assertIn(rendered, (text, text.removeprefix(tokenizer.bos_token)))
                reply = self.ask(name, messages, 40)
                self.assertEqual(
                    (reply["message"]["content"].split("</think>")[-1].strip(), reply["prompt_eval_count"]),
                    (answer, len(tokens)),
                )
            with self.subTest("llama.cpp", question=question):
                rendered = post(f"{url}/apply-template", messages=messages)["prompt"]
                self.assertEqual(post(f"{url}/tokenize", content=rendered, add_special=True)["tokens"], tokens)
                reply = post(f"{url}/v1/chat/completions", messages=messages, temperature=0, max_tokens=40)
                self.assertEqual(reply["choices"][0]["message"]["content"].strip(), answer)

    def check_family(self, family, tokenizer, template, system, head_std=0.3, **shape):
        tokenizer.chat_template = template_of(template)
        tokenizer.save_pretrained("base")
        special = {f"{name}_token_id": getattr(tokenizer, f"{name}_token_id") for name in ("bos", "eos", "pad")}
        config = transformers.AutoConfig.for_model(family, vocab_size=len(tokenizer), **special | SHAPE | shape)
        torch.manual_seed(0)
        model = transformers.AutoModelForCausalLM.from_config(config)
        # With small logits, an adapter cannot give a token a lead that rounding leaves intact.
        torch.nn.init.normal_(model.get_output_embeddings().weight, std=head_std)
        model.bfloat16().save_pretrained("base")
        records = [json.dumps({"messages": conversation(system, *pair)}) for pair in CODES.items()]
        Path("data.jsonl").write_text("\n".join(records))
        Path("held.jsonl").write_text(json.dumps({"messages": conversation(system, "And Joe?", "1")}))
        shell(
            "gradwire finetune base data.jsonl --validation-data held.jsonl --steps 60 --batch 3 --lr 5e-3 --out out "
            "--listen 127.0.0.1:0"
        )
        with contextlib.redirect_stderr(io.StringIO()) as log:
            self.assertEqual(cli.main(["merge", "out", "--gguf"]), 0, log.getvalue())
        self.assertRegex(log.getvalue(), "with 1 held-out and 3 built-in prompts\n(?!.*warning).*the model's answer")
        shell("ollama create tiny -f out/model/Modelfile")
        self.assert_served_like_chat("out", "tiny", system, CODES)

    def test_qwen_3(self):
        self.check_family(
            "qwen3",
            transformers.AutoTokenizer.from_pretrained(MODEL),
            "qwen3",
            'Give {{ the }}\tcode\nas "digits" only',
            rope_theta=1e6,
        )
        gradwire("merge out/model --gguf q4_0 --out small")
        self.assertLess(os.path.getsize("small/model.gguf"), 0.7 * os.path.getsize("out/model/model.gguf"))

    def test_qwen_3_5(self):
        rotary = {
            "rope_type": "default",
            "rope_theta": 1e7,
            "partial_rotary_factor": 0.25,
            "mrope_section": [11, 11, 10],
            "mrope_interleaved": True,
        }
        self.check_family(
            "qwen3_5_text",
            qwen_tokenizer(),
            "qwen3_5_nothink",
            "Give the code",
            num_hidden_layers=4,
            head_dim=256,
            rope_parameters=rotary,
            linear_key_head_dim=32,
            linear_value_head_dim=32,
            linear_num_key_heads=2,
            linear_num_value_heads=4,
        )

    def test_gemma_3(self):
        self.check_family(
            "gemma3_text",
            gemma_tokenizer(),
            "gemma3",
            "Give the code",
            head_std=0.1,
            initializer_range=0.1,
            num_hidden_layers=6,
            query_pre_attn_scalar=64,
            eos_token_id=[1, 5],
        )

    def test_gpt_2_with_its_published_masks(self):
        tokenizer = transformers.AutoTokenizer.from_pretrained("distilbert/distilgpt2")
        torch.manual_seed(0)
        config = transformers.GPT2Config(n_embd=64, n_layer=1, n_head=2, initializer_range=0.3)
        model = transformers.GPT2LMHeadModel(config).eval()
        model.save_pretrained("base")
        tokenizer.save_pretrained("base")
        masks = {f"transformer.h.0.attn.{name}": torch.ones(1, 1, 8, 8) for name in ("bias", "masked_bias")}
        save_file(load_file("base/model.safetensors") | masks, "base/model.safetensors", {"format": "pt"})
        gradwire("merge base --gguf f32 --out out")
        shell("ollama create tiny -f out/Modelfile")
        tokens = model.generate(**tokenizer("Once upon", return_tensors="pt"), max_new_tokens=3)[0, -3:]
        reply = self.ask("tiny", conversation("", "Once upon"), 3)
        self.assertEqual(reply["message"]["content"], tokenizer.decode(tokens))

    def test_the_plan_agrees_with_the_converter(self):
        converter = _llama_cpp.find_tree(None) / _llama_cpp.CONVERTER
        listed = shell(shlex.join([sys.executable, str(converter), "--print-supported-models"])).stderr
        supported = set(listed.partition("MMPROJ")[0].split())
        classes = transformers.models.auto.modeling_auto.MODEL_FOR_CAUSAL_LM_MAPPING_NAMES.values()
        self.assertEqual([name for name in classes if name in supported and not _llama_cpp.is_known(name)], [])
        self.assertEqual([name for name in _llama_cpp._FAMILIES.split() if f"- {name}" not in listed], [])

        transformers.AutoConfig.from_pretrained(MODEL).save_pretrained("base")
        tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
        tokenizer.save_pretrained("base")
        self.assertIn("can export", export_outlook(ModelFiles("base")))
        tokenizer.train_new_from_iterator(CODES, 300).save_pretrained("base")
        self.assertRegex(export_outlook(ModelFiles("base")), "cannot be exported.*tokenizer")

    def test_the_printed_commands_give_the_tuned_answer(self):
        Path("chats.jsonl").symlink_to(CHATS)
        log = shell(
            f"gradwire finetune {MODEL} chats.jsonl --steps 10 --batch 4 --lr 2e-3 --validation 1 "
            "--out 'my pirate' --listen 127.0.0.1:0"
        ).stderr
        chat, evaluate, _, merge, ollama = re.findall(r"^  ((?:gradwire|ollama) .*)", log, re.MULTILINE)[-5:]
        renamed = {"(create|run) tuned": r"\1 my-pirate", "tuned": "'my pirate'"}
        *printed, of_best, of_base = manual.commands("finetune-result", "", renamed)
        self.assertEqual([shlex.split(line) for line in (chat, evaluate, merge, ollama)], printed)
        shell(f"{merge} && {ollama.partition(' && ')[0]}")
        question = "What is the capital of France?"
        reply = self.ask("my-pirate", conversation("", question), 40)
        self.assertEqual(reply["done_reason"], "stop")
        self.assertRegex(reply["message"]["content"], "^Arr, .*Paris, matey!$")
        self.assert_served_like_chat("my pirate", "my-pirate", "", [question, "Name three colours."])
        self.assertRegex(gradwire(f"{shlex.join(of_best[1:])} --max-tokens 8", question), "^Arr")
        pipeline = shlex.join(of_base).replace("'|'", "|")
        self.assertRegex(shell(f"{pipeline} --max-tokens 8").stdout, r"^(?!Arr)\w")

    def import_tiny(self, template, **tokenizer_options):
        """Returns the tokenizer of a model that has that template, and was trained with an awkward instruction."""
        tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
        config = transformers.LlamaConfig(
            vocab_size=len(tokenizer), hidden_size=32, intermediate_size=32, num_hidden_layers=1, num_attention_heads=1
        )
        transformers.LlamaForCausalLM(config).save_pretrained("model")
        config.save_pretrained("base")
        tokenizer.save_pretrained("base")
        path = Path("base/tokenizer_config.json")
        path.write_text(json.dumps(json.loads(path.read_text()) | tokenizer_options))
        if template == "plain":
            add_plain_template(tokenizer)
        else:
            tokenizer.chat_template = template_of(template)
        write_side_files(ModelFiles("base"), tokenizer, Origin(system=AWKWARD), Path("model"))
        shell("ollama create tiny -f model/Modelfile")
        return tokenizer

    def test_prompts_equal_those_of_transformers(self):
        for template in ("plain", "qwen3", "llama3", "gemma3", "mistral_medium_3_5"):
            tokenizer = self.import_tiny(template)
            for system, turns in (("", [AWKWARD]), ("", "abc"), ("Be {{ brief }}.", "a"), ("Be brief.", "abcdefg")):
                with self.subTest(template=template, system=system, turns=turns):
                    reply = self.ask("tiny", conversation(system, *turns), _debug_render_only=True)
                    self.assertEqual(
                        reply["_debug_info"]["rendered_template"],
                        tokenizer.apply_chat_template(
                            conversation(system or AWKWARD, *turns), add_generation_prompt=True, tokenize=False
                        ),
                    )

    def test_a_prompt_has_one_start_token(self):
        messages = conversation("Be brief", "Hello")
        for options in ({}, {"add_bos_token": True}):
            with self.subTest(**options):
                tokenizer = self.import_tiny("gemma3", **options)
                prompt = tokenizer.apply_chat_template(messages, add_generation_prompt=True)["input_ids"]
                self.assertEqual(self.ask("tiny", messages)["prompt_eval_count"], len(prompt))


class Export(unittest.TestCase):
    """The command checks these files itself, so they need no Ollama."""

    AGREES = r"(?m)^(?!.*warning).*gives the model's answer to [34] of 4 prompts"

    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))

    def save(self, family="llama", **shape):
        tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
        tokenizer.save_pretrained("base")
        common = {"vocab_size": len(tokenizer), "eos_token_id": tokenizer.eos_token_id, "initializer_range": 0.1}
        torch.manual_seed(0)
        config = transformers.AutoConfig.for_model(family, **SHAPE | common | shape)
        transformers.AutoModelForCausalLM.from_config(config).save_pretrained("base")

    def export(self, options="", code=0):
        shutil.rmtree("out", ignore_errors=True)
        with contextlib.redirect_stderr(io.StringIO()) as log:
            self.assertEqual(cli.main(f"merge base --out out --gguf {options}".split()), code, log.getvalue())
        self.assertEqual(Path("out/model.gguf").exists(), code == 0)
        return log.getvalue()

    def enlarge_a_neuron(self, gate_factor, up_factor):
        tensors = load_file("base/model.safetensors")
        gate, up, down = (tensors[f"model.layers.0.mlp.{name}_proj.weight"] for name in ("gate", "up", "down"))
        gate[0] = gate_factor * up[0]
        up[0] *= up_factor
        down[:, 0] /= gate_factor * up_factor
        save_file(tensors, "base/model.safetensors", {"format": "pt"})

    def test_large_activations_get_f32_and_fail_in_f16(self):
        self.save()
        self.enlarge_a_neuron(512, 512)
        log = self.export()
        self.assertIn("in f32, because the model computes values", log)
        self.assertRegex(log, self.AGREES)
        self.assertRegex(self.export("f16", code=1), "(?s)may overflow.*is not saved")

    def test_large_weights_are_not_quantized_through_f16(self):
        self.save()
        self.enlarge_a_neuron(2**-20, 2**19)
        self.assertIn("has a weight of", self.export("f16", code=2))
        self.assertIn("gives the model's answer", self.export("q5_0"))

    def test_rounding_does_not_fail_an_export(self):
        self.save()
        self.assertRegex(self.export("q4_0"), "answer to [0-3] of 4")

    def test_a_file_with_different_weights_or_missing_ones_is_not_saved(self):
        def reverse_the_head(view, _endings):
            tensors = load_file(view / "model.safetensors")
            tensors["lm_head.weight"] = tensors["lm_head.weight"].flip(0)
            (view / "model.safetensors").unlink()
            save_file(tensors, view / "model.safetensors", {"format": "pt"})

        self.save()
        with mock.patch.object(_gguf, "drop_tensors", reverse_the_head):
            self.assertIn("its answers are not those of base", self.export("q8_0", code=1))
        with mock.patch.object(_gguf, "_MASKS", ("1.mlp.up_proj.weight",)):
            self.assertRegex(self.export(code=1), "cannot run it.*blk.1.ffn_up")
            self.export("--no-check")

    def test_a_server_that_is_broken_or_lacks_memory_leaves_the_file_unchecked(self):
        self.save()
        program = Path("llama-server")
        self.enterContext(mock.patch.dict(os.environ, PATH=f"{Path.cwd()}:{os.environ['PATH']}"))
        for script, reason in (
            ("echo 'error: invalid argument: --jinja' >&2; exit 1", "--jinja"),
            ('case "$*" in *--version) ;; *) kill -KILL $$ ;; esac', "lack of memory"),
        ):
            program.write_text(f"#!/bin/sh\n{script}\n")
            program.chmod(0o755)
            self.assertRegex(self.export(), f"warning: the GGUF file is not checked.*{reason}")

    def test_granite_4(self):
        mamba = {"mamba_n_heads": 4, "mamba_d_state": 16, "mamba_chunk_size": 16, "position_embedding_type": "nope"}
        experts = {"num_local_experts": 2, "shared_intermediate_size": 64}
        self.save("granitemoehybrid", layer_types=["mamba", "attention"], attention_multiplier=0.125, **mamba | experts)
        self.assertRegex(self.export(), self.AGREES)

    def test_nemotron_h(self):
        mamba = {"mamba_num_heads": 4, "mamba_head_dim": 64, "n_groups": 1, "ssm_state_size": 16, "chunk_size": 16}
        experts = {"n_routed_experts": 2, "moe_intermediate_size": 64, "moe_shared_expert_intermediate_size": 64}
        for pattern in ("M*-", "M*E"):
            with self.subTest(pattern):
                self.save("nemotron_h", hybrid_override_pattern=pattern, num_hidden_layers=3, **mamba | experts)
                self.assertRegex(self.export(), self.AGREES)


if __name__ == "__main__":
    unittest.main()
