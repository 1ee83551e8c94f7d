#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/bench/transport works: a small round of it, over loopback, and the tables it prints."""
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import unittest.mock

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(sys.argv.pop(1) if len(sys.argv) > 1 else "build").resolve()
LIMIT_S = 300  # only ends a hang
HERE = ROOT / "tools" / "bench" / "transport"
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE))
import measure  # noqa: E402
import places  # noqa: E402
import programs  # noqa: E402
import recordings  # noqa: E402
import suites  # noqa: E402


def run(*words):
    return subprocess.run([HERE / "run", "--build", BUILD, *words], capture_output=True, text=True,
                          timeout=LIMIT_S, check=False)


class Run(unittest.TestCase):
    def test_a_small_round(self):
        done = run("--quick")
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertNotIn("failed", done.stdout)
        self.assertIn("too short", done.stdout)
        for who in ("rdt ", "rdt-blocking-key", "tcp-cubic", "enet", "udp-uring"):
            self.assertIn(who, done.stdout)

    def test_only_the_chosen_cases_and_contenders_run(self):
        done = run("--suite", "ping", "--case", "1 KiB, sleeping", "--contenders", "tcp-cubic", "--rounds", "1",
                   "--scale", "0.005")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("\n1 KiB, sleeping\n", done.stdout)
        rows = [line.split()[1] for line in done.stdout.splitlines() if line.startswith("|")]
        self.assertEqual(rows[2:], ["rdt", "tcp-cubic"])

    def test_usage(self):
        for wrong in (["--suite", "flying"], ["--rounds", "0"], ["--build", "/nowhere"]):
            done = run(*wrong)
            self.assertNotEqual(done.returncode, 0)
            self.assertTrue(done.stderr.strip())

    def test_what_would_mislead_is_refused_at_the_start(self):
        for wrong, said in ((["--cc", "reno"], "bbr"), (["--case", "flying"], "Offloads on")):
            done = run("--quick", *wrong)
            self.assertEqual((done.returncode, done.stdout), (2, ""), wrong)
            self.assertIn(said, done.stderr.splitlines()[-1])


class Measuring(unittest.TestCase):
    def test_a_transfer_that_ended_early_has_no_speed(self):
        whole, early, late = ({"bytes": b, "secs": s} for b, s in ((10, 1.0), (6, 1.0), (6, 2.0)))
        self.assertEqual(measure.seconds_taken("rdt", whole, 10, 2), 1.0)
        self.assertEqual(measure.seconds_taken("rdt", late, 10, 2), 2.0)
        self.assertIsNone(measure.seconds_taken("rdt", early, 10, 2))
        self.assertEqual(measure.seconds_taken("enet", early, 10, 2), 2)
        self.assertEqual(measure.seconds_taken("udp", early, 10, 2), 1.0)

    def test_nobody_does_more_than_the_possible(self):
        """A link full of packets that arrive, while a fifth of what was sent is lost before it."""
        arrived = 1e9 * 1424 / 1500
        figures = measure.against_link({"bps": arrived, "wire": 1e9 / 0.8 / arrived}, "rdt",
                                       {"rate": 1e9, "loss": 0.2})
        self.assertAlmostEqual(figures["possible"], 1)
        self.assertAlmostEqual(figures["over_ideal"], 1)

    def test_each_side_pays_for_its_kernel_in_the_emulator(self):
        self.assertEqual(measure.cpu_per_gigabyte(2, 4, [6, 10], 2e9),
                         {"cpu_send": 4, "cpu_receive": 7, "cpu": 11, "cpu_emulator": 8})


class Interval(unittest.TestCase):
    def setUp(self):
        self.built = programs.build(BUILD / "bin/rdt-bench", BUILD / "peers", ["peer_tcp"])
        self.addCleanup(programs.stop_all)

    def test_a_final_stall_counts_and_a_partial_message_does_not(self):
        port = programs.free_port()
        receiver = programs.Program([self.built["peer_tcp"], "recv", "--port", port, "--chunk", 100, "--secs", 2,
                                     "--start", time.monotonic_ns()], programs.RECEIVER_CPU)
        receiver.wait_until_bound(port)
        with socket.create_connection(("127.0.0.1", port)) as sender:
            sender.sendall(bytes(250))
            got = programs.fields(receiver.finish(LIMIT_S), "RECV")
        self.assertEqual((got["bytes"], got["secs"]), (200, 2))
        self.assertTrue(1 < got["wait"] < 2, got)

    def test_a_late_sender_measures_nothing(self):
        command = [self.built["defaults-bench"], "send", "--port", str(programs.free_port()), "--start", "1"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("--start passed", done.stderr)

    def test_the_event_loop_delivers_whole_messages(self):
        figures = measure.interval(self.built, "rdt-loop", places.Loopback(1), 50000, 1)
        self.assertEqual(figures["bps"] / 8 % 50000, 0)


class Recordings(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()

    def test_files_of_one_name_belong_together(self):
        for name in ("a.up", "a.down", "b.bw", "b.delay", "c.csv", "README.txt", ".hidden"):
            (self.folder / name).touch()
        up, down = (f"trace={self.folder}/a.{suffix},delay=20ms" for suffix in ("up", "down"))
        delays = f"delays={self.folder}/b.delay"
        self.assertEqual(recordings.links(self.folder),
                         {"a.up": (up, down), "a.down": (down, up),
                          "b.bw": (f"trace={self.folder}/b.bw,{delays}", delays),
                          "c.csv": (f"trace={self.folder}/c.csv", "delay=20ms")})

    def test_a_stretch_lasts_a_minute_and_has_its_queue_delay(self):
        place = unittest.mock.Mock()
        lines = [f"0 up 200000000 1 1 {ms * 10 ** 6}" for ms in range(100, 0, -1)]
        place.network.history.return_value = "\n".join([*lines, "1 up 200000000 1 1 9000000000"])
        place.network.counters.return_value = [{"timed_packets": 30, "late_sum_us": 8000},
                                               {"timed_packets": 10, "late_sum_us": 0}]
        case, = suites.recorded({"a": ("trace=a", "delay=20ms")}).cases
        self.assertTrue(case.place.history)
        for scale, secs in ((0.1, 60), (2, 120)):
            with unittest.mock.patch.object(measure, "interval", return_value={"bps": 1}) as interval:
                figures = case.run({}, "tcp-bbr", place, scale)
            self.assertEqual(interval.call_args.args[-1], secs)
            self.assertEqual(figures, {"bps": 1, "queue_p50": 0.05, "queue_p95": 0.095, "late": 0.0002})

    def test_a_bad_folder_is_refused_at_the_start(self):
        for name, message in (("README", "no recordings"), ("bad.up", r"bad\.up\D+3"), ("a,b", "comma")):
            (self.folder / name).write_text("1\n2\nthree\n")
            done = run("--recordings", self.folder)
            self.assertEqual((done.returncode, done.stdout), (2, ""))
            self.assertRegex(done.stderr, message)


if __name__ == "__main__":
    unittest.main()
