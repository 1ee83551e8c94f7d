# SPDX-License-Identifier: MIT
"""What Split loads, and that it loses neither the base model nor finished steps."""
import contextlib
import os
import shutil
import sys
import unittest
from pathlib import Path
from unittest import mock

from test_split import (
    CLIP,
    DECAY,
    LOOP,
    LORA,
    MODELS,
    ROWS,
    SGD,
    WINDOWS,
    Case,
    changed,
    logged,
    network,
    plain_loop,
    pretrained,
    train,
)

# isort: split
import torch
from children import Child, forked, start_script
from ports import free_port
from gradwire import InputError
from gradwire.torch import Split
from gradwire._elastic import _checkpointing
from safetensors.torch import load_file, save_file
from torch.testing import assert_close
from torch.utils.data import TensorDataset
from transformers import AutoModelForCausalLM

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

SCRIPT = """
import sys, torch
from gradwire.torch import Split
with Split(sys.argv[1], device="cpu") as run:
    for loss in run.train(torch.load("windows.pt"), batch=4, optimizer=lambda each: torch.optim.SGD(each, 0.1)):
        pass
    run.save("result")
"""


def contents(directory):
    return {path.name: path.read_bytes() for path in Path(directory).iterdir()}


def in_hub_cache(family):
    """As "owner/name" in the cache "hub". Returns the snapshot, whose files are links."""
    root = Path("hub/models--owner--name").absolute()
    shutil.copytree(MODELS / family, root / "blobs")
    snapshot = root / "snapshots" / ("a" * 40)
    snapshot.mkdir(parents=True)
    for blob in (root / "blobs").iterdir():
        (snapshot / blob.name).symlink_to(blob)
    (root / "refs").mkdir()
    (root / "refs/main").write_text(snapshot.name)
    return snapshot


def hub_cache():
    return mock.patch("huggingface_hub.constants.HF_HUB_CACHE", os.path.abspath("hub"))


class Loading(Case):
    def test_a_tied_config_with_a_head_in_the_files(self):
        weights = load_file(MODELS / "qwen3/model.safetensors")
        embedding = weights.pop("model.embed_tokens.weight")
        files = {"own": {"model.embed_tokens.weight": embedding, "lm_head.weight": embedding.flip(0)},
                 "equal": {"model.embed_tokens.weight": embedding, "lm_head.weight": embedding.float()},
                 "only": {"lm_head.weight": embedding}}
        for name, tensors in files.items():
            save_file({**weights, **tensors}, f"{changed(f'rank1/{name}', family='qwen3')}/model.safetensors")
        ranks = self.in_one_group(2, lambda _: {name: train(name, WINDOWS, f"{name}-out") for name in files})
        expected = Child(self, lambda: {"own": plain_loop(pretrained("rank1/own"), WINDOWS),
                                        "tied": plain_loop(pretrained(MODELS / "qwen3"), WINDOWS)}).result()
        results = [rank.result() for rank in ranks]
        for name in files:
            with self.subTest(name):
                saved = AutoModelForCausalLM.from_pretrained(f"rank0/{name}-out")
                self.assertEqual(saved.dtype, torch.float32)  # the base's is bfloat16
                self.assert_like([result[name] for result in results], expected.get(name, expected["tied"]),
                                 saved.state_dict())
        self.assertEqual(ranks[0].log().count("lm_head.weight, but they differ"), 1)

    def test_a_received_config_is_checked_too(self):
        def runs(rank):
            if rank == 1:
                changed("custom", {"model_type": "custom", "auto_map": {"AutoConfig": "absent.Config"}})
                self.enterContext(mock.patch("gradwire.torch.split._estimate.check_config"))
            self.assertRaisesRegex(InputError, "rank 0: the model's type is custom", train, "custom", WINDOWS)

        for rank in self.in_one_group(2, runs):
            rank.result()

    @forked
    def test_other_disagreements_are_named(self):
        with logged() as log, Split(changed("shallow", {"num_hidden_layers": 2})):
            self.assertRegex(log.getvalue(), "no place for 9 .* model.layers.2.input_layernorm")
        Path(changed("adapted"), "adapter_config.json").write_text("{}")
        self.assertRaisesRegex(InputError, "adapter_config.json", train, "adapted", WINDOWS)
        headless = changed("headless", {"tie_word_embeddings": False}, family="gpt2")
        self.assertRaisesRegex(InputError, "the tensor lm_head.weight", train, headless, WINDOWS, lora=LORA)
        save_file({name: torch.rand(value.shape) for name, value in network().state_dict().items()}, "weights")
        self.assertRaisesRegex(InputError, "3.weight and 5.weight", train, network(), ROWS, weights="weights")


class Saving(Case):
    @forked
    def test_no_path_leads_over_the_base_model(self):
        snapshot, before = in_hub_cache("gpt2"), contents(MODELS / "gpt2")
        os.symlink(snapshot, "link")
        shutil.copytree(snapshot, "linked", symlinks=True)
        for lora in (None, LORA):
            with hub_cache(), Split("owner/name", lora=lora, checkpoint="saved") as run:
                list(run.train(WINDOWS, optimizer=SGD, **LOOP))
                for path in (snapshot, "link", "./link/new/..", "linked"):
                    self.assertRaisesRegex(InputError, "would change the base model", run.save, path)
                self.assertTrue(list(Path("saved").glob("step-4-*")))
                run.save(f"out-{bool(lora)}")
        self.assertEqual(contents(snapshot), before)

    def test_weights_that_only_a_different_rank_was_given_are_safe_too(self):
        def runs(_):
            with self.assertRaisesRegex(InputError, "would change the base model"):
                train(network(), ROWS, "../rank1", weights="model.safetensors")
            train(network(), ROWS, "../rank1/beside", weights="beside/initial.safetensors")

        os.makedirs("rank1/beside")
        for name in ("model", "beside/initial"):
            save_file({key: value.clone() for key, value in network().state_dict().items()},
                      f"rank1/{name}.safetensors")
        for rank in self.in_one_group(2, runs):
            rank.result()
        assert_close(load_file("rank1/model.safetensors"), dict(network().state_dict()))
        self.assertTrue(Path("rank1/beside/model.safetensors").exists())

    def test_a_copy_that_rank_0_cannot_use_is_safe_too(self):
        def runs(_):
            for name, lora in (("adapted", None), ("incomplete", None), ("incomplete", LORA)):
                with Split(name, lora=lora) as run:
                    self.assertRaisesRegex(InputError, "would change the base model", run.check_save, name)

        for name in ("rank1/adapted", "rank1/incomplete", "rank0/adapted"):
            changed(name, family="gpt2")
        Path("rank0/adapted/adapter_config.json").write_text("{}")
        changed("rank0/incomplete", remove="*.safetensors", family="gpt2")
        for rank in self.in_one_group(2, runs):
            rank.result()

    def test_a_checkpoint_stays_until_the_result_is_saved(self):
        def steps(end=None, **options):
            count = 0
            with Split(MODELS / "qwen2", checkpoint="saved", checkpoint_every=1000, **options) as run:
                for count, _ in enumerate(run.train(WINDOWS, optimizer=SGD, **LOOP), 1):  # noqa: B007
                    if run.steps == 3:
                        run.checkpoint()
                        run.save("early")
                if end:
                    end(run)
            return count, len(list(Path().glob("saved/*/manifest.json")))

        def runs(rank):
            return [steps(), steps(lambda run: run.save("out")),  # resumes
                    steps(lambda run: rank and run.state_dict()), steps(),  # starts again
                    steps(seed=1)]

        ranks = self.in_one_group(2, runs)
        for rank in ranks:
            self.assertEqual(rank.result(), [(4, 1), (1, 0), (4, 1), (4, 1), (4, 1)])
        self.assertRegex(ranks[0].log(), r"(?s)keeping \S+step-3.*ignoring \S+step-3.*has finished.*'seed: 0'")

    @forked
    def test_a_checkpoint_of_a_newer_format_is_refused_and_stays(self):
        manifest = Path("saved/step-4-00000000/manifest.json")
        manifest.parent.mkdir(parents=True)
        manifest.write_text('{"format": 4}')
        self.assertRaisesRegex(InputError, "has format 4", train, network(), ROWS, checkpoint="saved")
        self.assertEqual(list(Path("saved").glob("*/*")), [manifest])

    @forked
    def test_a_sweep_over_modules_does_not_resume_from_the_previous_one(self):
        for loss in (torch.nn.CrossEntropyLoss(), torch.nn.CrossEntropyLoss(label_smoothing=0.5)):
            with logged() as log, Split(model := network(), loss=loss, checkpoint="saved") as run:
                list(run.train(ROWS, optimizer=SGD, scheduler=DECAY, clip=CLIP, **LOOP))
                run.checkpoint()
            assert_close(model.state_dict(), plain_loop(network(), ROWS, loss=loss)["weights"], rtol=1e-3, atol=2e-5)
        self.assertRegex(log.getvalue(), r"ignoring \S+step-4")

    @forked
    def test_augmented_samples_keep_the_hash_that_released_checkpoints_hold(self):
        class Augmented(TensorDataset):
            def __getitem__(self, index):
                return torch.randint(9, (2, 3)).float(), torch.tensor(index % 4)

        with Split(torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(6, 4)), checkpoint="saved") as run:
            next(run.train(Augmented(torch.zeros(15)), optimizer=SGD, **LOOP))
            run.checkpoint()
            self.assertIn("samples: 15, hash efff8134", next(Path().glob("saved/*/manifest.json")).read_text())

    @forked
    def test_the_default_directory_names_the_unfinished_runs_that_it_ignores(self):
        sys.argv = ["train.py"]
        for name in ("train-00000001/step-5.pt", "train-00000002/member/step-5.pt", "train-00000004/final.pt",
                     "train-00000003/step-5-0a/manifest.json", "train-00000005/step-5-0a/manifest.json",
                     "train-00000005/step-5-0a/finished", "other-00000006/step-5.pt"):
            Path("runs", name).parent.mkdir(parents=True, exist_ok=True)
            Path("runs", name).touch()
        with logged() as log:
            _checkpointing.default_directory("first")
            _checkpointing.default_directory("second")
        self.assertEqual([log.getvalue().count(f"-0000000{number}") for number in range(1, 7)], [1, 1, 1, 0, 0, 0])


class Guide(Case):
    @mock.patch("gradwire.torch.split._profile.fake_tensors", contextlib.nullcontext)  # for speed
    def test_the_ranks_that_the_guide_starts_by_hand(self):
        Path("train.py").write_text(SCRIPT)
        torch.save(WINDOWS, "windows.pt")
        address = f"=127.0.0.1 MASTER_PORT={free_port()}"
        ranks = [start_script(self, [*manual.command("split", "RANK=", {"=0": f"={rank}", "=host": address}),
                                     str(MODELS / "gpt2")]) for rank in range(3)]
        for rank in ranks:
            rank.result()
        self.assertIn("the plan for 3 ranks", ranks[0].log())
        AutoModelForCausalLM.from_pretrained("result")


if __name__ == "__main__":
    unittest.main()
