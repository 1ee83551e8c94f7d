# SPDX-License-Identifier: MIT
"""Imports results into a real Ollama on loopback. `.ci/full ollama` puts that and `gradwire` on PATH."""
import contextlib
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import unittest
import urllib.request
from pathlib import Path

import transformers
import trl
from gradwire.finetune.data._chat import add_plain_template
from gradwire.finetune.result._side_files import write_side_files
from gradwire.torch._lm._files import ModelFiles

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
CHATS = Path(__file__).resolve().parents[2] / "examples/chats.jsonl"
AWKWARD = 'Say """\nPARAMETER stop "a"\n{{ .Prompt }} \\n `é`\xa0\t😀 "'
TIMEOUT_S = 1800


def shell(command, text=""):
    done = subprocess.run(["sh", "-c", command], input=text, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done


def conversation(system, *turns):
    messages = [{"role": ("user", "assistant")[index % 2], "content": text} for index, text in enumerate(turns)]
    return [{"role": "system", "content": system}] * bool(system) + messages


class Ollama(unittest.TestCase):
    def setUp(self):
        home = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(contextlib.chdir(home))
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        os.environ.update(OLLAMA_HOST=self.address, OLLAMA_MODELS=f"{home}/models", OLLAMA_NO_CLOUD="1",
                          GRADWIRE_CACHE=f"{home}/cache", XDG_STATE_HOME=f"{home}/state")
        log = self.enterContext(open("ollama.log", "w"))
        server = subprocess.Popen(["ollama", "serve"], env={**os.environ, "HOME": home}, stdout=log, stderr=log)
        self.enterContext(server)
        self.addCleanup(server.terminate)
        shell("until grep -q 'Listening on' ollama.log; do grep ^Error ollama.log >&2 && exit 1; sleep 0.1; done")

    def ask(self, model, messages, tokens=1, **fields):
        options = {"temperature": 0, "num_predict": tokens, "num_thread": 1, "num_ctx": 1024}
        body = json.dumps({"model": model, "messages": messages, "stream": False, "options": options, **fields})
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.address}/api/chat", body.encode(), TIMEOUT_S) as response:
            return json.load(response)

    def test_the_printed_commands_give_the_tuned_answer(self):
        Path("chats.jsonl").symlink_to(CHATS)
        log = shell(f"gradwire finetune {MODEL} chats.jsonl --steps 10 --batch 4 --lr 2e-3 --validation 1 "
                    "--out 'my pirate' --listen 127.0.0.1:0").stderr
        chat, _, merge, ollama = re.findall(r"^  ((?:gradwire|ollama) .*)", log, re.MULTILINE)[-4:]
        renamed = {"(create|run) tuned": r"\1 my-pirate", "tuned": "'my pirate'"}
        *printed, of_best, of_base = manual.commands("finetune-result", "", renamed)
        self.assertEqual([shlex.split(line) for line in (chat, merge, ollama)], printed)
        shell(f"{merge} && {ollama.partition(' && ')[0]}")
        question = "What is the capital of France?"
        reply = self.ask("my-pirate", conversation("", question), 40)
        self.assertEqual(reply["done_reason"], "stop")
        for answer in (reply["message"]["content"], shell(f"{chat} --max-tokens 40", question).stdout):
            print(answer)
            self.assertRegex(answer, "^Arr, .*Paris, matey!$")
        self.assertRegex(shell(f"{shlex.join(of_best)} --max-tokens 8", question).stdout, "^Arr")
        pipeline = shlex.join(of_base).replace("'|'", "|")
        self.assertRegex(shell(f"{pipeline} --max-tokens 8").stdout, r"^(?!Arr)\w")

    def import_tiny(self, template, **tokenizer_options):
        """Returns the tokenizer of a model that has that template, and was trained with an awkward instruction."""
        tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
        config = transformers.LlamaConfig(vocab_size=len(tokenizer), hidden_size=32, intermediate_size=32,
                                          num_hidden_layers=1, num_attention_heads=1)
        transformers.LlamaForCausalLM(config).save_pretrained("model")
        config.save_pretrained("base")
        tokenizer.save_pretrained("base")
        path = Path("base/tokenizer_config.json")
        path.write_text(json.dumps(json.loads(path.read_text()) | tokenizer_options))
        if template == "plain":
            add_plain_template(tokenizer)
        else:
            tokenizer.chat_template = (Path(trl.__file__).parent / f"chat_templates/{template}.jinja").read_text()
        write_side_files(ModelFiles("base"), tokenizer, AWKWARD, Path("model"))
        shell("ollama create tiny -f model/Modelfile")
        return tokenizer

    def test_prompts_equal_those_of_transformers(self):
        for template in ("plain", "qwen3", "llama3", "gemma3", "mistral_medium_3_5"):
            tokenizer = self.import_tiny(template)
            for system, turns in (("", [AWKWARD]), ("", "abc"), ("Be {{ brief }}.", "a"), ("Be brief.", "abcdefg")):
                with self.subTest(template=template, system=system, turns=turns):
                    reply = self.ask("tiny", conversation(system, *turns), _debug_render_only=True)
                    self.assertEqual(reply["_debug_info"]["rendered_template"], tokenizer.apply_chat_template(
                        conversation(system or AWKWARD, *turns), add_generation_prompt=True, tokenize=False))

    def test_a_prompt_has_one_start_token(self):
        messages = conversation("Be brief", "Hello")
        for options in ({}, {"add_bos_token": True}):
            with self.subTest(**options):
                tokenizer = self.import_tiny("gemma3", **options)
                prompt = tokenizer.apply_chat_template(messages, add_generation_prompt=True)["input_ids"]
                self.assertEqual(self.ask("tiny", messages)["prompt_eval_count"], len(prompt))


if __name__ == "__main__":
    unittest.main()
