# SPDX-License-Identifier: MIT
"""Statistics of a series of probe datagrams, and whether they agree with a link's settings."""
import math
from collections.abc import Iterator

from links import Link

SIZE = 60  # bytes of payload
WIRE = SIZE + 28
SLACK = 0.004  # seconds that a busy machine may add to the minimum delay
MODEL_SHARE = 0.03  # of the packets may fare differently than in the model, whose send times are approximate
FALSE_ALARM = 1e-9  # for each statistical check


def plausible(hits: int, trials: int, low: float, high: float) -> bool:
    """Whether trials with a probability between low and high could have had this many hits.

    Compares their likelihood with that of a uniformly drawn probability.  By Ville's inequality the
    ratio reaches 1 / FALSE_ALARM with at most that chance.  Unlike a bound in standard deviations,
    this holds for rare events, and when the number of trials depends on their outcomes.
    """
    if trials == 0:
        return True
    misses, floor = trials - hits, 0.1 / trials  # the floor forgives a few stray packets
    best = min(max(hits / trials, low), high)
    best = min(max(best, floor), 1 - floor)
    uniform = math.lgamma(hits + 1) + math.lgamma(misses + 1) - math.lgamma(trials + 2)
    return uniform - hits * math.log(best) - misses * math.log1p(-best) < -math.log(FALSE_ALARM)


class Measured:
    """What became of `count` datagrams.  `arrivals` holds (number, send time, delay), in order."""

    def __init__(self, count: int, arrivals: list[tuple[int, float, float]], model: "Measured | None" = None) -> None:
        self.model = model  # the reference for a link that varies
        self.count = count
        self.sent: dict[int, float] = {}
        self.late = 0  # arrived after a higher number, as in RFC 4737
        highest = -1
        for number, sent, _ in arrivals:
            self.late += number < highest and number not in self.sent
            highest = max(highest, number)
            self.sent[number] = sent
        self.delivered = len(self.sent)
        self.lost = count - self.delivered
        self.bursts = sum(n + 1 < count and n + 1 not in self.sent for n in (-1, *self.sent))
        self.burst = self.lost / max(self.bursts, 1)
        self.copies = len(arrivals) - self.delivered
        self.delays = sorted(delay for _, _, delay in arrivals) or [math.inf]
        self.median = self.delays[len(self.delays) // 2]

    def share(self, packets: int) -> float:
        return packets / max(self.delivered, 1)

    def faults(self, link: Link) -> Iterator[str]:
        """Every difference from the settings that chance does not explain."""
        if self.model:
            yield from self.differences(self.model)
            return
        yield from self.loss_faults(link)
        if not self.delivered:
            return
        yield from self.delay_faults(link)
        if self.copies > self.delivered or not plausible(
                self.copies, self.delivered, link.duplicate * (1 - link.corrupt) ** 2,
                link.duplicate):
            yield f"duplicates {self.share(self.copies):.2%}, expected {link.duplicate:.2%}"
        if not plausible(self.late, self.delivered, self.least_reordered(link), link.reorder):
            yield f"reordered {self.share(self.late):.2%}, expected {link.reorder:.2%}"

    def differences(self, model: "Measured") -> Iterator[str]:
        """Every difference from what the link model does with the same datagrams in simulated time."""
        for name, found, expected in (("loss", self.lost, model.lost), ("duplicates", self.copies, model.copies),
                                      ("reordered", self.late, model.late)):
            if abs(found - expected) > MODEL_SHARE * self.count + 1:
                yield f"{name} {found / self.count:.2%}, expected {expected / self.count:.2%}"
        for share in (0.1, 0.5, 0.9):
            least, most = model.quantile(share - MODEL_SHARE), model.quantile(share + MODEL_SHARE)
            if not least - SLACK <= self.quantile(share) <= most + SLACK:
                yield (f"{100 * share:.0f}th percentile of the delay {self.quantile(share) * 1e3:.2f} ms, "
                       f"expected {model.quantile(share) * 1e3:.2f} ms")

    def quantile(self, share: float) -> float:
        return self.delays[int(share * len(self.delays))]

    def loss_faults(self, link: Link) -> Iterator[str]:
        """Checks both transitions of the loss model.  Corruption adds losses of its own."""
        enter, leave = link.transitions()
        in_burst = self.count - 1 not in self.sent
        enters = plausible(self.bursts, self.delivered + in_burst, enter, enter + link.corrupt)
        leaves = plausible(self.bursts - in_burst, self.lost - in_burst,
                           leave * (1 - link.corrupt), 1 if link.corrupt else leave)
        if not (enters and leaves):
            yield (f"loss {self.lost / self.count:.2%} in bursts of {self.burst:.2f}, expected "
                   f"{link.loss:.2%} in bursts of {1 / leave if leave else self.count:.2f}")

    def delay_faults(self, link: Link) -> Iterator[str]:
        most = link.delay + link.jitter + link.serialization(WIRE) + SLACK
        if link.reorder > 0.5:
            most += link.reorder_delay
        if not link.delay <= self.delays[0] <= most:
            yield f"minimum delay {self.delays[0] * 1e3:.2f} ms, expected {link.delay * 1e3:.2f} ms"
        middle = link.delay + link.jitter / 2
        early = sum(delay < middle for delay in self.delays)
        if link.jitter and not plausible(max(early - self.copies, 0), self.delivered, 0, 0.5):
            yield f"median delay {self.median * 1e3:.2f} ms, expected at least {middle * 1e3:.2f} ms"

    def least_reordered(self, link: Link) -> float:
        """A packet that is held back is only overtaken if the next follows closely and is not held.

        The result is halved because send times only approximate when the link saw a packet.
        """
        window = link.reorder_delay - link.jitter - link.serialization(WIRE)
        close = sum(self.sent.get(n + 1, math.inf) - sent < window for n, sent in self.sent.items())
        return self.share(close) * link.reorder * (1 - link.reorder) * (1 - link.duplicate) / 2
