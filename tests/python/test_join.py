# SPDX-License-Identifier: MIT
"""Tickets, files and the commands `run` and `join`, on loopback. The scripts need no PyTorch."""
import argparse
import contextlib
import io
import os
import random
import shutil
import signal
import subprocess
import unittest
from unittest import mock

from gradwire import InputError
from gradwire.cli import _consent, _fetch, _folder, _kinds, _link, _machine, _manifest
from gradwire.cli._ticket import Address, Ticket
from gradwire.cli.host import Host, Job
from join_case import LOOPBACK, JoinCase, wait_until

# Keeps the host's command running until the test makes the file `end`.
WAITING = """
import os, pathlib, subprocess, sys, time
if os.environ["GRADWIRE_IS_HOST"] == "1" or "stay" in sys.argv:
    subprocess.Popen(["sleep", "200"])
    print("member runs", flush=True)
    while not os.path.exists("end"):
        time.sleep(0.05)
else:
    pathlib.Path("saved", "by" + os.environ.get("CUDA_VISIBLE_DEVICES", "")).write_text(" ".join(sys.argv[1:]))
"""
MOCK_TORCH = """
from types import SimpleNamespace as Space
cuda = Space(is_available=lambda: True, device_count=lambda: 2,
             get_device_properties=lambda index: Space(name="Mock", total_memory=8 << 30, major=7))
xpu = Space(is_available=lambda: False)
"""


class TicketTest(unittest.TestCase):
    TICKET = Ticket(bytes(range(32)), "0123456789abcdef",
                    [Address("10.0.0.2", 7171), Address("fd00::1", 7171), Address("a.example", 9)])

    def test_it_survives_line_breaks_and_its_command(self):
        word = self.TICKET.word()
        self.assertRegex(word, r"^gw1[a-z2-7]+$")
        self.assertEqual(Ticket.parse(f"gradwire join {word[:50]}\n {word[50:].upper()}\n"), self.TICKET)

    def test_every_prefix_is_named_as_truncated(self):
        word = self.TICKET.word()
        for length in range(3, len(word)):
            self.assertRaisesRegex(InputError, "truncated", Ticket.parse, word[:length])

    def test_a_changed_character_is_named_as_damage(self):
        word = self.TICKET.word()
        for at in range(7, len(word) - 1):
            changed = word[:at] + "ab"[word[at] == "a"] + word[at + 1:]
            self.assertRaisesRegex(InputError, "damaged", Ticket.parse, changed)


class RuleTest(JoinCase):
    def test_names_cannot_leave_the_directory_or_hold_code(self):
        entry = ["0" * 64, 1]
        for names in (["/etc/x"], ["../x"], ["a/../../x"], ["a//b"], [""], [".bashrc"], ["a\x1b"], ["a\0"], ["\ud800"],
                      ["a" * 256], ["a", "a/b"], ["m.py"], ["m.bin"], ["m.pt"], ["m.pkl"], ["m.so"]):
            with self.subTest(names), self.assertRaises(InputError):
                _manifest.parse_manifest(dict.fromkeys(names, entry), allows_code=False)
        self.assertEqual(_manifest.total_size(_manifest.parse_manifest({"a/m.py": entry}, allows_code=True)), 1)

    def test_a_model_cannot_name_other_weights_than_safetensors(self):
        for name, text in (("model.safetensors.index.json", '{"weight_map": {"w": "w.txt"}}'),
                           ("model.safetensors.index.json", '{"weight_map": {"w": "/w.safetensors"}}'),
                           ("config.json", '{"transformers_weights": "w.txt"}')):
            self.write({name: text, "w.txt": ""})
            files = {f"model/{file}": self.root / "host" / file for file in (name, "w.txt")}
            with self.subTest(text), self.assertRaisesRegex(InputError, "safetensors"):
                _kinds.check_model(files)

    def test_packages_that_do_not_fit_are_named_with_a_command(self):
        own = {"torch": "2.9.1", "transformers": "5.4.0"}.get
        welcome = {"version": "0.0.1", "packages": {"torch": "2.13.0+cu128", "transformers": "5.3.0", "peft": "0.18.0"}}
        with (mock.patch.object(_consent, "installed_version", own), contextlib.redirect_stderr(io.StringIO()) as log,
              self.assertRaisesRegex(InputError, "pip install gradwire==0.0.1 torch==2.13.0 peft==0.18.0$")):
            _consent.check_packages(welcome)
        self.assertIn("transformers 5.4.0", log.getvalue())

    def test_links_stay_inside_the_folder(self):
        self.write({"a.py": "", "d/b": "", ".env": "", "out/c": "", "env/pyvenv.cfg": "", "../secret": ""})
        folder = self.root / "host"
        for link, target in (("in", "a.py"), ("dir", "d"), ("leaves", "../secret"), ("hidden", ".env"), ("up", ".."),
                             ("broken", "none")):
            (folder / link).symlink_to(target)
        files, skipped = _folder.select(folder, [folder / "out"])
        self.assertEqual((list(files), skipped), (["a.py", "d/b", "dir/b", "in"], ["broken", "hidden", "leaves", "up"]))

    @unittest.skipUnless(shutil.which("git"), "needs git")
    def test_ignored_files_are_those_of_git(self):
        names = ["a.log", "keep.log", "top", "d/top", "d/a.log", "build/x", "d/build", "x/y/z.tmp", "x/z.tmp", "d/own",
                 "own", "f1", "fa", "#h", "all/x/y", "sp ", "q/r/s", "outer"]
        rules = "# c\n*.log\n!keep.log\n/top\nbuild/\nx/**/*.tmp\nf[!a-z]\n\\#h\nall/**\nsp\\ \n**/r/?\n"
        self.write({**dict.fromkeys(names, ""), ".gitignore": rules, "d/.gitignore": "own\n!a.log\n",
                    "../.gitignore": "/host/outer\n"})
        git = ["git", "-c", "core.excludesFile=/dev/null", "-C"]
        own = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        subprocess.run([*git, self.root, "init", "-q"], check=True, env=own)
        listed = subprocess.check_output([*git, self.root / "host", "ls-files", "-oz", "--exclude-standard"], env=own)
        self.assertEqual(set(_folder.select(self.root / "host", []).files),
                         {name for name in listed.decode().split("\0") if name and ".git" not in name})


class FetchTest(JoinCase):
    def setUp(self):
        super().setUp()
        self.data = random.Random(0).randbytes(700_000)
        self.write({"big": self.data, "same": self.data, "empty": b"", "key": "ab" * 32})
        self.key, self.cache = self.root / "host/key", self.root / "cache"
        self.key.chmod(0o600)
        self.manifest, self.host = self.serve("host", ["big", "same", "empty"])
        self.digest = self.manifest["big"].digest

    def serve(self, machine, names):
        offered = self.root / machine / "offered"
        offered.mkdir(parents=True)
        manifest = _manifest.offer_all(offered, {name: self.root / machine / name for name in names})
        server = _link.Server("127.0.0.1:0", self.key, lambda link: link.serve(offered))
        self.addCleanup(server.close)
        return manifest, lambda: _link.dial(f"127.0.0.1:{server.port}", self.key, 10)

    def fetch(self, *peers):
        with _fetch.Fetch(self.manifest, self.cache) as fetch:
            fetch.run(list(peers), self.host)
        self.assertEqual((self.cache / self.digest).read_bytes(), self.data)
        return sum(fetch.received.values())

    def test_only_what_is_lacking_travels(self):
        self.write({f"{self.digest}.partial": self.data[:300_000]}, "cache")
        self.assertEqual([self.fetch(), self.fetch()], [400_000, 0])

    def test_damage_in_the_cache_is_repaired(self):
        self.write({f"{self.digest}.partial": b"wrong", self.digest: bytes(len(self.data))}, "cache")
        self.assertEqual(self.fetch(), 2 * len(self.data) - 5)

    def test_the_host_supplies_what_a_peer_lacks_or_alters(self):
        self.write({"big": self.data}, "altering")
        peers = [self.serve("lacking", [])[1], self.serve("altering", ["big"])[1]]
        self.write({"big": self.data[::-1]}, "altering")
        self.assertEqual(self.fetch(*peers), 2 * len(self.data))

    def test_a_file_that_has_changed_on_the_host_is_named(self):
        self.write({"same": self.data[::-1]})
        self.assertRaisesRegex(_link.Unusable, "cannot receive big: its hash is wrong", self.fetch)


class CommandTest(JoinCase):
    def host(self, *arguments):
        self.write({"t.py": WAITING + "# \x1b[2J\n", "saved/old": "x", "big": bytes(100_000), ".env": "secret"})
        host = self.start("host", "run", *LOOPBACK, "--out", "out", "t.py", *arguments)
        host.wait_for("member runs")
        return host

    def test_a_script_runs_only_after_a_yes_and_its_files_return(self):
        host = self.host("--lr", "\x1b[31m")
        ticket = host.ticket()
        refusing = self.start("a", "join", ticket, answer="v\nn\n")
        refusing.expect(1, "python t.py --lr '\\x1b[31m'", "| # \\x1b[2J", "nothing was run")
        self.assertNotRegex(refusing.log(), r"\x1b| \.env")
        self.start("a", "join", ticket).expect(2, "add --yes", "all are cached")
        self.start("a", "join", "--max-size", "1K", answer=ticket).expect(2, "--max-size is 1.0 KiB")
        self.assertEqual(list(self.root.glob("a/**/t.py")), [])
        self.write({"torch/__init__.py": MOCK_TORCH, "torch/version.py": "cuda = '12'"}, "mock")
        mocked = {"GRADWIRE_TICKET": ticket, "CUDA_VISIBLE_DEVICES": "3,5",
                  "PYTHONPATH": f"{self.root}/mock:{os.environ['PYTHONPATH']}"}
        self.start("a", "join", answer="yes\n", environment=mocked).expect(0, "2 members on 2 x Mock")
        saved = {path.name: path.read_text() for path in self.root.glob("host/out/from-*/saved/*")}
        self.assertEqual(saved, {"by3": "--lr \x1b[31m", "by5": "--lr \x1b[31m"})
        self.write({"end": ""})
        host.expect(0)
        self.start("b", "join", "--wait", 0, ticket).expect(3, "no answer from", "The run has finished", "firewall")
        self.start("host", "join", ticket).expect(0, "has finished")
        (self.root / "host/end").unlink()
        port = Ticket.parse(ticket).addresses[0].port
        self.start("host", "run", "--listen", f"127.0.0.1:{port}", "t.py").ticket()
        self.start("b", "join", ticket).expect(3, "now has a different run")

    def test_ctrl_c_on_the_host_stops_all_and_keeps_the_ticket(self):
        host = self.host("stay")
        joiner = self.start("a", "join", "--yes", host.ticket())
        joiner.wait_for("member runs")
        host.process.send_signal(signal.SIGINT)
        host.expect(4, "same command")
        joiner.expect(4, "the host has stopped the run")
        self.check_no_strays()
        self.assertEqual((self.root / "host/out/.gradwire").stat().st_mode & 0o077, 0)
        self.assertEqual(self.host("stay").ticket(), host.ticket())

    def test_a_folder_over_the_limit_is_refused(self):
        self.write({"t.py": "", "data/x": bytes(3000)})
        self.start("host", "run", *LOOPBACK, "--max-size", "2K", "t.py").expect(2, "limit is 2.0 KiB", "data (2.9 KiB)")

    def test_a_finetune_job_gets_its_result_from_a_different_machine(self):
        """A sitecustomize module stands in for the members."""
        member = ("import os, pathlib, sys\n"
                  "if sys.orig_argv[1:4] == ['-P', '-m', 'gradwire.finetune._member']:\n"
                  "    job = pathlib.Path(sys.orig_argv[4])\n"
                  "    if os.environ['GRADWIRE_IS_HOST'] == '0':\n"
                  "        (job / 'result/r.json').write_text((job / 'files/d.txt').read_text())\n"
                  "    os._exit(0)\n")
        self.write({"sitecustomize.py": member, "d.txt": "data"}, "mock")
        args = argparse.Namespace(listen="127.0.0.1:0", address=[], nodes=2)
        own = {"PYTHONPATH": f"{self.root}/mock:{os.environ['PYTHONPATH']}", "GRADWIRE_CACHE": f"{self.root}/cache"}
        with (mock.patch.dict(os.environ, own), contextlib.redirect_stderr(io.StringIO()),
              contextlib.redirect_stdout(io.StringIO()), Host(args, "finetune", self.root / "out") as host):
            joiner = self.start("a", "join", host.ticket.word())
            wait_until(host._roster.joiners, joiner.log)
            self.assertEqual(host.wait_for_machines(2)[1].name, _machine.this_machine().name)
            self.assertEqual(host.run(Job({}, {"d.txt": self.root / "mock/d.txt"})), 0)
        joiner.expect(0)
        self.assertEqual((self.root / "out/r.json").read_text(), "data")


if __name__ == "__main__":
    unittest.main()
