# SPDX-License-Identifier: MIT
"""The scoreboard's transfers, in seconds for a gigabyte, and its requests. `run --help` gives the method."""

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[2] / folder) for folder in ("bench/common", "netem")]
import comparison  # noqa: E402
import measure  # noqa: E402
import network  # noqa: E402
import places  # noqa: E402
import programs  # noqa: E402
from records import Record  # noqa: E402
from suites import CLEAN_REQUEST_PATH, GB, LOSSY_REQUEST_PATH, MB, SMALL_MESSAGE, loss_path  # noqa: E402

_ROUNDS, _LIMIT_S, _TRIAL_S = 3, 2, 1
_VARYING_S = 60  # The link's rate changes over seconds, so a round must span many changes.
_LOSSY_S = 15  # Under heavy loss, TCP stalls for seconds, so a round must span several stalls.
_TUNED_ROUTE = "rto_min 1ms quickack 1"

Place = type[places.Place]
Peers = dict[str, tuple[str, Place]]  # Each peer's name leads to its contender, and where that runs.
# A measurement takes the built programs, a contender and an open place. It returns figures, or None if it fails.
Measurement = Callable[[dict[str, Path], str, places.Place], Record | None]


def _tcp(place: Place) -> Peers:
    return {"TCP, BBR": ("tcp-bbr", place), "TCP, CUBIC": ("tcp-cubic", place)}


def _tuned_tcp(link: type[places.Link]) -> Peers:
    return {"TCP, tuned BBR": ("tcp-bbr", places.link(link.text, route=_TUNED_ROUTE))}


def _quic(place: Place) -> Peers:
    return {"QUIC, ngtcp2 with BBR": ("quic-bbr", place), "QUIC, ngtcp2 with CUBIC": ("quic-cubic", place)}


def _gigabyte_s(figures: Record) -> float:
    return 8 * GB / figures["bps"]


def _compare(
    ours: tuple[str, Place], peers: Peers, run: Measurement, to_seconds: Callable[[Record], float], is_trial: bool
) -> Record:
    needed = {programs.CONTENDERS[contender][0] for contender, _ in peers.values()}
    built = programs.build(network.program("rdt-bench"), network.build_directory() / "peers", needed)
    if missing := needed - built.keys():
        sys.exit(f"cannot build {', '.join(missing)}")
    Path("/proc/self/timerslack_ns").write_text("1")  # All programs inherit what rdt-bench sets for itself.

    def seconds(contender: str, place: Place, number: int) -> float | None:
        with place(number + 1) as opened:
            try:
                figures = run(built, contender, opened)
            finally:
                programs.stop_all()
            print(f"{contender}: {figures}", opened.warning())
        return to_seconds(figures) if figures else None

    sides = {name: partial(seconds, *peer) for name, peer in peers.items()}
    return comparison.compare(partial(seconds, *ours), sides, 1 if is_trial else _ROUNDS, repeats_all=True)


def transfers(ours: tuple[str, Place], peers: Peers, size: int, is_trial: bool) -> Record:
    run = partial(measure.bulk, size=MB if is_trial else size, secs=_LIMIT_S)
    return _compare(ours, peers, run, _gigabyte_s, is_trial)


def on_gigabit(percent: int, is_trial: bool) -> Record:
    _, link, _ = loss_path("", 1000, 1, percent)
    secs = _TRIAL_S if is_trial else min(max(_LIMIT_S, percent), _LOSSY_S)
    run = partial(measure.bulk, size=MB if is_trial else 10 * GB, secs=secs)
    return _compare(("rdt-encrypted", link), _tcp(link) | _tuned_tcp(link), run, _gigabyte_s, is_trial)


def on_loopback(is_trial: bool) -> Record:
    return transfers(("rdt-encrypted", places.NarrowLoopback), _tcp(places.NarrowLoopback), 2 * GB, is_trial)


def against_quic(is_trial: bool) -> Record:
    _, link, _ = loss_path("", 1000, 1, 1)
    return transfers(("rdt-blocking-key", link), _quic(link), 200 * MB, is_trial)


def on_varying_link(is_trial: bool) -> Record:
    link = places.profile("lte")
    run = partial(measure.interval, message_size=SMALL_MESSAGE, secs=_TRIAL_S if is_trial else _VARYING_S)
    return _compare(("rdt-blocking-key", link), _tcp(link) | _quic(link), run, _gigabyte_s, is_trial)


def requests(link: type[places.Link], percentile: str, secs: float, is_trial: bool) -> Record:
    run = partial(measure.requests, secs=_TRIAL_S if is_trial else secs)
    peers = _tcp(link) | _tuned_tcp(link) | _quic(link)
    return _compare(("rdt-blocking-key", link), peers, run, lambda times_us: times_us[percentile] / 1e6, is_trial)


if __name__ == "__main__":
    comparison.main(
        {
            "loopback-key": on_loopback,
            "encrypted-link": against_quic,
            "varying-link-minute": on_varying_link,
            "request": partial(requests, CLEAN_REQUEST_PATH, "p50", 1.5),
            "request-tail": partial(requests, LOSSY_REQUEST_PATH, "p95", 4),
            **{f"transfer-loss-{percent}": partial(on_gigabit, percent) for percent in (0, 1, 5, 10, 20)},
        }
    )
