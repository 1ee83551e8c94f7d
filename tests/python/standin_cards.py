# SPDX-License-Identifier: MIT
"""Gives simulated GPUs to every Python process of a command. This module does not import PyTorch.

    subprocess.run(command, env={**os.environ, **environment(Card(memory=8 << 30), Card(has_bfloat16=False))})
"""
import json
import os
import uuid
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
    uuid: str = ""  # by default it follows from the card's name and position
    mig_name: str = ""  # such as "MIG-1", for an instance of the card with that `uuid`
    exclusive_lock: str = ""  # a file. With it, only one process at a time can allocate, as in CUDA's exclusive mode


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
    by_entry = {}
    for index, fields in enumerate(json.loads(os.environ[_VARIABLE])):
        card = Card(*fields)
        card = card._replace(uuid=card.uuid or str(uuid.uuid5(uuid.NAMESPACE_OID, f"{index} {card.name}")))
        by_entry[str(index)] = by_entry[card.mig_name or f"GPU-{card.uuid}"] = card
    visible = []
    for entry in os.environ["CUDA_VISIBLE_DEVICES"].split(","):
        if entry not in by_entry:
            break
        visible.append(by_entry[entry])
    return [card for card in visible if card.mig_name][:1] or visible  # A process gets only one MIG instance.
