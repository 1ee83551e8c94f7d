# SPDX-License-Identifier: MIT
"""The cases of nn/run and of the scoreboard: what is computed, how often, and by which sides."""

from typing import NamedTuple


class Side(NamedTuple):
    label: str
    peer: str = ""  # This is a name in peer.py, or "" for Gradwire.
    math: str = "fast"
    threads: int = 1


class Case(NamedTuple):
    title: str
    task: str  # This is "train" or "infer".
    model: str  # This is a name in workloads.py.
    batch: int
    sides: tuple[Side, ...]  # The first is Gradwire with its defaults.
    warmup: int  # Every side first takes so many steps, or makes so many calls.
    per_round: int  # A round has so many.
    rounds: int = 9
    # Gradwire skips the zeros that ReLU leaves, and their share changes early in a run. Where a long warm-up of all
    # sides would take too long, Gradwire alone first takes so many further steps.
    settling_steps: int = 0


GRADWIRE = Side("Gradwire")
STANDARD = Side("Gradwire, standard math", math="standard")
ROUNDED = Side("Gradwire, bfloat16", math="bf16")
TWO_THREADS = Side("Gradwire, two threads", threads=2)
BFLOAT16 = Side("PyTorch, bfloat16", "torch-bfloat16")
_PYTORCH = (Side("PyTorch", "torch"), Side("torch.compile", "torch-compile"))
_TRAINERS = (*_PYTORCH, Side("JAX", "jax"))
_RUNTIMES = (Side("ONNX Runtime", "onnxruntime"), Side("OpenVINO", "openvino"))
_SMALL_INFERENCE = (GRADWIRE, *_RUNTIMES, Side("PyTorch, AOTInductor", "torch-aoti"))

# The warm-up and the rounds of "mlp" are together the four epochs of its example.
CASES = {
    "mlp": Case("Training the MLP", "train", "mlp", 256, (GRADWIRE, *_TRAINERS), 234, 78),
    "wide": Case("Training the wide MLP", "train", "wide", 256, (GRADWIRE, *_TRAINERS), 3, 3, settling_steps=117),
    "table": Case("Training on a table", "train", "table", 128, (GRADWIRE, *_TRAINERS), 500, 200),
    "200x3": Case("Training the 3 x 200 network", "train", "200x3", 128, (GRADWIRE, *_TRAINERS), 100, 80),
    "resnet18": Case("Training ResNet-18", "train", "resnet18", 8, (GRADWIRE, STANDARD, *_TRAINERS), 2, 1, rounds=5),
    "resnet50-image": Case(
        "One image through ResNet-50", "infer", "resnet50", 1, (GRADWIRE, STANDARD, TWO_THREADS, *_RUNTIMES), 3, 3
    ),
    "lenet": Case("Training LeNet-5", "train", "lenet", 256, (GRADWIRE, TWO_THREADS, *_PYTORCH), 10, 10),
    "cnn": Case(
        "Training the residual CNN", "train", "cnn", 256, (GRADWIRE, STANDARD, TWO_THREADS, *_PYTORCH), 2, 1, 5
    ),
    "resnet50": Case("Training ResNet-50", "train", "resnet50", 8, (GRADWIRE, STANDARD, *_PYTORCH), 2, 1, rounds=3),
    "mlp-image": Case("One image through the MLP", "infer", "mlp", 1, _SMALL_INFERENCE, 100, 1000),
    "mlp-batch": Case("256 images through the MLP", "infer", "mlp", 256, _SMALL_INFERENCE, 10, 30),
    "lenet-image": Case("One image through LeNet-5", "infer", "lenet", 1, _SMALL_INFERENCE, 100, 1000),
    "lenet-batch": Case("256 images through LeNet-5", "infer", "lenet", 256, _SMALL_INFERENCE, 10, 10),
}
DEFAULT_CASES = ("mlp", "wide", "table", "200x3", "resnet18", "resnet50-image")


def shortened(case: Case) -> Case:
    """Returns the case for a trial. Its shapes are the same, so it fills the caches of the compilers."""
    return case._replace(warmup=1, per_round=1, rounds=1, settling_steps=0)
