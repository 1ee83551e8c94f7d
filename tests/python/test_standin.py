# SPDX-License-Identifier: MIT
"""The simulated GPU behaves as the other tests assume, and `gradwire._devices` reads it correctly."""
import importlib.util
import os
import unittest
from unittest import mock

import torch
from gradwire import _devices
from standin_cards import Card, environment
from torch.nn import functional
from torch.testing import assert_close

MIB = 1 << 20
CARDS = Card("First", 64 * MIB, taken=16 * MIB, trouble_step=2, spare_bytes=MIB), Card("Second")
with mock.patch.dict(os.environ, environment(*CARDS)):
    import standin
GPU = standin.DEVICE


def allocate(size, device=GPU):
    return torch.empty(size, dtype=torch.uint8, device=device)


class Copies(unittest.TestCase):
    def test_each_wait_of_the_host_is_counted(self):
        values, pinned = torch.ones(1, device=GPU), torch.ones(1, pin_memory=True)
        for action, expected in (
            (values.cpu, 1),
            (values.item, 1),
            (lambda: pinned.to(GPU), 1),
            (lambda: torch.accelerator.current_stream().record_event().synchronize(), 1),
            (lambda: pinned.copy_(values * 2, non_blocking=True), 0),
        ):
            before = standin.blocking_copies()
            action()
            self.assertEqual(standin.blocking_copies() - before, expected)


class Memory(unittest.TestCase):
    def test_memory_is_counted_and_limited_on_each_card(self):
        self.addCleanup(standin.set_limit, None)
        standin.set_limit(3 * MIB)
        standin.reset_peak()
        held = [allocate(2 * MIB), allocate(9 * MIB, "standin:1")]
        self.assertRaises(torch.OutOfMemoryError, allocate, 2 * MIB)
        self.assertEqual(_devices.describe(GPU), ("standin", "First", MIB, True))
        held.clear()
        self.assertEqual((_devices.used_bytes(GPU), _devices.peak_bytes(GPU)), (0, 2 * MIB))

    def test_an_injected_failure_happens_once(self):
        standin.fail_allocation(2)
        allocate(1)
        self.assertRaises(torch.OutOfMemoryError, allocate, 1)
        allocate(1)

    def test_memory_becomes_scarce_after_the_chosen_step(self):
        self.addCleanup(standin.set_limit, None)
        optimizer = torch.optim.SGD([torch.empty(0, device=GPU)])
        for free in (48 * MIB, MIB):
            optimizer.step()
            self.assertEqual(_devices.describe(GPU).memory, free)

    def test_the_memory_setting_limits_what_is_offered_and_allocated(self):
        self.addCleanup(torch.standin.set_per_process_memory_fraction, 1.0)
        _held = allocate(MIB)
        for setting, free in (("8MiB", 7 * MIB), ("1TB", 47 * MIB)):
            with mock.patch.dict(os.environ, GRADWIRE_MEMORY=setting):
                _devices.limit_memory(GPU)
                self.assertEqual(_devices.describe(GPU).memory, free)
                allocate(free)
                self.assertRaises(torch.OutOfMemoryError, allocate, free + 1)

    def test_failed_allocations_of_libraries_count_as_out_of_memory(self):
        for text, expected in (("CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling `cublasCreate(handle)`", True),
                               ("CUDA error: out of memory", True), ("UR_RESULT_ERROR_OUT_OF_DEVICE_MEMORY", True),
                               ("CUDA error: an illegal memory access was encountered", False)):
            self.assertEqual(_devices.is_out_of_memory(RuntimeError(text)), expected, text)


class Kernels(unittest.TestCase):
    def test_mixed_devices_and_types_are_refused(self):
        matrix = torch.ones(2, 2, device=GPU)
        for other in ("cpu", "standin:1"):
            for operation in (torch.add, torch.mm):
                self.assertRaisesRegex(RuntimeError, "same device", operation, matrix, matrix.to(other))
        self.assertRaisesRegex(RuntimeError, "same dtype", torch.mm, matrix, matrix.half())
        self.assertEqual((matrix[torch.tensor([0])] * torch.tensor(2)).tolist(), [[2, 2]])

    def test_autocast_follows_cuda(self):
        matrix = torch.ones(2, 2, device=GPU)
        for dtype in (torch.bfloat16, torch.float16):
            with torch.autocast("standin", dtype):
                product = functional.linear(matrix, matrix).tanh()
                wide = [product.softmax(0), functional.layer_norm(product, [2]), functional.mse_loss(product, product)]
            self.assertEqual([result.dtype for result in (product, *wide)], [dtype, *[torch.float32] * 3])

    def test_an_old_card_has_no_bfloat16(self):
        matrix = torch.ones(2, 2, dtype=torch.bfloat16, device=GPU)
        with standin.without_bfloat16():
            self.assertFalse(_devices.describe(GPU).has_bfloat16)
            self.assertRaisesRegex(RuntimeError, "no bfloat16", torch.mm, matrix, matrix)

    def test_the_library_decides_on_bfloat16_whatever_the_version_of_the_card(self):
        for is_supported in (lambda including_emulation=True: including_emulation, lambda: False, None):
            with mock.patch.object(torch.standin, "is_bf16_supported", is_supported):
                self.assertFalse(_devices.describe(GPU).has_bfloat16)
        with standin.without_bfloat16(), mock.patch.object(torch.standin, "is_bf16_supported", lambda: True):
            self.assertTrue(_devices.describe(GPU).has_bfloat16)

    def test_products_have_the_gradient_of_the_cpu_and_attention_keeps_no_scores(self):
        def gradient(operation, device, dtype):
            torch.manual_seed(0)
            values = torch.randn(1, 2, 1024, 8).to(device, dtype).requires_grad_()
            operation(values).square().sum().backward()
            return values.grad.cpu().float()

        standin.reset_peak()
        for operation in (lambda x: functional.scaled_dot_product_attention(x, x, x, is_causal=True),
                          lambda x: functional.conv2d(x, x[:, :, :2]), lambda x: x.mT @ x):
            expected = gradient(operation, "cpu", torch.float32)
            for dtype, tolerance in ((torch.float32, 1e-5), (torch.bfloat16, 2e-2)):
                self.assertLess((gradient(operation, GPU, dtype) - expected).norm() / expected.norm(), tolerance)
        self.assertLess(standin.peak(), MIB)

    @unittest.skipUnless(importlib.util.find_spec("bitsandbytes"), "needs bitsandbytes")
    def test_4_bits_are_restored_in_one_kernel(self):
        from bitsandbytes.functional import dequantize_4bit, quantize_4bit

        weight = torch.randn(8, 64).bfloat16()
        quantized = quantize_4bit(weight.to(GPU), quant_type="nf4")
        before = standin.kernels()
        restored = dequantize_4bit(*quantized)
        self.assertEqual(standin.kernels() - before, 1)
        assert_close(restored.cpu(), dequantize_4bit(*quantize_4bit(weight, quant_type="nf4")))


if __name__ == "__main__":
    unittest.main()
