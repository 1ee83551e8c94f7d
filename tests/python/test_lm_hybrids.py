# SPDX-License-Identifier: MIT
"""Rows for hybrids and eager attention, the memory of attention, and the trial of kernels, against plain PEFT."""

import operator
import os
import random
import unittest
from unittest import mock

from lm_case import CPU, FAMILIES, SLIDING, TEXT, footprint_of, gradient_of, loaded, plain_peft, planner_for, saved

# isort: split
import torch
import transformers
from gradwire.finetune.data._tokens import collate
from gradwire.torch._common._allocations import Allocations
from gradwire.torch._internals import gemma3_needs_token_types, map_tensors, observe_operations
from gradwire.torch._lm import _footprint, _kernels, _row_check, _unfused_attention
from gradwire.torch._lm._files import read_config
from gradwire.torch.split._memory import find_limits
from test_lm_rows import GPU, ROW_TOKENS, Engines, sample
from torch.nn import functional
from transformers.models.llama import modeling_llama
from transformers.models.qwen3_5 import modeling_qwen3_5

DELTA = FAMILIES["qwen3_5"]["text_config"]
EXPERTS = {"num_experts": 2, "num_experts_per_tok": 2, "moe_intermediate_size": 8, "shared_expert_intermediate_size": 8}
MORE_FAMILIES = {
    "qwen3_next": {**DELTA, **EXPERTS, "rope_parameters": None},
    "qwen3_5_moe_text": {**DELTA, **EXPERTS},
    "gemma2": {**TEXT, **SLIDING, "attn_logit_softcapping": 0.5},
    "gpt_oss": {**TEXT, **SLIDING, "num_local_experts": 2, "num_experts_per_tok": 2},
}
DELTA_RULE = modeling_qwen3_5.torch_chunk_gated_delta_rule


def without_state_gradient(rule, *arguments, **options):
    output, state = rule(*arguments, **options)
    return output, None if state is None else state.detach() + 0 * state


def whole_model(path, device=CPU, tokens=4096):
    planner = planner_for(path, device)._replace(micro_batch=64)
    return loaded(path, planner, planner.choose()._replace(tokens=tokens))


def peak_of(whole, chats):
    allocations = Allocations()
    with observe_operations(allocations.observe):
        whole.loss(collate(chats))
    return allocations.peak


class Quick(Engines):
    def test_a_tree_of_openings_in_a_hybrid_with_a_long_memory(self):
        path, draw = saved("qwen3_5"), random.Random(0)
        whole, plain = whole_model(path), plain_peft(path)
        for name, tensor in (*whole.model.module.named_parameters(), *plain.named_parameters()):
            if name.endswith("A_log"):
                tensor.fill_(-4)  # as initialized, a state would be forgotten within a few tokens
        opening = draw.choices(range(2, 96), k=70)
        contexts = [opening[:length] + draw.choices((2, 3), k=4) for length in (0, 1, 2, 20, 70) * 3]
        chats = [sample(context, draw.choices(range(2, 96), k=draw.randint(1, 40))) for context in contexts]
        inputs, targets = collate(chats)
        functional.cross_entropy(plain(input_ids=inputs).logits.flatten(0, 1), targets.flatten()).backward()
        whole.loss((inputs, targets))
        expected = gradient_of(plain)
        self.assertLess((gradient_of(whole.model.module) - expected).norm(), 2e-5 * expected.norm())
        self.assertLess(whole.computed_tokens, sum(len(own) for own, _ in chats) - 2 * len(opening))

    def test_the_check_finds_a_fault_that_is_only_in_the_gradient(self):
        def faulty(*arguments, **options):
            return without_state_gradient(DELTA_RULE, *arguments, **options)

        with mock.patch.object(modeling_qwen3_5, "torch_chunk_gated_delta_rule", faulty):
            self.assertIn("gradient would depend", _row_check.why_no_rows(read_config(str(saved("qwen3_5")))))

    def test_attention_does_not_use_cudnn(self):
        self.assertFalse(torch.backends.cuda.cudnn_sdp_enabled())

    def test_gpus_have_their_own_memory_whichever_variable_selects_them(self):
        for name in ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK"):
            pools = set()
            for value in "001":
                with mock.patch.dict(os.environ, {name: value}):
                    pools.add(find_limits(None, GPU)[0].pool)
            self.assertEqual(len(pools), 2, name)


class Families(Engines):
    def test_each_distinct_token_is_computed_once(self):
        FAMILIES.update(MORE_FAMILIES)
        self.enterContext(mock.patch.object(_row_check, "_MIXER_TOKENS", 0))
        for family in ("qwen3_5", "lfm2", *MORE_FAMILIES):
            with self.subTest(family):
                self.assertEqual(self.check_whole(saved(family), recomputed_blocks=1), ROW_TOKENS, self.log.getvalue())
                self.assertEqual(self.check_split(saved(family)), ROW_TOKENS)
        for family in ("qwen3_5", "gemma2"):
            with self.subTest(family, device=GPU):
                self.assertEqual(self.check_whole(saved(family), GPU, recomputed_blocks=2), ROW_TOKENS)
                self.assertEqual(self.check_split(saved(family), GPU), ROW_TOKENS)

    def test_the_check_passes_at_full_size(self):
        for family in ("qwen3_5_text", "lfm2", "gemma3_text", "qwen3_moe", *MORE_FAMILIES):
            with self.subTest(family):
                self.assertEqual(_row_check.why_no_rows(transformers.AutoConfig.for_model(family)), "")


class Memory(Engines):
    def test_the_estimate_of_a_long_sample_is_close(self):
        path = saved("llama")
        per_token = peak_of(whole_model(path), [sample([2] * 2000, [3])]) / 2000
        for tokens in (16000, 32000):
            sizes = footprint_of(path, tokens)
            self.assertAlmostEqual((sizes.kept_32 + sizes.peak_32) / tokens / per_token, 1.5, delta=0.5)

    def test_a_hybrid_needs_no_more_for_many_short_samples_than_for_a_long_one(self):
        FAMILIES["qwen3_5_text"] = {**DELTA, "linear_key_head_dim": 128, "linear_value_head_dim": 128}
        whole = whole_model(saved("qwen3_5_text"), tokens=512)
        chats = [sample([2] * 100 + [3 + number // 2] * 2 + [3 + number], [4] * (1 + number)) for number in range(32)]
        self.assertLess(peak_of(whole, chats), 1.1 * peak_of(whole, [sample([2] * 512, [3])]))

    def test_a_long_sample_of_a_hybrid_is_traced_in_short_ones(self):
        FAMILIES["qwen3_5_text"] = {**DELTA, "linear_key_head_dim": 128, "linear_value_head_dim": 128}
        path, tokens = saved("qwen3_5_text"), 2560
        lengths = []

        def rule(query, *arguments, **options):
            lengths.append(query.shape[1])
            return DELTA_RULE(query, *arguments, **options)

        with mock.patch.object(modeling_qwen3_5, "torch_chunk_gated_delta_rule", rule):
            sizes = footprint_of(path, tokens)
        self.assertEqual(max(lengths), _footprint._FOLDED_TOKENS)
        peak = peak_of(whole_model(path), [sample([2] * tokens, [3])])
        self.assertAlmostEqual(sizes.peak_32 / peak, 1.05, delta=0.15)

    @mock.patch.multiple(_unfused_attention, _EAGER_SCORES=1, _EAGER_QUERIES_MIN=16)
    def test_the_scores_of_eager_attention_take_linear_memory(self):
        FAMILIES.update(MORE_FAMILIES)
        path = saved("gpt_oss", num_attention_heads=64, head_dim=2)
        short, long = (peak_of(whole_model(path), [sample([2] * tokens, [3])]) for tokens in (256, 512))
        self.assertLess(long, 2.3 * short)
        sizes = footprint_of(path, 512)
        self.assertTrue(long <= sizes.kept_32 + sizes.peak_32 <= 1.5 * long)

    def test_a_card_with_only_the_math_backend(self):
        fused = functional.scaled_dot_product_attention

        def only_math(*arguments, **options):
            if not torch.backends.cuda.math_sdp_enabled():
                raise RuntimeError("No available kernel. Aborting execution.")
            scores.append(arguments[0].shape[:3].numel() * arguments[1].shape[2] * (not arguments[0].is_cpu))
            return fused(*arguments, **options)

        scores = []
        _unfused_attention.has_fused_attention.cache_clear()
        self.addCleanup(_unfused_attention.has_fused_attention.cache_clear)
        self.enterContext(mock.patch.object(functional, "scaled_dot_product_attention", only_math))
        self.enterContext(mock.patch.object(_unfused_attention, "_SCORES_MAX", 200))
        self.check_whole(saved("llama"), GPU, recomputed_blocks=1)
        self.check_whole(saved("llama"), GPU, tokens=1, dtype=torch.float32)
        self.assertTrue(0 < max(scores) <= 200, max(scores))

    @unittest.skipIf(gemma3_needs_token_types(), "this transformers requires token types")
    def test_gemma_3_needs_no_mask_in_its_full_layers(self):
        whole, plain = whole_model(saved("gemma3")), functional.scaled_dot_product_attention
        whole.model.module.train()
        with mock.patch.object(functional, "scaled_dot_product_attention", wraps=plain) as attention:
            whole.loss(collate([sample([2] * 9, [3])]))
        self.assertIsNone(attention.call_args.kwargs["attn_mask"])


@unittest.skipUnless(hasattr(transformers.PreTrainedModel, "reset_kernels"), "this transformers has no default kernels")
class Kernels(Engines):
    def is_kept(self, family, name, layer, dtype):
        repository = mock.Mock(spec=["load"], **{"load.return_value": layer})
        listing = "transformers.integrations.hub_kernels.get_kernel_mapping_transformers"
        self.enterContext(mock.patch(listing, return_value={name: {"mps": repository}}))
        self.enterContext(mock.patch.dict(_kernels._PLATFORMS, {GPU.type: "mps"}))
        start = self.log.tell()
        self.check_whole(saved(family), GPU, dtype=dtype)
        said = "".join(line for line in self.log.getvalue()[start:].splitlines() if "grouped by length" not in line)
        self.assertRegex(said, r"\A\Z|its results differ")
        repository.load.assert_called()
        return not said

    def keeps_rotary(self, change, dtype):
        class Rotary(torch.nn.Module):
            def forward(self, q, k, cos, sin, unsqueeze_dim=1):
                assert q.dtype == k.dtype == cos.dtype
                return tuple(change(x, x * cos[:, None] + modeling_llama.rotate_half(x) * sin[:, None]) for x in (q, k))

        return self.is_kept("llama", "rotary_pos_emb", Rotary, dtype)

    def test_a_rotary_kernel_gets_one_type_and_needs_a_right_gradient(self):
        for dtype in self.TOLERANCES:
            with self.subTest(dtype):
                self.assertTrue(self.keeps_rotary(lambda x, exact: exact, dtype))
                self.assertFalse(self.keeps_rotary(lambda x, exact: x + (exact - x).detach(), dtype))
                self.assertFalse(self.keeps_rotary(lambda x, exact: exact.detach(), dtype))

    def test_one_for_float16_must_also_be_right_in_float32(self):
        def wrong_in_float32(x, exact):
            return exact if torch.is_autocast_enabled(GPU.type) else x

        self.assertFalse(self.keeps_rotary(wrong_in_float32, torch.float16))

    def test_a_delta_rule_needs_the_gradient_of_its_state(self):
        plain = type(DELTA_RULE)()

        class Right(torch.nn.Module):
            def forward(self, *arguments, **options):
                return plain(*arguments, **options)

        class Wrong(torch.nn.Module):
            def forward(self, *arguments, **options):
                return without_state_gradient(plain, *arguments, **options)

        for layer in (Right, Wrong):
            layer.forward.__signature__ = type(plain).forward.__signature__
            self.assertEqual(self.is_kept("qwen3_5", "chunk_gated_delta_rule", layer, torch.bfloat16), layer is Right)

    def keeps_for_generation(self, family, function, change):
        plain = type(function)()

        class Kernel(torch.nn.Module):
            def forward(self, *arguments, **options):
                return change(plain, *arguments, **options)

        Kernel.forward.__signature__ = type(plain).forward.__signature__
        return self.is_kept(family, plain.kernel_layer_name, Kernel, torch.bfloat16)

    def test_a_kernel_for_generation_must_keep_its_state(self):
        from transformers.models.nemotron_h import modeling_nemotron_h

        def forgetful(plain, *arguments, **options):
            arguments, options = map_tensors(torch.clone, (arguments, options))
            result = plain(*arguments, **options)
            return (result[0], 0 * result[1]) if isinstance(result, tuple) else result

        for family, function in (
            ("qwen3_5", modeling_qwen3_5.torch_recurrent_gated_delta_rule),
            ("qwen3_5", modeling_qwen3_5.causal_conv1d_update),
            ("nemotron_h", modeling_nemotron_h.mamba2_selective_state_update),
        ):
            with self.subTest(function.kernel_layer_name):
                self.assertTrue(self.keeps_for_generation(family, function, operator.call))
                self.assertFalse(self.keeps_for_generation(family, function, forgetful))


if __name__ == "__main__":
    unittest.main()
