# SPDX-License-Identifier: MIT
"""Rows, shared openings and optional kernels under both engines, against plain PEFT on one sample at a time."""
import contextlib
import functools
import importlib.metadata
import io
import random
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from lm_case import CPU, FAMILIES, TEXT, Case, gradient_of, loaded, plain_peft, planner_for, saved, vary_adapter

# isort: split
import numpy as np
import standin
import torch
import transformers
from gradwire.finetune.data import _tokens
from gradwire.finetune._settings import Settings, default_batch, default_rate
from gradwire.finetune.data._tokens import collate
from gradwire.finetune.train._training import MemberSplit, _adamw, _schedule
from gradwire.torch._lm import _attention, _kernels
from gradwire.torch._lm._files import read_config
from gradwire.torch._lm._row_check import why_no_rows
from gradwire.torch._lm._rows import Arrangement
from transformers.models.llama import modeling_llama

GPU = standin.DEVICE


def sample(context, answer):
    return torch.tensor(context + answer[:-1]), torch.tensor([-100] * (len(context) - 1) + answer)


FIRST, SECOND = list(range(10, 19)), [10, 11, *range(30, 35)]  # two system prompts, longer than the sliding window
CHATS = [sample([*FIRST, 40], [41, 42]), sample([*SECOND, 43, 44], [45]), sample([70], list(range(71, 84))),
         sample([*FIRST, 46, 47], list(range(48, 58))), sample([*FIRST, 40], [41, 42]), sample(FIRST[:5], FIRST[5:]),
         sample([*SECOND, 60], list(range(61, 69)))]
ALL_TOKENS, ROW_TOKENS = 87, 52
EXTRA_FAMILIES = {"llama4_text": {**TEXT, "attention_chunk_size": 4, "no_rope_layers": [1, 0], "moe_layers": [],
                                  "intermediate_size_mlp": 64}}


@functools.cache
def plain_gradient(path):
    model = plain_peft(path).eval()
    count = sum(int((targets >= 0).sum()) for _, targets in CHATS)
    for inputs, targets in CHATS:
        logits = model(input_ids=inputs[None], use_cache=False).logits[0]
        (torch.nn.functional.cross_entropy(logits, targets, reduction="sum") / count).backward()
    return gradient_of(model)


def trained_pairs(passes):
    """Returns each target with the tokens that it is predicted from."""
    pairs = []
    for each in passes:
        for inputs, targets in zip(each.inputs.tolist(), each.targets.tolist(), strict=True):
            seen = []
            positions = range(len(inputs)) if each.positions is None else each.positions[0].tolist()
            for token, target, position in zip(inputs, targets, positions, strict=True):
                seen = [*seen[:position], token]
                pairs += [(seen, target)] * (target >= 0)
    return sorted(pairs)


class Arranging(Case):
    def test_each_target_keeps_its_context_and_passes_keep_their_limits(self):
        for seed in range(200):
            draw = random.Random(seed)
            chats = [sample(*(draw.choices((1, 2), k=draw.randint(1, 6)) for _ in range(2))) for _ in range(9)]
            expected = sorted((inputs[:index + 1].tolist(), target) for inputs, targets in chats
                              for index, target in enumerate(targets.tolist()) if target >= 0)
            limits = Arrangement(seed % 4 * 15, draw.choice((2, 100)), draw.randint(1, 40), draw.randint(1, 9))
            passes = limits.pipeline_passes(collate(chats), draw.randint(1, 4))
            self.assertEqual(trained_pairs(passes), expected, seed)
            for each in passes:
                self.assertTrue(each.samples == 1 or each.inputs.numel() <= limits.tokens_max, seed)
                self.assertLessEqual(each.samples, limits.samples_max, seed)

    def test_long_samples_share_no_short_opening_and_pad_no_short_sample(self):
        batch = collate([sample([1, 2, 3], [4] * length) for length in (998, 988, 8)])
        self.assertEqual([each.inputs.shape for each in Arrangement(4096, 4096, 4096).passes(batch)], [(1, 2000)])
        self.assertEqual([each.inputs.shape for each in Arrangement(0, 4096, 4096).passes(batch)],
                         [(2, 1000), (1, 10)])
        self.assertEqual(len(Arrangement(4096, 4096, 4096).pipeline_passes(batch, stages=2)), 2)

    def test_a_common_opening_adds_little_to_the_cost_of_a_sample(self):
        contexts = [[7] * 80 if number % 2 else [8] * 40 for number in range(99)] + [[9] * 80]
        chats = [[token + _tokens.NO_TARGET for token in context] + [1] * 6 for context in contexts]
        ends = np.cumsum(list(map(len, chats)))
        np.save(_tokens.TOKENS, np.concatenate(chats).astype(_tokens.WORD))
        np.save(_tokens.TRAINING, np.stack([ends - list(map(len, chats)), ends], 1))
        samples = _tokens.TokenSamples(Path(), _tokens.TRAINING, 10)
        samples.shuffle(150)
        self.assertEqual({(int(samples[index][0][0]), cost) for index, cost in enumerate(samples.costs())},
                         {(7, 15), (8, 10), (9, 85)})

    def test_a_small_card_recomputes_before_it_repeats_a_long_opening_for_each_sample(self):
        planner = planner_for(saved("llama"), GPU)
        planner = planner._replace(footprint=planner.footprint._replace(tokens=2100, opening=2000), micro_batch=32)
        self.assertEqual({method.tokens for method in planner.methods()[:-1]}, {18384, 10192, 6096, 4048, 3024})
        self.assertEqual(planner.methods()[-1].tokens, 2100)

    def test_the_default_batch_and_rate_grow_with_the_data(self):
        self.assertEqual(list(map(default_batch, (1, 1439, 1440, 2880, 10**7))), [8, 8, 16, 32, 32])
        self.assertEqual([default_rate(batch, trains_all=False) for batch in (8, 32)], [5e-4, 1e-3])

    def test_only_a_larger_default_batch_holds_its_rate(self):
        for holds_rate, beta, factors in ((False, 0.9, [0.2, 0.9, 0.3, 0.15]), (True, 0.8, [0.2, 1, 1, 0.5])):
            settings = Settings(800, 8, 1, 0.01, 2, holds_rate=holds_rate)
            optimizer = _adamw(settings)([torch.zeros(1)])
            factor_at, = _schedule(optimizer, settings).lr_lambdas
            self.assertEqual([round(factor_at(step), 6) for step in (0, 10, 70, 85)], factors)
            self.assertEqual(optimizer.defaults["betas"], (beta, 0.999))


class Engines(Case):
    def setUp(self):
        super().setUp()
        self.log = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.enterContext(mock.patch.dict(FAMILIES, EXTRA_FAMILIES))
        self.enterContext(mock.patch.multiple(_attention, _CPU_SPAN_TOKENS=4, _GPU_SPAN_TOKENS=20))

    def assert_close(self, gradient, path, dtype=torch.float32):
        self.assertLess((gradient - plain_gradient(path)).norm() / plain_gradient(path).norm(), self.TOLERANCES[dtype])

    def check_whole(self, path, device=CPU, **method):
        """Returns the tokens that went through the model."""
        planner, counts = planner_for(path, device)._replace(micro_batch=len(CHATS)), []
        whole = loaded(path, planner, planner.choose()._replace(**method))
        whole.model.base.get_input_embeddings().register_forward_hook(lambda *call: counts.append(call[1][0].numel()))
        whole.loss(collate(CHATS))
        self.assert_close(gradient_of(whole.model.module), path, whole.method.dtype)
        return sum(counts)

    def check_split(self, path, device=CPU):
        settings, counts = Settings(7, 7, 3, 0.01, 2), []
        state = Path(tempfile.mkdtemp(dir="."))
        with MemberSplit(str(path), read_config(str(path)), settings, device, torch.float32, state) as run:
            module = run._model.module
            vary_adapter(module)
            before = torch.cat([tensor.detach().flatten() for tensor in module.parameters() if tensor.requires_grad])
            steps = run.train(CHATS, batch=7, micro_batch=3, collate_fn=collate,
                              optimizer=functools.partial(torch.optim.SGD, lr=1))
            run._model.layers[0].register_forward_hook(lambda *call: counts.append(call[1][0].numel()))
            list(steps)
            after = [tensor.detach().cpu().flatten() for tensor in module.parameters() if tensor.requires_grad]
        self.assert_close(before - torch.cat(after), path)
        return sum(counts)


class Rows(Engines):
    def test_sliding_windows_chunks_experts_and_learned_positions(self):
        self.assertEqual(sum(len(inputs) for inputs, _ in CHATS), ALL_TOKENS)
        for path in (*map(saved, ("gemma3", "gpt2", "llama4_text")), saved("qwen3_moe", num_experts_per_tok=2)):
            with self.subTest(read_config(str(path)).model_type):
                self.assertEqual(self.check_whole(path, recomputed_blocks=1), ROW_TOKENS)
                self.assertEqual(self.check_split(path), ROW_TOKENS)
        self.assertEqual(self.check_whole(saved("gemma3"), GPU, recomputed_blocks=2), ROW_TOKENS)
        self.assertEqual(self.check_split(saved("gemma3"), GPU), ROW_TOKENS)

    def test_rows_stay_below_the_length_at_which_a_model_rescales(self):
        rotary = {"rope_type": "longrope", "rope_theta": 1e4, "short_factor": [1.0] * 8, "long_factor": [9.0] * 8}
        FAMILIES["phi3"] = {**TEXT, "rope_parameters": rotary}
        self.assertLess(self.check_whole(saved("phi3", original_max_position_embeddings=16)), ALL_TOKENS)
        self.assertLess(self.check_whole(saved("llama4_text", floor_scale=18)), ALL_TOKENS)

    def test_a_mamba_hybrid_is_grouped_by_length(self):
        if importlib.metadata.version("transformers").startswith("5.3."):
            self.TOLERANCES = {torch.float32: 2e-4}  # Its own padded batch differs from single samples by 1.2e-4.
        self.assertGreater(self.check_whole(saved("nemotron_h")), ALL_TOKENS)
        self.assertGreater(self.check_split(saved("nemotron_h")), ALL_TOKENS)
        self.assertEqual(self.log.getvalue().count("grouped by length for this model, because it has recurrent"), 2)

    def test_the_check_passes_an_8b_model_and_finds_faults_in_it(self):
        config = transformers.LlamaConfig(intermediate_size=14336, num_key_value_heads=8)
        self.assertEqual(why_no_rows(config), "")
        mlp, rotary = modeling_llama.LlamaMLP.forward, modeling_llama.LlamaRotaryEmbedding.forward

        def leaking(module, x):
            return mlp(module, x + 1e-3 * x.cumsum(1))

        def by_index(module, x, position_ids):
            return rotary(module, x, torch.arange(position_ids.shape[1])[None])

        for part, fault in ((modeling_llama.LlamaMLP, leaking), (modeling_llama.LlamaRotaryEmbedding, by_index)):
            with mock.patch.object(part, "forward", fault):
                self.assertIn("would depend on its row", why_no_rows(config))

    def test_models_with_their_own_windows_or_biases_get_no_rows(self):
        for config in (transformers.GPTNeoConfig(), transformers.BloomConfig(), transformers.FalconConfig(alibi=True)):
            self.assertTrue(why_no_rows(config), config.model_type)


@unittest.skipUnless(hasattr(transformers.PreTrainedModel, "reset_kernels"), "this transformers has no default kernels")
class OptionalKernels(Engines):
    def offer(self, change=lambda x: x, failure=None):
        """Offers a kernel for the norms, on a platform for which transformers lists none. Returns its lengths."""
        lengths = []

        class Norm(torch.nn.Module):
            def forward(self, x):
                lengths.append(x.shape[1])
                return change(modeling_llama.LlamaRMSNorm.forward(self, x))

        repository = mock.Mock(spec=["load"], **{"load.return_value": Norm, "load.side_effect": failure})
        self.enterContext(mock.patch.dict(_kernels._PLATFORMS, {GPU.type: "mps"}))
        broken = mock.Mock(spec=["load"], **{"load.side_effect": ImportError("no compiler")})
        mapping = {"RMSNorm": {"mps": repository}, "rotary_pos_emb": {"mps": broken}}
        self.enterContext(mock.patch("transformers.integrations.hub_kernels.get_kernel_mapping_transformers",
                                     return_value=mapping))
        return lengths

    def test_a_good_kernel_is_used_beside_a_broken_one(self):
        for check in (self.check_whole, self.check_split):
            lengths = self.offer()
            check(saved("llama"), GPU)
            self.assertIn(ROW_TOKENS, lengths)
        self.assertEqual(self.log.getvalue().count("kernels for rotary_pos_emb: no compiler"), 2)

    def test_one_that_is_absent_or_has_a_wrong_gradient_is_not(self):
        for reason, fault in (("no route", {"failure": OSError("no route")}),
                              ("its results differ", {"change": lambda x: 3 * x - 2 * x.detach()})):
            lengths = self.offer(**fault)
            self.check_whole(saved("llama"), GPU)
            self.assertNotIn(ROW_TOKENS, lengths)
            self.assertIn(f"optional kernels for RMSNorm, rotary_pos_emb: {reason}", self.log.getvalue())

    def test_one_that_fails_later_is_dropped(self):
        self.offer(lambda x: x.view(1, _kernels.TOKENS, 32))
        self.check_whole(saved("llama"), GPU)
        self.check_split(saved("llama"), GPU)
        self.assertEqual(self.log.getvalue().count("repeating the work without"), 2)


if __name__ == "__main__":
    unittest.main()
