# SPDX-License-Identifier: MIT
"""The process of one case of gpu/run, which sets its environment."""

import argparse
import importlib
import tempfile
import warnings
from pathlib import Path

from catalog import CASES
from racing import Race


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=CASES)
    parser.add_argument("device")
    parser.add_argument("results", type=Path)
    parser.add_argument("--trial", action="store_true")
    parser.add_argument("--compile", action="store_true")
    parser.add_argument("--host", action="store_true")
    args = parser.parse_args()
    # Gradwire warns when the CPU takes over from a card. Such a time must not pass for the card's.
    warnings.filterwarnings("error", message=r".*\bCPUs?\b", category=RuntimeWarning)
    case = CASES[args.case]
    module, function = case.function.split(".")
    race = Race(args.device, args.trial, args.compile, Path(tempfile.gettempdir()), args.results)
    getattr(importlib.import_module("host_costs" if args.host else module), function)(race, *case.arguments)


if __name__ == "__main__":
    main()
