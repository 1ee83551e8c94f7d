# SPDX-License-Identifier: MIT
"""The format numbers of the stores that need no PyTorch, and their upgrades on the releases' own files."""

import contextlib
import errno
import io
import json
import os
import sys
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from gradwire import InputError
from gradwire._hosting._phase import JoinerPhase, Phase
from gradwire._hosting.host import _known_machines, _pool
from gradwire._hosting.host._host import Host
from gradwire._hosting.host._options import HostOptions
from gradwire._hosting.host._stored_run import StoredRun
from gradwire._hosting.joiner import _leftovers, _slot
from gradwire._hosting.local import _processes
from gradwire._script_job import _outputs
from gradwire._script_job._kind import SCRIPT
from gradwire.finetune._settings import checked
from gradwire.finetune.result._origin import ORIGIN, Origin, read_origin

COMPAT = Path(__file__).resolve().parents[1] / "compat"
sys.path.append(str(COMPAT))
import unfinished  # noqa: E402

FIXTURES = SimpleNamespace(path=COMPAT / "fixtures")
RUNS = sorted(path.parents[1].relative_to(FIXTURES.path) for path in FIXTURES.path.rglob(".gradwire/run.json"))
NEWER = "has format 99, .* install a newer version"


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and not path.is_symlink()}


def renumber(path):
    path.write_text(json.dumps({**json.loads(path.read_text()), "format": 99}))


class Case(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        places = {"GRADWIRE_CACHE": str(self.root / "cache"), "XDG_STATE_HOME": str(self.root / "state")}
        self.enterContext(mock.patch.dict(os.environ, places))
        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.printed = self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def restore(self, fixture):
        out = Path(tempfile.mkdtemp(dir=self.root), "out")
        unfinished.restore(FIXTURES, fixture, out)
        return out

    def host(self, out, **options):
        return Host(HostOptions(listen="127.0.0.1:0", **options), SCRIPT, out)

    def assert_refused_untouched(self, directory, open_store):
        before = contents(directory)
        self.assertRaisesRegex(InputError, NEWER, open_store)
        self.assertEqual(contents(directory), before)


class HostedRun(Case):
    def test_every_stored_run_opens_without_a_write_and_keeps_its_fields(self):
        self.assertGreater(len(RUNS), 20)
        for fixture in RUNS:
            with self.subTest(fixture):
                out = self.restore(fixture)
                before = contents(out)
                raw, record = json.loads(before[out / ".gradwire/run.json"]), StoredRun(out).read()
                self.assertEqual(contents(out), before)
                self.assertEqual([record["ticket"], record["phase"]], [raw["ticket"], Phase.TRAINING])
                apart = json.loads(before.get(out / ".gradwire/joiners.json", "[{}]"))[0]
                self.assertEqual(record["names"], raw.get("names", apart))
                if raw["identity"][0] == "finetune":
                    self.assertEqual(checked(record["settings"]).samples, raw["settings"]["samples"])

    def test_the_first_write_stores_the_upgrade(self):
        for fixture in RUNS:
            with self.subTest(fixture):
                stored = StoredRun(self.restore(fixture))
                stored.record = upgraded = stored.read()
                stored.remember()
                (stored.private / "joiners.json").write_text("no longer read")
                self.assertEqual(json.loads((stored.private / "run.json").read_text())["format"], 1)
                self.assertEqual(stored.read(), upgraded)

    def test_an_upgrade_that_fails_or_is_interrupted_loses_nothing(self):
        faults = (
            ("os.fsync", OSError(errno.ENOSPC, "No space left on device")),
            ("os.open", OSError(errno.EROFS, "Read-only file system")),
            ("os.fsync", KeyboardInterrupt()),
            (f"{_processes.__name__}.replace_record", KeyboardInterrupt()),
        )
        for function, fault in faults:
            with self.subTest(function=function, fault=fault):
                stored = StoredRun(self.restore("0.3.0/run/out"))
                before = contents(stored.out)
                stored.record = upgraded = stored.read()
                with mock.patch(function, side_effect=fault):
                    self.assertRaises(type(fault), stored.remember)
                self.assertLessEqual(before.items(), contents(stored.out).items())
                self.assertEqual(StoredRun(stored.out).read(), upgraded)

    def test_a_newer_run_is_refused_untouched(self):
        out = self.restore("0.8.0/run/out")
        renumber(out / ".gradwire/run.json")
        self.assert_refused_untouched(out, self.host(out).__enter__)


class Pool(Case):
    def test_a_newer_pool_or_list_of_machines_is_refused_untouched(self):
        with self.host(self.root / "first", pool="lab"):
            pool = _pool.pool_directory("lab")
        self.assertEqual(json.loads((pool / "pool.json").read_text())["format"], 1)
        renumber(pool / "pool.json")
        self.assert_refused_untouched(pool, self.host(self.root / "second", pool="lab").__enter__)
        (pool / "machines.json").write_text('{"format": 99}')
        self.assert_refused_untouched(pool, _known_machines.changing_machines(pool).__enter__)


class Slot(Case):
    def test_a_newer_slot_is_neither_joined_nor_cleaned(self):
        directory, lock = _slot.lock_slot("run")
        with lock:
            _slot.Slot(directory).enter(JoinerPhase.WORKING)
        renumber(directory / "slot.json")
        self.assert_refused_untouched(directory, lambda: _slot.lock_slot("run"))
        before = contents(directory)
        self.assertEqual(_leftovers.clean(is_dry_run=False, removes_results=True), 0)
        self.assertEqual(contents(directory), before)
        self.assertRegex(self.printed.getvalue(), f"kept .*{NEWER}")


class Result(Case):
    def test_every_stored_record_keeps_its_fields(self):
        paths = list(FIXTURES.path.rglob(ORIGIN))
        self.assertGreater(len(paths), 20)
        for path in paths:
            with self.subTest(path):
                raw, origin = json.loads(path.read_text()), read_origin(path.parent)._asdict()
                raw.pop("format", None)
                self.assertEqual({name: origin[name] for name in raw}, raw)

    def test_an_unfinished_run_without_a_record_names_its_base(self):
        stored = StoredRun(self.restore("0.4.0/finetune/stopped/elastic"))
        before, origin = contents(stored.out), read_origin(stored.scratch)
        self.assertEqual((Path(origin.base).name, origin.system, origin.is_full), ("llama", "plum", False))
        self.assertEqual(contents(stored.out), before)

    def test_a_base_model_beside_its_adapter_is_no_result(self):
        for name in ("model/config.json", "adapter/adapter_config.json"):
            (self.root / name).parent.mkdir()
            (self.root / name).write_text('{"base_model_name_or_path": "model"}')
        self.assertEqual(read_origin(self.root / "model"), Origin())

    def test_a_newer_record_is_refused(self):
        Origin("base").write(self.root)
        renumber(self.root / ORIGIN)
        self.assert_refused_untouched(self.root, lambda: read_origin(self.root))

    def test_a_newer_list_of_the_outputs_of_a_script_is_refused_untouched(self):
        _outputs.record_outputs(self.root, {}, {"a.pt": 1})
        renumber(self.root / "written.json")
        self.assert_refused_untouched(self.root, lambda: _outputs.record_outputs(self.root, {}, {"b.pt": 1}))


if __name__ == "__main__":
    unittest.main()
