# SPDX-License-Identifier: MIT
"""The cases of gpu/run. This module imports no library, so that a broken one fails only the cases that use it."""

from typing import NamedTuple


class Case(NamedTuple):
    function: str  # This is MODULE.FUNCTION. It takes a `Race` and the arguments.
    arguments: tuple[object, ...]
    share: int  # of the time. Those of the default cases are about their seconds.


# The first case also waits for the driver to compile the kernels. The slowest come last, and get the spare time.
_DEFAULT = {
    "mlp": Case("training_races.steps", ("mlp", 256, 2), 35),
    "200x3": Case("training_races.steps", ("200x3", 128, 2), 15),
    "lenet": Case("training_races.steps", ("lenet", 64, 2), 25),
    "wide-256": Case("training_races.steps", ("wide", 256, 1), 20),
    "wide-4096": Case("training_races.steps", ("wide", 4096, 0.9), 25),
    "cifar": Case("training_races.steps", ("cifar", 64, 1.5), 30),
    "quickstart": Case("training_races.command", (), 25),
    "product-4000": Case("product_races.arrays", (4000,), 15),
    "product-16000": Case("product_races.arrays", (16_000,), 30),
    "product-cached": Case("product_races.cached", (16_000,), 20),
    "product-files": Case("product_races.files", (8000,), 25),
    "search-200k": Case("search_races.top", (200_000, 2, None), 20),
    "search-pairs": Case("search_races.pairs", (1_000_000,), 25),
    "search-1m": Case("search_races.top", (1_000_000, 3, 25), 40),
    "all-reduce": Case("reduce_race.race", (100_000_000,), 25),
    "elastic": Case("elastic_race.race", (), 35),
    "resnet18": Case("training_races.steps", ("resnet18", 64, 1.5), 50),
    "finetune-135m": Case("finetune_race.race", ("SmolLM2 135M",), 60),
    "finetune-1b": Case("finetune_race.race", ("Llama 3.2 1B",), 75),
}
CASES = _DEFAULT | {"finetune-8b": Case("finetune_race.race", ("Llama 3.1 8B",), 300)}
DEFAULT_CASES = tuple(_DEFAULT)

# The others reach a card only through PyTorch.
_WITH_OUR_DRIVER = ("training_races.", "product_races.", "search_races.")
HOST_CASES = tuple(name for name, case in CASES.items() if case.function.startswith(_WITH_OUR_DRIVER))
