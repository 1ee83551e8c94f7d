#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/cycles.py on a small compiled project."""
import json
import pathlib
import subprocess
import tempfile
import unittest

TOOL = pathlib.Path(__file__).resolve().parents[2] / "tools/cycles.py"


class Cycles(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def build(self, **calls):
        """Each keyword X becomes X/X.c, whose function calls the functions named by its letters."""
        entries = []
        for name, callees in calls.items():
            source = self.root / name / f"{name}.c"
            source.parent.mkdir(exist_ok=True)
            source.write_text(f"void {name}(void) {{" + "".join(f"void {c}(void); {c}();" for c in callees) + "}")
            command = f"cc -o {name}.o -c {name}/{name}.c"
            subprocess.run(command.split(), cwd=self.root, check=True)
            entries.append({"directory": str(self.root), "file": str(source), "command": command})
        (self.root / "compile_commands.json").write_text(json.dumps(entries))

    def report(self, folders, status):
        done = subprocess.run([TOOL, ".", *folders], cwd=self.root, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done)
        return done.stdout + done.stderr

    def test_a_diamond_and_recursion_are_not_cycles(self):
        self.build(a="bc", b="d", c="d", d="d")
        self.assertEqual(self.report("abcd", 0), "cycles: 0 found in 4 files\n")

    def test_only_the_files_of_a_cycle_are_named(self):
        self.build(a="b", b="c", c="ae", d="a", e="")
        self.assertEqual(self.report("abcde", 1).splitlines(),
                         ["cycle of 3 files:", "  a/a.c -> b/b.c: b", "  b/b.c -> c/c.c: c", "  c/c.c -> a/a.c: a",
                          "cycles: 1 found in 5 files"])
        self.report("ab", 0)

    def test_stale_objects_are_ignored(self):
        self.build(a="b", b="a")
        self.build(a="b")
        self.report(".", 0)

    def test_checking_nothing_is_an_error(self):
        self.assertIn("compile_commands.json", self.report("a", 2))
        self.build(a="")
        self.assertIn("no source file in z", self.report("az", 2))
        (self.root / "a.o").unlink()
        self.assertIn("a.o is missing", self.report("a", 2))


if __name__ == "__main__":
    unittest.main()
