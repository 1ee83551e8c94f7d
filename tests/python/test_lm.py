# SPDX-License-Identifier: MIT
"""The methods by which a device computes a language model's gradient, against plain PEFT on the CPU."""
import contextlib
import functools
import gc
import io
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from lm_case import BATCH, CPU, INPUTS, TARGETS, Case, loaded, lora_for, plain_loss, planner_for, pretrained, saved

# isort: split
import peft
import standin
import torch
from gradwire import InputError
from gradwire.finetune._settings import Settings
from gradwire.finetune.train._training import MemberSplit
from gradwire.torch._common._allocations import Allocations
from gradwire.torch._internals import observe_operations, tensors_in
from gradwire.torch._lm import _arithmetic, _frozen, _loss, _products
from gradwire.torch._lm._files import read_config
from gradwire.torch._lm._generation import generate
from gradwire.torch._lm._mapped import is_mapped
from gradwire.torch._lm._methods import GPU_RESERVE_BYTES
from gradwire.torch._lm._short_attention import attend_short
from gradwire.torch.split._placement import Placement
from safetensors.torch import load_file, save_file

GPU = standin.DEVICE
WIDE = {"hidden_size": 128, "intermediate_size": 512, "num_hidden_layers": 4, "head_dim": 64}


def kinds_of(planner):
    """Returns one method for each combination of techniques."""
    return {(method.tokens, *map(bool, method)): method for method in planner.methods()}.values()


class LoggedCase(Case):
    def setUp(self):
        super().setUp()
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.addCleanup(standin.set_limit, None)
        self.addCleanup(standin.fail_allocation, 0)
        gc.collect()  # earlier models must leave the device before it is measured


# Prints the growth over 200 shapes, after 200 others have filled the caches.
GROWTH_BY_LENGTHS = """
import torch
from gradwire import _devices
from gradwire.torch._lm import _fused, _products

_fused.fuse(torch.nn.Identity())
weight, used = torch.ones(256, 256), []
for first in (4, 204):
    for tokens in range(first, first + 200):
        _products.product(torch.ones(tokens, 256), weight)
    used.append(_devices.used_bytes(torch.device("cpu")))
print(used[1] - used[0])
"""


def results_of(function, *tensors):
    """Returns its output, and the gradients for a fixed one of the output."""
    leaves = [tensor.clone().requires_grad_() for tensor in tensors]
    output = function(*leaves).float()
    output.backward(torch.randn(output.shape, generator=torch.Generator().manual_seed(1)))
    return [output.detach(), *(leaf.grad for leaf in leaves)]


class CpuKernels(unittest.TestCase):
    def assert_same(self, found, expected, tolerance):
        for own, plain in zip(found, expected, strict=True):
            self.assertLess(float((own - plain).norm() / plain.norm()), tolerance)

    def test_a_large_linear_layer_equals_that_of_pytorch(self):
        torch.manual_seed(0)
        tensors = torch.randn(2, 9, 300), torch.randn(260, 300), torch.randn(260)
        self.assert_same(results_of(_products.linear, *tensors), results_of(torch.nn.functional.linear, *tensors), 1e-5)

    def test_a_model_may_change_the_outputs_of_a_large_layer_in_place(self):
        """OLMo clamps them."""
        torch.manual_seed(0)
        x, layer = torch.randn(2, 9, 300), torch.nn.Linear(300, 260, bias=False).requires_grad_(False)
        layer.weight.data = layer.weight.bfloat16().float()
        expected = results_of(lambda x: layer(x).clamp_(-1, 1), x)
        for stored in (layer.weight, layer.weight.bfloat16()):  # The second is restored in each pass.
            layer.weight.data = stored
            self.assert_same(results_of(lambda x: _frozen._linear(layer, x).clamp_(-1, 1), x), expected, 1e-5)

    def test_short_attention_equals_that_in_float32(self):
        torch.manual_seed(0)
        with_opening = torch.full((1, 1, 20, 27), -torch.inf).triu(8)
        for samples, keys, mask, scale in ((2, 20, None, None), (1, 27, with_opening, 0.4)):
            tensors = [torch.randn(samples, *shape) for shape in ((6, 20, 16), (2, keys, 16), (2, keys, 8))]
            plain = functools.partial(torch.nn.functional.scaled_dot_product_attention, attn_mask=mask,
                                      is_causal=mask is None, scale=scale, enable_gqa=True)
            short = functools.partial(attend_short, mask=None if mask is None else mask.bfloat16(), scale=scale)
            self.assert_same(results_of(lambda *parts, short=short: short(*parts).transpose(1, 2), *tensors),
                             results_of(plain, *tensors), 0.02)


class KernelCaches(unittest.TestCase):
    def test_products_of_ever_new_lengths_do_not_make_a_process_grow(self):
        environment = {name: value for name, value in os.environ.items() if not name.endswith("_CACHE_CAPACITY")}
        growth = subprocess.check_output([sys.executable, "-c", GROWTH_BY_LENGTHS], env=environment, timeout=200)
        self.assertLess(int(growth), 32 << 20)


class Methods(LoggedCase):
    @mock.patch.multiple(_products, _TOKENS_MIN=1, _WEIGHT_VALUES_MIN=1)
    @mock.patch.object(_frozen, "CPU_PIECE_VALUES", 500)
    @mock.patch.multiple(_loss, _LOGITS_MAX=1, _TOKENS_MIN=8)
    def test_each_gives_the_gradient_of_plain_peft(self):
        path = saved("llama")
        for device, precision, has_bfloat16 in ((CPU, "auto", False), (CPU, "nf4", False), (GPU, "float32", True),
                                                (GPU, "auto", False), (GPU, "nf4", True), (CPU, "auto", True)):
            planner = planner_for(path, device, precision, has_bfloat16)
            planner = planner._replace(device=planner.device._replace(has_bfloat16=has_bfloat16))
            for method in kinds_of(planner):
                card = contextlib.nullcontext() if has_bfloat16 else standin.without_bfloat16()
                with self.subTest(device=device, precision=precision, method=method), card:
                    self.assert_gradient(loaded(path, planner, method), path, precision == "nf4")

    def test_a_cpu_without_bfloat16_never_rounds_the_weights_of_its_files(self):
        for dtype in (torch.float32, torch.float16):
            planner = planner_for(path := saved("llama", dtype))
            self.assert_gradient(loaded(path, planner, planner.methods()[-1]), path)

    def test_the_estimate_is_a_little_above_the_peak_and_each_technique_lowers_both(self):
        path, tokens = saved("llama", **WIDE), torch.ones(3, 128, dtype=torch.long)
        planner, peaks = planner_for(path, GPU, tokens=128), []
        for method in (method for method in kinds_of(planner) if method.tokens == tokens.numel()):
            before = standin.used()
            standin.reset_peak()
            whole = loaded(path, planner, method)
            whole.loss((tokens, tokens))
            state_bytes = 5 * 4 * planner.footprint.trainable  # that training adds to the weights and their gradient
            peaks.append(standin.peak() - before + state_bytes)
            self.assertTrue(1 <= planner.tensor_bytes(method) / peaks[-1] < 1.7, (method, peaks))
            self.addCleanup(id, whole)  # so that it is not freed during the next measurement
        self.assertEqual(len(peaks), 5)
        self.assertEqual(peaks, sorted(set(peaks), reverse=True))

    @mock.patch.multiple(_loss, _LOGITS_MAX=1, _TOKENS_MIN=8)
    def test_logits_exist_only_for_targets_and_in_pieces(self):
        planner, rows = planner_for(path := saved("llama")), []
        whole = loaded(path, planner, planner.choose())
        whole.model.head.register_forward_hook(lambda *call: rows.append(call[2].shape[1]))
        whole.loss(BATCH)
        self.assertEqual(rows, [7, 7, 6])
        self.assertEqual(whole.loss((INPUTS, torch.full_like(TARGETS, -100))), (0, 0))
        self.assertFalse(any(tensor.grad.any() for tensor in whole.parameters))

    def test_a_gpu_takes_no_more_kernels_for_a_larger_weight(self):
        counts = []
        for path in (saved("llama"), saved("llama", intermediate_size=1 << 16)):
            planner = planner_for(path, GPU, "nf4")
            whole = loaded(path, planner, planner.choose())
            whole.loss((INPUTS[:1, :4], INPUTS[:1, :4]))  # The first pass of a process takes further kernels.
            before = standin.kernels()
            whole.loss((INPUTS[:1, :4], INPUTS[:1, :4]))
            counts.append(standin.kernels() - before)
        self.assertEqual(counts[0], counts[1])

    def test_a_gpu_without_flash_attention_gets_as_many_keys_as_queries(self):
        plain = torch.nn.functional.scaled_dot_product_attention
        planner = planner_for(path := saved("llama"), GPU, has_bfloat16=False)
        with mock.patch("torch.nn.functional.scaled_dot_product_attention", side_effect=plain) as attention:
            loaded(path, planner, planner.choose()).loss(BATCH)
        self.assertEqual(attention.call_args.args[1].shape, attention.call_args.args[0].shape)

    def test_loading_holds_one_tensor_at_a_time_on_the_host(self):
        path = saved("llama", **{**WIDE, "num_hidden_layers": 12})
        # The check of rows reads no weights, but in so small a model its activations are as large as one.
        self.enterContext(mock.patch("gradwire.torch._lm._row_check.why_no_rows", return_value=""))
        for precision in ("float32", "nf4"):
            planner, allocations = planner_for(path, GPU, precision), Allocations()

            def observe(arguments, result, allocations=allocations):
                allocations.observe(arguments, [each for each in tensors_in(result) if each.is_cpu])

            with observe_operations(observe):
                loaded(path, planner, planner.choose())
            self.assertLess(allocations.peak, (path / "model.safetensors").stat().st_size / 8)

    def test_a_full_disk_is_named(self):
        planner = planner_for(path := saved("llama"))
        with mock.patch.object(tempfile, "TemporaryFile", lambda **_: open("/dev/full", "wb")):
            self.assertRaisesRegex(InputError, "streamed weights .* No space", loaded, path, planner,
                                   planner.methods()[-1])


class Recovery(LoggedCase):
    def test_running_out_at_any_point_repeats_the_work(self):
        planner = planner_for(path := saved("llama"), GPU, "float32")
        for number in (3, 30):  # while loading the base, and the adapter
            standin.fail_allocation(number)
            whole = loaded(path, planner, planner.choose())
            self.assertNotEqual(whole.method, planner.choose())
        for number in range(1, 270, 30):
            whole = loaded(path, planner, before := planner.choose())
            standin.fail_allocation(number)
            self.assert_gradient(whole, path)
            self.assertLess(planner.tensor_bytes(whole.method), planner.tensor_bytes(before))
        self.assertEqual(self.log.getvalue().count("out of memory; repeating the work with float32"), 11)

    def test_a_card_that_is_taken_over_streams_and_gives_up_only_at_the_end(self):
        planner, before = planner_for(path := saved("llama", **WIDE), GPU), standin.used()
        whole = loaded(path, planner, planner.choose())
        standin.set_limit((before + standin.used()) // 2)
        self.assert_gradient(whole, path)
        self.assertTrue(whole.method.streamed_bytes)
        self.assertRaises(torch.OutOfMemoryError, whole.loss, BATCH, spare_copies=10_000)
        self.assertEqual(whole.method, planner.methods()[-1])

    def test_generation_does_without_a_cache_that_does_not_fit(self):
        planner, prompt = planner_for(path := saved("llama"), GPU, "float32"), INPUTS[0].tolist()
        whole = loaded(path, planner, method := planner.methods()[-1])
        answer = generate(whole, prompt, 3, ())
        standin.fail_allocation(20)
        self.assertEqual(generate(whole, prompt, 3, ()), answer)
        tight = planner._replace(device=planner.device._replace(memory=planner.needed_bytes(method)))
        self.assertEqual([tight.can_cache(method, tokens) for tokens in (1, 1000)], [True, False])

    @mock.patch.object(_arithmetic, "_SCALE_MAX", 2.0**30)
    def test_a_gradient_that_overflows_in_float16_is_repeated_with_a_lower_scale(self):
        planner = planner_for(path := saved("llama"), GPU, has_bfloat16=False)
        self.assert_gradient(whole := loaded(path, planner, planner.choose()), path)
        self.assertEqual(whole.arithmetic.dtype, torch.float16)
        self.assertTrue(2**10 < whole.arithmetic.scale < 2**24)

    def test_activations_that_overflow_in_float16_are_repeated_in_float32(self):
        planner = planner_for(path := overflowing(), GPU, has_bfloat16=False)
        self.assert_gradient(loaded(path, planner, planner.choose()), path)
        self.assertIn("now computes in float32", self.log.getvalue())


@functools.cache
def overflowing():
    path = saved("llama", rms_norm_eps=1e-5)
    tensors = {name: tensor * (1024 if "1.mlp.up" in name or "1.mlp.down" in name else 1)
               for name, tensor in load_file(path / "model.safetensors").items()}
    save_file(tensors, path / "model.safetensors")
    return path


class UnderSplit(LoggedCase):
    def check(self, path, dtype, precision="auto", after_step=lambda run: None):
        """Compares three steps with a plain loop."""
        base = pretrained(path, **({"bnb_4bit_quant_type": "nf4"} if precision == "nf4" else {}))
        torch.manual_seed(0)
        plain = peft.get_peft_model(base, lora_for(path)).train()
        sgd = functools.partial(torch.optim.SGD, lr=0.01)
        optimizer = sgd(plain.parameters())
        settings, state = Settings(9, 3, 3, 0.01, 2, precision), Path(tempfile.mkdtemp(dir="."))
        with MemberSplit(str(path), read_config(str(path)), settings, GPU, dtype, state) as run:
            for _ in run.train(torch.utils.data.TensorDataset(*BATCH), batch=3, epochs=3, optimizer=sgd):
                optimizer.zero_grad()
                plain_loss(plain).backward()
                optimizer.step()
                after_step(run)
            self.assertAlmostEqual(run.evaluate(torch.utils.data.TensorDataset(*BATCH)), plain_loss(plain).item(),
                                   delta=self.TOLERANCES[dtype])
            tensors = run.state_dict()
        found, wanted = (torch.cat([own[name].detach().cpu().flatten() for name in tensors if "lora_B" in name])
                         for own in (tensors, plain.state_dict()))
        self.assertLess((found - wanted).norm() / wanted.norm(), self.TOLERANCES[dtype])
        return tensors

    @mock.patch.object(_arithmetic, "_SCALE_MAX", 2.0**27)
    def test_float16_repeats_a_step_that_overflows(self):
        with standin.without_bfloat16():
            self.check(saved("gemma3"), torch.float16, "nf4")
            self.check(saved("opt"), torch.float16)  # it has a linear layer before its blocks
            self.assertNotIn("float32", self.log.getvalue())
            self.check(overflowing(), torch.float16, "bfloat16")
        self.assertIn("now computes in float32", self.log.getvalue())

    def test_running_out_leads_to_recomputing_and_then_to_streaming(self):
        tensors = self.check(saved("qwen3_moe"), torch.float32,
                             after_step=lambda run: standin.fail_allocation(0 if run.steps == 2 else 20))
        self.assertRegex(self.log.getvalue(), "(?s)in step 2; .*recomputing, so.*in an evaluation; .*streaming")
        self.assertTrue(any(is_mapped(tensor) and tensor.dim() == 3 for tensor in tensors.values()))

    def test_running_out_while_timing_and_loading(self):
        def failing_load(*arguments, load=Placement.load):
            standin.fail_allocation(5)
            return load(*arguments)

        standin.fail_allocation(5)
        with mock.patch.object(Placement, "load", failing_load):
            self.assertTrue(any(map(is_mapped, self.check(saved("llama"), torch.float32).values())))

    def test_a_rank_streams_only_what_does_not_fit(self):
        path = saved("llama", **{**WIDE, "num_hidden_layers": 8})
        standin.set_limit(standin.used() + GPU_RESERVE_BYTES + (3 << 20))
        tensors = self.check(path, torch.bfloat16, "bfloat16")
        self.assertEqual({is_mapped(own) for name, own in tensors.items() if "base_layer" in name}, {False, True})

        def free_the_card(run):
            standin.set_limit(None)
            run._training.forget_plan()

        del tensors
        gc.collect()
        self.assertFalse(any(map(is_mapped, self.check(path, torch.bfloat16, "bfloat16", free_the_card).values())))

    def test_a_checkpoint_in_4_bits_loads(self):
        pretrained(saved("llama"), bnb_4bit_use_double_quant=True).save_pretrained("quantized")
        self.check(Path("quantized").absolute(), torch.float32)


if __name__ == "__main__":
    unittest.main()
