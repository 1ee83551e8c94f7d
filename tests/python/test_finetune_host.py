# SPDX-License-Identifier: MIT
"""The host's and the joiner's side of `gradwire finetune`. The planner is replaced, and only one test trains."""
import contextlib
import importlib.util
import io
import json
import math
import os
import re
import shutil
import signal
import sys
import time
import unittest
from multiprocessing.connection import Connection
from pathlib import Path
from unittest import mock

from mock_hub import CUT_OFF, DATA_COMMIT, MockHub

if not all(map(importlib.util.find_spec, ("transformers", "peft"))):
    print("skipped: GRADWIRE_PYTHON lacks transformers or peft")
    sys.exit(77)
os.environ.update(HF_ENDPOINT=(HUB := MockHub()).endpoint, HF_HUB_OFFLINE="0", HF_HUB_DISABLE_IMPLICIT_TOKEN="1",
                  HF_HUB_DISABLE_PROGRESS_BARS="1", HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_VERBOSITY="error",
                  no_proxy="127.0.0.1", GRADWIRE_BIND="127.0.0.1:0", OMP_NUM_THREADS="1",
                  TOKENIZERS_PARALLELISM="false", CUDA_VISIBLE_DEVICES="")

from gradwire import Error, InputError, cli
from gradwire.finetune.data import _prepare, _unused
from gradwire.finetune.job import _command
from gradwire.finetune.job._directory import fill_directory
from gradwire._hosting._kind import Offer
from gradwire.finetune.job._kind import FINETUNE
from gradwire.finetune.job._head_start import HeadStart
from gradwire._hosting.local._worker import Worker
from gradwire._hosting.host._host import Host
from gradwire._hosting.host._options import HostOptions
from gradwire.finetune.plan import _identity, _preparation
from gradwire.finetune.result._metrics import find_fault
from gradwire.finetune._settings import Settings
from gradwire.torch._lm._files import ModelFiles
from join_case import LISTEN, LOOPBACK, InThisProcess, JoinCase, wait_until
from test_join_network import tiny_llama

FIRST, SECOND = "a" * 40, "b" * 40
CHATS = '{"prompt": "ping", "completion": "pong"}\n' * 20
WEIGHTS = "model.safetensors"

# As a sitecustomize module, it makes the planner demand a device with 200 MiB.
DEMANDING = """
import sys

if "gradwire._hosting.local._worker" in " ".join(sys.orig_argv):
    from gradwire.finetune.plan._preparation import Preparation

    def plan(self, machines, earlier, plan=Preparation.plan):
        usable = [devices for devices in machines if devices[0].memory >= 200 << 20]
        if not usable:
            return None, False, "too little memory"
        settings, fits, text = plan(self, usable, earlier)
        return settings._replace(least_memory=dict.fromkeys(("cpu", "bfloat16 cpu"), 200 << 20)), fits, text

    Preparation.plan = plan
"""
WITHOUT_QUANTIZER = """
from gradwire._hosting.joiner import _packages

installed = _packages.installed_version
_packages.installed_version = lambda name: None if name == "bitsandbytes" else installed(name)
"""


class Case(JoinCase):
    def setUp(self):
        super().setUp()
        self.write(tiny_llama(), "host/base")
        self.write({"chats.jsonl": CHATS})

    def customized(self, name, source):
        """Returns an environment in which Python runs the source at its start."""
        self.write({"sitecustomize.py": source}, name)
        return {"PYTHONPATH": os.pathsep.join(filter(None, [str(self.root / name), os.environ.get("PYTHONPATH")]))}


class Preparing(Case):
    def setUp(self):
        super().setUp()
        HUB.reset()
        HUB.push(FIRST, tiny_llama())
        self.fits, self.earlier = True, None
        for context in (contextlib.chdir(self.root / "host"),
                        mock.patch.dict(os.environ, GRADWIRE_CACHE=str(self.root / "cache")),
                        mock.patch("huggingface_hub.constants.HF_HUB_CACHE", str(self.root / "hub")),
                        mock.patch.object(_command, "Worker", InThisProcess),
                        mock.patch.object(_preparation, "choose", self.choose),
                        mock.patch.object(_preparation, "check_disk"),
                        mock.patch.object(_preparation, "explain", return_value="the plan")):
            self.enterContext(context)

    def choose(self, wanted, _task, earlier):
        self.earlier = earlier
        return mock.Mock(settings=wanted._replace(micro_batch=wanted.micro_batch or 1), fits=self.fits)

    def command(self, words, code, leaves=None, out=("--out", "out")):
        """Returns the output. In place of training it saves a result, or is cut short and `leaves` files in --out."""
        def train(host, job):
            fill_directory(host.directory, job.settings, job.files)
            if leaves is not None:
                self.write(leaves, host.out)
                raise KeyboardInterrupt  # from here, it skips all tidying, as a kill does
            result = {"adapter/adapter_config.json": "{}", "report.json": '{"after": {"loss": 1.0, "answer": [3,0,2]}}'}
            self.write(result, host.directory / "result")
            return 0

        output = io.StringIO()
        with (mock.patch.object(Host, "_train", train), contextlib.redirect_stderr(output),
              contextlib.redirect_stdout(output)):
            found = cli.main(["finetune", *words.split(), *out, *LOOPBACK])
        self.assertEqual(found, code, output.getvalue())
        return output.getvalue()

    def stop_after_steps(self, words):
        self.command(words, 4, {".gradwire/job/state/step-3.safetensors": ""})

    def adapter_revision(self):
        return json.loads(Path("out/adapter/adapter_config.json").read_text())["revision"]

    def test_the_data_and_the_fit_are_checked_before_weights_are_downloaded(self):
        self.write({"bad.jsonl": '{"messages": 3}\n' * 20})
        self.assertIn("No usable record", self.command("some/model bad.jsonl", 2))
        self.assertIn("the plan", self.command("some/model chats.jsonl --plan", 0))
        self.fits = False
        self.assertIn("does not fit", self.command("some/model chats.jsonl --plan", 2))
        with mock.patch.object(Host, "wait_for_further_machine", side_effect=KeyboardInterrupt):
            self.assertIn("waiting for a further machine", self.command("some/model chats.jsonl", 4))
        self.assertNotIn(WEIGHTS, HUB.requested)

    def test_the_download_counts_only_the_weights_that_are_needed_and_not_cached(self):
        index = json.dumps({"weight_map": {"a": "1.safetensors", "b": "2.safetensors", "c": "2.safetensors"}})
        HUB.push(FIRST, {"config.json": "{}", "model.safetensors.index.json": index, "1.safetensors": bytes(100),
                         "2.safetensors": bytes(20), "consolidated.safetensors": bytes(3)})
        model = ModelFiles("some/model")
        self.assertEqual(model.bytes_to_download(), 120)
        model.find("1.safetensors")
        self.assertEqual(model.bytes_to_download(), 20)

    def test_an_out_with_a_result_is_refused(self):
        self.command("base chats.jsonl", 0)
        for option in ("--lr 0.1", "--full"):
            self.assertRegex(self.command(f"base chats.jsonl {option}", 2), "is an earlier result.*change --out")
        self.command("base chats.jsonl --plan", 0)
        Path("out/report.json").unlink()  # An adapter of the user's own has none.
        self.assertIn("out/adapter is an earlier result", self.command("base chats.jsonl", 2))

    def test_without_out_each_run_gets_a_directory_and_an_unfinished_one_resumes(self):
        self.command("base chats.jsonl", 0, out=[])
        [first] = Path("runs").iterdir()
        checkpoint = {".gradwire/job/state/step-3.safetensors": ""}
        self.assertNotIn("resuming", self.command("base chats.jsonl --lr 0.1", 4, checkpoint, out=[]))
        self.assertTrue((first / "adapter/adapter_config.json").exists())
        shutil.rmtree(first)
        self.assertRegex(self.command("base chats.jsonl --lr 0.1", 0, out=[]), f"resuming the run in .*{first}-2")

    def test_a_run_that_began_beside_a_result_moves_it_aside(self):
        self.stop_after_steps("base chats.jsonl")
        earlier = {"report.json": "1", "metrics.jsonl": "2", "adapter/adapter_config.json": "3", "best/a": "4"}
        self.write(earlier, "host/out")
        self.assertRegex(self.command("base chats.jsonl", 0), "(?s)resuming the run.*moved the earlier result")
        self.assertEqual({name: Path("out/earlier-1", name).read_text() for name in earlier}, earlier)

    def test_a_run_resumes_in_a_new_mode_and_then_keeps_it(self):
        checkpoint, group = ".gradwire/job/state/step-3.safetensors", "coordinator/group.id"
        self.command("base chats.jsonl --mode sync", 4, {checkpoint: "", group: ""})
        for option, mode in (("", "sync"), ("--mode local", "local"), ("", "local")):
            self.assertIn("resuming the run", self.command(f"base chats.jsonl {option}", 4, {}))
            self.assertEqual(json.loads(Path("out/.gradwire/job/settings.json").read_text())["mode"], mode)
            self.assertTrue(Path("out", checkpoint).exists())
            self.assertEqual(Path("out", group).exists(), mode == "sync")
        self.assertIn("--split divides it", self.command("base chats.jsonl --mode local --split", 2))

    def test_the_work_of_further_machines_is_printed_and_added_to_the_report(self):
        members = [{"name": "desk-1", "home": True, "text": "computed all", "standby_reason": ""},
                   {"name": "attic-2", "home": False, "text": "computed no samples", "standby_reason": "try --rank 4"}]
        work = {"members": members, "text": "saved no time"}
        self.write({"coordinator/work.json": json.dumps(work)}, "host/out")
        self.assertRegex(self.command("base chats.jsonl", 0),
                         r"desk-1 \(this machine\) computed all\n  attic-2 computed no.*\n.*--rank 4\n.*saved no time")
        self.assertEqual(json.loads(Path("out/report.json").read_text())["group"], work)
        shutil.rmtree("out")
        self.assertNotIn("each machine", self.command("base chats.jsonl", 0))
        self.assertNotIn("group", json.loads(Path("out/report.json").read_text()))

    def test_a_plan_needs_no_weights_and_changes_no_run(self):
        self.stop_after_steps("base chats.jsonl")
        before = {path: path.lstat().st_mtime_ns for path in Path("out").rglob("*")}
        self.assertNotIn("gradwire join", self.command("base chats.jsonl --plan", 0))
        self.assertIsNotNone(self.earlier)
        Path("base", WEIGHTS).unlink()
        self.assertIn("different unfinished run", self.command("base chats.jsonl --plan", 0))
        self.assertEqual({path: path.lstat().st_mtime_ns for path in Path("out").rglob("*")}, before)

    def test_an_earlier_adapter_or_its_base_may_be_on_the_hub_and_keeps_its_commit(self):
        import peft
        import transformers

        base = transformers.AutoModelForCausalLM.from_pretrained("base")
        peft.get_peft_model(base, peft.LoraConfig(target_modules=["q_proj"])).save_pretrained("earlier")
        files = {path.name: path.read_bytes() for path in Path("earlier").iterdir()}
        config = json.loads(files["adapter_config.json"]) | {"base_model_name_or_path": "some/model"}
        self.write({"earlier/adapter_config.json": json.dumps(config)})
        self.stop_after_steps("earlier chats.jsonl")
        HUB.push(SECOND, files)
        self.assertIn("different arguments", self.command("earlier chats.jsonl --seed 1", 2))
        self.assertIn("resuming", self.command("earlier chats.jsonl", 0))
        self.assertEqual(self.adapter_revision(), FIRST)

        shutil.rmtree("out")
        self.stop_after_steps("some/adapter chats.jsonl")
        HUB.push(FIRST, tiny_llama())
        self.assertIn("resuming", self.command("some/adapter chats.jsonl", 0))
        self.assertIn(os.path.abspath("base"), Path("out/adapter/adapter_config.json").read_text())

    def test_a_plan_for_two_machines_releases_the_joiner(self):
        joiners = []
        with mock.patch.object(Host, "_print_ticket",
                               lambda host: joiners.append(self.start("a", "join", host.ticket.word()))):
            self.command("base chats.jsonl --plan --nodes 2", 0)
        joiners[0].expect(0, "only asked for a plan")
        self.assertFalse(Path("out").exists())

    def test_a_cached_model_travels_before_the_data_is_read_and_the_joiner_learns_of_a_failure(self):
        def tokenize(*_):
            joiners[0].wait_for("(?s)the model has 2 files.*received ")
            raise InputError("the data is bad")

        def join(host):
            joiners.append(self.start("a", "join", host.ticket.word()))

        joiners = []
        ModelFiles("some/model").find_all()
        with (mock.patch.object(Host, "_print_ticket", join),
              mock.patch.object(_preparation.Preparation, "tokenize", tokenize)):
            self.command("some/model chats.jsonl", 2)
        joiners[0].expect(1, "failed on the host before its job was ready")
        self.check_no_strays("a")

    def test_a_data_set_on_the_hub_is_fetched_once_and_only_in_the_splits_that_are_used(self):
        splits = {"train": CHATS, "validation": CHATS * 2, "test": CHATS * 3}
        card = "---\nconfigs:\n- {config_name: en, data_dir: en}\n- {config_name: de, data_files: de.jsonl}\n---\n"
        HUB.push(DATA_COMMIT, {"README.md": card, "de.jsonl": CHATS * 4,
                               **{f"en/{name}.jsonl": text for name, text in splits.items()}})
        self.assertIn("does not exist", self.command("base absent/chats.jsonl", 2))
        self.assertEqual(HUB.requested, [])
        self.assertIn("the subsets en, de", self.command("base some/set --plan", 2))
        self.stop_after_steps("base some/set:en")
        self.assertNotIn("en/test.jsonl", HUB.requested)
        self.assertIn("1 of the 60", self.command("base chats.jsonl --validation-data some/set:en:test --plan", 0))
        with mock.patch("huggingface_hub.constants.HF_HUB_OFFLINE", True):
            self.assertIn("20 samples to train on", self.command("base some/set:en --plan", 0))
            self.assertIn("de.jsonl of some/set cannot be downloaded", self.command("base some/set:de --plan", 2))
        HUB.troubles["set"] = 401
        self.assertIn("20 samples to train on and 1 of the 40", self.command("base some/set:en", 0))
        self.assertIn("gated data set needs", self.command("base some/set:en --plan", 2))

    def test_the_options_for_data_bind_a_run_and_its_warnings_are_repeated(self):
        template = "{% for m in messages %}{{ m.content }} </s> {% endfor %}"
        self.write({"own.jinja": template, "more/a.jsonl": CHATS.replace("{", '{"label": "x", ')})
        words = "base chats.jsonl more --system pong --template own.jinja"
        self.stop_after_steps(words)
        for changed in (words.replace(" more", ""), f"{words} --system ping", f"{words} --template plain"):
            self.assertIn("unfinished run", self.command(changed, 2))
        output = self.command(words, 0)
        self.assertIn("context  pong </s> ping </s>", output)
        self.assertRegex(output, r"(?s)in 40 records.*(--fields prompt,completion\+label).*validation loss.*\1")
        self.assertEqual(Path("out/adapter/chat_template.jinja").read_text(), template)
        self.assertEqual(json.loads(Path("out/adapter/gradwire.json").read_text())["system"], "pong")
        self.assertRegex(output, r"(?s)gradwire chat out\n.*gradwire merge out --gguf\n.*ollama run out\n$")

    def test_side_files_are_fetched_but_no_other_weights(self):
        HUB.push(FIRST, {**tiny_llama(), "LICENSE.txt": "a", "tekken.json": "{}", "original/tokenizer.model": "a",
                         "pytorch_model.bin": "a"})
        found = ModelFiles("some/model").find_side_files()
        self.assertEqual(found.keys() - tiny_llama().keys(), {"LICENSE.txt", "tekken.json"})

    def test_the_context_follows_the_data_and_the_devices_until_a_run_has_begun(self):
        config = json.loads(Path("base/config.json").read_text())
        self.write({"base/config.json": json.dumps({**config, "max_position_embeddings": 4096}),
                    "long.jsonl": CHATS + json.dumps({"prompt": "ping", "completion": "pong " * 3000})})
        with mock.patch.object(_preparation, "fitting_context", lambda longest, *_: min(longest, 2048)):
            self.assertNotIn("truncated", self.command("base long.jsonl --context 4000 --plan", 0))
            self.assertIn("1 record had over 2048", self.command("base long.jsonl", 4, {}))
        with mock.patch.object(_preparation, "fitting_context", lambda longest, *_: longest):
            self.stop_after_steps("base long.jsonl")
        with mock.patch.object(_preparation, "fitting_context", return_value=1024):
            self.assertNotIn("truncated", self.command("base long.jsonl", 0))

    def write_records(self, *records):
        self.write({"a.jsonl": "".join(json.dumps(record) + "\n" for record in records)})

    def test_two_readings_of_the_data_are_refused_and_each_printed_one_trains(self):
        pair = {"prompt": "ping", "completion": "pong"}
        chat = [{"role": "user", "content": "ping"}, {"role": "assistant", "content": "pong"}]
        thinking = [chat[0], {**chat[1], "thinking": "pong pong"}]
        for record, expected in (
                ({**pair, "choices": ["ping", "pong"]}, ["prompt+choices,completion", "prompt,completion"]),
                ({**pair, "rationale": "ping ping"}, ["prompt,rationale+completion", "prompt,completion"]),
                ({"text": "ping pong", "label": 1}, ["text,label", "text"]),
                ({"messages": chat, "tools": [{"name": "ping"}]}, ["messages+tools", "messages"]),
                ({"messages": thinking}, ["messages"])):
            self.write_records(*[record] * 20)
            readings = re.findall(r"--fields (\S+)", self.command("base a.jsonl", 2))
            self.assertEqual(readings, expected)
            outputs = {self.command(f"base a.jsonl --plan --fields {fields}", 0).partition("  context ")[2] or fields
                       for fields in readings}
            self.assertEqual(len(outputs), len(readings))

    def test_fields_that_describe_a_record_need_no_option(self):
        pair = {"prompt": "ping", "completion": "pong"}
        described = {**pair, "id": 1, "source": "a", "category": "b", "prompt_category": "c", "label": "d",
                     "original_question": "e", "text": "Q: ping A: pong"}
        for records in ([described] * 19 + [{**described, "text": "other"}],
                        [{"text": "ping pong", "url": "a", "category": "b"}] * 20):
            self.write_records(*records)
            self.command("base a.jsonl --plan", 0)

    def test_many_records_are_cut_only_with_context(self):
        config = json.loads(Path("base/config.json").read_text())
        self.write({"base/config.json": json.dumps({**config, "max_position_embeddings": 4096})})
        short = {"prompt": "ping", "completion": "pong"}
        for field, words, context in (("prompt", 5000, 4096), ("completion", 5000, 4096), ("completion", 3000, 2048)):
            long = {**short, field: "pong " * words}
            with mock.patch.object(_preparation, "fitting_context", return_value=context):
                self.write_records(*[short] * 18, *[long] * 2)
                self.command("base a.jsonl --plan", 0)
                self.write_records(*[short] * 17, *[long] * 3)
                self.assertRegex(self.command("base a.jsonl", 2), f"(?s)3 of the 20 records.*--context {context}\n")
                self.command(f"base a.jsonl --plan --context {context}", 0)

    def test_a_run_resumes_with_data_that_a_new_one_refuses(self):
        self.write_records(*[{"prompt": "ping", "completion": "pong " * 5000, "choices": "ping pong"}] * 20)
        self.enterContext(mock.patch.object(_preparation, "fitting_context", lambda longest, *_: longest))
        with (mock.patch.object(_unused.UnusedFields, "ambiguity", return_value=""),
              mock.patch.object(_prepare, "_excess", return_value="")):
            self.stop_after_steps("base a.jsonl")
        self.command("base a.jsonl --plan", 0)
        self.assertIn("resuming the run", self.command("base a.jsonl", 0))

    def test_only_a_clear_rise_of_the_loss_fails_a_result(self):
        for samples, before, after, is_fault in ((1, 2.0, 2.5, False), (32, 2.0, 2.1, False), (32, 0.01, 0.05, False),
                                                 (32, 2.0, 2.5, True), (1, 2.0, 9.0, True), (1, 2.0, math.nan, True)):
            self.write({"report.json": json.dumps({"before": {"loss": before}, "after": {"loss": after}})})
            self.assertEqual(bool(find_fault(Path(), samples, has_adapter=True)), is_fault, (samples, before, after))

    def test_a_run_keeps_its_revision(self):
        self.stop_after_steps("some/model chats.jsonl --revision main")
        HUB.push(SECOND, tiny_llama())
        self.assertIn("unfinished run", self.command(f"some/model chats.jsonl --revision {SECOND}", 2))
        for option, commit in (("--revision main", FIRST), ("", SECOND), (f"--revision {FIRST}", FIRST)):
            self.command(f"some/model chats.jsonl {option}", 0)
            self.assertEqual(self.adapter_revision(), commit)
            shutil.rmtree("out")
        self.assertIn("is a directory", self.command("base chats.jsonl --revision main", 2))

    def test_a_cached_model_in_shards_needs_no_hub(self):
        files = tiny_llama()
        files["shard.safetensors"] = files.pop(WEIGHTS)
        files["model.safetensors.index.json"] = '{"weight_map": {"tensor": "shard.safetensors"}}'
        self.write(files, f"hub/models--some--model/snapshots/{SECOND}")
        self.write({"main": SECOND}, "hub/models--some--model/refs")
        with mock.patch("huggingface_hub.constants.HF_HUB_OFFLINE", True):
            self.assertIn("after     pong </s>\n", self.command("some/model chats.jsonl", 0))
            self.assertIn("not cached", self.command("other/model chats.jsonl", 2))
        self.assertEqual(self.adapter_revision(), SECOND)
        self.assertEqual(HUB.requested, [])

    def test_a_run_of_release_0_3_0_with_a_model_on_the_hub_resumes(self):
        self.stop_after_steps("some/model chats.jsonl")
        path = Path("out/.gradwire/run.json")
        record = json.loads(path.read_text())
        identity = record["identity"][1]
        identity[0] = _identity.local_model(ModelFiles("some/model").find_all().values())
        identity[2].update(micro_batch=None, precision=None, split=False)
        path.write_text(json.dumps({key: record[key] for key in ("identity", "ticket", "port", "settings")}
                                   | {"command": "finetune some/model chats.jsonl"}))
        HUB.push(SECOND, tiny_llama())
        self.command("other/model chats.jsonl", 2)
        self.assertIn("resuming", self.command("some/model chats.jsonl", 0))
        self.assertEqual(self.adapter_revision(), FIRST)

    def test_failures_of_the_hub_are_named(self):
        cases = (("config.json", 401, "401 .*HF_TOKEN"), ("config.json", 403, r"403 \(the hub's reason"),
                 ("chat_template.jinja", 503, "503"), (WEIGHTS, 503, "503"), (WEIGHTS, CUT_OFF, "broke off"))
        for name, trouble, message in cases:
            HUB.troubles = {name: trouble}
            with self.subTest(name=name, trouble=trouble), mock.patch("time.sleep"):
                self.assertRegex(self.command("some/model chats.jsonl", 2), f"error: .*{name}.*{message}")

    def test_a_mirror_may_answer_a_plain_404_for_a_file_that_the_model_lacks(self):
        HUB.troubles = {"tokenizer.model": 404, "generation_config.json": 404, "processor_config.json": 404}
        self.assertIn("saved the adapter", self.command("some/model chats.jsonl", 0))

    def test_a_run_resumes_with_options_that_do_not_change_what_is_learned(self):
        self.stop_after_steps("base chats.jsonl --micro-batch 4 --merge")
        self.assertIn("resuming", self.command("base chats.jsonl --micro-batch 1 --split --frozen-bf16 --memory 1G", 0))
        self.assertEqual(self.earlier.micro_batch, 4)

    def test_the_batch_follows_the_data_unless_the_command_assumes_one_and_a_run_keeps_it(self):
        def chosen():
            settings = json.loads(Path("out/.gradwire/job/settings.json").read_text())
            return settings["batch"], settings["lr"]

        with mock.patch.object(_preparation, "default_batch", return_value=32):
            for option, batch in (("--steps 5", 8), ("--lr 5e-4", 8), ("--batch 64", 64)):
                self.command(f"base chats.jsonl {option}", 4, {})
                self.assertEqual(chosen(), (batch, 5e-4))
            self.stop_after_steps("base chats.jsonl")
        self.assertEqual(chosen(), (32, 1e-3))
        self.assertIn("batch is 32, not 8", self.command("base chats.jsonl --batch 8", 2))
        self.assertIn("resuming", self.command("base chats.jsonl", 0))
        self.assertEqual((self.earlier.batch, self.earlier.lr, self.earlier.holds_rate), (32, 1e-3, True))

    def test_a_killed_host_does_not_wait_for_its_machines_again(self):
        self.command("base chats.jsonl", 4, {"coordinator/group.id": "", "coordinator/group.step": "1 a 8 1 0 pc\n"})
        with mock.patch("time.sleep", side_effect=AssertionError):
            self.command("base chats.jsonl --nodes 2", 0)

    def test_only_a_run_with_steps_blocks_a_different_one(self):
        without_steps = {"coordinator/status.json": '{"step": 0}', ".gradwire/job/state/before.json": ""}
        self.command("base chats.jsonl --lr 0.1", 4, without_steps)
        self.command("base chats.jsonl --lr 0.1", 4, {})
        self.assertIsNone(self.earlier)
        for trace in ({"coordinator/status.json": '{"step": 3}'},
                      {"coordinator/group.step": "01 ab 08 01 00 name\n"},
                      {".gradwire/job/state/step-5-0123abcd/manifest.json": ""}):
            with self.subTest(trace):
                self.command("base chats.jsonl", 4, trace)
                self.assertIn("unfinished run", self.command("base chats.jsonl --lr 0.1", 2))
                self.command("base chats.jsonl", 0)
                shutil.rmtree("out/adapter")
                Path("out/report.json").unlink()
                self.command("base chats.jsonl --lr 0.1", 4, {})  # the finished run's traces do not count for this one

    def test_a_joiner_hears_that_4_bits_need_bitsandbytes_before_it_fetches(self):
        options = HostOptions(listen=LISTEN)
        with mock.patch.object(Host, "_print_ticket"), Host(options, FINETUNE, Path("out")) as host:
            host._roster.offer = Offer(Settings(8, 8, 1, 0.01, 8, precision="nf4")._asdict(), {})
            joiner = self.start("a", "join", host.ticket.word(), environment=self.customized("bare", WITHOUT_QUANTIZER))
            joiner.expect(2, "pip install --upgrade bitsandbytes")
        self.assertNotIn("the job has", joiner.log())

    def test_a_joiner_stops_receiving_the_originals_when_the_run_takes_4_bits(self):
        def serve_nothing(*_):
            host._roster.offer = Offer(Settings(8, 8, 1, 0.01, 8, precision="nf4")._asdict(), host._roster.early_files)
            wait_until(lambda: not host._roster.joiners())

        options = HostOptions(listen=LISTEN)
        with (mock.patch.object(Host, "_print_ticket"),
              mock.patch("gradwire._hosting.net._link.Link.serve", serve_nothing),
              Host(options, FINETUNE, Path("out")) as host):
            host.offer_model({f"model/{WEIGHTS}": Path("base", WEIGHTS)})
            joiner = self.start("a", "join", "--memory", "1M", host.ticket.word())
            joiner.wait_for("(?s)the model has.*the job has")
            joiner.process.send_signal(signal.SIGINT)
            joiner.expect(4)


class Processes(Case):
    def test_a_small_host_waits_for_a_machine_supervises_in_little_memory_and_gets_the_result(self):
        host = self.start("host", "finetune", *"base chats.jsonl --steps 2 --memory 100MiB --out out".split(),
                          *LOOPBACK, environment=self.customized("demanding", DEMANDING))
        host.wait_for("waiting for a further machine")
        small = self.start("small", "join", "--memory", "150MiB", host.ticket())
        host.wait_for("(?s)has connected.*waiting for a further machine")
        small.wait_for("(?s)the model has 2 files.*received ")  # although there is no plan yet
        large = self.start("large", "join", host.ticket(), environment=self.customized("bare", WITHOUT_QUANTIZER))
        large.wait_for("starting 1 member")
        peak_kib = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{host.process.pid}/status").read_text())[1])
        print(f"the host's command has taken {peak_kib / 1024:.0f} MiB")
        self.assertLess(peak_kib, 100 << 10)
        wait_until(lambda: len(self.processes("host")) == 4)  # with its keeper, its relay and the coordinator

        small.expect(2, "cannot help", "Raise --memory")
        self.assertNotIn("the job has", small.log())
        large.expect(0)
        host.expect(0, "only hosts", "validation loss")
        self.assertEqual(host.log().count("the run needs at least 200.0 MiB"), 2)
        for name in ("adapter_model.safetensors", "tokenizer.json"):
            self.assertTrue((self.root / "host/out/adapter" / name).exists())

    def test_the_child_process_ends_with_the_command(self):
        self.write({"torch/__init__.py": "import time; print('importing'); time.sleep(200)", "torch/version.py": ""},
                   "slow")
        for number, code in ((signal.SIGINT, 4), (signal.SIGKILL, -signal.SIGKILL)):
            host = self.start("host", "finetune", "base", "chats.jsonl", *LOOPBACK,
                              environment=self.customized("slow", ""))
            host.wait_for("importing")
            host.process.send_signal(number)
            host.expect(code)
            self.check_no_strays()

    def test_errors_and_the_death_of_the_child_process_reach_the_command(self):
        with contextlib.closing(Worker("is tested")) as worker:
            self.assertRaisesRegex(InputError, "none of the files", worker.create, FINETUNE.select_result, {}, {})
            self.assertRaisesRegex(OSError, "No such file", worker.create, os.stat, self.root / "absent")
            self.assertRaisesRegex(Error, "is tested failed with exit code 7", worker.create, os._exit, 7)

    def test_a_child_that_becomes_a_member_gives_up_the_standard_input(self):
        with contextlib.closing(Worker("is tested")) as worker:
            worker.create(exec, "import os; os.dup2(os.open('/dev/zero', os.O_RDONLY), 0)")
            member = worker.become(exec, "import os; os._exit(7 + len(os.read(0, 1)))")
            self.assertEqual(member.wait(), 7)

    def test_a_member_that_ends_at_once_keeps_its_exit_code(self):
        send = Connection.send

        def send_and_lose_the_core(connection, message):
            send(connection, message)
            time.sleep(0.5)

        with contextlib.closing(Worker("is tested")) as worker:
            worker.create(int)
            with mock.patch.object(Connection, "send", send_and_lose_the_core):
                member = worker.become(os._exit, 7)
            self.assertEqual(member.wait(), 7)

    def test_a_child_that_has_grown_much_does_not_become_a_member(self):
        for kind, mib, is_kept in (("cpu", 50, True), ("cpu", 900, False), ("cuda", 900, True), ("cuda", 3000, False)):
            head_start = HeadStart(mock.Mock(devices=[mock.Mock(kind=kind)]))
            head_start.adopt(mock.Mock(drop=mock.Mock(return_value=mib << 20)))
            self.assertEqual(head_start.take(0, self.root, {}) is not None, is_kept)


if __name__ == "__main__":
    unittest.main()
