# SPDX-License-Identifier: MIT
"""Presses Tab after `gradwire` in bash, zsh and fish, and checks the arguments that the command then gets."""

import os
import pty
import select
import shutil
import tempfile
import unittest
from pathlib import Path

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"
LIMIT_S = 120  # only ends a hang
CASES = {
    "fine\t": "finetune",
    "--vers\t": "--version",
    "finetune --epo\t3": "finetune --epochs 3",
    "finetune --mode s\t": "finetune --mode sync",
    "finetune --mode=s\t": "finetune --mode=sync",
    "finetune --listen :7000 --mode=l\t": "finetune --listen :7000 --mode=local",
    "finetune model ord\t": "finetune model orders.jsonl",
    "finetune --validation-data=ord\t": "finetune --validation-data=orders.jsonl",
    "merge out --gguf q8\t": "merge out --gguf q8_0",
    "clean --dr\t": "clean --dry-run",
    "status run --j\t": "status run --json",
}


def read_until(terminal, marker):
    seen = b""
    while marker not in seen:
        assert select.select([terminal], [], [], LIMIT_S)[0], seen
        seen += os.read(terminal, 4096)


class Completion(unittest.TestCase):
    def check(self, shell, setup):
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copy(PACKAGING / f"gradwire.{shell[0]}", home / "_gradwire")
        (home / "orders.jsonl").touch()
        (home / "gradwire").write_text('#!/bin/sh\necho "$@" >arguments\necho RECORDED\n')
        (home / "gradwire").chmod(0o755)
        # Without this folder, fish starts to parse all man pages in the background.
        (home / ".local/share/fish/generated_completions").mkdir(parents=True)
        program = shutil.which(shell[0])
        self.assertTrue(program, f"{shell[0]} is not installed")

        pid, terminal = pty.fork()
        if pid == 0:
            os.chdir(home)
            os.execve(program, shell, {"HOME": str(home), "PATH": f"{home}:{os.defpath}", "TERM": "xterm"})
        self.addCleanup(os.waitpid, pid, 0)
        self.addCleanup(os.close, terminal)
        os.write(terminal, f"{setup}\n".encode())
        for keys, expected in CASES.items():
            os.write(terminal, f"gradwire {keys}\n".encode())
            read_until(terminal, b"RECORDED")
            found = (home / "arguments").read_text().strip()
            with self.subTest(keys):
                self.assertEqual(found.replace("=", " "), expected.replace("=", " "))  # zsh prefers --option=value

    def test_bash(self):
        self.check(["bash", "--norc"], "source ./_gradwire")

    def test_zsh(self):
        self.check(["zsh", "-f"], "fpath+=($HOME); autoload compinit; compinit -u -D")

    def test_fish(self):
        self.check(["fish"], "source ./_gradwire")


if __name__ == "__main__":
    unittest.main()
