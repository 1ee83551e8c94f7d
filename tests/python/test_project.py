# SPDX-License-Identifier: MIT
"""Where `gradwire run` starts a script, and which files and variables travel. All secrets here are made up."""
import contextlib
import io
import json
import os
import shutil
import subprocess
import sys
import unittest
from pathlib import Path
from unittest import mock

from gradwire import InputError
from gradwire._script_job._project import Project, module_project, script_project
from gradwire._script_job._shipment import Shipment
from gradwire._script_job._variables import Variables, parse_env_options
from join_case import LOOPBACK, JoinCase

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

MODULE = """
import os, pathlib, sys, time
from . import NAME
os.getenv("ONLY_HOST")
pathlib.Path("model.pt").write_text(NAME + os.environ["SCALE"] + pathlib.Path(sys.argv[1]).read_text())
while os.environ["GRADWIRE_IS_HOST"] == "1" and not os.path.exists("../end"):
    time.sleep(0.05)
"""


class ProjectCase(JoinCase):
    def setUp(self):
        super().setUp()
        self.folder = self.root / "host"
        self.write({"t.py": ""})
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        outside_git = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "XDG_"))}
        self.enterContext(mock.patch.dict(os.environ, {**outside_git, "HOME": str(self.root)}, clear=True))

    def shipped(self, *arguments, include=(), exclude=(), earlier=None):
        """Returns the names apart from the script's."""
        self.log.seek(0)
        self.log.truncate()
        project = Project(self.folder, self.folder / "t.py", None, list(arguments))
        with contextlib.chdir(self.folder):
            shipment = Shipment(project, self.folder / "runs/new", include, exclude, earlier, {"written"})
            shipment.announce(1 << 20)
        return set(shipment.files) - {"t.py"}


class FolderTest(ProjectCase):
    def folder_of(self, source, *arguments, chosen=None, earlier=None):
        self.write({"s/t.py": source, **dict.fromkeys(["top.json", "s/own", "both", "s/both", "lib/m.py"], "")})
        with contextlib.chdir(self.folder):
            return script_project(self.folder / "s/t.py", list(arguments), chosen, earlier).folder.name

    def test_a_command_that_uses_the_current_directory_runs_there(self):
        for command in (["", "--config=top.json"], ["", "./*.json"], ["from lib import m"], ["open('top.json')"],
                        ["add_argument('--data', default='lib/')"], ["open(f'lib/{name}')"]):
            self.assertEqual(self.folder_of(*command), "host", command)
        self.assertEqual(self.folder_of("", "both", chosen=self.folder), "host")

    def test_a_released_command_keeps_the_directory_of_its_script(self):
        for by_chance in (["", "--report_to", "lib"], ["load(split='lib')"], ["data.glob('*.json')"]):
            self.assertEqual(self.folder_of(*by_chance), "s", by_chance)
        for command in ([""], ["", "own"], ["", "both"], ["", "s"], ["", "--output_dir", "lib"], ["x['lib']"], ["("],
                        ["import lib.m; open('own')"], ["open('top.json', 'w')"], ["", "x" * 5000]):
            self.assertEqual(self.folder_of(*command), "s", command)

    def test_a_home_directory_is_not_chosen_unasked(self):
        os.environ["HOME"] = str(self.folder)
        self.assertEqual(self.folder_of("", "top.json"), "s")

    def test_a_resumed_run_keeps_its_directory(self):
        self.assertEqual(self.folder_of("", "top.json", earlier="t.py"), "s")
        self.assertEqual(self.folder_of("", earlier="s/t.py"), "host")
        self.assertRaisesRegex(InputError, "began in", self.folder_of, "", chosen=self.folder, earlier="t.py")

    def test_mistakes_are_refused(self):
        self.assertRaisesRegex(InputError, "that holds", self.folder_of, "", chosen=self.folder / "lib")
        self.assertRaisesRegex(InputError, "name of a module", module_project, "s/t.py", [], self.folder)
        self.assertRaisesRegex(InputError, "no module absent.m", module_project, "absent.m", [], self.folder)
        for pattern in ("absent", "..", ""):
            self.assertRaisesRegex(InputError, "names nothing inside", self.shipped, include=[pattern])
        self.assertRaisesRegex(InputError, "is invalid", self.shipped, exclude=["[z-a]"])


class FileTest(ProjectCase):
    def test_secrets_stay_unless_they_are_named(self):
        harmless = {"d/tokenizer.json", "d/tokens.txt", "d/secretary.csv"}
        self.write(dict.fromkeys([*harmless, "d/kaggle.json", "d/id_rsa", "d/private"], ""))
        self.write({"d/cloud.json": '{"key": "-----BEGIN ' + 'PRIVATE KEY----- made up"}'})
        (self.folder / "d/private").chmod(0o600)
        (self.folder / "d/alias").symlink_to("id_rsa")
        self.assertEqual(self.shipped("d/kaggle.json", "d/private"), harmless)
        self.assertIn("credentials: d/cloud.json, d/id_rsa, d/kaggle.json\n", self.log.getvalue())
        self.assertEqual(self.shipped(include=["d"]), harmless)
        self.assertEqual(self.shipped(include=["d/*"]), harmless | {"d/private"})
        self.assertEqual(self.shipped(include=["./d/id_rsa"], exclude=["alias"]), harmless | {"d/id_rsa"})
        self.assertIn("seem to hold keys or credentials: d/id_rsa", self.log.getvalue())

    def test_what_the_command_uses_travels_or_is_named(self):
        self.write({".gitignore": "corpus/\nlocal.py", "t.py": "import local",
                    **dict.fromkeys(["corpus/a", "corpus/b", "local.py", ".cfg", "../far/c"], "")})
        (self.folder / "link").symlink_to("../far")
        (self.root / "far/loop").symlink_to(".")
        self.assertEqual(self.shipped("--data", "corpus", "x=link/c,.cfg", "../far"), set())
        for text in ("uses corpus, local.py,", "--include corpus", "uses link/c,", "uses .cfg,", "../far will be"):
            self.assertIn(text, self.log.getvalue())
        self.assertEqual(self.shipped(include=["corpus", "link"], exclude=["./corpus/b"]), {"corpus/a", "link/c"})
        self.assertEqual(self.shipped(include=["corpus/b"]), {"corpus/b"})

    def test_a_saved_model_travels_with_its_owner_only_weights(self):
        used = {"base/config.json", "base/model.safetensors", "o/checkpoint-5/model.safetensors"}
        self.write(dict.fromkeys([*used, "other.safetensors"], ""))
        for path in self.folder.rglob("*.safetensors"):
            path.chmod(0o600)
        self.assertEqual(self.shipped("--resume_from_checkpoint", "o/checkpoint-5"), used)

    def test_an_owner_only_script_takes_along_what_it_uses(self):
        self.write({"t.py": "import util", **dict.fromkeys(["util.py", "data/a", "data/id_rsa", "notes"], "")})
        for path in self.folder.rglob("*"):
            path.chmod(0o700)
        self.assertEqual(self.shipped("data", "."), set())
        self.folder.chmod(0o700)
        self.write({"data/service.txt": "sk-" + "0" * 48})
        self.assertEqual(self.shipped("data", "."), {"util.py", "data/a"})
        self.assertIn("warning: only its owner", self.log.getvalue())

    def test_outputs_stay_unless_they_are_inputs(self):
        self.write(dict.fromkeys(["o/training_args.bin", "o/checkpoint-5/w", "o/checkpoint-9/w", "wandb/x", "runs/x",
                                  "c/step-3.pt"], ""))
        self.assertEqual(self.shipped("--output_dir", "o"), set())
        self.assertEqual(self.shipped("--model", "o/checkpoint-5"), {"o/checkpoint-5/w"})

    def test_a_resumed_run_keeps_its_files(self):
        self.write(dict.fromkeys(["private", "written", "new.py", "added"], ""))
        (self.folder / "private").chmod(0o600)
        self.assertEqual(self.shipped(earlier=["private", "gone"], include=["added"]), {"private", "new.py", "added"})
        self.write({"kaggle.json": ""})
        self.assertEqual(self.shipped(earlier=["kaggle.json"]), {"new.py", "added"})

    @unittest.skipUnless(shutil.which("git"), "needs git")
    def test_what_git_or_a_rule_ignores_stays(self):
        self.write({".gitignore": "*.csv", "../.config/git/ignore": "personal", "inner/.gitignore": "b",
                    **dict.fromkeys(["tracked.csv", "other.csv", "personal", "inner/a", "inner/b"], "")})
        for words in (["init", "-q"], ["add", "-f", "tracked.csv"], ["init", "-q", "inner"]):
            subprocess.run(["git", *words], cwd=self.folder, check=True)
        self.assertEqual(self.shipped(), {"inner/a"})


class VariableTest(ProjectCase):
    def test_only_names_travel_and_each_possible_difference_is_named(self):
        self.write({"t.py": "os.environ['A']; getenv(\n 'B'); 'C' in os.environ; environ['SET'] = 'X1'; getenv('HOME')",
                    "c.yaml": "x: ${oc.env:D,1}", "h.py": "def setting(name): return os.getenv(name)\nsetting('LR')"})
        with mock.patch.dict(os.environ, {"A": "made up", "B": "made up"}, clear=True):
            settings = Variables.of_project({}, [self.folder / "t.py", self.folder / "c.yaml"]).settings()
            self.assertEqual(Variables.of_project({}, [self.folder / "h.py"]).read, {"LR": False})
        self.assertEqual(settings, {"environment": {}, "variables": {"A": True, "B": True, "C": False, "D": False}})
        with mock.patch.dict(os.environ, {"B": "made up too", "C": "made up too"}, clear=True):
            Variables.of_job(json.loads(json.dumps(settings))).warn_on_joiner()
        self.assertRegex(self.log.getvalue(), r"(?s)not here: A\..*not on the host: C\..*may differ: B\.")
        self.assertNotIn("made up", self.log.getvalue())

    def test_invalid_variables_are_refused(self):
        for option, text in (("a b", "invalid name"), ("GRADWIRE_TICKET", "cannot pass"), ("NOT_SET_HERE", "not set")):
            self.assertRaisesRegex(InputError, text, parse_env_options, [option])
        for passed in ([], {"A=": ""}, {"A": 1}, {"A": "\0"}, {"RANK": "1"}):
            self.assertRaises(InputError, Variables.of_job, {"environment": passed})


class CommandTest(ProjectCase):
    def test_the_commands_of_the_guide_find_their_files(self):
        script = "import os, sys; print('found', os.path.exists(sys.argv[-1]))"
        self.write({"scripts/train.py": script, "mylib/train.py": script, "configs/a.json": "", "corpus/a": ""})
        for words in manual.commands("join#run-your-own-script"):
            host = self.start("host", "run", *LOOPBACK, *words[2:], environment={"HOME": str(self.root)})
            host.expect(0, "found True", f" B  {words[-1]}")

    def test_every_start_orders_a_set_alike(self):
        self.write({"train.py": "print('order', *set('abcdefghijklmnop'), '.')"})
        hosts = [self.start("host", "run", *LOOPBACK, "--out", out, "train.py") for out in ("first", "second")]
        for host in hosts:
            host.expect(0, "order")
        self.assertEqual(*(host.log().partition("order ")[2].partition(".")[0] for host in hosts))

    def test_a_module_runs_on_both_machines_with_its_files_and_variables(self):
        self.write({"lib/__init__.py": "NAME = 'lib'", "lib/train.py": MODULE, "d/a": "data", ".gitignore": "d"})
        host = self.start("host", "run", *LOOPBACK, "--out", "o", "--env", "SCALE", "--env", "ODD=\x1b=", "--include",
                          "d", "-m", "lib.train", "d/a", "-m", environment={"SCALE": "3", "ONLY_HOST": "made-up"})
        joiner = self.start("a", "join", host.ticket(), answer="y\n", environment={"SCALE": "1"})
        joiner.expect(0)
        for text in ("python -m lib.train d/a -m\n", "SCALE=3\n", "ODD='\\x1b='\n", "not here: ONLY_HOST"):
            self.assertIn(text, joiner.log().partition("Run it?")[0])
        record = (self.folder / "o/.gradwire/run.json").read_text()
        self.write({"../end": ""})
        host.expect(0, "4 B  d/a\n", "do not travel: ONLY_HOST", "no shipped file imports", "never joined the group")
        self.assertNotIn("made-up", record + host.log() + joiner.log())
        self.assertEqual([path.read_text() for path in self.folder.rglob("model.pt")], ["lib3data"] * 2)
        self.assertEqual(self.shipped(), {"lib/__init__.py", "lib/train.py"})
        self.assertIn("model.pt", self.shipped("--init", "model.pt"))


if __name__ == "__main__":
    unittest.main()
