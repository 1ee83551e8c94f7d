# SPDX-License-Identifier: MIT
"""Links as text: the profiles, and their settings as numbers.

The text is that of settings.h ("loss=5%,delay=2ms,...").  Whether it makes sense is for linkemu's
parser to say, which every text passes before anything is built.
"""
import os
import pathlib
import random

TABLE = pathlib.Path(__file__).with_name("profiles")
MTU_DEFAULT = 1500
TIMES = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1.0}
RATES = {"kbit": 1e3, "mbit": 1e6, "gbit": 1e9, "bit": 1.0}
SIZES = {"k": 1024, "m": 1 << 20, "g": 1 << 30}
STEADY_KEYS = {"loss", "burst", "reorder", "duplicate", "corrupt", "delay", "jitter", "rate", "queue", "mtu", "seed",
               "ecn", "medium", "outage"}
# These settings draw no random numbers, in either direction.
CERTAIN_KEYS = {"delay", "delays", "rate", "queue", "mtu", "ecn", "medium", "outage", "police", "pause", "codel", "offset"}
FILE_KEYS = ("trace", "delays", "down.trace", "down.delays")


class Failure(Exception):
    """One line for the user, and the exit code that goes with it."""

    def __init__(self, text, code=1):
        super().__init__(text)
        self.code = code


def profiles():
    """{name: (link, what it is like)}"""
    table = {}
    for line in TABLE.read_text().splitlines():
        if line and not line.startswith("#"):
            name, link, like = line.split(None, 2)
            table[name] = (link, like)
    return table


def split(text):
    """A bare word, such as codel, has the value None."""
    pairs = (pair.partition("=") for pair in text.split(",") if pair)
    return {key: value if equals else None for key, equals, value in pairs}


def join(keys):
    return ",".join(key if value is None else f"{key}={value}" for key, value in keys.items())


def without(text: str, *omitted: str) -> str:
    return join({key: value for key, value in split(text).items() if key not in omitted})


def new_seed() -> int:
    """Short enough to type, and exact in JSON and in a spreadsheet."""
    return random.SystemRandom().randrange(10**9)


def is_random(text: str) -> bool:
    """Whether the link may draw random numbers."""
    return any(key.removeprefix("down.") not in CERTAIN_KEYS for key in split(text))


def with_seed(text: str, seed: int) -> str:
    """Adds the seed to a link that has none, if the link draws random numbers."""
    return f"{text},seed={seed}" if is_random(text) and "seed" not in split(text) else text


def with_absolute_paths(text: str) -> str:
    """The emulator does not run in the user's directory."""
    pairs = text.split(",")
    for i, pair in enumerate(pairs):
        key, _, name = pair.partition("=")
        if key in FILE_KEYS and name:
            path = str(pathlib.Path(os.path.expanduser(name)).absolute())
            if "," in path or "\n" in path:
                raise Failure(f"{key}={path!r}: the full path cannot contain a comma or a line break", 2)
            if path.startswith(("/dev/fd/", "/dev/stdin", "/proc/self/fd/")):  # the emulator does not inherit them
                raise Failure(f"{key}={path}: expected a regular file; save the trace and give its name", 2)
            pairs[i] = f"{key}={path}"
    return ",".join(pairs)


def texts(names, changes):
    """One text for each --profile or --link: the i-th is for node i, the last for all the rest."""
    table, result = profiles(), []
    for i in range(max(len(names), len(changes), 1)):
        keys = {}
        if names:
            name = names[min(i, len(names) - 1)]
            if name not in table:
                raise Failure(f"unknown profile '{name}'; available: {' '.join(table)}", 2)
            keys = split(table[name][0])
        if changes:
            change = split(changes[min(i, len(changes) - 1)])
            if "trace" in change:  # it replaces the profile's capacity
                keys.pop("rate", None)
                keys.pop("profile", None)
            keys.update(change)
        result.append(join(keys))
    return result


def number(text, units):
    for unit, factor in units.items():
        if text.endswith(unit):
            return float(text[:-len(unit)]) * factor
    return float(text)


def share(text):
    return float(text[:-1]) / 100 if text.endswith("%") else float(text)


class Link:
    """A text that rdt's parser has accepted, as numbers: seconds, bits a second, bytes, shares."""

    def __init__(self, text):
        keys = split(text)
        self.loss, self.reorder, self.duplicate, self.corrupt = (
            share(keys.get(key, "0").partition(":")[0]) for key in ("loss", "reorder", "duplicate", "corrupt"))
        self.delay, self.jitter = (number(keys.get(key, "0s"), TIMES) for key in ("delay", "jitter"))
        self.reorder_delay = number(keys.get("reorder", "").partition(":")[2] or "1ms", TIMES)
        self.rate = number(keys.get("rate", "0bit"), RATES)
        self.mtu = int(float(keys.get("mtu", MTU_DEFAULT)) + 0.5)
        self.has_mtu = "mtu" in keys
        self.queue = number(keys["queue"], SIZES) if "queue" in keys else max(65536, self.rate / 80)
        self.ecn = "ecn" in keys
        self.is_random = is_random(text)
        # Only linkemu knows what these mean, so the numbers here do not describe such a link.
        self.model_settings = [join({key: value}) for key, value in keys.items() if key not in STEADY_KEYS]
        # The settings that the kernel's netem cannot emulate.
        self.needs_linkemu = [f"{key}={keys[key]}" for key, off in (("ecn", None), ("medium", "own"), ("outage", "none"))
                              if keys.get(key, off) != off] + self.model_settings
        burst = keys.get("burst", "1")
        if ":" in burst:  # enter and leave in percent; the long-run loss follows from them
            enter, leave = (float(value) / 100 for value in burst.split(":"))
            self.burst, self.loss = 1 / leave, enter / (enter + leave)
        else:
            self.burst = max(1.0, float(burst))

    def is_perfect(self):
        return not (self.loss or self.reorder or self.duplicate or self.corrupt or self.delay or
                    self.jitter or self.rate)

    def transitions(self):
        """The probabilities of a loss after a delivery, and of a delivery after a loss."""
        if self.burst <= 1 or self.loss >= 1:
            return self.loss, 1 - self.loss
        return min(1, self.loss / self.burst / (1 - self.loss)), 1 / self.burst

    def serialization(self, size):
        """Seconds that an IP packet of this size occupies the link."""
        return size * 8 / self.rate if self.rate else 0
