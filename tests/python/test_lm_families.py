# SPDX-License-Identifier: MIT
"""Today's popular models, and checkpoints in 4 bits, against plain transformers and PEFT."""
import json
import random
import shutil
import unittest
from pathlib import Path
from unittest import mock

from lm_case import (
    BATCH,
    CPU,
    FAMILIES,
    GEMMA_3N,
    HYBRIDS,
    INPUTS,
    Case,
    expected,
    footprint_of,
    gradient_of,
    loaded,
    plain_loss,
    plain_peft,
    planner_for,
    pretrained,
    saved,
)

# isort: split
import peft
import standin
import torch
import transformers
from gradwire import InputError
from gradwire.finetune.train._training import save
from gradwire.torch._lm import _footprint, _opening
from gradwire.torch._lm._architecture import check_config
from gradwire.torch._lm._export import merge
from gradwire.torch._lm._files import find_files
from gradwire.torch._lm._generation import generate
from gradwire.torch._lm._packing import Packing
from gradwire.torch._lm._quantized import quantized_bytes, repack
from safetensors.torch import load_file, save_file


def fastest(path, device=CPU, precision="auto"):
    planner = planner_for(path, device, precision)
    return loaded(path, planner, planner.choose())


def smallest(path, device=CPU, precision="auto", has_bfloat16=True):
    planner = planner_for(path, device, precision, has_bfloat16)
    return loaded(path, planner, planner.methods()[-1])


def merged(whole, path):
    save(whole.model, Path("adapter"))
    merge(find_files(str(path)), Path("adapter"), Path("merged"))
    return pretrained("merged")


class Families(Case):
    def check(self, family):
        if family not in transformers.CONFIG_MAPPING:
            self.skipTest(f"transformers {transformers.__version__} lacks {family}")
        # Neither the loading nor the estimate may need its fallback.
        self.enterContext(mock.patch.object(_opening, "load_with_transformers", side_effect=AssertionError))
        if not transformers.__version__.startswith("5.3."):  # its hybrids cannot run on fake tensors
            self.enterContext(mock.patch.object(_footprint, "_UNTRACED_COPIES", None))
        path = saved(family)
        plain, whole = plain_peft(path).eval(), fastest(path)
        self.assert_gradient(whole, path)
        self.assertEqual(footprint_of(path).has_rows, family not in HYBRIDS)
        self.assertEqual(footprint_of(path).trainable, len(expected(path)[1]))  # so text trains all of the adapter
        in_4_bits = smallest(path, CPU, "nf4")
        self.assert_gradient(in_4_bits, path, has_4_bits=True)
        self.check_packed(path, in_4_bits)
        self.assert_gradient(fastest(path, standin.DEVICE), path)
        on_old_gpu = smallest(path, standin.DEVICE, "nf4", has_bfloat16=False)
        self.assert_gradient(on_old_gpu, path, has_4_bits=True)

        tokens = INPUTS[0, :6].tolist()
        for _ in range(3):
            tokens.append(int(plain(input_ids=torch.tensor([tokens]), use_cache=False).logits[0, -1].argmax()))
        whole.model.module.eval()
        on_old_gpu.model.module.eval()
        self.assertEqual(generate(whole, tokens[:6], 3, ()), tokens[6:])
        self.assertEqual(len(generate(on_old_gpu, tokens[:6], 2, ())), 2)

        with torch.no_grad():
            logits, base = plain(input_ids=INPUTS).logits, pretrained(path)
            change = (base(input_ids=INPUTS).logits - logits).norm()
            self.assertLess((merged(whole, path)(input_ids=INPUTS).logits - logits).norm(), 0.1 * change)
            reloaded = peft.PeftModel.from_pretrained(base, "adapter", torch_device="cpu")
            torch.testing.assert_close(reloaded(input_ids=INPUTS).logits, logits)
        self.assertEqual(set(load_file("merged/model.safetensors")), set(load_file(path / "model.safetensors")))

    def check_packed(self, path, original):
        """The form that a joiner receives gives the same gradient, bit for bit."""
        copy = Path(shutil.copytree(path, "packed"))
        Packing(path).write("model.safetensors", copy / "model.safetensors")
        received = loaded(copy, original.planner, original.method)
        self.assertTrue(any(name.endswith(":nf4") for name in load_file(copy / "model.safetensors")))
        received.loss(BATCH)
        self.assertTrue(torch.equal(gradient_of(received.model.module), gradient_of(original.model.module)))

    @mock.patch.dict(FAMILIES, gemma3n_text=GEMMA_3N)
    def test_weights_that_gemma_3n_changes_in_place_stay_float32(self):
        self.assert_gradient(smallest(path := saved("gemma3n_text")), path)
        self.assertAlmostEqual(smallest(path, precision="nf4").loss(BATCH)[0], expected(path)[0], delta=0.1)

    def test_tensors_that_only_transformers_can_convert_are_loaded_by_it(self):
        path = saved("qwen3_moe")
        with mock.patch.object(_opening, "find_renamed", return_value={}):
            whole = smallest(path)
            self.assert_gradient(whole, path)
            self.assertAlmostEqual(plain_loss(merged(whole, path)).item(), expected(path)[0], delta=0.01)

    def test_a_head_that_differs_from_its_embedding_is_untied_and_a_missing_tensor_is_named(self):
        path = Path(shutil.copytree(saved("llama"), "model")).absolute()
        config = json.loads((path / "config.json").read_text())
        (path / "config.json").write_text(json.dumps({**config, "tie_word_embeddings": True}))
        self.assert_gradient(fastest(path), saved("llama"))
        tensors = load_file(saved("llama") / "model.safetensors")
        del tensors["model.norm.weight"]
        save_file(tensors, path / "model.safetensors")
        self.assertRaisesRegex(InputError, "lack the tensor model.norm.weight", fastest, path)

    def test_what_cannot_work_is_refused_by_name(self):
        for message, fields in (("type is t5", {"model_type": "t5"}),
                                ("with gptq", {"quantization_config": {"quant_method": "gptq"}}),
                                ("with awq", {"quantization_config": {"quant_method": "awq"}}),
                                ("in 8 bits", {"quantization_config": {"load_in_8bit": True, "load_in_4bit": False}})):
            self.assertRaisesRegex(InputError, message, check_config, {"model_type": "llama", **fields})


for _family in FAMILIES:
    setattr(Families, f"test_{_family}", lambda case, family=_family: case.check(family))


class Quantized(Case):
    def test_checkpoints_in_4_bits_train_and_merge_with_their_own_values(self):
        nested = {"bnb_4bit_quant_type": "nf4", "bnb_4bit_use_double_quant": True}
        for family, options in (("llama", {**nested, "llm_int8_skip_modules": ["lm_head", "model.layers.1.mlp"]}),
                                ("gpt2", {"bnb_4bit_quant_type": "fp4"}), ("gemma3", nested)):
            with self.subTest(family):
                path = Path(family).absolute()
                pretrained(saved(family), **options).save_pretrained(path, max_shard_size="20KB")
                whole = smallest(path, precision="nf4")
                self.assert_gradient(whole, path)
                self.assert_gradient(fastest(path, standin.DEVICE, "nf4"), path)
                packed = [tensor for name, tensor in whole.model.tensors().items()
                          if tensor.dtype == torch.uint8 and whole.model.is_for_text(name)]
                self.assertEqual(quantized_bytes(footprint_of(path).quantizable), sum(map(len, packed)))
                result = merged(whole, path)
                self.assertFalse(hasattr(result.config, "quantization_config"))
                self.assertAlmostEqual(plain_loss(result).item(), expected(path)[0], delta=1e-4)

    def test_the_adapter_of_a_quantized_model_for_images_loads_on_that_model(self):
        load = transformers.AutoModelForImageTextToText.from_pretrained
        skipped = ["lm_head", "model.language_model.layers.1.mlp"]
        config = transformers.BitsAndBytesConfig(load_in_4bit=True, llm_int8_skip_modules=skipped)
        load(saved("qwen3_5", torch.float32), quantization_config=config, device_map="cpu").save_pretrained("base")
        whole = fastest(Path("base").absolute(), precision="nf4")
        save(whole.model, Path("adapter"))
        base = load("base", dtype=torch.float32, device_map="cpu", use_kernels=False)
        adapted = peft.PeftModel.from_pretrained(base, "adapter", torch_device="cpu").train()
        self.assertAlmostEqual(plain_loss(adapted).item(), whole.loss(BATCH)[0], delta=2e-3)

    def test_fuzzed_states_are_read_or_refused(self):
        from bitsandbytes.functional import quantize_4bit

        codes, state = quantize_4bit(torch.randn(8, 64), quant_type="nf4", compress_statistics=True)
        good = {"w": codes, **{f"w.{key}": value for key, value in state.as_dict(packed=True).items()}}
        generator, refused = random.Random(0), 0
        for _ in range(1000):
            name = generator.choice(list(good))
            damaged = good[name].clone().flatten()
            damaged[generator.randrange(len(damaged))] = generator.choice(b'0129-.",]e')
            damaged = generator.choice([damaged, damaged, damaged[1:], damaged.half(), damaged[None]])
            try:
                self.assertEqual(len(repack("w", {**good, name: damaged}, (8, 64))), quantized_bytes(8 * 64))
            except InputError:
                refused += 1
        self.assertTrue(0 < refused < 1000)


if __name__ == "__main__":
    unittest.main()
