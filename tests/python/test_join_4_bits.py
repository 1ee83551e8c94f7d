# SPDX-License-Identifier: MIT
"""A real run in 4 bits, whose joiner gets only that form. The oracle is a plain PEFT loop."""
import os
import signal
import sys
import unittest

from gradwire._hosting.local._machine import installed_version

if not all(map(installed_version, ("torch", "transformers", "peft", "bitsandbytes"))):
    print("skipped: this Python lacks torch, transformers, peft or bitsandbytes")
    sys.exit(77)
os.environ.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_PROGRESS_BARS="1", OMP_NUM_THREADS="1", CUDA_VISIBLE_DEVICES="",
                  GRADWIRE_BIND="127.0.0.1:0")

from gradwire._check._job import ARGUMENTS, MODEL, OUT, write_job
from gradwire._check._reference import Reference
from join_case import LOOPBACK, JoinCase

# As a sitecustomize module, it makes every process compute in float32, as the oracle does.
WITHOUT_BFLOAT16 = """
from gradwire import _devices

_devices.cpu_with = lambda memory: _devices.Device("cpu", "CPU", memory, has_bfloat16=False)
"""


class FourBits(JoinCase):
    def importing(self, files):
        """Returns the environment in which Python finds these files first."""
        self.write(files, "modules")
        return {"PYTHONPATH": os.pathsep.join(filter(None, [str(self.root / "modules"), os.environ.get("PYTHONPATH")]))}

    def test_ranks_with_different_forms_train_one_model(self):
        """Unlike Elastic, Split compares the files of its ranks."""
        home = self.root / "host"
        write_job(home)
        float32 = self.importing({"sitecustomize.py": WITHOUT_BFLOAT16})
        host = self.start("host", *ARGUMENTS, *LOOPBACK, "--nodes", 2, "--split", "--frozen-nf4", environment=float32)
        joiner = self.start("joiner", "join", host.ticket(), environment=float32)
        joiner.expect(0, "1 file of the model in 4 bits")
        host.expect(0, "Split on 2 devices", "converting model/model.safetensors")
        received = sum(path.stat().st_size for path in self.root.glob("joiner/.cache/gradwire/*") if path.is_file())
        self.assertLess(received, 0.65 * (home / MODEL / "model.safetensors").stat().st_size)
        self.assertLess(Reference(home).adapter_difference(home / OUT / "adapter", has_4_bits=True), 1e-3)

    def test_a_joiner_tries_bitsandbytes_before_it_receives_the_model(self):
        write_job(self.root / "host")
        bad = self.importing({"bitsandbytes/__init__.py": "",
                              "bitsandbytes/functional.py": "raise OSError('no library')"})
        host = self.start("host", *ARGUMENTS, *LOOPBACK, "--nodes", 2, "--frozen-nf4")
        joiner = self.start("joiner", "join", host.ticket(), environment=bad)
        joiner.expect(2, "needs bitsandbytes, but it cannot run")
        self.assertNotIn("the job has", joiner.log())
        host.wait_for("cannot take part")
        host.process.send_signal(signal.SIGINT)
        host.expect(4)


if __name__ == "__main__":
    unittest.main()
