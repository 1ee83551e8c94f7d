# SPDX-License-Identifier: MIT
"""Cases of release 0.2.0 that train: strategies, codecs, checkpoints, replay and federated runs."""
import json

from cases import json_lines

CODECS = ("f32", "bf16", "f16", "int8", "topk")
LOCAL = "strategy=local sync_every=2"
MOMENTUM = "outer.momentum=0.5 outer.lr=0.8"
NESTEROV = "outer.momentum=0.9 outer.nesterov=true outer.lr=0.7"
# A variant is a file in 0.2.0/configs, then keys of its `train` section.  Each of these runs with every codec.
# An epoch has 71 samples: three batches of 20 and one of 11, or in `many` one of 66 and one of 5.
WITH_EVERY_CODEC = (
    "plain workers=3",
    "norm workers=3",
    "norm workers=1",
    "wide workers=3",
    "many workers=64",
    f"plain workers=3 {LOCAL}",
    f"plain workers=7 strategy=local sync_every=3 {MOMENTUM}",
    f"plain workers=4 {LOCAL} overlap=true",
    f"norm workers=3 {LOCAL} {NESTEROV}",
    f"norm workers=3 {LOCAL} inner_state=keep",
    f"norm workers=3 strategy=local sync_every=1 inner_state=keep overlap=true {MOMENTUM}",
    f"wide workers=3 {LOCAL} inner_state=keep {NESTEROV}",
    "wide workers=2 strategy=local sync_every=1 overlap=true",
    "many workers=64 strategy=local sync_every=1 inner_state=keep",
    "many workers=64 strategy=local sync_every=1 overlap=true",
)
OTHERS = (
    "plain workers=13 codec=topk topk=0.25",
    "plain workers=2 codec=topk topk=1",
    "plain workers=3 codec=int8 drop_last=true optimizer.name=nesterov optimizer.weight_decay=0.01",
    "norm workers=2 codec=bf16 optimizer.name=rmsprop",
    "wide workers=4 codec=topk topk=0.2",
    f"wide workers=4 codec=topk topk=0.2 {LOCAL} overlap=true",
    f"norm workers=1 codec=int8 {LOCAL} inner_state=keep overlap=true",
    f"plain workers=13 codec=f16 {LOCAL} inner_state=keep optimizer.name=momentum",
)
ON_NODES = (
    "norm workers=3 codec=bf16",
    "wide workers=3 codec=topk",
    "many workers=64 codec=int8",
    f"norm workers=3 {LOCAL} {NESTEROV} codec=f16",
    f"wide workers=3 {LOCAL} inner_state=keep {NESTEROV} codec=int8",
    f"norm workers=3 strategy=local sync_every=1 inner_state=keep overlap=true {MOMENTUM} codec=topk",
)


def arguments(variant):
    name, *settings = variant.split()
    return " ".join([f"0.2.0/configs/{name}.json", *(f"--set train.{setting}" for setting in settings)])


def trained(work, run):
    """The weights after every step, and the results that follow from them."""
    steps, summary = json_lines(work.text(f"{run}/run.jsonl")), json.loads(work.text(f"{run}/summary.json"))
    return {"hashes": [step["weights_xxh3"] for step in steps], "loss_sum": sum(step["loss"] for step in steps),
            "samples": sum(step["samples"] for step in steps),
            **{key: summary[key] for key in ("outcome", "steps", "test_loss", "weights_xxh3")}}


def train_variants(work, variants, nodes):
    seen = {}
    for index, variant in enumerate(variants):
        work.run(f"train {arguments(variant)} --out run{index} --standalone {nodes} --threads 1")
        seen[variant] = trained(work, f"run{index}")
    return seen


def strategies(work):
    variants = [f"{variant} codec={codec}" for variant in WITH_EVERY_CODEC for codec in CODECS]
    # Uncompressed sync has no workers.
    variants = [variant.split()[0] if variant.endswith("f32") and "local" not in variant else variant
                for variant in variants]
    return train_variants(work, [*dict.fromkeys(variants), *OTHERS], 0)


def strategies_on_nodes(work):
    return train_variants(work, ON_NODES, 3)
