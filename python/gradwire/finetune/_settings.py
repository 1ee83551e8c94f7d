# SPDX-License-Identifier: MIT
"""What all members of a run must agree on. They receive it from the host, so it names no path or code."""
import math
from typing import Any, NamedTuple

from .._terminal import size_text
from ..errors import InputError
from ._lora_options import RANK_MAX, check_options

DEFAULT_RANK, SEED_MAX = 8, (1 << 32) - 1
DEFAULT_VALIDATION = 32  # the most samples that are held out unasked
MODES = ("auto", "sync", "local")
_RANGES = {"samples": (1, 1 << 28), "batch": (1, 1 << 16), "micro_batch": (1, 1 << 16), "rank": (0, RANK_MAX),
           "micro_batch_max": (0, 1 << 16), "process_bytes": (0, 1 << 40), "seed": (0, SEED_MAX)}
_CHOICES = {"precision": ("auto", "float32", "bfloat16", "nf4"), "mode": MODES,
            "codec": ("f32", "bf16", "int8"), "split": (False, True), "adapts_text_only": (False, True),
            "shares_openings": (False, True), "continues_adapter": (False, True),
            "holds_rate": (False, True), "quantizes_experts": (False, True), "scores_all_answers": (False, True),
            "has_cpu_bfloat16": (False, True)}
_TABLES = ("footprint", "least_memory")

SMALLEST_BATCH = 8  # of the defaults
_LARGEST_BATCH = 32  # which eight machines can divide evenly
_EPOCH_STEPS_MIN = 90  # that a larger batch must leave; fewer have not been measured
_LR_LORA, _LR_FULL = 5e-4, 5e-5


class Settings(NamedTuple):
    samples: int  # of the whole run
    batch: int
    micro_batch: int  # of Split. Checkpoints depend on it, so it never changes
    lr: float
    rank: int  # of LoRA; 0 trains all weights
    precision: str = "auto"  # of the frozen weights; "auto" leaves their type to each device
    split: bool = False
    mode: str = "auto"  # of Elastic
    codec: str = "f32"  # of Split
    micro_batch_max: int = 0  # the user's limit on the samples of a forward pass; 0 leaves it to each device
    adapts_text_only: bool = True  # whether the adapter leaves out the model's parts for images and audio
    footprint: dict[str, int] = {}  # the fields of a `Footprint`, from which each device chooses its method
    process_bytes: int = 0  # that Python and the libraries take
    least_memory: dict[str, int] = {}  # bytes without which a device cannot help, by `device_class`
    shares_openings: bool = False  # for the samples' costs. Checkpoints depend on those, so it never changes
    seed: int = 0  # of the adapter's first values, the order of the samples, and dropout
    lora_options: dict[str, Any] = {}  # that replace the defaults
    continues_adapter: bool = False  # whether the job's files have the adapter's first values
    holds_rate: bool = False  # a later decay and less momentum, which make up for the fewer steps of a larger batch
    quantizes_experts: bool = False  # whether the precision "nf4" includes routed experts
    scores_all_answers: bool = False  # for the accuracy; otherwise only the last answer of a sample counts
    has_cpu_bfloat16: bool = False  # whether a CPU that has that type computes in it unasked

    @property
    def steps(self) -> int:
        return math.ceil(self.samples / self.batch)

    @property
    def alpha(self) -> float:
        """Under Adam, a step's effect on the loss follows this and hardly the rank, so advice on the rank keeps it."""
        alpha: float = self.lora_options.get("lora_alpha", 2 * self.rank)
        return alpha

    @property
    def samples_max(self) -> int:
        """The most samples in a forward pass."""
        return self.micro_batch_max or self.batch

    @property
    def pass_samples(self) -> int:
        """Split plans for forward passes with the tokens of so many of the longest samples."""
        return min(self.micro_batch, self.micro_batch_max or self.micro_batch)

    @property
    def result(self) -> str:
        return "adapter" if self.rank else "model"


def default_batch(samples: int) -> int:
    """`samples` are those of one epoch."""
    batch = SMALLEST_BATCH
    while batch < _LARGEST_BATCH and samples >= 2 * batch * _EPOCH_STEPS_MIN:
        batch *= 2
    return batch


def default_rate(batch: int, *, trains_all: bool) -> float:
    """Adam's rate grows with the square root of the batch (Malladi et al. 2022, "On the SDEs and Scaling Rules")."""
    return (_LR_FULL if trains_all else _LR_LORA) * math.sqrt(batch / SMALLEST_BATCH)


def checked(fields: Any) -> Settings:
    if not isinstance(fields, dict) or set(fields) != set(Settings._fields):
        raise InputError(f"the run's settings are not {', '.join(Settings._fields)}; install the same version of "
                         "Gradwire on all machines")
    for name, (least, most) in _RANGES.items():
        if type(fields[name]) is not int or not least <= fields[name] <= most:
            raise InputError(f"the run's {name} is {fields[name]!r:.40}; expected {least} to {most}")
    for name, choices in _CHOICES.items():
        if type(fields[name]) is not type(choices[0]) or fields[name] not in choices:
            raise InputError(f"the run's {name} is {fields[name]!r:.40}; expected {' or '.join(map(str, choices))}")
    for name in _TABLES:
        table = fields[name]
        if not isinstance(table, dict) or not all(type(size) is int and 0 <= size < 1 << 62 for size in table.values()):
            raise InputError(f"the run's {name} is {table!r:.40}; expected sizes by name")
    if type(fields["lr"]) is not float or not 0 < fields["lr"] <= 1:
        raise InputError(f"the run's lr is {fields['lr']!r:.40}; expected a number above 0 and up to 1")
    check_options(fields["lora_options"], "the run")
    return Settings(**fields)


def device_class(device: Any) -> str:
    """Devices of one class need the same memory."""
    if device.kind == "cpu":
        return "bfloat16 cpu" if device.has_bfloat16 else "cpu"
    return "gpu" if device.has_bfloat16 else "older gpu"


def why_unusable(settings: Settings, device: Any) -> str:
    """Returns the reason why the device cannot help with this run, or "" if it can."""
    least = settings.least_memory.get(device_class(device), 0)
    if device.memory >= least:
        return ""
    return f"it has {size_text(device.memory)} of free memory, and the run needs at least {size_text(least)}"
