# SPDX-License-Identifier: MIT
"""usage: check.py BUILD_DIR [CASE...]

Compares a build with what the releases did in the same cases (default: all).  The Python package and the headers are
those of this checkout, or of the one that GRADWIRE_SOURCE names.
"""
import contextlib
import json
import math
import os
import pathlib
import re
import sys

import inference
from releases import CASES, unneeded_releases
from workspace import FIXTURES, Workspace

# The changelog gives the upgrade step for each of these.
CHANGED_DEFAULTS = {"Elastic.__init__.mode": "=None", "Elastic.__init__.seed": "=None",
                    "Model.__init__.math": "=None", "Split.train.micro_batch": "=None"}
# Its parameter servers had a rule that no longer exists. The case checks the refusal instead.
DROPPED = {"replay.switch"}
# These need no PyTorch, and would spend most of their time on starting the `gradwire` command.
MANY_STARTS = {"flags", "tickets_0_9_0"}


def changed_default(where, new):
    parameter = where.partition(".interface.")[2]
    return parameter in CHANGED_DEFAULTS and new == CHANGED_DEFAULTS[parameter]


def gained_default(where, old, new):
    return ".interface." in where and isinstance(old, str) and "=" not in old and str(new).startswith(f"{old}=")


def differs_by_rounding(where: str, old: object, new: object) -> bool:
    """Up to release 0.8.0, `fast` had an arithmetic of its own for predictions."""
    if re.fullmatch(r"fast_math\.\w+\.test_loss", where) and isinstance(old, float) and isinstance(new, float):
        return math.isclose(old, new, rel_tol=1e-6)
    if re.fullmatch(r"(predicted|served)_bits\.\w+_fast\.(first|only) \d+", where):
        return inference.first_rows_are_close(str(old), str(new))
    return False


def differs_by_corrections(where: str, old: object, new: object) -> bool:
    """Up to release 0.9.0, federated sites did not correct their gradients.  The test loss may only have fallen.
    Since 0.11.0, a new run has longer rounds, statistics of all rows, and with secure sums other held-out rows."""
    are_numbers = isinstance(old, float) and isinstance(new, float)
    if are_numbers and where in ("federated.resumed.loss_sum", "federated.secure.test_loss"):
        return math.isclose(old, new, rel_tol=0.05 if "resumed" in where else 0.15)
    if are_numbers and re.fullmatch(r"federated\.(fedavg|fedprox|secure)\.preprocessing\.features.*", where):
        return math.isclose(old, new, rel_tol=0.2)
    if are_numbers and re.fullmatch(r"federated\.\w+\.(test_loss|loss_sum)", where):
        return new <= old
    return re.fullmatch(r"federated\.(\w+\.(weights_xxh3|hashes\[\d+\])|secure\.samples)", where) is not None


def differences(where, old, new):
    """Objects may gain keys, and parameters a default; everything else must be equal."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in (key for key in old if f"{where}.{key}" not in DROPPED):
            yield from differences(f"{where}.{key}", old[key], new.get(key, "<missing>"))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, item in enumerate(old):
            yield from differences(f"{where}[{index}]", item, new[index])
    elif old != new and not gained_default(where, old, new) and not changed_default(where, new):
        if not differs_by_rounding(where, old, new) and not differs_by_corrections(where, old, new):
            yield f"{where}: got {new!r}, the release gave {old!r}"


@contextlib.contextmanager
def python_starts(name):
    """Under tests/python/together.py, the cases' Python programs are forked with the libraries that it has imported.

    So are those of MANY_STARTS, with this interpreter.
    """
    if "torch" not in sys.modules and name not in MANY_STARTS:
        yield
        return
    from unittest import mock

    from forked_python import forking

    with forking(), mock.patch.dict(os.environ, GRADWIRE_PYTHON=sys.executable):
        yield


def main():
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(CASES):
        sys.exit(f"{__doc__}Cases: {' '.join(CASES)}")
    source = pathlib.Path(os.environ.get("GRADWIRE_SOURCE", FIXTURES.parents[2])).resolve()
    failed = False
    for name in sys.argv[2:] or CASES:
        expected = json.loads((FIXTURES / f"expected/{name}.json").read_text())
        assert expected, f"nothing was recorded for {name}"
        build = pathlib.Path(sys.argv[1]).resolve()
        with Workspace(source, build, unneeded_releases(name)) as work, python_starts(name):
            found = list(differences(name, expected, CASES[name](work)))
        print("\n".join(found) or f"{name}: ok", flush=True)
        failed |= bool(found)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
