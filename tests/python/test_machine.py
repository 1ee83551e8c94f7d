# SPDX-License-Identifier: MIT
"""Which devices and how much memory a machine offers, and what it logs about a GPU that it does not use."""
import contextlib
import io
import os
import resource
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from gradwire._hosting.local import _gpus
from gradwire._hosting.local._machine import device_environments, this_machine
from standin_cards import Card, environment

GIB = 1 << 30
ON_THE_BUS = {"sys/bus/pci/devices/0/vendor": "0x10de\n", "sys/bus/pci/devices/0/class": "0x030200\n"}
WITH_DRIVER = {"dev/nvidia0": ""}
WSL2 = {"dev/dxg": "", "usr/lib/wsl/lib/libcuda.so.1": ""}


def output_of(code, variables=()):
    return subprocess.check_output([sys.executable, "-c", code], env={**os.environ, **dict(variables)}, text=True)


class Case(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.dict(os.environ))
        for name in ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "GRADWIRE_MEMORY"):
            os.environ.pop(name, None)
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))


class WithoutUsableGpu(Case):
    def survey(self, files, build, warning="", has_driver=False):
        """Returns whether PyTorch was asked, which lists no GPU, and the log."""
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        probe = mock.Mock(return_value={"kind": "", "gpus": [], "warning": warning})
        with (mock.patch.multiple(_gpus, _ROOT=root, _probe=probe, _torch_build=lambda: build,
                                  _has_cuda_driver=lambda: has_driver),
              contextlib.redirect_stderr(io.StringIO()) as log):
            self.assertEqual([device.kind for device in this_machine().devices], ["cpu"])
        return probe.called, log.getvalue()

    def test_pytorch_is_asked_only_where_it_may_find_a_gpu(self):
        self.assertEqual(self.survey({}, "cuda"), (False, ""))
        self.assertEqual(self.survey({}, "cuda", has_driver=True), (True, ""))
        self.assertEqual(self.survey({"dev/dri/renderD128": ""}, "cpu"), (False, ""))
        self.assertEqual(self.survey({"dev/dxg": ""}, "cuda"), (True, ""))
        self.assertEqual(self.survey(WITH_DRIVER, None), (False, ""))

    def test_the_reason_is_logged(self):
        for files, build, warning, reason in ((WSL2, "cpu", "", "built for the CPU only"),
                                              ({"dev/kfd": ""}, "cuda", "", "AMD GPU .* built for CUDA"),
                                              (WITH_DRIVER, "cuda", "too old", r"its driver \(too old\)"),
                                              (ON_THE_BUS, "cuda", "", "check with nvidia-smi")):
            self.assertRegex(self.survey(files, build, warning)[1], reason)
        os.environ["CUDA_VISIBLE_DEVICES"] = ""
        self.assertIn("CUDA_VISIBLE_DEVICES= hides it", self.survey(WITH_DRIVER, "cuda")[1])

    def test_the_memory_of_a_cpu_obeys_the_setting_and_the_limits_of_the_process(self):
        os.environ["CUDA_VISIBLE_DEVICES"] = ""
        ask = "from gradwire._hosting.local._machine import this_machine; print(this_machine().devices[0].memory)"
        ask += "; import sys; assert 'torch' not in sys.modules"
        self.assertEqual(int(output_of(ask, {"GRADWIRE_MEMORY": "3MiB"})), 3 << 20)
        limit = f"import gradwire, resource; resource.setrlimit({resource.RLIMIT_DATA}, ({GIB}, {GIB}))"
        self.assertLess(int(output_of(f"{limit}; {ask}", {"OMP_NUM_THREADS": "1"})), GIB)


class WithSimulatedGpus(Case):
    def test_each_usable_card_gets_a_member_and_offers_its_free_memory(self):
        cards = [Card("Old", has_kernels=False), Card("Busy", 8 * GIB, taken=3 * GIB, has_bfloat16=False),
                 Card("Full", GIB, taken=GIB), Card("Silent", 4 * GIB, reports_free_memory=False), Card("Large"),
                 Card("Not selected")]
        os.environ.update(environment(*cards), CUDA_VISIBLE_DEVICES="4,0,1,2,3", GRADWIRE_MEMORY="6GiB")
        machine = this_machine()
        self.assertEqual([device[1:] for device in machine.devices],
                         [("Large", 6 * GIB, True), ("Busy", 5 * GIB, False), ("Silent", 4 * GIB, True)])
        self.assertEqual([own["CUDA_VISIBLE_DEVICES"] for own in device_environments(machine)], ["4", "1", "3"])
        self.assertRegex(self.log.getvalue(), "Old .* no kernels for its architecture sm_61.*\n.*Full .* its memory")

    def test_a_member_does_not_use_the_card_that_was_left_out(self):
        os.environ.update(environment(Card(has_kernels=False)))
        (variables,) = device_environments(this_machine())
        self.assertEqual(output_of("from gradwire import _devices; print(_devices.current())", variables), "cpu\n")


if __name__ == "__main__":
    unittest.main()
