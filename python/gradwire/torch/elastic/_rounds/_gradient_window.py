# SPDX-License-Identifier: MIT
"""Statistics of one member's own gradients over a few steps, and the limits within which they suit rounds.

An average of local steps resembles exact steps only if each member's gradient resembles that of the batch. The limits
were chosen with `tools/bench/train/quality.py --auto`, so that its small jobs end about as well as a plain loop.
"""

import functools
import itertools
import math
import statistics
from collections.abc import Mapping
from typing import NamedTuple

import torch
from torch import Tensor

from .._fingerprints import is_plain, on_host
from .._layout import as_real

_DENSITY_MIN = 0.5
_CHANGE_MAX = 0.5  # of the norm from one step to the next, as a part of their mean
_INPUT_SPREAD_MAX = 3
_DENSITY_STEPS = 8  # of a window, since looking at rows and columns takes several passes
_PIECE_VALUES = 1 << 20  # of a gradient, which are copied at a time


class Limits(NamedTuple):
    steps: int
    carrying_part: float  # at least
    reach: float  # at most; see _own_step.py


# The first gradients shrink so fast that a few steps always seem to carry them.
# The reach usually grows as a model learns, and leaving rounds costs more than never beginning them.
BEFORE_ROUNDS = Limits(steps=8, carrying_part=0, reach=0.5)
IN_ROUNDS = Limits(steps=32, carrying_part=0.4, reach=2)


def _peaks(gradient: Tensor) -> Tensor:
    """Returns the largest magnitude in each row, and then in each column."""
    values = gradient.detach().to_dense().resolve_conj()
    matrix = as_real([values])[0].flatten(1)
    rows, columns = [], []
    for piece in matrix.split(max(_PIECE_VALUES // matrix.shape[1], 1)):
        magnitudes = piece.abs()
        rows.append(magnitudes.amax(1))
        columns.append(magnitudes.amax(0))
    return torch.cat([*rows, functools.reduce(torch.maximum, columns)]).float()


class GradientWindow:
    def __init__(self, limits: Limits, matrices: Mapping[str, Tensor], input_layer: str | None) -> None:
        """`matrices` has the parameters of two or more dimensions by name, and `input_layer` is one of those."""
        self.limits, self._matrices, self._input_layer = limits, matrices, input_layer
        self._norms: list[float] = []
        self._falls = self._losses = 0.0
        self._step_peaks: dict[str, Tensor] = {}
        self._hits: dict[str, Tensor] = {}  # the steps with a gradient, for each row and column
        self._input_peaks: list[Tensor] = []  # of the columns, in each step

    def is_full(self) -> bool:
        return len(self._norms) >= self.limits.steps

    def begin_step(self) -> None:
        self._step_peaks = {}

    def add_gradients(self) -> None:
        """Reads those that the parameters have now. A step may have several."""
        if len(self._norms) >= _DENSITY_STEPS:
            return
        for name, matrix in self._matrices.items():
            if matrix.grad is not None and (matrix.grad.is_sparse or is_plain(matrix.grad)):
                peaks = _peaks(matrix.grad)
                earlier = self._step_peaks.get(name)
                self._step_peaks[name] = peaks if earlier is None else torch.maximum(peaks, earlier)

    def end_step(self, norm: float, fall: float, loss: float) -> None:
        """`norm` includes the weight of the step's samples, and `fall` is that of `OwnStep.predicted_fall`."""
        self._norms.append(norm)
        self._falls += fall
        self._losses += loss
        for name, peaks in zip(self._step_peaks, on_host(list(self._step_peaks.values())), strict=True):
            self._hits[name] = (peaks > 0).float() + self._hits.get(name, 0)
            if name == self._input_layer:
                self._input_peaks.append(peaks[len(self._matrices[name]) :])

    def _lowest_density(self) -> tuple[float, str]:
        """The density is the chance that a row with a gradient in one step has one in a second step too.

        Rows that never get one, such as those of unused tokens or dead units, therefore do not count.
        """
        densities = [(1.0, "")]
        for name, both in self._hits.items():
            rows = len(self._matrices[name])
            for kind, hits in (("rows", both[:rows]), ("columns", both[rows:])):
                if pairs := float(hits.sum()) * (_DENSITY_STEPS - 1):
                    densities.append((float(hits @ (hits - 1)) / pairs, f"{kind} of {name}"))
        return min(densities)

    def _change(self) -> float:
        return statistics.fmean(2 * abs(a - b) / (a + b or 1) for a, b in itertools.pairwise(self._norms))

    def _carrying_part(self) -> float:
        """Returns the part of the steps that would have a gradient, if all those were of one size."""
        root_of_squares = math.hypot(*self._norms)
        return (sum(self._norms) / root_of_squares) ** 2 / len(self._norms) if root_of_squares else 0

    def _input_spread(self) -> float:
        """Returns the root mean square of the input layer's columns, as a multiple of their median."""
        if not self._input_peaks:
            return 1
        sizes = torch.stack(self._input_peaks).double().sum(0)
        sizes = sizes[sizes > 0]
        return float(sizes.square().mean().sqrt() / sizes.median()) if len(sizes) else 1

    def find_objection(self) -> str | None:
        """Returns why rounds do not suit a full window, as a clause."""
        density, where = self._lowest_density()
        if density < _DENSITY_MIN:
            return f"averaging would dilute sparse gradients: a member's step reaches {density:.0%} of the used {where}"
        if (change := self._change()) > _CHANGE_MAX:
            return f"the size of a member's gradient changes by {change:.0%} a step (limit {_CHANGE_MAX:.0%})"
        if (part := self._carrying_part()) < self.limits.carrying_part:
            return f"averaging would dilute rare samples: {part:.0%} of a member's steps carry its gradient"
        if (spread := self._input_spread()) > _INPUT_SPREAD_MAX:
            return f"the inputs differ widely in size: {spread:.1f} times the median in {self._input_layer}"
        if self._falls and not self._losses > 0:
            return "the steps of SGD cannot be judged, since run.step() gets no positive loss"
        if self._falls and (reach := self._falls / self._losses) > self.limits.reach:
            return f"SGD could overshoot on a part of the batch: its reach is {reach:.2f} (limit {self.limits.reach})"
        return None

    def describe(self) -> str:
        density = self._lowest_density()[0]
        return f"a member's gradients are at least {density:.0%} dense, and change by {self._change():.0%} a step"
