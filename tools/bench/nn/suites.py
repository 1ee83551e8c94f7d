# SPDX-License-Identifier: MIT
"""The named comparisons of nn/run."""
from dataclasses import replace
from typing import NamedTuple

from sides import Job

Row = tuple[str, Job, Job]  # label, job, baseline


class Suite(NamedTuple):
    title: str
    rows: list[Row]
    head: tuple[str, str] = ("Gradwire", "PyTorch")


def against_torch(label: str, job: Job, variant: str = "") -> Row:
    return label, job, replace(job, who="torch", variant=variant)


EXAMPLES = {"MLP": Job("nn", "example", "mlp", 256, "adam"),
            "LeNet-5": Job("nn", "example", "lenet", 256, "adam"),
            "Residual CNN": Job("nn", "example", "cnn", 256, "nesterov"),
            "MLP 784-2048-2048-10": Job("nn", "example", "wide", 256, "adam"),
            "ResNet-18": Job("nn", "example", "resnet18", 8, "momentum"),
            "ResNet-50": Job("nn", "example", "resnet50", 8, "momentum")}
WITH_3X3 = ("Residual CNN", "ResNet-18", "ResNet-50")


def example_jobs(avx2: bool = False) -> list[tuple[str, str, Job]]:
    """The model's name, the row's label and the job. ResNet-50 is too slow to run with two instruction sets."""
    return [(name, f"{name}, fast" if variant else name, replace(job, variant=variant, avx2=avx2))
            for name, job in EXAMPLES.items() if not (avx2 and name == "ResNet-50")
            for variant in (("", "fast") if name in WITH_3X3 else ("",))]


def example_rows(torch_variant: str = "", avx2: bool = False) -> list[Row]:
    return [against_torch(label, job, torch_variant) for _, label, job in example_jobs(avx2)]


SUITES = {
    "examples": Suite("Training the examples", example_rows()),
    "avx2": Suite("Training the examples with both sides limited to AVX2", example_rows(avx2=True)),
    "fast": Suite(
        "Fast math against the default",
        [(f"{name}, AVX2" if avx2 else name, job, replace(job, variant=""))
         for avx2 in (False, True) for name, _, job in example_jobs(avx2) if job.variant], ("Fast", "Default")),
    "compile": Suite("Against torch.compile, as one graph with static shapes", example_rows("compile")),
    "bfloat16": Suite("Float32 against PyTorch's bfloat16 autocast", example_rows("bfloat16")),
    "train": Suite(
        "Training with one leaf per batch",
        [against_torch(f"{model}, {batch}", Job("nn", "train", model, batch, "adam"))
         for model, batch in (("mlp512", 256), ("wide2048", 64), ("nielsen", 64))]),
    "infer": Suite(
        "Inference, from the median call",
        [against_torch(f"{model}, {batch}", Job("nn", "infer", model, batch))
         for model, batch in (("lenet5", 1), ("lenet5", 256), ("mlp512", 1), ("mlp512", 256))]),
    "threads": Suite(
        "Training on two threads",
        [(f"{job.model}, {job.batch}", replace(job, threads=2), job)
         for job in (Job("nn", "train", "lenet5", 128, leaf=64), Job("nn", "train", "mlp512", 512, leaf=256),
                     Job("nn", "example", "cnn", 256, "nesterov", leaf=256))], ("Two threads", "One thread")),
}
