# SPDX-License-Identifier: MIT
"""--device and `device=` for built-in models, on the stand-in for the CUDA driver. Each result must be the CPU's."""

import json
import os
import pickle
import re
import signal
import socket
import subprocess
import sys
import unittest
import warnings
from unittest import mock

import gradwire
import numpy as np
from builtin_case import CONFIG, BuiltinCase
from gradwire import _cards
from gradwire._native import program
from join_case import LIMIT_S, LOOPBACK, wait_until

GPU = ("--device", "gpu")
POOL = ("--pool", "lab", *LOOPBACK, "--threads", 1)
ENDLESS = ("--set", "train.epochs=1000000")
FALLBACK = "predicting on the CPU instead of gpu:0"
WRONG_BITS = r"cannot use gpu:0 \(.*bits"
LAUNCHES_OF_OPENING = 5  # at least as many as the two proofs of a large prediction need
X = np.random.default_rng(1).normal(size=(70, 8)).astype("f4")
Y = np.arange(len(X)) % 3
# It runs its last argument on this machine.
SSH = """#!/bin/bash
[ "$1" != -G ] || exit
exec sh -c "${@: -1}"
"""
FORKS = """
import os, sys, warnings
import gradwire, numpy as np

model, x = gradwire.Model.load("cpu"), np.load("x.npy")
expected = model.predict_proba(x, device="cpu").tobytes()
warnings.simplefilter("error")
assert model.predict_proba(x, device="gpu").tobytes() == expected
if os.fork() == 0:
    with warnings.catch_warnings(record=True, action="always") as seen:
        same = [model.predict_proba(x, device="gpu").tobytes() == expected for _ in range(2)]
    print(same, [str(warning.message) for warning in seen], flush=True)
    sys.exit()
assert os.wait()[1] == 0
assert model.predict_proba(x, device="gpu").tobytes() == expected
"""
# It repeats a call until Ctrl-C, drops all that the call has used, and exits normally.
INTERRUPTED = """
import gc, signal, sys
import gradwire, numpy as np

signal.signal(signal.SIGINT, signal.default_int_handler)
model, x = gradwire.Model.load("cpu"), np.load("x.npy")
call = eval("lambda: " + sys.argv[1])
try:
    while True:
        call()
except KeyboardInterrupt:
    pass
model.predict(x, device="auto")
del model, x
gc.collect()
"""


def card(**settings):
    """Returns the variables for a stand-in with these faults."""
    return {f"STAND_IN_{name.upper()}": str(value) for name, value in settings.items()}


def cards_in(text):
    return sorted(re.findall(r"computing on (gpu:\d+) ", text))


def new_model():
    return gradwire.Model(**CONFIG["model"])


class Case(BuiltinCase):
    def setUp(self):
        super().setUp()
        np.save(self.home / "x.npy", X)
        self.coordinator("train", "run.json", "--standalone", 0, "--out", "cpu", "--device", "cpu")

    def coordinator(self, *words, code=0, **variables):
        """Returns all that it has printed."""
        done = subprocess.run(
            [program("coordinator"), *map(str, words)],
            cwd=self.home,
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=LIMIT_S,
            check=False,
        )
        self.assertEqual(done.returncode, code, done.stdout)
        return done.stdout

    def gradwire(self, *words, code=0, **variables):
        command = self.start("host", *words, environment=variables)
        command.expect(code)
        return command.log()

    def node_logs(self, run):
        return "".join(path.read_text() for path in (self.home / run).glob("n*.log"))

    def check_run(self, run):
        """Neither its steps nor its stored configuration may differ."""
        self.coordinator("verify", run, "cpu")
        own, cpu = (json.loads((self.home / name / "config.json").read_text()) for name in (run, "cpu"))
        self.assertEqual(own | {"cluster": None}, cpu | {"cluster": None})

    def predicted(self, *options, run="cpu", **variables):
        """Returns the file's content, and what was printed."""
        printed = self.coordinator("predict", run, "x.npy", "-o", "out.npy", *options, **variables)
        return (self.home / "out.npy").read_bytes(), printed


class SameResults(Case):
    """These also run on a real card."""

    def test_the_commands(self):
        printed = self.coordinator("train", "run.json", "--standalone", 0, "--out", "run", *GPU)
        self.assertEqual((len(cards_in(printed)), "instead of" in printed), (1, False), printed)
        self.check_run("run")
        self.assertEqual(cards_in(self.gradwire("train", "run.json", "--out", "one", "--device=gpu:0")), ["gpu:0"])
        self.check_run("one")
        self.assertEqual(self.predicted(*GPU), self.predicted("--device", "cpu"))
        self.assertEqual(self.gradwire("eval", "cpu", *GPU), self.coordinator("eval", "cpu", "--device", "cpu"))

    def test_a_model(self):
        self.enterContext(warnings.catch_warnings())
        warnings.filterwarnings("error", ".*instead of")
        models, notes = {device: new_model() for device in ("cpu", "gpu:0")}, []
        for device, model in models.items():
            model.fit(X, Y, epochs=2, device=device, progress=lambda event: notes.append(event.get("note", "")))
        self.assertEqual(cards_in("\n".join(notes)), ["gpu:0"])
        self.assertEqual(models["gpu:0"].weights_xxh3, models["cpu"].weights_xxh3)
        model = models["cpu"]
        for x in (X, X[:1], self.home / "x.npy"):
            on_card, on_cpu = (model.predict_proba(x, device=device).tobytes() for device in ("gpu", "cpu"))
            self.assertEqual(on_card, on_cpu)
        self.assertEqual(model.evaluate(X, Y, device="gpu"), model.evaluate(X, Y, device="cpu"))

    def test_a_forked_child_predicts_on_the_cpu(self):
        printed = subprocess.check_output([sys.executable, "-c", FORKS], cwd=self.home, text=True, timeout=LIMIT_S)
        self.assertRegex(printed, r"^\[True, True\] \['predicting on the CPU instead of [^']*forked[^']*'\]\n$")

    def test_check_compares_a_card(self):
        printed = self.gradwire("check", "--device", "gpu:0")
        self.assertRegex(printed, r"ok +built-in cpu .*\nok +built-in gpu:0 +gpu:0 \(.+\) trains to the same hash")


class Faults(Case):
    def test_a_missing_device_is_refused_before_any_work(self):
        missing = "gradwire-coordinator: --device gpu:1: this machine has 1 card, numbered from 0"
        missing += '; to go on without it, choose the device "cpu" or "auto"\n'
        for words in (
            ("train", "absent.json", "--standalone", 0, "--out", "run"),
            ("train", "run.json", "--standalone", 2, "--out", "run"),
            ("predict", "cpu", "absent.npy", "-o", "run"),
        ):
            self.assertEqual(self.coordinator(*words, "--device", "gpu:1", code=3), missing)
            self.assertFalse((self.home / "run").exists())

    def test_a_failed_proof_ends_the_job(self):
        for words in (
            ("train", "run.json", "--standalone", 0, "--out", "run"),
            ("train", "run.json", "--standalone", 1, "--out", "run"),
            ("predict", "cpu", "x.npy", "-o", "run"),
        ):
            self.assertRegex(self.coordinator(*words, *GPU, code=3, **card(wrong_bits=1)), WRONG_BITS)
            self.assertFalse((self.home / "run/config.json").exists() or (self.home / "run").is_file())

    def test_two_cards_get_a_node_each(self):
        self.coordinator("train", "run.json", "--standalone", "auto", "--out", "run", *GPU, **card(cards=2))
        self.assertEqual(cards_in(self.node_logs("run")), ["gpu:0", "gpu:1"])
        self.check_run("run")
        self.assertEqual((self.home / "run/config.json").read_text(), (self.home / "cpu/config.json").read_text())

    def test_a_short_job_under_auto_does_not_start_the_driver(self):
        """The dynamic linker names each library that it loads."""
        words = ("train", "run.json", "--standalone", "auto", "--out", "run", "--device", "auto")
        variables = card(cards=2) | {"LD_DEBUG": "files"}
        self.assertNotIn("libcuda", self.coordinator(*words, **variables))
        self.assertNotIn("libcuda", self.predicted("--device", "auto", **variables)[1])
        self.assertIn("libcuda", self.predicted(*GPU, **variables)[1])

    def test_a_lost_card_leaves_a_prediction_to_the_cpu(self):
        np.save(self.home / "x.npy", np.tile(X, (600, 1)))
        content, printed = self.predicted(*GPU, **card(lost_after_launches=LAUNCHES_OF_OPENING))
        self.assertEqual((content, printed.count(FALLBACK)), (self.predicted("--device", "cpu")[0], 1), printed)

    def test_a_prediction_goes_on_to_a_card_with_memory(self):
        on_card = self.predicted(*GPU, **card(cards=2, faulty_card=0, taken_mib=4090))
        self.assertEqual(on_card, self.predicted("--device", "cpu"))

    def test_python_warns_once_of_a_node_on_the_cpu(self):
        for nodes in (0, 1):
            lost = mock.patch.dict(os.environ, card(lost_after_launches=45))
            with lost, warnings.catch_warnings(record=True, action="always") as seen:
                new_model().fit(X, Y, epochs=60, device="gpu", nodes=nodes)
            self.assertEqual(sum("on the CPU instead of gpu:0" in str(warning.message) for warning in seen), 1)

    def test_python_refuses_a_device(self):
        model = gradwire.Model.load(self.home / "cpu")
        for call in (lambda device: model.predict(X, device=device), lambda device: model.fit(X, Y, device=device)):
            self.assertRaisesRegex(gradwire.InputError, "^device: expected auto, .* got tpu", call, "tpu")
            self.assertRaisesRegex(gradwire.InputError, "^device is 0; expected a string", call, 0)
            self.assertRaisesRegex(gradwire.PeerError, 'gpu:1.*has 1 card.*"cpu" or "auto"', call, "gpu:1")
            with mock.patch.dict(os.environ, card(wrong_bits=1)):
                self.assertRaisesRegex(gradwire.PeerError, WRONG_BITS, call, "gpu")

    def test_python_warns_once_of_a_lost_card(self):
        model, x = gradwire.Model.load(self.home / "cpu"), np.tile(X, (600, 1))
        lost = card(lost_after_launches=LAUNCHES_OF_OPENING)
        with mock.patch.dict(os.environ, lost), self.assertWarnsRegex(UserWarning, FALLBACK):
            np.testing.assert_array_equal(model.predict_proba(x, device="gpu"), model.predict_proba(x, device="cpu"))
        with mock.patch.dict(os.environ, card(busy=1)), warnings.catch_warnings(action="error"):
            np.testing.assert_array_equal(model.predict(X, device="gpu"), model.predict(X, device="cpu"))

    def test_ctrl_c_ends_a_call_whose_card_hangs(self):
        in_proof, at_work = 0, 20
        for call, launches in (
            ("model.predict(x, device='gpu')", in_proof),
            ("model.predict(x, device='gpu')", at_work),
            ("model.predict('x.npy', device='gpu')", at_work),
            ("gradwire.nearest(x, top=3, device='gpu')", in_proof),
            ("gradwire.matmul(x, x.T, device='gpu')", at_work),
        ):
            command = [sys.executable, "-c", INTERRUPTED, call]
            variables = os.environ | card(hangs_after_launches=launches)
            with (
                self.subTest(call=call, launches=launches),
                subprocess.Popen(command, cwd=self.home, env=variables, stderr=subprocess.PIPE, text=True) as script,
            ):
                try:
                    self.assertEqual(script.stderr.readline(), "stand-in: the card hangs\n")
                    script.send_signal(signal.SIGINT)
                    self.assertEqual((script.wait(LIMIT_S), script.stderr.read()), (0, ""))
                finally:
                    script.kill()

    def test_auto_counts_cards_for_nodes_by_their_files(self):
        self.write(dict.fromkeys(["nvidia0", "nvidia1", "nvidia2", "nvidiactl", "nvidia-uvm"], ""), "dev")
        self.enterContext(mock.patch.object(_cards, "_DEVICE_FILES", self.root / "dev"))
        self.enterContext(mock.patch.dict(os.environ))
        os.environ.pop("CUDA_VISIBLE_DEVICES", None)
        self.assertEqual(_cards.for_nodes("auto"), ["gpu:0", "gpu:1", "gpu:2"])
        for visible, count in (("2,0", 2), ("", 0), ("-1", 0)):
            os.environ["CUDA_VISIBLE_DEVICES"] = visible
            self.assertEqual(len(_cards.for_nodes("auto")), count)


class Nodes(Case):
    def launch(self, size, *options, last_rank=(), **variables):
        with socket.socket(type=socket.SOCK_DGRAM) as holder:
            holder.bind(("127.0.0.1", 0))
            port = holder.getsockname()[1]
        job = variables | {"WORLD_SIZE": str(size), "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port)}
        words = ("launch", "run.json", "--out", "run", "--threads", 1, *options)
        ranks = [job | {"RANK": str(rank)} for rank in range(size)]
        ranks[-1].update(last_rank)
        return [self.start("host", *words, environment=rank) for rank in ranks]

    def test_gradwire_uses_all_cards_unless_one_is_named(self):
        self.gradwire("train", "run.json", "--out", "all", *GPU, **card(cards=2))
        self.assertEqual(cards_in(self.node_logs("all")), ["gpu:0", "gpu:1"])
        self.check_run("all")
        printed = self.gradwire("train", "run.json", "--out", "one", "--device", "gpu:1", **card(cards=2))
        self.assertEqual((cards_in(printed), self.node_logs("one")), (["gpu:1"], ""))

    def test_the_number_of_cards_changes_no_default_of_a_strategy(self):
        for device in ("cpu", "gpu"):
            words = ("--out", f"local-{device}", "--device", device, "--set", "train.strategy=local")
            self.gradwire("train", "run.json", *words, **card(cards=2))
        self.coordinator("verify", "local-cpu", "local-gpu")

    def test_a_run_resumes_on_a_different_device(self):
        first = self.start("host", "train", "run.json", "--out", "run", *GPU, *ENDLESS, environment=card(cards=2))
        first.wait_for("epoch 2/")
        first.process.terminate()
        first.expect(4, "resume run --standalone auto --device gpu")
        second = self.start("host", "resume", "run", "--device", "cpu")
        second.wait_for(r"epoch \d+/")
        second.process.terminate()
        second.expect(4)
        self.assertEqual(cards_in(second.log()), [])
        third = self.start("host", "resume", "run", "--device", "gpu:0")
        third.wait_for("computing on gpu:0")

    def test_the_ranks_of_a_launcher(self):
        ranks = self.launch(2, *GPU, **card(cards=2))
        for rank in ranks:
            rank.expect(0)
        self.assertEqual(cards_in((self.home / "run/events.log").read_text()), ["gpu:0", "gpu:1"])
        self.check_run("run")

    def test_a_launcher_does_not_wait_for_a_refused_node(self):
        self.launch(1, "--device", "gpu:1")[0].expect(3, "this machine has 1 card")
        self.assertFalse((self.home / "run").exists())
        self.launch(1, *GPU, **card(wrong_bits=1))[0].expect(3, "cannot use gpu:0", "ended before the run began")
        first, second = self.launch(2, *GPU, last_rank=card(wrong_bits=1))
        second.expect(3, "cannot use gpu:0")
        first.expect(3, "ended before the run began")

    def test_hosts(self):
        self.write({"ssh": SSH}, "bin")
        (self.root / "bin/ssh").chmod(0o755)
        path = f"{self.root / 'bin'}:{os.environ['PATH']}"
        words = ("train", "run.json", "--hosts", "a", *LOOPBACK, "--threads", 1, "--out", "run")
        self.assertIn("this machine has 1 card", self.coordinator(*words, "--device", "gpu:1", code=3, PATH=path))
        self.assertRegex(self.coordinator(*words, *GPU, code=3, PATH=path, **card(wrong_bits=1)), WRONG_BITS)
        self.coordinator(*words, *GPU, PATH=path)
        self.check_run("run")

    def test_a_pool_has_a_node_for_each_card_of_each_machine(self):
        words = ("train", "run.json", "--out", "run", *POOL, "--nodes", 4, *GPU)
        host = self.start("host", *words, environment=card(cards=2))
        joiner = self.start("a", "join", "--stay", *GPU, host.ticket(), environment=card(cards=2))
        host.expect(0, "4/4 nodes joined")
        self.assertIn("starting 2 members on gpu:0, gpu:1", joiner.log())
        self.assertEqual((len(cards_in(joiner.log())), len(cards_in(host.log()))), (2, 4))
        self.check_run("run")
        product = self.start("host", "matmul", "a.npy", "b.npy", "--transpose-b", "-o", "c.npy", *POOL, "--nodes", 2)
        product.expect(0)
        self.assertIn("starting 1 member on CPU", joiner.log())

    def test_a_pool_and_join_refuse_a_device(self):
        words = ("train", "run.json", "--out", "run", *POOL)
        self.assertIn("this machine has 1 card", self.gradwire(*words, "--device", "gpu:1", code=3))
        self.assertFalse((self.home / "run").exists())
        self.assertRegex(self.gradwire(*words, *GPU, code=3, **card(wrong_bits=1)), WRONG_BITS)
        ticket = self.start("host", *words, "--nodes", 2).ticket()
        self.start("a", "join", ticket, "--device", "gpu:1").expect(2, "this machine has 1 card")
        self.start("a", "join", ticket, "--device", "tpu").expect(2, "expected auto, cpu")

    def test_check_explains_each_card(self):
        self.write({"sitecustomize.py": "import sys; sys.modules['torch'] = None"}, "site")
        site = {"PYTHONPATH": os.pathsep.join([str(self.root / "site"), *sys.path])}
        for faults, code, row in (
            (card(cards=0), 0, "skipped built-in gpu +NVIDIA's driver found no card"),
            (card(cards=2, faulty_card=0, capability=75), 0, "skipped built-in gpu:0 .*\nok +built-in gpu:1 "),
            (card(cards=2, faulty_card=1, wrong_bits=1), 1, "ok +built-in gpu:0 .*\nFAILED +built-in gpu:1 .*bits"),
        ):
            printed = self.gradwire("check", code=code, **site, **faults)
            self.assertRegex(printed, f"ok +built-in cpu .*\n{row}.*\nskipped PyTorch ")
        self.assertIn("this machine has 1 card", self.gradwire("check", "--device", "gpu:1", code=2))
        self.assertIn("needs PyTorch", self.gradwire("check", "--device", "cuda:1", code=2, **site))


class Automatic(Case):
    def setUp(self):
        super().setUp()
        wide = [{"dense": 1024}, "relu", {"dense": 1024}, "relu", {"dense": 3}]
        self.wide = ("--set", f"model.layers={json.dumps(wide)}")

    def test_a_long_run_gets_a_node_for_each_card(self):
        words = ("train", "run.json", "--out", "run", "--device", "auto", *self.wide, *ENDLESS)
        self.start("host", *words, environment=card(cards=2, full=1)).wait_for("2/2 nodes joined")
        wait_until(lambda: "computing on the CPU instead of gpu" in self.node_logs("run"))

    def test_a_long_prediction_tries_the_card(self):
        self.coordinator("train", "run.json", "--standalone", 0, "--out", "wide", *self.wide)
        np.save(self.home / "x.npy", np.tile(X, (800, 1)))
        expected = self.predicted("--device", "cpu", run="wide")[0]
        for faults, lines in (card(cards=0), 0), (card(full=1), 1), (card(wrong_bits=1), 1):
            content, printed = self.predicted("--device", "auto", "--threads", 1, run="wide", **faults)
            self.assertEqual((content == expected, printed.count(FALLBACK)), (True, lines), printed)


class Estimators(unittest.TestCase):
    def test_the_device_changes_no_result(self):
        from gradwire.sklearn import Classifier, Regressor

        for kind in (Classifier, Regressor):
            with warnings.catch_warnings(action="ignore"):
                cpu, gpu = (kind(epochs=1, device=device).fit(X, Y) for device in ("cpu", "gpu"))
            self.assertEqual(gpu.summary_["weights_xxh3"], cpu.summary_["weights_xxh3"])
            np.testing.assert_array_equal(pickle.loads(pickle.dumps(gpu)).predict(X), cpu.predict(X))
            self.assertRaisesRegex(gradwire.PeerError, "1 card", gpu.set_params(device="gpu:1").predict, X)
            self.assertRaisesRegex(gradwire.PeerError, "1 card", gpu.fit, X, Y)
            del cpu.device  # as in a pickle of an earlier release
            self.assertIsNone(pickle.loads(pickle.dumps(cpu)).get_params()["device"])


class OpenCl(Case):
    def test_it_trains_and_predicts(self):
        self.assertIn("computing on opencl", self.gradwire("train", "run.json", "--out", "run", "--device", "opencl"))
        self.check_run("run")
        self.assertEqual(self.predicted("--device", "opencl"), self.predicted("--device", "cpu"))
        model = gradwire.Model.load(self.home / "run")
        with warnings.catch_warnings(action="error"):
            np.testing.assert_array_equal(model.predict_proba(X, device="opencl"), model.predict_proba(X, device="cpu"))
        self.assertRegex(self.gradwire("check", "--device", "opencl"), "ok +built-in opencl")


if __name__ == "__main__":
    unittest.main()
