# SPDX-License-Identifier: MIT
"""Turns the trainer's DataLoader into the arguments of Elastic.batches."""
import functools
import itertools
import math
from collections.abc import Iterator
from typing import Any, NamedTuple

from torch.utils.data import BatchSampler, DataLoader, IterableDataset
from transformers.trainer_utils import has_length

from ..errors import InputError
from ..torch.elastic._interface import Divided


class StepShape(NamedTuple):
    device_batch: int
    accumulation: int

    @property
    def samples(self) -> int:
        return self.device_batch * self.accumulation


class _Steps:
    """A batch sampler with the loader's own order, and the run's micro-batches."""

    def __init__(self, data: "Data", by_sample: bool) -> None:
        self._data, self._by_sample = data, by_sample

    def set_epoch(self, epoch: int) -> None:
        loader = self._data.loader
        for each in (loader,) if hasattr(loader, "set_epoch") else (loader.batch_sampler, loader.sampler):
            if hasattr(each, "set_epoch"):
                each.set_epoch(self._data.trainer_epoch(epoch))

    def __iter__(self) -> Iterator[Divided]:
        data = self._data
        micro_batches, accumulation = iter(data.batch_sampler()), data.shape.accumulation
        piece_len = 0 if data.shape == data.own_shape else data.own_shape.device_batch
        while parts := list(itertools.islice(micro_batches, accumulation)):
            yield Divided(parts + [[]] * (accumulation - len(parts)), self._by_sample, piece_len)


class Data:
    """The training data and its epochs."""

    def __init__(self, trainer: Any, loader: Any, *, is_own: bool) -> None:
        if not isinstance(loader, DataLoader):
            raise InputError(f"get_train_dataloader returned a {type(loader).__name__}; expected a DataLoader")
        if loader.batch_sampler is None:
            raise InputError("the training DataLoader has batch_size=None; expected a batch_size or a batch_sampler")
        self.loader: Any = loader
        self.is_own, self.is_stream = is_own, isinstance(loader.dataset, IterableDataset)
        self.has_plain_batches = type(loader.batch_sampler) is BatchSampler
        self.total_steps: int = trainer.state.max_steps
        device_batch = getattr(loader.batch_sampler, "batch_size", None) or trainer.args.per_device_train_batch_size
        self.own_shape = StepShape(device_batch, trainer.args.gradient_accumulation_steps)
        self.shape = self.own_shape  # the run's, which may differ only with plain batches
        self.restart = 0  # the step after which an epoch's data began again, as with ignore_data_skip
        self._samplers: dict[tuple[bool, StepShape, int], _Steps] = {}  # Elastic recognizes one by its identity

    def batch_sampler(self) -> Any:
        own = self.loader.batch_sampler
        if self.shape == self.own_shape:
            return own
        return BatchSampler(own.sampler, self.shape.device_batch, own.drop_last)

    @functools.cached_property
    def _loader_len(self) -> int:
        """A custom batch sampler may take long to count its batches."""
        return len(self.loader) if has_length(self.loader) else self.total_steps * self.own_shape.accumulation

    def _micro_batches_per_epoch(self) -> int:
        return max(self._loader_len if self.shape == self.own_shape else len(self.batch_sampler()), 1)

    def _steps_per_epoch(self) -> int:
        return math.ceil(self._micro_batches_per_epoch() / self.shape.accumulation)

    def _steps_per_loop(self) -> int:
        return self.total_steps if self.is_own else self._steps_per_epoch()

    def epochs(self) -> list[range]:
        """Returns the steps of each. One that began again is there twice."""
        period, total = self._steps_per_loop(), self.total_steps
        firsts = [*range(0, min(self.restart, total), period), *range(self.restart, total, period)]
        return list(itertools.starmap(range, itertools.pairwise([*firsts, total])))

    def trainer_epoch(self, epoch: int) -> int:
        """Returns the trainer's number for that index into `epochs`."""
        repeated_epoch, repeated_steps = divmod(self.restart, self._steps_per_loop())
        return epoch - 1 if repeated_steps and epoch > repeated_epoch else epoch

    def _position(self, steps: int) -> tuple[int, int]:
        """Returns the whole epochs of so many steps, and the further micro-batches."""
        period = self._steps_per_epoch()
        epochs, further_steps = divmod(steps - self.restart % period, period)
        return epochs, further_steps * self.shape.accumulation

    def micro_batches_after(self, steps: int) -> int:
        """Returns those of the next step. An epoch's last one may have fewer."""
        return min(self.shape.accumulation, self._micro_batches_per_epoch() - self._position(steps)[1])

    def epochs_after(self, steps: int) -> float:
        epochs, micro_batches = self._position(steps)
        return epochs + micro_batches / self._micro_batches_per_epoch()

    def batches_arguments(self, epoch: int, *, by_sample: bool, data_id: str | None) -> dict[str, Any]:
        loader = self.loader
        common = {"dataset": loader.dataset, "collate_fn": loader.collate_fn, "num_workers": loader.num_workers,
                  "steps": len(self.epochs()[epoch]), "data_id": data_id}
        if not self.is_stream:
            sampler = self._samplers.setdefault((by_sample, self.shape, self.restart), _Steps(self, by_sample))
            return {**common, "batch_sampler": sampler}
        return {**common, "batch": loader.batch_size * self.shape.accumulation, "micro_batch": loader.batch_size}
