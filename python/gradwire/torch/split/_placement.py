# SPDX-License-Identifier: MIT
"""Which layers this rank holds. Plans and loads, and does so again when the ranks change."""
import contextlib
import tempfile
from collections.abc import Callable, Iterator
from typing import NamedTuple

import torch
from torch import Tensor, nn

from ...errors import InputError
from .._randomness import Generators
from .._safetensors import DTYPES, OpenFile, assemble, contents, parse_header, write_from_start
from ._group import Group
from ._links import Link
from ._model import Batch, Model
from ._optimizer import State
from ._plan import Plan
from ._profile import Profiler, Trace
from ._survey import Workload, survey

Resume = Callable[[dict[str, Tensor], torch.device], tuple[dict[str, Tensor], State]]  # as `Saved.read`


class Options(NamedTuple):
    """The arguments of `Split` that concern this rank's memory."""

    device: torch.device
    memory: int | None
    frozen_dtype: torch.dtype | None
    recompute: bool


@contextlib.contextmanager
def seeded(device: torch.device) -> Iterator[None]:
    """Leaves the script's random numbers as they were."""
    generators = Generators([device])
    generators.seed(0)
    try:
        yield
    finally:
        generators.restore()


def changes(tensor: Tensor) -> bool:
    """Whether training may change it, so that a checkpoint holds it."""
    return tensor.requires_grad or not isinstance(tensor, nn.Parameter)


class _Initial:
    """The initial values of the tensors that are in none of the model's files, in a temporary file."""

    def __init__(self, tensors: dict[str, Tensor]) -> None:
        try:
            with tempfile.TemporaryFile() as file:
                write_from_start(file.fileno(), contents(tensors, dtypes=DTYPES)[1])
                self._file = OpenFile(file.fileno(), "the model's initial values")
        except OSError as error:
            raise InputError(f"cannot write the model's initial values to {tempfile.gettempdir()}: {error.strerror}; "
                             "TMPDIR chooses a different directory") from None
        self._places = parse_header(self._file, DTYPES).tensors

    def read(self, wanted: dict[str, Tensor], device: torch.device) -> dict[str, Tensor]:
        """Those of `wanted` that it has."""
        return {name: assemble(self._file.pieces(spec.nbytes, offset), spec, wanted[name].dtype, device)
                for name, (spec, offset) in self._places.items() if name in wanted}


class Placement:
    """`plan` and `load` are collective, and alike on ranks that have and have not called them before."""

    def __init__(self, model: Model, options: Options, *, is_elastic: bool = False) -> None:
        """If it `is_elastic`, a plan may leave ranks without layers, and `load` can be called again."""
        self._model, self._options, self._is_elastic = model, options, is_elastic
        self._profiler: Profiler | None = None
        self._initial: _Initial | None = None
        self.layers: list[int] = []  # that this rank holds
        if options.frozen_dtype:
            model.narrow(options.frozen_dtype)
        if options.recompute:
            model.recompute()

    @property
    def traces(self) -> list[Trace]:
        assert self._profiler
        return self._profiler.traces

    def profile(self, batch: Batch) -> None:
        """Plans are for the micro-batch of the latest call. Raises InputError if the model fails on it."""
        with seeded(self._options.device), torch.enable_grad():
            self._profiler = Profiler(self._model, batch)

    def plan(self, group: Group, workload: Workload, links: list[list[Link]]) -> Plan:
        """Loads nothing. Raises NoFitError on all ranks if they lack memory."""
        assert self._profiler
        with seeded(self._options.device):
            return survey(group, self._model, self._profiler, workload, links, self._options[:2])

    def load(self, group: Group, plan: Plan, resume: Resume | None) -> State:
        """Returns the optimizer's state from the checkpoint. Without one, all tensors have their initial values.

        Frozen weights that this rank holds already stay. Trainable ones are new objects, so drop the optimizer first.
        """
        model, device, is_first = self._model, self._options.device, self._initial is None
        with group.together():
            if is_first and self._is_elastic:
                self._initial = _Initial({name: own for name, own in model.tensors().items() if not own.is_meta})
        self.layers = [index for stage in plan.stages if stage.rank == group.rank
                       for index in range(stage.first, stage.end)]
        model.keep_only(name for name, own in model.tensors(self.layers).items() if is_first or not changes(own))
        tensors, state = resume(model.tensors(self.layers), device) if resume else ({}, {})
        if self._initial:
            lacking = {name: own for name, own in model.tensors(self.layers).items()
                       if own.is_meta and name not in tensors}
            tensors.update(self._initial.read(lacking, device))
        model.load(self.layers, device, tensors)
        return state
