# SPDX-License-Identifier: MIT
"""Generates training jobs from seeds. A job has only NumPy arrays and names, so any framework can train it."""

from typing import NamedTuple

import numpy as np

FEATURES, HIDDEN, CLASSES, IGNORED = 5, 6, 4, -100

# Micro-batches of these losses add up to their batch, so a job with one of them must be divided.
LOSSES = (
    "cross entropy",
    "tokens",
    "probabilities",
    "likelihood and penalty",
    "binary",
    "squared error",
    "absolute error",
    "weighted squares",
    "selected squares",
    "masked quotient",
    "guarded",
    "squares by hand",
    "mean of columns",
    "divided by samples",
    "divergence",
    "two means",
    "each sample",
    "weighted tasks",
    "filled vector",
    "rows of tokens",
    "columns of tokens",
    "learned columns",
    "time first",
    "mean of means",
    "divided twice",
    "mean of each sample",
    "scaled sum",
    "fixed divisor",
    "reciprocal",
    "mean times samples",
    "sum of rows",
)
# Whether these add up depends on the job, so its batches may stay whole.
DOUBTFUL_LOSSES = (
    "sum divided by 1",  # The 1 may be the least value of a count.
    "root",
    "dice",
    "labels and samples",
    "sum and mean",
    "sum and penalty",
    "divided penalty",
    "penalty by samples",
    "offset divisor",
    "normalized weights",
    "in-batch negatives",
    "distances",
    "centered",
)
# Seeds do not give these losses. The graph alone does not show the divisor of the first, or the coupling of the others.
OBSCURE_LOSSES = (
    "counted in Python",
    "mean without gaps",
    "weighted by a product",
    "worst of each sample",
    "divided by a mask's mean",
    "normalized mask",
    "norm of order 1",
    "weights by their sum",
    "weights by their mean",
    "weights divided in place",
)
# The graph lacks the statistics of the batch that these use.
NORMALIZING_LOSSES = (
    "standardized targets",
    "targets by their maximum",
    "targets by a Python number",
    "column centered in place",
    "outputs by their spread",
    "logits less the batch's prior",
    "ranks as labels",
)
COUPLED_LOSSES = ("hard examples", "classes of the batch", "positives of the batch")
# Likewise. These add up in most small batches, or nearly so.
SUBTLE_LOSSES = (
    "share of positives",
    "mean of classes",
    "divided by positives",
    "positives in Python",
    "trimmed",
    "reverse Huber",
    "Huber at the median",
    "mean and small sum",
    "small penalty by samples",
    "sum and indexed penalty",
    "sum and constant inputs",
)
# These are means over other things than samples. A NumPy script must give their count, which the test's does not.
UNCOUNTED_LOSSES = ("tokens", "weighted squares", "selected squares", "likelihood and penalty", "guarded")
SUMS = ("scaled sum", "fixed divisor", "mean times samples", "sum of rows", "sum divided by 1")
# The script makes these changes to the gradient after the backward pass.
CHANGES = ("mask", "decay")
DOUBTFUL_CHANGES = ("clip by norm", "clip by value", "adaptive clipping", "clip one layer", "largest only")


class Job(NamedTuple):
    seed: int
    loss: str
    reduction: str  # "mean" or "sum", where the loss has a choice
    smoothing: float
    clip: float | None  # the norm of a step's gradient
    change: str | None
    batch: int
    micro_batch: int
    source: str  # "indexed", "stream", or "sized stream", whose length is wrong by `length_error`
    length_error: int
    saved: str | None  # The weights come from a file that is "fitting", or has an "extra", "missing" or "resized" one.
    class_weights: np.ndarray | None
    inputs: np.ndarray
    labels: np.ndarray  # (samples, 2), some of them ignored
    values: np.ndarray  # (samples, CLASSES)
    weights: dict[str, np.ndarray]

    def may_be_refused(self):
        """No job may be refused for its loss."""
        decays_a_sum = self.change == "decay" and (self.reduction == "sum" or self.loss in SUMS)
        is_unfit = self.change == "decay" and self.loss in DOUBTFUL_LOSSES
        return self.change in DOUBTFUL_CHANGES or decays_a_sum or is_unfit or self.length_error != 0

    def adds_up(self):
        return self.loss in LOSSES and not self.may_be_refused()

    def count_of(self, labels, values):
        """What the loss of a micro-batch is divided by, or None to leave that to a trial."""
        if self.change in DOUBTFUL_CHANGES:
            return None
        if self.loss == "cross entropy" and self.reduction == "mean":
            weights = np.ones(CLASSES) if self.class_weights is None else self.class_weights
            return weights[labels[labels[:, 0] != IGNORED, 0]].sum()
        return np.count_nonzero(values > 0.5) if self.loss == "masked quotient" else None

    def saved_weights(self):
        weights = dict(self.weights)
        if self.saved == "extra":
            weights["3.weight"] = np.ones((CLASSES, CLASSES), np.float32)
        elif self.saved == "missing":
            del weights["2.bias"]
        elif self.saved == "resized":
            weights["2.bias"] = np.ones(CLASSES + 1, np.float32)
        return weights

    def __str__(self):
        settings = {name: value for name, value in self._asdict().items() if not isinstance(value, np.ndarray | dict)}
        return str(settings | {"samples": len(self.inputs), "has_class_weights": self.class_weights is not None})


def with_rare_positives(seed, loss, micro_batch):
    """A sample is positive if its first value is. The first samples are not, and no micro-batch has two that are."""
    job = generate(seed)._replace(loss=loss, batch=20, micro_batch=micro_batch, source="indexed", length_error=0)
    random = np.random.default_rng(seed)
    inputs, values = (random.normal(0, 0.7, (40, width)).astype(np.float32) for width in (FEATURES, CLASSES))
    values[:, 0] = np.where(np.arange(40) % 9 == 8, 1, -1)
    return job._replace(inputs=inputs, values=values, labels=np.zeros((40, 2), int), saved=None, change=None)


def generate(seed):
    """Consecutive seeds go through all losses."""
    random = np.random.default_rng(seed)

    def one_of(*choices):
        return choices[random.integers(len(choices))]

    def normal(*shape):
        return random.normal(0, 0.7, shape).astype(np.float32)

    losses, batch = LOSSES + DOUBTFUL_LOSSES, one_of(6, 8, 12)
    samples = 2 * batch + one_of(0, 1, 2, 5)
    labels = random.integers(CLASSES, size=(samples, 2))
    is_ignored = random.random(labels.shape) < one_of(0, 0.3, 0.7)
    is_ignored[::batch] = False  # In a plain loop, a batch without labels has the loss NaN.
    values = normal(samples, CLASSES)
    values[::batch, 0] = 1
    source = one_of("indexed", "indexed", "stream", "sized stream")
    shapes = {"0.weight": (HIDDEN, FEATURES), "0.bias": (HIDDEN,), "2.weight": (CLASSES, HIDDEN), "2.bias": (CLASSES,)}
    return Job(
        seed=seed,
        loss=losses[seed % len(losses)],
        reduction=one_of("mean", "mean", "sum"),
        smoothing=one_of(0.0, 0.1),
        clip=one_of(None, None, 0.3),
        change=one_of(None, None, None, one_of(*CHANGES), one_of(*DOUBTFUL_CHANGES)),
        batch=batch,
        micro_batch=one_of(1, 2, 3, 4, 5, batch),
        source=source,
        length_error=one_of(0, 0, -batch, 3) if source == "sized stream" else 0,
        saved=one_of(*[None] * 6, "fitting", one_of("extra", "missing", "resized")),
        class_weights=one_of(None, random.uniform(0.05, 5, CLASSES).astype(np.float32)),
        inputs=normal(samples, FEATURES),
        labels=np.where(is_ignored, IGNORED, labels),
        values=values,
        weights={name: normal(*shape) for name, shape in shapes.items()},
    )
