# SPDX-License-Identifier: MIT
"""usage: python -m hosting_sim FIRST_SEED [COUNT]. A single seed prints its events and actions."""

import collections
import sys

from .computers import Violation
from .world import World

first, count = int(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else 1
seen, failures = collections.Counter(), 0
for seed in range(first, first + count):
    try:
        seen.update(World(seed, is_verbose=count == 1).run())
    except Violation as violation:
        print(f"seed {seed} FAILED: {violation}")
        failures += 1
print(f"{count - failures} of {count} seeds passed. Seeds in which each thing happened: {dict(sorted(seen.items()))}")
sys.exit(bool(failures))
