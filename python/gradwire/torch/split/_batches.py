# SPDX-License-Identifier: MIT
"""Which samples make up each step and micro-batch. Pure arithmetic on sample numbers, which count across epochs."""
import math
from typing import NamedTuple


class Cut(NamedTuple):
    """Divides samples into parts of `size`, and a smaller last one.

    If it `avoids_one`, a last part of one sample takes another from the part before it. If that would leave only one
    there, the two are joined.
    """

    size: int
    avoids_one: bool = False

    def _is_changed(self, samples: int) -> bool:
        return self.avoids_one and samples > self.size and samples % self.size == 1

    def count(self, samples: int) -> int:
        return math.ceil(samples / self.size) - (self._is_changed(samples) and self.size == 2)

    def part(self, numbers: range, index: int) -> range:
        last = self.count(len(numbers)) - 1
        last_start = last * self.size - (self._is_changed(len(numbers)) and self.size > 2)
        return numbers[last_start:] if index == last else numbers[:last_start][index * self.size:][:self.size]

    def parts(self, numbers: range) -> list[range]:
        return [self.part(numbers, index) for index in range(self.count(len(numbers)))]


class Loop(NamedTuple):
    samples: int  # of an epoch
    batch: Cut
    micro_batch: Cut
    epochs: int

    @property
    def epoch_steps(self) -> int:
        return self.batch.count(self.samples)

    def numbers(self, step: int) -> range:
        epoch, position = divmod(step, self.epoch_steps)
        return self.batch.part(range(epoch * self.samples, (epoch + 1) * self.samples), position)

    def micro_batch_sizes(self) -> set[int]:
        """Only the last two steps of an epoch can differ from the first."""
        steps = {0, max(0, self.epoch_steps - 2), self.epoch_steps - 1}
        return {len(part) for step in steps for part in self.micro_batch.parts(self.numbers(step))}
