# SPDX-License-Identifier: MIT
"""Decides whether linkemu delivered packets late enough to distort a measurement."""

# An idle machine also delays a few packets now and then.
_SHARE_MIN = 0.05
_MEAN_MIN_US = 1000  # over all packets
_PACKETS_MIN = 3
_STALL_US = 150_000


def describe(counters: list[dict[str, int]]) -> str:
    """Returns the text of a warning, or nothing. The kernel engine has no such counters."""
    packets = sum(row.get("timed_packets", 0) for row in counters)
    late = sum(row.get("late_packets", 0) for row in counters)
    longest_us = max((row.get("late_max_us", 0) for row in counters), default=0)
    total_us = sum(row.get("late_sum_us", 0) for row in counters)
    is_substantial = late >= _SHARE_MIN * packets or total_us >= _MEAN_MIN_US * packets
    is_repeated = late >= _PACKETS_MIN
    if not (is_substantial and is_repeated) and longest_us < _STALL_US:
        return ""
    mean_us = total_us / late
    return (
        f"the emulator ran late: it added {mean_us / 1e3:.1f} ms on average, and up to {longest_us / 1e3:.1f} ms, "
        f"to the delay of {late} of {packets} packets; it needs an idle core"
    )
