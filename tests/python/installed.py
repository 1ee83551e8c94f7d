# SPDX-License-Identifier: MIT
"""The commands and the guide's script, with the package that pip installed from a git URL. Run by fresh-venv."""
import importlib.metadata
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

os.environ.update(HF_HUB_OFFLINE="1", GRADWIRE_BIND="127.0.0.1:0", OMP_NUM_THREADS="1")

import gradwire
import installed_finetune
import installed_nearest
import numpy as np
from ports import free_port

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

LIMIT_S = 250
AUTOLOAD = """
import torch, torch.distributed as dist
dist.init_process_group("gradwire")
dist.all_reduce(total := torch.tensor(dist.get_rank() + 1))
print(f"total {total}\\n", end="")
dist.destroy_process_group()
"""


class Installed(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def launch(self, launcher, *arguments):
        """Returns what the two ranks printed."""
        command = [Path(sys.executable).with_name(launcher), "--master-addr=127.0.0.1",
                   f"--master-port={free_port()}", *arguments]
        with subprocess.Popen(command, cwd=self.dir, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True) as process:
            try:
                output = process.communicate(timeout=LIMIT_S)[0]
            finally:
                process.send_signal(signal.SIGTERM)  # on which torchrun ends its ranks
        self.assertEqual(process.returncode, 0, output)
        return output

    def test_the_package_came_from_git(self):
        self.assertTrue(Path(gradwire.__file__).is_relative_to(sys.prefix), gradwire.__file__)
        origin = json.loads(importlib.metadata.distribution("gradwire").read_text("direct_url.json"))
        self.assertEqual(origin["vcs_info"]["vcs"], "git")

    def test_it_fine_tunes(self):
        installed_finetune.main()

    def test_it_finds_the_nearest_rows(self):
        installed_nearest.main()

    def test_it_multiplies(self):
        a, b = np.random.default_rng(1).integers(-9, 9, (2, 300, 300)).astype("f4")
        np.save(self.dir / "a.npy", a)
        np.save(self.dir / "b.npy", b)
        coordinator = Path(sys.executable).with_name("gradwire-coordinator")
        subprocess.run([coordinator, "matmul", "a.npy", "b.npy", "-o", "c.npy", "--standalone", "2"], cwd=self.dir,
                       timeout=LIMIT_S, check=True)
        np.testing.assert_array_equal(np.load(self.dir / "c.npy"), a @ b)

    def test_pip_accepts_the_checkout(self):
        """A dry run, because each installation compiles for a minute. fresh-venv has downloaded the build tools."""
        with_extra = shlex.split(re.search(r"`(pip install '.*?)`", manual.opening("install#the-python-package"))[1])
        for words in (with_extra, manual.command("install#the-python-package", "pip install .")):
            done = subprocess.run([sys.executable, "-m", *words, "--dry-run", "--no-index", "--find-links",
                                   Path(sys.prefix).with_name("wheels")], cwd=manual.ROOT, text=True, timeout=LIMIT_S,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            self.assertIn("Would install gradwire-", done.stdout)
            self.assertNotIn("does not provide the extra", done.stdout)

    def test_pytorch_finds_the_backend_and_the_script_of_the_guide_trains(self):
        (self.dir / "train.py").write_text(AUTOLOAD + manual.elastic_script())  # together, to import PyTorch once
        self.assertEqual(self.launch(*manual.command("elastic", "torchrun")).count("total 3\n"), 2)
        (events,) = self.dir.glob("runs/*-group-*/events.log")
        self.assertRegex(events.read_text(), r"plan .* nodes=2 ")
        self.assertTrue((self.dir / "model.pt").exists())


if __name__ == "__main__":
    unittest.main()
