# SPDX-License-Identifier: MIT
"""Gives simulated GPUs to every Python process of a command. This module does not import PyTorch.

    subprocess.run(command, env={**os.environ, **environment(Card(memory=8 << 30), Card(has_bfloat16=False))})
"""
import json
import os
from pathlib import Path
from typing import NamedTuple

_VARIABLE = "STANDIN_CARDS"


class Card(NamedTuple):
    name: str = "Simulated GPU"
    memory: int = 24 << 30
    taken: int = 0  # bytes that a different program holds
    has_bfloat16: bool = True
    has_kernels: bool = True  # False for a card that is too old for this PyTorch
    reports_free_memory: bool = True
    # The troubles below begin after this many optimizer steps of the process.
    trouble_step: int = 0
    spare_bytes: int | None = None  # only so much more than is then in use can be allocated
    failing_allocation: int = 0  # as for `standin.fail_allocation`


def environment(*cards: Card) -> dict[str, str]:
    """Returns the variables to add. Each process has a card's whole memory to itself."""
    site = Path(__file__).resolve().with_name("standin_site")
    return {_VARIABLE: json.dumps(cards),
            "CUDA_VISIBLE_DEVICES": ",".join(str(index) for index in range(len(cards))),
            "PYTHONPATH": os.pathsep.join(filter(None, [str(site), os.environ.get("PYTHONPATH")]))}


def visible_cards() -> list[Card]:
    """Returns the cards of this process. As in CUDA, the selection ends at its first invalid entry."""
    if _VARIABLE not in os.environ:
        return [Card()]
    cards = [Card(*fields) for fields in json.loads(os.environ[_VARIABLE])]
    visible = []
    for entry in os.environ["CUDA_VISIBLE_DEVICES"].split(","):
        if not entry.isdecimal() or int(entry) >= len(cards):
            break
        visible.append(cards[int(entry)])
    return visible
