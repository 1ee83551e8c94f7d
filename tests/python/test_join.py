# SPDX-License-Identifier: MIT
"""Tickets, files and the commands `run` and `join`, on loopback. The scripts need no PyTorch."""
import contextlib
import io
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from gradwire import InputError, PeerError
from gradwire._hosting.joiner import _packages
from gradwire._hosting.files import _fetch, _manifest
from gradwire._script_job import _folder
from gradwire._hosting._events import Activity
from gradwire._hosting.joiner._connection import serve_peer
from gradwire._hosting.joiner._download import Download
from gradwire._hosting.joiner._route import Route
from gradwire._hosting.joiner._slot import Slot
from gradwire._hosting._kind import Offer
from gradwire.finetune.job._directory import check_model
from gradwire._script_job._kind import SCRIPT
from gradwire._hosting.host import _state_machine
from gradwire._hosting.net import _link
from gradwire._hosting.local import _machine
from gradwire._hosting.host._names import MachineNames
from gradwire._hosting.host._roster import Joiner, Roster
from gradwire.finetune.job._shared_validation import share_through_host
from gradwire._hosting.net._ticket import Address, Ticket
from gradwire._hosting._kind import Job
from gradwire._hosting.host._host import Host
from gradwire._hosting.host._options import HostOptions
from gradwire.finetune.job._kind import FINETUNE
from gradwire.finetune._pieces import Figure
from gradwire.finetune._settings import Settings
from join_case import LIMIT_S, LISTEN, LOOPBACK, JoinCase, wait_until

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
# As a sitecustomize module, it stands in for the members of both kinds of job. A joiner's saves its SAVED variable.
SAVING = """
import os, pathlib, sys, time
if "GRADWIRE_IS_HOST" in os.environ:
    root = pathlib.Path(os.environ["TEST_ROOT"])
    is_main = ("SAVED" in os.environ) != ("HOST_IS_MAIN" in os.environ)
    if os.environ["GRADWIRE_IS_HOST"] == "1":
        with (root / "starts").open("a") as starts:
            starts.write("x")
        while not (root / "saved").exists():
            time.sleep(0.05)
    pathlib.Path(os.environ["GRADWIRE_FINISHED_FILE"]).write_text("main" if is_main else "other")
    if os.environ["GRADWIRE_IS_HOST"] == "1":
        os._exit(0)
    folder = pathlib.Path("." if "t.py" in sys.orig_argv else "result")
    for name in ("adapter/adapter_config.json", "notes.txt", ".hidden/x", "../out", "finished-step-1.pt")[
            :5 if "t.py" in sys.orig_argv else 2]:
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(os.environ["SAVED"])
    (root / "saved").touch()
    os._exit(int(os.environ["SAVED"] == "fails"))
"""
# As a sitecustomize module, it stands in for a member that prints what it was given.
NAMING = """
import os
if "GRADWIRE_IS_HOST" in os.environ:
    text = "member {GRADWIRE_LOCAL_MEMBER} has GPU {CUDA_VISIBLE_DEVICES} and {GRADWIRE_MEMORY}"
    print(text.format_map(os.environ), flush=True)
    os._exit(0)
"""
# Imported by the program that lists the GPUs, it answers in that program's place.
MOCK_TORCH = """
import json, sys
gpus = [{"device": ["cuda", "Mock", gib << 30, True]} for gib in (2, 8)]
print(json.dumps({"kind": "cuda", "gpus": gpus, "warning": ""}))
sys.exit()
"""


class TicketTest(unittest.TestCase):
    TICKET = Ticket(bytes(range(32)), "0123456789abcdef",
                    [Address("10.0.0.2", 7171), Address("fd00::1", 7171), Address("a.example", 9)])

    def test_it_survives_line_breaks_and_its_command(self):
        word = self.TICKET.word()
        self.assertRegex(word, r"^gw1[a-z2-7]+$")
        self.assertEqual(Ticket.parse(f"gradwire join {word[:50]}\n {word[50:].upper()}\n"), self.TICKET)

    def test_join_says_where_a_coordinators_ticket_belongs(self):
        word = self.TICKET._replace(run="0" * 16).word()
        done = subprocess.run([sys.executable, "-m", "gradwire", "join", word], capture_output=True, text=True)
        self.assertEqual(done.returncode, 2)
        self.assertIn("gradwire-node --join", done.stderr)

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
                check_model(files)

    def test_packages_that_do_not_fit_are_named_with_a_command(self):
        own = {"torch": "2.9.1", "transformers": "5.4.0"}.get
        welcome = {"version": "0.0.1", "packages": {"torch": "2.13.0+cu128", "transformers": "5.3.0", "peft": "0.18.0"}}
        with (mock.patch.object(_packages, "installed_version", own), contextlib.redirect_stderr(io.StringIO()) as log,
              self.assertRaisesRegex(InputError, "(?s)Gradwire 0.0.1.*install .*torch==2.13.0 peft==0.18.0")):
            _packages.check_packages(welcome, SCRIPT)
        self.assertIn("transformers 5.4.0", log.getvalue())

    def test_a_host_cannot_advise_an_unknown_package(self):
        with self.assertRaisesRegex(InputError, "invalid list") as caught:
            _packages.check_packages({"version": "0.0.1", "packages": {"unknown-pkg": "1.0"}}, SCRIPT)
        self.assertNotIn("unknown-pkg", str(caught.exception))

    def test_machines_of_the_same_name_keep_different_names(self):
        stored = {}
        names = [MachineNames(stored, stored.update).name_of(instance, "pc") for instance in "abba"]
        self.assertEqual(names, ["pc", "pc-2", "pc-2", "pc"])

    def test_the_size_limit_covers_all_versions_of_a_job(self):
        download = Download(None, None, 100, None)
        with mock.patch.object(download.files, "obtain", side_effect=EOFError):
            for digest, error in (("a", EOFError), ("a", EOFError), ("b", InputError)):
                self.assertRaises(error, download.fetch, {"f": _manifest.Entry(digest * 64, 60)}, "", has_model=False)

    def test_a_worktree_has_the_excludes_of_its_repository(self):
        self.write({"a": "", "secret": "", ".git": "gitdir: ../git/worktrees/w\n"})
        self.write({"worktrees/w/commondir": "../..\n", "info/exclude": "secret\n"}, "git")
        self.assertEqual(list(_folder.select(self.root / "host", _folder.Choices()).files), ["a"])

    def test_a_tunnel_is_neither_a_source_of_files_nor_this_machine(self):
        joiners = {(host, is_tcp): Joiner(None, mock.Mock(is_tcp=is_tcp), "", Address(host, 9), Activity.WORKING)
                   for host in ("127.0.0.1", "192.0.2.1") for is_tcp in (False, True)}
        here, remote = ("127.0.0.1", False), ("192.0.2.1", False)
        for place, taker in joiners.items():
            sources = [source for source, joiner in joiners.items() if joiner.can_serve(taker)]
            self.assertEqual(sources, [here, remote] if place == here else [remote])

    def test_only_valid_addresses_from_the_host_are_stored(self):
        slot, route = Slot(self.root), Route(TicketTest.TICKET, self.root, is_fixed=False)
        instance, stored = (self.root / "instance").read_text(), self.root / "announced"

        def announce(instance, addresses):
            message = {"type": "moved", "instance": instance, "addresses": addresses}
            serve_peer(mock.Mock(receive=lambda *_: message), slot, route)

        announce("of a different joiner", ["192.0.2.1:9"])
        for addresses in (["a b:9"], [":9"], ["192.0.2.1"], ["192.0.2.1:9"] * 9):
            self.assertRaisesRegex(InputError, "address", announce, instance, addresses)
        self.assertFalse(stored.exists())
        announce(instance, ["192.0.2.1:9"])
        self.assertEqual(stored.read_text(), "192.0.2.1:9")

    def test_links_stay_inside_the_folder(self):
        self.write({"a.py": "", "d/b": "", ".env": "", "out/c": "", "env/pyvenv.cfg": "", "../secret": ""})
        folder = self.root / "host"
        for link, target in (("in", "a.py"), ("dir", "d"), ("leaves", "../secret"), ("hidden", ".env"), ("up", ".."),
                             ("broken", "../none")):
            (folder / link).symlink_to(target)
        files, left_out, *_ = _folder.select(folder, _folder.Choices(outputs=[folder / "out"]))
        skipped = [name for name, reason in left_out.items() if reason is _folder.Reason.LINK]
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
        for search in (os.environ["PATH"], str(self.root / "without-git")):
            with mock.patch.dict(os.environ, PATH=search, HOME=str(self.root), XDG_CONFIG_HOME=str(self.root)):
                self.assertEqual(set(_folder.select(self.root / "host", _folder.Choices()).files),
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

    def test_a_rate_counts_bytes_that_are_not_written_yet(self):
        link = self.host()
        link.ask(self.digest, _link.Range(0, 100_000))
        wait_until(lambda: link.arrived_bytes() >= 100_000)
        with _fetch.Fetch({"big": self.manifest["big"]}, self.cache) as fetch:
            self.assertGreater(fetch._rate(lambda: link, -1), 0)
        self.assertEqual(fetch.received, {})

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
        self.assertEqual([os.listdir(path) for path in self.root.glob("a/.cache/**/offered")], [[]])
        self.start("a", "join", "--max-size", "1K", answer=ticket).expect(2, "--max-size is 1.0 KiB")
        self.assertEqual(list(self.root.glob("a/**/t.py")), [])
        self.write({"torch/__init__.py": MOCK_TORCH, "torch/version.py": "cuda = '12'"}, "mock")
        mocked = {"GRADWIRE_TICKET": ticket, "CUDA_VISIBLE_DEVICES": "3,5",
                  "PYTHONPATH": f"{self.root}/mock:{os.environ['PYTHONPATH']}"}
        self.start("a", "join", answer="yes\n", environment=mocked).expect(0, "on Mock (device 0), Mock (device 1)")
        saved = {path.name: path.read_text() for path in self.root.glob("host/out/from-*/saved/*")}
        self.assertEqual(saved, {"by3": "--lr \x1b[31m", "by5": "--lr \x1b[31m"})
        self.write({"end": ""})
        host.expect(0, "cannot take part. It says:\n  | nothing was run\n", "--max-size is 1.0 KiB")
        self.start("b", "join", "--wait", 0, ticket).expect(3, "no answer from", "If the run has finished", "over TCP")
        self.start("host", "join", ticket).expect(0, "has finished")
        (self.root / "host/end").unlink()
        port = Ticket.parse(ticket).addresses[0].port
        self.start("host", "run", "--listen", LISTEN.replace(":0", f":{port}"), "t.py").ticket()
        self.start("b", "join", ticket).expect(3, "now has a different run")

    def test_ctrl_c_on_the_host_stops_all_and_keeps_the_ticket(self):
        host = self.host("stay")
        joiner = self.start("a", "join", "--yes", "--tcp", host.ticket())
        joiner.wait_for("member runs")
        joiner.wait_for("over TCP\n")
        host.process.send_signal(signal.SIGINT)
        host.expect(4, "same command")
        joiner.expect(4, "the host has stopped the run")
        self.check_no_strays()
        self.assertEqual((self.root / "host/out/.gradwire").stat().st_mode & 0o077, 0)
        self.assertEqual(self.host("stay").ticket(), host.ticket())

    def test_a_device_that_cannot_help_gets_no_member(self):
        self.write({"torch/__init__.py": MOCK_TORCH, "torch/version.py": "cuda = '12'", "sitecustomize.py": NAMING},
                   "mock")
        mocked = {"CUDA_VISIBLE_DEVICES": "3,5", "PYTHONPATH": f"{self.root}/mock:{os.environ['PYTHONPATH']}"}
        args = HostOptions(listen=LISTEN)
        with (contextlib.redirect_stderr(io.StringIO()) as host_log, contextlib.redirect_stdout(io.StringIO()),
              Host(args, FINETUNE, self.root / "out") as host):
            host._roster.offer = Offer(Settings(8, 8, 1, 0.01, 8, least_memory={"gpu": 4 << 30})._asdict(), {})
            joiner = self.start("a", "join", "--memory", "9.5G", host.ticket.word(), environment=mocked)
            joiner.wait_for(r"(?s)1 member on Mock \(device 1\).*member 0 has GPU 5 and 9.5G")
        for log in (joiner.log(), host_log.getvalue()):
            self.assertRegex(log, r"Mock \(device 0\) of \S+ cannot help")

    def test_a_machine_that_cannot_help_stops_receiving_the_model(self):
        def serve_nothing(*_):
            least = dict.fromkeys(("cpu", "bfloat16 cpu"), 4 << 30)
            host._roster.offer = Offer(Settings(8, 8, 1, 0.01, 8, least_memory=least)._asdict(), {})
            wait_until(lambda: not host._roster.joiners())

        self.write({"weights": bytes(1000)})
        args = HostOptions(listen=LISTEN)
        with (contextlib.redirect_stderr(io.StringIO()), contextlib.redirect_stdout(io.StringIO()),
              mock.patch.object(_link.Link, "serve", serve_nothing), Host(args, FINETUNE, self.root / "out") as host):
            host.offer_model({"model/model.safetensors": self.root / "host/weights"})
            joiner = self.start("a", "join", "--memory", "1M", host.ticket.word(),
                                environment={"CUDA_VISIBLE_DEVICES": ""})
            joiner.expect(2, "receiving 1000 B", "cannot help")

    def test_shipped_weights_that_the_script_replaces_are_named(self):
        self.write({"t.py": "open('best.pt', 'w')", "best.pt": "old", "base.pt": "same"})
        host = self.start("host", "run", *LOOPBACK, "--include", "*.pt", "t.py")
        host.expect(0, f"only on the main member: {self.root}/host/best.pt\n")

    def test_a_folder_over_the_limit_is_refused(self):
        self.write({"t.py": "", "data/x": bytes(3000)})
        self.start("host", "run", *LOOPBACK, "--max-size", "2K", "t.py").expect(2, "limit is 2.0 KiB", "data (2.9 KiB)")


class ValidationTest(JoinCase):
    FIGURES = [Figure(index / 3, [index]) for index in range(4)]

    def setUp(self):
        super().setUp()
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.pool, self.hosting = self.enterContext(ThreadPoolExecutor()), self.enterContext(contextlib.ExitStack())
        args = HostOptions(listen=LISTEN)
        host = self.hosting.enter_context(Host(args, FINETUNE, self.root / "out"))
        self.enterContext(mock.patch.dict(os.environ, GRADWIRE_JOIN=str(host.ticket.addresses[0]),
                                          GRADWIRE_KEY_FILE=str(self.root / "out/.gradwire/key")))

    def member(self, work=lambda *_: None, name="5 after"):
        """Returns the pieces that it has completed."""
        def compute(index, check_needed):
            work(index, check_needed)
            completed.append(index)
            return self.FIGURES[index]

        completed = []
        self.assertEqual(share_through_host(name, 4, compute), self.FIGURES)
        return completed

    def test_a_slow_member_is_overtaken_and_abandons_its_piece(self):
        def slow_after_one(index, check_needed):
            if index:
                is_busy.set()
                wait_until(check_needed)

        is_busy = threading.Event()
        slow = self.pool.submit(self.member, slow_after_one)
        self.assertTrue(is_busy.wait(LIMIT_S))
        self.assertEqual((self.member(), slow.result()), ([2, 3, 1], [0]))
        self.assertEqual((self.member(), self.member(name="6 after")), ([], [0, 1, 2, 3]))

    def test_only_the_unfinished_piece_of_a_failed_member_is_repeated(self):
        self.assertRaises(EOFError, self.member, mock.Mock(side_effect=[None, EOFError]))
        self.assertCountEqual(self.member(), [1, 2, 3])

    def test_a_member_that_loses_the_host_computes_the_rest(self):
        completed = self.member(lambda index, _: index == 2 and self.hosting.close())
        self.assertEqual(completed, [0, 1, 2, 2, 3])
        self.assertIn("validation alone", self.log.getvalue())


class ResultTest(JoinCase):
    def setUp(self):
        super().setUp()
        self.write({"sitecustomize.py": SAVING, "t.py": ""}, "mock")
        self.out, self.name = self.root / "out", _machine.this_machine().name
        own = {"PYTHONPATH": f"{self.root}/mock:{os.environ['PYTHONPATH']}", "GRADWIRE_CACHE": f"{self.root}/cache",
               "TEST_ROOT": str(self.root)}
        for context in (mock.patch.dict(os.environ, own), mock.patch.object(_state_machine, "RESULT_S", 0),
                        contextlib.redirect_stderr(io.StringIO()), contextlib.redirect_stdout(io.StringIO())):
            self.enterContext(context)

    def attempt(self, kind, saved):
        settings = {"script": "t.py", "arguments": []} if kind == "run" else Settings(8, 8, 1, 0.01, 8)._asdict()
        job = Job(settings, {"t.py" if kind == "run" else "d.txt": self.root / "mock/t.py"})
        (self.root / "saved").unlink(missing_ok=True)
        with Host(HostOptions(listen=LISTEN, nodes=2), SCRIPT if kind == "run" else FINETUNE, self.out) as host:
            self.joiner = self.start("a", "join", "--yes", host.ticket.word(), environment={"SAVED": saved})
            wait_until(host._roster.events.qsize, self.joiner.log)
            self.assertEqual(host.wait_for_machines(2)[1].name, self.name)
            return host.run(job)

    def fail_to_store(self, kind, directory):
        self.write({"kept": ""}, "outside")
        self.write({"notes.txt": "own"}, "out")
        (self.out / directory).symlink_to(self.root / "outside")
        self.assertRaisesRegex(PeerError, f"no result has arrived from {self.name};", self.attempt, kind, "first")
        self.joiner.expect(3, "symbolic link", "stays in")
        self.assertNotIn("has stored", self.joiner.log())
        self.assertEqual(os.listdir(self.root / "outside"), ["kept"])
        (self.out / directory).unlink()

    def deliver_again(self, kind, directory):
        with mock.patch.object(_state_machine, "RESULT_S", 60):
            self.assertEqual(self.attempt(kind, "second"), 0)
        self.joiner.expect(0)
        self.assertEqual((self.out / directory / "adapter/adapter_config.json").read_text(), "first")
        self.assertEqual((self.out / "notes.txt").read_text(), "own")
        self.assertEqual((self.root / "starts").read_text(), "x")

    def test_a_script_s_files_are_awaited_and_only_those_sent_are_deleted(self):
        self.fail_to_store("run", f"from-{self.name}")
        self.deliver_again("run", f"from-{self.name}")
        job = next(self.root.glob("a/.cache/**/job"))
        self.joiner.expect(0, f"stays in {job}", ".hidden/x", "the host has stored 3 files")
        self.assertEqual({str(path.relative_to(job)) for path in job.rglob("*") if path.is_file()},
                         {"out", "files/.hidden/x"})

    def test_a_finetune_result_is_awaited_without_training_again(self):
        self.fail_to_store("finetune", "adapter")
        self.deliver_again("finetune", "")
        self.assertEqual(list(self.root.glob("a/.cache/**/job")), [])

    def test_a_joiner_delivers_before_it_trains_again(self):
        self.fail_to_store("finetune", "adapter")
        record = self.out / ".gradwire/run.json"
        record.write_text(record.read_text().replace('"phase": "collecting"', '"phase": "training"'))
        self.deliver_again("finetune", "")

    def test_the_hosts_own_result_outlasts_a_failure_elsewhere(self):
        with mock.patch.dict(os.environ, HOST_IS_MAIN="1"):
            self.assertEqual(self.attempt("run", "fails"), 0)
        self.assertIn(f"warning: the script failed on {self.name}", sys.stderr.getvalue())
        self.joiner.expect(1, "stays in")

    def test_the_hosts_own_result_outlasts_a_machine_that_is_cut_off(self):
        def cut_off(roster, _link, _instance):
            roster._admit = mock.Mock()  # so that it cannot return
            roster.joiners()[0].link.close()

        with mock.patch.dict(os.environ, HOST_IS_MAIN="1"), mock.patch.object(Roster, "_take_result", cut_off):
            self.assertEqual(self.attempt("run", "first"), 0)
        self.assertIn(f"warning: no connection to {self.name}", sys.stderr.getvalue())
        self.joiner.process.send_signal(signal.SIGTERM)
        self.joiner.wait_for("has not received stays in")
        self.assertEqual(next(self.root.glob("a/.cache/**/notes.txt")).read_text(), "first")

    def test_files_that_the_host_cannot_store_are_not_given_up(self):
        with mock.patch.dict(os.environ, HOST_IS_MAIN="1"):
            self.fail_to_store("run", f"from-{self.name}")
        with Host(HostOptions(listen=LISTEN, nodes=1), SCRIPT, self.out) as host:
            job = Job(host.earlier_settings, {})
            self.assertRaisesRegex(PeerError, "no result has arrived", host.run, job)

    def test_a_member_that_fails_at_the_end_fails_the_host(self):
        self.assertRaisesRegex(PeerError, f"no result has arrived from {self.name};", self.attempt, "run", "fails")
        self.joiner.expect(1, "stays in")
        self.assertEqual(self.attempt("run", "second"), 0)
        self.assertEqual((self.out / f"from-{self.name}/notes.txt").read_text(), "second")


if __name__ == "__main__":
    unittest.main()
