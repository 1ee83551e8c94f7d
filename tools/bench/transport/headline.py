# SPDX-License-Identifier: MIT
"""The scoreboard's transfers, in seconds for a gigabyte. `run --help` gives the method."""

import sys
from functools import partial
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[2] / folder) for folder in ("bench/common", "netem")]
import comparison  # noqa: E402
import measure  # noqa: E402
import network  # noqa: E402
import places  # noqa: E402
import programs  # noqa: E402
from records import Record  # noqa: E402
from suites import GB, MB, loss_path  # noqa: E402

_ROUNDS, _LIMIT_S = 3, 2
_TUNED_ROUTE = "rto_min 1ms quickack 1"


def transfers(place: type[places.Place], size: int, is_trial: bool) -> Record:
    built = programs.build(network.program("rdt-bench"), network.build_directory() / "peers", ["peer_tcp"])
    Path("/proc/self/timerslack_ns").write_text("1")  # TCP's programs inherit what rdt-bench sets for itself.

    def seconds(contender: str, where: type[places.Place], number: int) -> float | None:
        with where(number + 1) as opened:
            try:
                figures = measure.bulk(built, contender, opened, MB if is_trial else size, _LIMIT_S)
            finally:
                programs.stop_all()
        return 8 * GB / figures["bps"] if figures else None

    peers = {"TCP, BBR": partial(seconds, "tcp-bbr", place), "TCP, CUBIC": partial(seconds, "tcp-cubic", place)}
    if issubclass(place, places.Link):
        peers["TCP, tuned BBR"] = partial(seconds, "tcp-bbr", places.link(place.text, route=_TUNED_ROUTE))
    return comparison.compare(partial(seconds, "rdt", place), peers, 1 if is_trial else _ROUNDS, repeats_all=True)


def on_gigabit(loss_percent: int, is_trial: bool) -> Record:
    _, place, _ = loss_path("", 1000, 1, loss_percent)
    return transfers(place, 200 * MB, is_trial)


if __name__ == "__main__":
    comparison.main(
        {
            "clean-link": partial(on_gigabit, 0),
            "lossy-link": partial(on_gigabit, 20),
            "loopback": partial(transfers, places.NarrowLoopback, 2 * GB),
        }
    )
