# SPDX-License-Identifier: MIT
"""The coordinator's commands through `gradwire`: on this machine, in a pool, and in the pool's queue."""

import contextlib
import errno
import io
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import unittest
from pathlib import Path
from unittest import mock

import numpy as np
from builtin_case import CONFIG, MATMUL, NEAREST, BuiltinCase
from gradwire import Cluster, InputError, cli
from gradwire._builtin_job._kind import BuiltinKind
from gradwire._hosting.host import _pool, _roster
from gradwire._hosting.host._host import Host
from gradwire._hosting.host._options import HostOptions
from gradwire._hosting.joiner import _stay
from gradwire._hosting.local._machine import own_version
from gradwire._hosting.net._dialling import NotReached
from gradwire._hosting.net._ticket import Address, Ticket
from gradwire._native import program
from gradwire.cli import _coordinator, _pool_job
from gradwire.rdt import Unreachable
from join_case import LIMIT_S, LISTEN, LOOPBACK, wait_until

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

POOL = ("--pool", "lab", *LOOPBACK, "--threads", 1)
PATIENT = ("--wait", LIMIT_S)
WAITS = "waiting for the pool's next run"
# As a sitecustomize, this makes a machine lack PyTorch.
WITHOUT_TORCH = """
import importlib.metadata, sys
sys.modules["torch"] = None
version = importlib.metadata.version
importlib.metadata.version = lambda name: version("no-such-package" if name == "torch" else name)
"""


def help_of(*words):
    with contextlib.redirect_stdout(io.StringIO()) as printed, contextlib.suppress(SystemExit):
        cli.main([*words, "--help"])
    return printed.getvalue()


class PoolCase(BuiltinCase):
    def site(self, name, files):
        """Returns an environment in which Python finds these files first."""
        self.write(files, name)
        return {"PYTHONPATH": os.pathsep.join([str(self.root / name), *sys.path])}

    def stay(self, ticket, *options):
        environment = self.site("no-torch", {"sitecustomize.py": WITHOUT_TORCH})
        return self.start("a", "join", "--stay", "--threads", 1, *options, ticket, environment=environment)

    def queued(self, *words):
        command = self.start("host", *words)
        command.wait_for("waiting for its turn")
        return command


class LocalTest(PoolCase):
    def test_jobs_need_no_cluster_option_port_or_pytorch(self):
        environment = self.site("no-torch", {"sitecustomize.py": WITHOUT_TORCH})
        self.start("host", *MATMUL, environment=environment).expect(0, "in this process")
        self.check_product()
        service = self.start("host", "serve", "--out", "service", environment=environment)
        service.wait_for("ready nodes=0")
        targets = ""
        for path in Path(f"/proc/{service.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # The service has closed it since.
                targets += os.readlink(path)
        sockets = set(re.findall(r"socket:\[(\d+)\]", targets))
        tables = [path.read_text() for path in Path("/proc/net").glob("[tu][cd]p*")]
        self.assertTrue(sockets)
        self.assertFalse(sockets & {line.split()[9] for table in tables for line in table.splitlines()})
        self.start("host", "stop", "service").expect(0)
        service.expect(0)

    def test_the_help_has_every_command_of_the_coordinator(self):
        text = subprocess.check_output([program("coordinator"), "--help"], text=True)
        names = re.findall(r"(?m)^  ([a-z]+) ", text.partition("Commands:")[2].partition("\n\n")[0])
        self.assertIn("keygen", names)
        for name in names:
            self.assertRegex(help_of(), rf"(?m)^ +{name} ")
            self.assertRegex(help_of(name), f"^[Uu]sage: gradwire {name} ")
        self.assertRegex(help_of("nearest"), "(?s)--top K.*--pool NAME.*--nodes N")
        self.assertNotRegex(help_of("nearest"), "--dtype|--port-fd")

    def test_bad_options_are_refused_before_the_queue(self):
        self.enterContext(mock.patch.object(_pool_job, "run_in_pool"))
        for options, message in (
            ("-o c --pool a/b", "not a pool's name"),
            ("-o c --new-ticket", "need --pool"),
            ("-o c --pool lab --standalone 2", "cannot be used together"),
            ("-o c --pool lab --typo", "--typo: unknown option"),
            ("-o c --pool lab --nodes 65", "at most 64"),
            ("--pool lab -o", "needs -o"),
        ):
            self.assertRaisesRegex(InputError, message, _pool_job.main, "gradwire", f"matmul a b {options}".split())

    def test_one_rank_warns_of_duplicate_jobs(self):
        def printed_by(rank, *words):
            variables = {"SLURM_PROCID": str(rank), "SLURM_STEP_NUM_TASKS": "3"}
            with mock.patch.dict(os.environ, variables), contextlib.redirect_stderr(io.StringIO()) as printed:
                cli.main(words)
            return printed.getvalue()

        self.enterContext(mock.patch.object(_coordinator, "become_coordinator"))
        for job in ("train", "matmul", "nearest", "serve"):
            self.assertEqual(sum(f"`gradwire launch {job}`" in printed_by(rank, job) for rank in range(3)), 1)
        self.assertIn("srun", json.loads(printed_by(1, "serve", "--json"))["note"])
        self.assertEqual(printed_by(1, "launch", "serve"), "")

    def test_a_training_says_that_it_ignores_the_configured_nodes(self):
        self.write({"three.json": json.dumps({**CONFIG, "cluster": {"nodes": 3}})})
        self.start("host", "train", "three.json").expect(0, "cluster.nodes is 3, but this run uses only this machine")

    def test_a_pool_needs_a_home_directory(self):
        homeless = "import os, pwd; os.environ.pop('HOME', None); pwd.getpwuid = {}.__getitem__"
        environment = self.site("homeless", {"sitecustomize.py": homeless})
        self.start("host", *MATMUL, *POOL, environment=environment).expect(2, "set HOME or XDG_STATE_HOME")
        self.assertFalse((self.home / "~").exists())
        self.enterContext(contextlib.chdir(self.home))
        with mock.patch.dict(os.environ, clear=True), mock.patch("pwd.getpwuid", side_effect=KeyError):
            self.assertEqual(_pool.ports_of_pools(), set())


class QueueTest(PoolCase):
    def test_a_job_reads_standard_input(self):
        config = json.dumps(CONFIG).replace("train.npz", str(self.home / "train.npz"))
        self.start("host", "train", "/dev/stdin", *POOL, answer=config).expect(0, "epoch 2/2")

    def test_jobs_take_turns_on_a_machine_that_stays(self):
        service = self.start("host", "serve", *POOL, "--nodes", 2, *PATIENT)
        joiner = self.stay(service.ticket())
        service.wait_for("ready nodes=2")
        product = self.queued(*MATMUL, *POOL, "--nodes", 2, *PATIENT)
        cancelled = self.queued(*NEAREST, *POOL)
        self.assertRegex(cancelled.log(), rf"`gradwire serve .*\(process {service.process.pid}\) and 1 waiting job")

        status = self.start("host", "status", "--json")
        status.expect(0)
        jobs = [(job["command"], job["phase"], job["jobs_ahead"]) for job in map(json.loads, status.log().splitlines())]
        self.assertEqual(jobs, [("serve", "running", 0), ("matmul", "queued", 1), ("nearest", "queued", 2)])
        self.start("host", "stop", "best.npz").expect(0)
        cancelled.expect(4)
        service.process.terminate()
        service.expect(0)
        product.expect(0, "2/2 nodes joined")
        self.assertIn("`join --stay`", product.log())
        self.check_product()
        self.assertEqual(list(self.home.glob("best.npz*")), [])
        self.assertEqual(list(self.home.glob(".local/**/queue/[0-9]*")), [])
        self.assertIsNone(joiner.process.poll())

    def test_only_a_long_wait_behind_a_tunnel_has_pauses(self):
        def pause_after(waited_s, tcp_errno):
            error, ticket = Unreachable(), Ticket.fresh([Address("127.0.0.1", 1)])
            error.udp_errno, error.tcp_errno = errno.ECONNREFUSED, tcp_errno
            answers = [NotReached(ticket, {ticket.addresses[0]: error}), {"attempt": "new"}]
            with (
                mock.patch.object(_stay, "present_run", side_effect=answers),
                mock.patch.object(_stay, "time") as clock,
            ):
                clock.monotonic.side_effect = lambda: waited_s * _stay.present_run.call_count
                _stay._next_attempt(ticket, "old", mock.Mock(), mock.Mock())
            return clock.sleep.call_args.args[0]

        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.assertEqual(pause_after(2, errno.ECONNRESET), 0)
        self.assertEqual(pause_after(3600, errno.ECONNREFUSED), 0)
        self.assertEqual(pause_after(3600, errno.ECONNRESET), 5)

    def test_neither_a_bad_description_nor_a_bug_ends_a_machine_that_stays(self):
        self.enterContext(mock.patch.dict(os.environ, GRADWIRE_CACHE=str(self.root / "cache")))
        answers = [InputError("invalid"), *({"attempt": run, "run": run, "version": "1"} for run in "12")]
        join_run = mock.Mock(side_effect=[KeyError("settings"), KeyboardInterrupt])
        with mock.patch.object(_stay, "present_run", side_effect=answers), contextlib.redirect_stderr(io.StringIO()):
            self.assertRaises(KeyboardInterrupt, _stay.stay, Ticket.fresh([]), join_run)
        self.assertEqual(join_run.call_count, 2)


class FaultTest(PoolCase):
    def test_jobs_alone_and_the_commands_of_the_guide(self):
        np.save(self.home / "rows.npy", np.load(self.home / "a.npy"))
        np.save(self.home / "b.npy", np.load(self.home / "b.npy").T)
        self.start("host", "train", "run.json").expect(0)
        self.start("host", "matmul", "a.npy", "b.npy", "-o", "c.npy").expect(0)
        (self.home / "c.npy").unlink()
        search = manual.command("join#pools", "gradwire nearest")
        first = self.start("host", *search[1:], *LOOPBACK)
        first.expect(0)
        self.start("a", *manual.command("join#pools", "gradwire join", {r"gw1\S+": first.ticket()})[1:])
        self.start("host", *manual.command("join#pools", "gradwire matmul")[1:], "--nodes", 2, *PATIENT).expect(0)
        self.check_product()

    def test_join_passes_idle_priority_to_its_node(self):
        service = self.start("host", "serve", *POOL)
        self.stay(service.ticket(), "--idle")

        def has_idle_thread():
            with contextlib.suppress(OSError):  # A process has just ended.
                threads = [thread for process in self.processes("a") for thread in os.listdir(f"/proc/{process}/task")]
                return os.SCHED_IDLE in [os.sched_getscheduler(int(thread)) for thread in threads]

        wait_until(has_idle_thread, service.log)

    def test_join_passes_its_rate_limit_to_its_node(self):
        service = self.start("host", "serve", *POOL, "--nodes", 2, *PATIENT)
        self.start("a", "join", "--rate-limit", "20", service.ticket()).expect(2, "--rate-limit: expected 64kbit")
        self.stay(service.ticket(), "--rate-limit", "20mbit")
        service.wait_for("ready nodes=2")
        maps = []
        for process in self.processes("a"):
            with contextlib.suppress(OSError):  # The process has just ended.
                if os.path.samefile(f"/proc/{process}/exe", program("node")):
                    maps.append(Path(f"/proc/{process}/maps").read_text())
        self.assertIn("gradwire-rate-limit", "".join(maps))

    def test_killed_jobs_give_up_their_turns(self):
        self.write({"t.py": "import os; print('found', os.path.exists('c.npy'))"})
        service = self.start("host", "serve", *POOL, "--nodes", 2, *PATIENT)
        self.stay(service.ticket())
        service.wait_for("ready nodes=2")
        killed = self.queued(*NEAREST, *POOL)
        product = self.queued(*MATMUL, *POOL, "--nodes", 2, *PATIENT)
        script = self.queued("run", "--pool", "lab", "t.py")
        killed.kill()
        service.kill()
        product.expect(0)
        self.check_product()
        script.expect(0, "found True")
        self.check_no_strays("host")
        self.assertEqual(list(self.home.glob(".local/**/key")), [])

    def test_a_machine_outlasts_other_versions_keys_bad_data_and_pytorch_jobs(self):
        self.enterContext(mock.patch.dict(os.environ, XDG_STATE_HOME=str(self.home / ".local/state")))
        printed = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        kind = BuiltinKind()
        kind.name = "future"
        options = HostOptions(listen=LISTEN, pool="lab")
        with mock.patch.object(_roster, "own_version", return_value="99.0"):
            with Host(options, kind, self.root / "first") as host:
                joiner = self.stay(Ticket.parse(printed.getvalue()).word(), "--yes")
                joiner.wait_for(f"gradwire is {own_version()} here, and 99.0 on the host")
            with mock.patch.object(_roster, "PROTOCOL", 99), Host(options, kind, self.root / "second"):
                joiner.wait_for(f"it has Gradwire 99.0.*instead of {own_version()}")
        with Host(HostOptions(listen=str(host.address)), kind, self.root / "other-key"):
            joiner.wait_for("the host refuses this ticket")

        self.start("host", "matmul", "a.npy", "b.npy", "-o", "c.npy", *POOL).expect(2)
        self.write({"t.py": "from gradwire.torch import Elastic"})
        with_torch = self.site("torch", {"torch-2.13.0.dist-info/METADATA": "Name: torch\nVersion: 2.13.0\n"})
        script = self.start("host", "run", "--pool", "lab", "--nodes", 2, "t.py", environment=with_torch)
        joiner.wait_for("skips this run.*torch is not installed here")
        script.wait_for("torch is not installed")
        script.process.terminate()
        self.start("host", *NEAREST, *POOL, "--nodes", 2, *PATIENT).expect(0)
        self.check_neighbours()

    def test_a_stopped_training_resumes_with_the_command_that_it_prints(self):
        endless = ("--set", "train.epochs=1000000", "--set", f"cluster.wait_s={LIMIT_S}", "--impair", "delay=20ms")
        training = self.start("host", "train", "run.json", *POOL, "--nodes", 2, *endless)
        joiner = self.stay(training.ticket())
        training.wait_for("epoch 2/")
        self.start("host", "status").wait_for(r"(?s): running.*\n\S+-\d+ +active")
        training.process.send_signal(signal.SIGINT)
        training.expect(4)
        words = shlex.split(training.wait_for(r"gradwire (resume .*--pool lab.*)")[1])
        resumed = self.start("host", *words)
        resumed.wait_for("2/2 nodes joined")
        self.start("host", "stop", words[1]).expect(0)
        resumed.expect(4)
        self.start("host", "status", words[1]).expect(0, "stopped")
        self.start("host", "eval", words[1], "run.json").expect(0, "accuracy")
        wait_until(lambda: len(list(self.root.glob("a/.cache/gradwire/runs/*"))) == 1, joiner.log)

    def test_a_service_uses_a_machine_over_tcp_until_that_is_drained(self):
        service = self.start("host", "serve", *POOL, "--nodes", 2, "--distribute", *PATIENT)
        joiner = self.stay(service.ticket(), "--tcp", "--memory", "1G", "--data", self.home)
        service.wait_for("ready nodes=2")
        with Cluster(self.home / "gradwire.sock") as cluster:
            product = cluster.matmul(np.load(self.home / "a.npy"), np.load(self.home / "b.npy").T)
        np.testing.assert_array_equal(product, self.product)
        names = re.findall(r"joined node=(\S+)", service.log())
        (name,) = {name for name in names if int(name.rpartition("-")[2]) in self.processes("a")}
        self.start("host", "drain", name).expect(0)
        joiner.wait_for(f"(?s)drained.*{WAITS}")


if __name__ == "__main__":
    unittest.main()
