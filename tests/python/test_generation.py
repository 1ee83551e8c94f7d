# SPDX-License-Identifier: MIT
"""Batched generation and scoring, against PEFT's model on one whole sequence at a time."""

import functools
import random
import unittest
from unittest import mock

from lm_case import BATCH, CPU, FAMILIES, Case, loaded, plain_peft, planner_for, saved

# isort: split
import standin
import torch
from gradwire.torch._lm._generation import Generation, Request
from gradwire.torch._lm._scoring import score

_rng = random.Random(0)
PREFIX = _rng.choices(range(2, 96), k=9)  # longer than the sliding windows
REQUESTS = [Request(PREFIX + _rng.choices(range(2, 96), k=own), 4) for own in (3, 2, 7, 3, 20, 11)]
ENDS = range(0, 96, 5)


@functools.cache
@torch.no_grad()
def plain_answers(family, has_4_bits=False):
    model, answers = plain_peft(saved(family), has_4_bits).eval(), {}
    for index, (prompt, limit) in enumerate(REQUESTS):
        answer = answers[index] = []
        while len(answer) < limit and not (answer and answer[-1] in ENDS):
            answer.append(int(model(input_ids=torch.tensor([prompt + answer]), use_cache=False).logits[0, -1].argmax()))
    return answers


def opened(family, device=CPU, precision="float32", **options):
    planner = planner_for(saved(family), device, precision, **options)
    whole = loaded(saved(family), planner, planner.choose())
    whole.model.module.eval()
    return whole


class GenerationCase(Case):
    def assert_answers(self, whole, family, has_4_bits=False):
        """Returns the inputs of the passes."""
        generation = Generation(whole, REQUESTS, ENDS)
        with mock.patch.object(whole.forward, "body", wraps=whole.forward.body) as body:
            self.assertEqual(dict(generation.answers()), plain_answers(family, has_4_bits))
        return [call.args[0].tolist() for call in body.call_args_list]

    def assert_scores(self, whole, family):
        all_logits = plain_peft(saved(family)).eval()(input_ids=BATCH[0], use_cache=False).logits.detach()
        for found, logits, targets in zip(score(whole, BATCH), all_logits, BATCH[1], strict=True):
            loss = torch.nn.functional.cross_entropy(logits, targets, reduction="sum")
            self.assertAlmostEqual(found.loss_sum, float(loss), delta=1e-3)
            self.assertEqual(found.likeliest, logits[targets >= 0].argmax(1).tolist())


class Quick(GenerationCase):
    def test_a_gpu_computes_the_prefix_once_and_the_rest_in_batches(self):
        whole = opened("llama", standin.DEVICE)
        passes = self.assert_answers(whole, "llama")
        self.assertEqual([tokens for inputs in passes for tokens in inputs if tokens[:3] == PREFIX[:3]], [PREFIX])
        self.assertEqual(max(map(len, passes)), 5)
        self.assert_scores(whole, "llama")

    def test_a_batch_that_runs_out_of_memory_is_divided(self):
        whole = opened("llama", standin.DEVICE)
        method, answers = whole.method, Generation(whole, REQUESTS, ENDS).answers()
        first = next(answers)
        standin.fail_allocation(30)
        self.assertEqual(dict([first, *answers]), plain_answers("llama"))
        self.assertEqual(whole.method, method)

    def test_a_model_that_forgets_its_cache_in_a_long_pass_shares_no_prefix(self):
        def forgetful(tokens, cache=None):
            if cache and tokens.shape[1] > 1:
                cache.clear()
            return body(tokens, cache)

        whole = opened("llama")
        body, whole.forward.body = whole.forward.body, forgetful
        self.assertEqual(max(map(len, self.assert_answers(whole, "llama"))), 5)


class Families(GenerationCase):
    def test_every_family_answers_and_scores_as_it_does_alone(self):
        for family in FAMILIES:
            with self.subTest(family):
                whole = opened(family)
                self.assert_answers(whole, family)
                self.assert_scores(whole, family)

    def test_4_bits(self):
        self.assert_answers(opened("llama", precision="nf4"), "llama", has_4_bits=True)

    def test_16_bits_on_a_gpu_still_share_the_prefix(self):
        for has_bfloat16 in (False, True):
            whole = opened("gemma3", standin.DEVICE, "auto", has_bfloat16=has_bfloat16)
            generation = Generation(whole, REQUESTS, ENDS)
            with mock.patch.object(whole.forward, "body", wraps=whole.forward.body) as body:
                self.assertEqual(len(list(generation.answers())), len(REQUESTS))
            self.assertEqual(body.call_args_list[0].args[0].tolist(), [PREFIX])


if __name__ == "__main__":
    unittest.main()
