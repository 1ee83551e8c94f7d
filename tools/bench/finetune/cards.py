# SPDX-License-Identifier: MIT
"""Prints the guide's table of models against card sizes, from the planner of `gradwire finetune`."""
import argparse

from gradwire._devices import Device
from gradwire.finetune.plan._choice import Task, choose_anew, measured
from gradwire.finetune._settings import Settings
from gradwire.finetune.train._training import planner_of
from shapes import SHAPES, config_of

CARDS_GB = (4, 8, 12, 16, 24)
_TAKEN_GIB = 1  # by the driver and a desktop
FREE_RAM = 20 << 30  # of a machine with 24 GiB


def _cell(settings: Settings, task: Task) -> str:
    planner = planner_of(choose_anew(settings, task).settings, task.devices[0])._replace(host_memory=FREE_RAM)
    if not (method := planner.choose()):
        return "no"
    bits = "4 bits" if planner.precision == "nf4" else "16 bits"
    if planner.footprint.mxfp4 and planner.precision != "nf4":
        bits = "as published"
    if method.streamed_bytes:
        return f"{bits}, streams {method.streamed_bytes / 2**30:.1f} GiB"
    return f"{bits}, recomputes" if method.recomputed_blocks else bits


def row(name: str, tokens: int = 2048) -> str:
    task = Task(config_of(name), tokens, tokens, [])
    settings = measured(Settings(samples=8, batch=8, micro_batch=0, lr=5e-4, rank=8), task)
    cards = [Device("cuda", "", (size - _TAKEN_GIB) << 30, True) for size in CARDS_GB]
    cells = [_cell(settings, task._replace(devices=[card])) for card in cards]
    return f"| {name} | {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tokens", type=int, default=2048, help="of the longest sample (default 2048)")
    tokens = parser.parse_args().tokens
    print("| Model |", " | ".join(f"{size} GB" for size in CARDS_GB), "|")
    print("|---" * (1 + len(CARDS_GB)) + "|")
    for name in SHAPES:
        print(row(name, tokens), flush=True)


if __name__ == "__main__":
    main()
