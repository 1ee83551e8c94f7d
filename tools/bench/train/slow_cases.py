# SPDX-License-Identifier: MIT
"""The runs of the slow-link benchmark. Each trains a shipped example with a few keys of `train` replaced."""
from dataclasses import dataclass, field
from typing import Any

TARGET_ACCURACY = 0.88
AUTO = {"strategy": "auto"}


@dataclass(frozen=True)
class Run:
    title: str
    link: str = ""  # a profile of tools/netem; "": loopback
    nodes: int = 2
    train: dict[str, Any] = field(default_factory=dict)
    model: str = "lenet"
    cpu_limit: int = 100
    torch: str = ""  # a method of slow_torch.py; "": Gradwire
    cap_s: int = 0  # stop after this long; 0: train all epochs
    seeds: int = 3


def batch(size: int, lr: float) -> dict[str, Any]:
    return {"batch": size, "optimizer": {"name": "adam", "lr": lr}}


def strategy(title: str, **train: Any) -> Run:
    return Run(f"Gradwire {title}", "wan", train=train, cap_s=15, seeds=1)


def ddp(title: str, method: str) -> Run:
    return Run(f"PyTorch {title}", "wan", train=batch(1024, 0.008), torch=method, cap_s=40, seeds=1)


GROUPS = {
    "speedup": {
        "lenet-one": Run("Gradwire, one node", nodes=1),
        "lenet-wan": Run("Gradwire auto", "wan", train=AUTO),
        "limited-one": Run("Gradwire, one node", "wan", 1, {"epochs": 1}, cpu_limit=30),
        "limited-wan": Run("Gradwire auto", "wan", 4, AUTO, cpu_limit=30),
    },
    "wifi": {  # with baselines of its own, so that it can be measured alone
        "lenet-wifi-one": Run("Gradwire, one node", nodes=1),
        "lenet-wifi": Run("Gradwire auto", "wifi", train=AUTO),
        "lenet-wifi-shared": Run("Gradwire auto", "wifi-shared", train=AUTO),
        "mlp-one": Run("Gradwire, one node", nodes=1, model="mlp"),
        "mlp-wifi": Run("Gradwire auto", "wifi", train=AUTO, model="mlp"),
        "mlp-wifi-shared": Run("Gradwire auto", "wifi-shared", train=AUTO, model="mlp"),
    },
    "strategies": {
        "sync": strategy("sync"),
        "sync-int8": strategy("sync, int8, large batch", codec="int8", workers=2, **batch(1024, 0.008)),
        "local": strategy("local", strategy="local", workers=2, sync_every=50, inner_state="keep", overlap=True,
                          codec="int8", **batch(256, 0.003)),
        "ssp": strategy("ssp", strategy="ssp", codec="int8", **batch(256, 0.003)),
        "async": strategy("async", strategy="async", codec="int8", **batch(256, 0.003)),
    },
    "pytorch": {
        "ddp": ddp("DDP", "plain"),
        "ddp-fp16": ddp("DDP, fp16 hook", "fp16"),
        "ddp-powersgd": ddp("DDP, PowerSGD hook", "powersgd"),
        "post-local": Run("PyTorch post-local SGD", "wan", train=batch(256, 0.003) | {"sync_every": 120},
                          torch="local", cap_s=30),
    },
    "codecs": {"f32": Run("f32")} | {
        name: Run(name, train={"codec": name, "workers": 2}, seeds=seeds)
        for name, seeds in (("bf16", 1), ("f16", 1), ("int8", 3), ("topk", 3))},
}
RUNS = {name: run for group in GROUPS.values() for name, run in group.items()}

# The run on one node with which each cluster's time is compared.
BASELINES = {"lenet-wifi": "lenet-wifi-one", "lenet-wifi-shared": "lenet-wifi-one", "lenet-wan": "lenet-one",
             "mlp-wifi": "mlp-one", "mlp-wifi-shared": "mlp-one", "limited-wan": "limited-one"}
