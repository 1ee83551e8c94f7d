# SPDX-License-Identifier: MIT
"""Measures how much sooner several simulated GPUs on home links end a fine-tuning job, with Elastic and its peers.

The job is one epoch of LoRA of rank 8 on an 8B model: 21 million trainable values, chats of 300 tokens on average, and
finetune's default batch. A sleep for each token stands in for a GPU. Sleeps and the adapter are both divided by
--scale; the links' delays are not. The gradients are noise, so see exchange_loss.py for the loss.

A speed-up is the sleep that the first card would need alone, over the group's time from that card's first sample to
the end of its loop. Without --whole, only `auto` runs the whole job. The other sides are timed over a few steps after
a warm-up, which leaves out what their start and end cost. Needs root, a release build, torchft and two idle cores.
"""
import argparse
import collections
import multiprocessing
import random
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[1:1] = [str(ROOT / part) for part in ("tools/bench/common", "tools/bench/train", "tools/netem", "python")]
import exchange_group  # noqa: E402
import exchange_sides  # noqa: E402
import records  # noqa: E402
import tables  # noqa: E402
import torch  # noqa: E402
from exchange_sides import ELASTIC, POWERSGD, TORCHFT  # noqa: E402
from gradwire.finetune._settings import default_batch  # noqa: E402
from launch import RunFailed  # noqa: E402
from torch import Tensor, nn  # noqa: E402

_TENSORS, _SHAPE = 448, (8, 5888)
_WEIBULL_SHAPE, _WEIBULL_TOKENS = 1.48, 332
_PASS_TOKENS, _BACKWARD_SHARE = 2048, 2 / 3
_NOISE_TENSORS = 32
_TIMEOUT_FACTOR = 15  # times one card's time
_HOME = "rate=20mbit,delay=15ms,loss=0.1%"


class Case(NamedTuple):
    records: int
    link: str
    speeds: tuple[int, ...]  # tokens a second


class Mark(NamedTuple):
    """The group's progress at one moment."""

    seconds: float
    steps: int
    tokens: int


CASES = {"room": Case(2000, "wifi-shared", (600, 600)), "friend": Case(2000, _HOME, (600, 600)),
         "unequal": Case(4000, "wifi", (2400, 1200)), "office": Case(4000, "wifi", (600,) * 4),
         "long": Case(6000, _HOME, (2400, 2400))}
SIDES = ("auto", "sync", "local", "fp16", POWERSGD, TORCHFT)


def _sleep_until(due: float) -> None:
    time.sleep(max(0, due - time.monotonic()))


class _Layer(torch.autograd.Function):
    """Gives a weight its gradient at a set time."""

    @staticmethod
    def forward(ctx: Any, activation: Tensor, weight: Tensor, noise: Tensor, due: float) -> Tensor:
        ctx.noise, ctx.due = noise, due
        return activation.clone()

    @staticmethod
    def backward(ctx: Any, *upstream: Tensor) -> tuple[Tensor, Tensor, None, None]:
        gradient = ctx.noise.clone()
        _sleep_until(ctx.due)
        return upstream[0], gradient, None, None


class Card(nn.Module):
    """A long share takes several passes. Gradients become final, layer by layer, in the last backward pass."""

    def __init__(self, lengths: list[int], speed: float, scale: int, on_computed: Callable[[int], None]) -> None:
        super().__init__()
        self.weights = nn.ParameterList(torch.zeros(_SHAPE) for _ in range(_TENSORS // scale))
        self._lengths, self._token_s, self._on_computed = lengths, 1 / speed / scale, on_computed
        self._noise = [1e-4 * torch.randn(_SHAPE) for _ in range(_NOISE_TENSORS)]

    def forward(self, samples: list[int]) -> Tensor:
        tokens = sum(self._lengths[index] for index in samples)
        end = time.monotonic() + tokens * self._token_s
        backward_s = _BACKWARD_SHARE * min(tokens, _PASS_TOKENS) * self._token_s
        activation = torch.zeros((), requires_grad=True)
        activation.register_hook(lambda _: self._on_computed(tokens))
        for depth, weight in enumerate(self.weights):
            due = end - backward_s * depth / len(self.weights)
            activation = _Layer.apply(activation, weight, random.choice(self._noise), due)
        _sleep_until(end - backward_s)
        return activation


def window(side: str) -> tuple[int, int]:
    """Returns the steps of a side's warm-up, and the steps that are timed. Slow sides get fewer."""
    name, _, setting = side.partition(":")
    if name in ("streaming", "diloco"):
        return 0, int(setting)
    return {"sync": (3, 4), "local": (4, 24), "fp16": (1, 4), "bf16": (1, 4)}.get(name, (2, 8))


def bucket_counts(side: str, given: list[int] | None) -> list[int]:
    """More buckets overlap better, but each costs round trips, especially with PowerSGD."""
    if side.startswith("powersgd"):
        return given or [1, 4]
    if side in ("fp16", "bf16"):
        return given or [4]
    return [0]


def measure(case: Case, side: str, buckets: int, args: argparse.Namespace) -> records.Record:
    draw = random.Random(0)
    lengths = [1 + int(draw.weibullvariate(_WEIBULL_TOKENS, _WEIBULL_SHAPE)) for _ in range(case.records)]
    speeds = case.speeds[:1] if side == "alone" else case.speeds
    alone_token_s = 1 / speeds[0] / args.scale
    is_whole = args.whole or side == "auto"
    warm_up_steps, timed_steps = (0, sys.maxsize) if is_whole else window(side)
    computed = multiprocessing.RawArray("q", len(speeds))  # each member's tokens

    def member(rank: int, report: exchange_group.Report) -> None:
        def add_tokens(tokens: int) -> None:
            computed[rank] += tokens

        def report_since(start: Mark, tokens: int, steps: int | str) -> None:
            seconds = time.monotonic() - start.seconds
            report({"speed_up": round((tokens - start.tokens) * alone_token_s / seconds, 2), "steps": steps,
                    "seconds": round(seconds, 1), "tokens": computed[:], "passes": exchanges})

        torch.manual_seed(rank)
        card = Card(lengths, speeds[rank], args.scale, add_tokens)
        job = exchange_sides.Job(card, torch.optim.AdamW(card.parameters(), fused=True), None, lengths, lengths,
                                 default_batch(case.records), speeds, buckets, is_timed=True)
        exchanges: collections.Counter[str] = collections.Counter()
        start = None
        for upcoming in exchange_sides.train(job, side, rank):
            if rank > 0 or upcoming.steps < warm_up_steps:
                continue
            start = start or Mark(time.monotonic(), upcoming.steps, 0 if is_whole else sum(computed))
            if upcoming.steps - start.steps >= timed_steps:
                report_since(start, sum(computed), upcoming.steps - start.steps)
            exchanges[upcoming.exchange or side] += 1
        if start:
            report_since(start, sum(lengths), "all")
        elif rank == 0:
            sys.exit("the first card did not work")

    timeout_s = _TIMEOUT_FACTOR * sum(lengths) * alone_token_s
    group = exchange_group.Group(len(speeds), case.link, timeout_s, () if side in ELASTIC else None)
    return exchange_group.run(group, member, args.keep) | ({"buckets": buckets} if buckets else {})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog=exchange_sides.HELP,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", nargs="+", choices=list(CASES), default=list(CASES))
    parser.add_argument("--sides", nargs="+", type=exchange_sides.checked_side, default=SIDES,
                        help=f"default: {' '.join(SIDES)}")
    parser.add_argument("--whole", action="store_true", help="time the whole job on every side")
    parser.add_argument("--scale", type=int, choices=(1, 2, 4, 8, 16, 32, 64), default=8, help="default: 8")
    parser.add_argument("--buckets", type=int, nargs="+",
                        help="of DDP; the fastest number counts (default: 4, and for PowerSGD also 1)")
    parser.add_argument("--keep", action="store_true", help="keep the logs, and print their directories")
    args = parser.parse_args()
    torch.set_num_threads(1)
    rows = []
    for name in args.cases:
        case = CASES[name]
        row = {"Case": name, "Limit": f"{sum(case.speeds) / case.speeds[0]:g}"}
        for side in args.sides:
            try:
                results = [measure(case, side, buckets, args) for buckets in bucket_counts(side, args.buckets)]
                result = max(results, key=lambda one: one["speed_up"])
                row[side] = f"{result['speed_up']:.2f}"
            except RunFailed as error:
                result, row[side] = {"error": error}, "failed"
            print(name, side, *(f"{key}={value}" for key, value in result.items()), flush=True)
        rows.append(row)
    tables.show("Speed-up over the first card", rows)
    return int(any("failed" in row.values() for row in rows))


if __name__ == "__main__":
    sys.exit(main())
