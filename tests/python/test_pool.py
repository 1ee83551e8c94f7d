# SPDX-License-Identifier: MIT
"""`--pool` and `join --stay`, on loopback. The scripts need no PyTorch."""
import argparse
import contextlib
import io
import os
import signal
import sys
import unittest
from pathlib import Path
from unittest import mock

from gradwire import InputError, PeerError
from gradwire._hosting.host import _listener, _ports
from gradwire._hosting.local._session import Session
from gradwire._hosting.net._ticket import ANY_RUN, Address, Ticket
from gradwire.cli._pool_job import pool_name
from gradwire._hosting.host._host import Host
from gradwire._hosting.host._options import FIRST_PORT, HostOptions
from gradwire._script_job._kind import SCRIPT as KIND
from join_case import LISTEN, LOOPBACK, JoinCase

# The host's member runs until a file has the name of its argument. A joiner's writes a result, or also keeps running.
SCRIPT = """
import os, pathlib, sys, time
name = sys.argv[1]
print(f"{name} runs as process {os.getpid()}.", flush=True)
if os.environ["GRADWIRE_IS_HOST"] == "1" or name == "lasting":
    while not os.path.exists(f"{name}.end"):
        time.sleep(0.05)
elif name == "failing":
    sys.exit(7)
else:
    pathlib.Path(f"{name}.result").write_text(name)
"""
# Runs a command with this controlling terminal as its standard input.
ON_TERMINAL = """
import os, sys
os.setsid()
os.dup2(os.open(sys.argv[1], os.O_RDWR), 0)
os.execv(sys.argv[2], sys.argv[2:])
"""
WAITS = "waiting for the pool's next run"


class StoredTest(JoinCase):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, XDG_STATE_HOME=str(self.root)))
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.file = self.root / "gradwire/pools/lab/pool.json"

    def tickets(self, out, pool="lab", listen=LISTEN, address=(), new_ticket=False):
        """Returns the ticket that a host prints, and the identity of its run."""
        args = HostOptions(listen=listen, addresses=list(address), pool=pool, wants_new_ticket=new_ticket)
        with contextlib.redirect_stdout(io.StringIO()) as printed, Host(args, KIND, self.root / out) as host:
            return Ticket.parse(printed.getvalue()), host.ticket.run

    def test_runs_share_the_ticket_and_its_options_but_not_their_identity(self):
        ticket, run = self.tickets("a", address=["pod.example:40123"])
        later_ticket, later_run = self.tickets("b", listen="")
        self.assertEqual((later_ticket, ticket.addresses), (ticket, [Address("pod.example", 40123)]))
        self.assertNotEqual(later_run, run)
        self.assertEqual(self.tickets("a", pool=None), (ticket, run))
        self.assertNotEqual(self.tickets("c", pool="other")[0].key, ticket.key)
        self.assertEqual(self.file.stat().st_mode & 0o777, 0o600)
        self.assertNotIn("different addresses", self.log.getvalue())
        self.assertEqual(self.tickets("d", address=["pod.example:5"])[0].key, ticket.key)
        self.assertIn("different addresses", self.log.getvalue())

    def test_a_new_pool_never_takes_the_key_of_a_run_that_resumes(self):
        single, pooled = self.tickets("a", pool=None), self.tickets("a")
        self.file.unlink()
        tickets, runs = zip(single, pooled, self.tickets("a"), strict=True)
        self.assertEqual((len({ticket.key for ticket in tickets}), len(set(runs))), (3, 1))
        self.assertNotIn("same ticket", self.log.getvalue())

    def test_a_new_ticket_keeps_the_run_and_its_checkpoints(self):
        for out, pool in (("single", None), ("pooled", "lab")):
            earlier, run = self.tickets(out, pool)
            self.write({"step-1.safetensors": "weights"}, f"{out}/.gradwire/job/state")
            later, later_run = self.tickets(out, pool, new_ticket=True)
            self.assertNotEqual(later.key, earlier.key)
            self.assertEqual((later_run, self.tickets(out, pool)[0]), (run, later))
            self.assertTrue((self.root / out / ".gradwire/job/state/step-1.safetensors").exists())

    def test_no_other_run_takes_the_port_of_an_idle_pool(self):
        runs = (("a", "lab"), ("b", "other"), ("c", None))
        self.assertEqual(len({self.tickets(out, pool)[0].addresses[0].port for out, pool in runs}), 3)

    def tried_ports(self, out, pool, listen, taken=()):
        """Nothing listens."""
        ports = []

        def server(address, *_):
            ports.append(Address.parse(address, 0).port)
            if ports[-1] in taken:
                raise PeerError("it is in use")
            return mock.Mock()

        with mock.patch.object(_listener, "Server", server):
            self.assertEqual(self.tickets(out, pool, listen)[0].addresses[0].port, ports[-1])
        return ports

    def test_port_0_is_a_free_port_that_stays_with_the_ticket(self):
        self.assertEqual(self.tried_ports("usual", None, "127.0.0.1"), [FIRST_PORT])
        for out, pool in (("single", None), ("pooled", "lab")):
            (port,) = self.tried_ports(out, pool, "127.0.0.1:0")
            self.assertIn(port, _ports.FREE_PORTS)
            self.assertEqual(self.tried_ports(out, pool, "127.0.0.1:0"), [port])
        self.assertRaisesRegex(PeerError, "machines dial it", self.tried_ports, "next", "lab", "", [port])
        self.assertIn(self.tried_ports("usual", None, "127.0.0.1:0", [FIRST_PORT])[-1], _ports.FREE_PORTS)

    def test_a_damaged_pool_and_a_bad_name_are_refused(self):
        self.tickets("a")
        for text in ("", "[1]", '{"ticket": 1}', '{"ticket": "gw1"}'):
            self.file.write_text(text)
            self.assertRaisesRegex(InputError, "pool.json is damaged", self.tickets, "a")
        for name in ("", "..", "a/b", "a" * 65):
            self.assertRaises(argparse.ArgumentTypeError, pool_name, name)


class PoolCase(JoinCase):
    def host(self, name, *options):
        self.write({"t.py": SCRIPT})
        words = ("run", *LOOPBACK, *options, "--pool", "lab", "--out", self.root / name, "t.py", name)
        return self.start("host", *words)

    def finish(self, host, name):
        """Returns the names of the files that joiners have sent."""
        self.write({f"{name}.end": ""})
        host.expect(0)
        (self.root / f"host/{name}.end").unlink()
        return [path.name for path in self.root.glob(f"{name}/from-*/*")]


class StayTest(PoolCase):
    def test_each_run_needs_consent_and_no_member_is_left_in_between(self):
        host = self.host("first")
        ticket = host.ticket()
        joiner = self.start("a", "join", "--stay", ticket, answer="yes\nno\nyes\n")
        member = joiner.wait_for(rf"(?s)first runs as process (\d+).*{WAITS}")[1]
        self.assertFalse(Path("/proc", member).exists())
        self.assertEqual(self.finish(host, "first"), ["first.result"])

        host = self.host("first")
        joiner.wait_for(f"(?s)nothing was run.*{WAITS}")
        self.finish(host, "first")
        self.assertEqual(joiner.log().count("first runs"), 1)

        host = self.host("second")
        self.assertEqual(host.ticket(), ticket)
        joiner.wait_for(f"(?s)second runs.*{WAITS}")
        self.assertEqual(self.finish(host, "second"), ["second.result"])
        self.start("a", "stop").expect(0)
        joiner.expect(4)
        self.assertEqual(joiner.log().count("Run it?"), 3)

    def test_a_stop_that_comes_while_a_run_ends_is_not_lost(self):
        session = Session()
        session.note_stopping()
        session.stop()
        self.assertRaises(KeyboardInterrupt, session.note_waiting)


class RestartTest(PoolCase):
    def test_a_machine_follows_a_host_that_is_absent_stopped_and_killed(self):
        host = self.host("first")
        ticket = host.ticket()
        self.start("a", "join", "--yes", ticket).expect(0, "has stored 1 file")
        self.finish(host, "first")
        self.start("a", "join", "--wait", 0, ticket).expect(3, "the pool may have no run now")
        joiner = self.start("a", "join", "--stay", "--yes", ticket)
        joiner.wait_for("(?s)every later run.*keeps trying")
        self.start("a", "status").expect(0, "waiting for the next run")

        host = self.host("lasting")
        joiner.wait_for("lasting runs")
        host.process.send_signal(signal.SIGINT)
        host.expect(4)
        host = self.host("lasting")
        member = joiner.wait_for(r"(?s)has stopped the run.*lasting runs as process (\d+)\.")[1]
        host.kill()
        self.check_no_strays("host")

        host = self.host("failing")
        joiner.wait_for("(?s)has begun a different run.*exit code 7; it starts again in 5 s.*failing runs.*in 10 s")
        self.assertFalse(Path("/proc", member).exists())
        self.finish(host, "failing")
        joiner.wait_for("(?s)exit code 7.*start the tunnel.*keeps trying")
        self.start("a", "stop").expect(0)
        joiner.expect(4)
        self.assertEqual(list(self.root.glob("a/.cache/**/t.py")), [])
        self.assertNotIn("the same command", joiner.log())

    def test_the_next_run_is_found_at_the_address_that_the_host_has_announced(self):
        first, later = (Address.parse(LISTEN, 0)._replace(port=port) for port in (17171, 17172))
        host = self.host("first", "--listen", first, "--address", later)
        ticket = Ticket.parse(host.ticket())._replace(addresses=[first])
        joiner = self.start("a", "join", "--stay", "--yes", ticket.word())
        joiner.wait_for("has stored 1 file")
        self.finish(host, "first")
        self.host("second", "--listen", later)
        joiner.wait_for("second runs")

    def test_a_yes_that_was_typed_before_a_run_is_no_consent(self):
        keyboard, terminal = os.openpty()
        for descriptor in (keyboard, terminal):
            self.addCleanup(os.close, descriptor)
        os.write(keyboard, b"yes\n")
        on_terminal = (sys.executable, "-c", ON_TERMINAL, os.ttyname(terminal))
        joiner = self.start("a", "join", "--stay", self.host("first").ticket(), prefix=on_terminal)
        joiner.wait_for("Run it")
        os.write(keyboard, b"no\n")
        self.assertEqual(joiner.wait_for("nothing was run|first runs")[0], "nothing was run")

    def test_an_unusable_cache_is_reported_before_any_run(self):
        self.write({"file": ""}, below="a")
        single = Ticket.fresh([Address.parse(LISTEN, 0)._replace(port=7171)])
        staying = ("--stay", single._replace(run=ANY_RUN).word())
        unreadable = "x" * 300  # Unlike permissions, a name that is too long also stops root.
        for cache, words in (("file/cache", staying), (unreadable, staying), (unreadable, [single.word()])):
            joiner = self.start("a", "join", *words, environment={"GRADWIRE_CACHE": cache})
            joiner.expect(2, f"error: cannot write to {self.root / 'a' / cache}")

    def test_a_machine_stays_while_its_cache_is_unreadable(self):
        self.write({"stored/file": ""}, below="a")
        link = self.root / "a/cache"
        link.symlink_to("stored")
        host = self.host("first")
        ticket = host.ticket()
        self.finish(host, "first")
        joiner = self.start("a", "join", "--stay", "--yes", ticket, environment={"GRADWIRE_CACHE": str(link)})
        joiner.wait_for("waiting for the pool")
        link.unlink()
        link.symlink_to("x" * 300)
        self.host("second")
        joiner.wait_for("(?s)stays in the pool: cannot write to .*waiting for the pool")

    def test_the_ticket_of_a_single_run_cannot_stay(self):
        ticket = Ticket.fresh([Address.parse(LISTEN, 0)._replace(port=7171)])
        self.start("a", "join", "--stay", ticket.word()).expect(2, "add --pool NAME on the host")


if __name__ == "__main__":
    unittest.main()
