# SPDX-License-Identifier: MIT
"""Notices that a loss uses a statistic of its batch, as in `(y - y.mean()) / y.std()`.

DESIGN: the autograd graph lacks whatever is computed without a gradient, such as normalized targets, inputs or weights.
So this follows the script's operations. A *statistic* is the result of an operation across the samples, or anything
computed from one. It matters if it has no gradient and enters a result that has, which a metric never does.
Following slows down every operation, so `Passes` does it for few micro-batches.
"""

import math
import weakref
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

from ...._devices import is_out_of_memory
from ..._internals import remove_function_mode, tensors_in
from ..._scalars import Scalar

_REDUCTIONS = (
    "mean nanmean sum nansum std var std_mean var_mean min max amin amax aminmax median nanmedian mode prod logsumexp "
    "count_nonzero softmax log_softmax cumsum cumprod"
)
_NORMS = "norm linalg_norm linalg_vector_norm quantile nanquantile"
_HISTOGRAMS = "bincount histc histogram unique cov corrcoef"
# The position of each operation's axes among its arguments, and their default. None stands for all axes.
_AXES: dict[str, tuple[int | None, int | None]] = {
    **dict.fromkeys(_REDUCTIONS.split(), (1, None)),
    **dict.fromkeys(_NORMS.split(), (2, None)),
    **dict.fromkeys(_HISTOGRAMS.split(), (None, None)),
    **dict.fromkeys(["sort", "argsort"], (1, -1)),
    **dict.fromkeys(["topk", "kthvalue"], (2, -1)),
    "normalize": (2, 1),
}
_DIVISIONS = ("div", "div_", "divide", "true_divide", "__truediv__", "__itruediv__")
_NUMBER_TOLERANCE = 1e-3  # A script may add a little to a number before it divides by it.


def _is_across_samples(name: str, arguments: Sequence[Any], options: Mapping[str, Any], samples: int) -> bool:
    """The first axis may also have several rows for each sample, such as its tokens."""
    if name not in _AXES or not arguments or not isinstance(tensor := arguments[0], Tensor):
        return False
    if tensor.is_nested or not tensor.dim() or len(tensor) % samples:
        return False
    position, axes = _AXES[name]
    given = arguments[position] if position and position < len(arguments) else axes
    given = options.get("dim", options.get("axis", given))
    if isinstance(given, Tensor):  # as in the maximum of two tensors
        return False
    if given is None or isinstance(given, bool):  # That of std means `unbiased`.
        return True
    return any(axis in (0, -tensor.dim()) for axis in (given if isinstance(given, list | tuple) else [given]))


class BatchStatistics(TorchFunctionMode):
    """Follows one micro-batch in the thread that creates it, until `stop`."""

    def __init__(self, samples: int) -> None:
        super().__init__()
        self._samples = samples
        self._tensors: weakref.WeakValueDictionary[int, Tensor] = weakref.WeakValueDictionary()  # by their ids
        self._numbers: list[float] = []  # Python's copies of statistics, which only their values identify
        self.are_used = False
        self._sums: list[Scalar] = []  # of weights before their division, as in `w / w.sum()`
        self._read = 0  # of those
        self._discarded = 0  # of those, which belong to work that the script repeats
        self.__enter__()

    def stop(self) -> None:
        remove_function_mode(self)

    def normalized_sums(self) -> list[Scalar]:
        """A script that repeats its work may reuse the weights that it has normalized for the first attempt."""
        self._read = len(self._sums)
        return self._sums[self._discarded :] or list(self._sums)

    def discard_read_sums(self) -> None:
        self._discarded = max(self._discarded, self._read)

    def _is_statistic(self, value: Any) -> bool:
        if isinstance(value, float):
            return any(math.isclose(value, number, rel_tol=_NUMBER_TOLERANCE) for number in self._numbers)
        return isinstance(value, Tensor) and id(value) in self._tensors

    def _is_normalization(self, values: Any, divisor: Any) -> bool:
        if not isinstance(values, Tensor) or values.requires_grad or not values.dim():
            return False
        return self._is_statistic(divisor) and (isinstance(divisor, float) or divisor.numel() == 1)

    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        kwargs = kwargs or {}
        if torch.compiler.is_compiling():
            return func(*args, **kwargs)
        name = getattr(func, "__name__", "")
        if name in _DIVISIONS and len(args) == 2 and self._is_normalization(*args):
            self._sums.append(Scalar(args[0].sum(dtype=torch.float32)))
        operands: list[Any] = [*tensors_in([args, kwargs]), *(each for each in args if isinstance(each, float))]
        statistics = list(filter(self._is_statistic, operands))
        has_constant = any(isinstance(each, float) or not each.requires_grad for each in statistics)

        try:
            result = func(*args, **kwargs)
        except Exception as error:
            if is_out_of_memory(error):
                self._discarded = len(self._sums)
            raise
        if statistics or _is_across_samples(name, args, kwargs, self._samples):
            results = tensors_in(args[0] if name == "__setitem__" else result)
            self._tensors.update({id(each): each for each in results})
            self.are_used |= has_constant and any(each.requires_grad for each in results)
            # An accuracy of 0.5 or 1 would be taken for one of the script's constants.
            if isinstance(result, float) and (result * 1000) % 1:
                self._numbers.append(result)
        return result
