# SPDX-License-Identifier: MIT
"""usage: signatures.py [FUNCTION...]

Prints the signatures of the package's parts that need no PyTorch, as of release 0.4.0 or a later one.
"""
import inspect
import json
import sys

import gradwire
from gradwire import layers, rdt
from interface import members, signature


def interface(*later_classes):
    """Without arguments, it also works with release 0.2.0."""
    seen = {f"layers.{name}": signature(function) for name, function in inspect.getmembers(layers, inspect.isfunction)
            if not name.startswith("_")}
    for kind in (*(getattr(gradwire, name) for name in gradwire.__all__), rdt.Endpoint, rdt.Listener, *later_classes):
        if inspect.isclass(kind):
            # Users get these from other calls and never construct them.
            returned = kind in (gradwire.Cached, gradwire.Request, gradwire.Run, rdt.Endpoint)
            seen |= members(kind, constructed=not returned)
    return seen


if __name__ == "__main__":
    functions = {name: signature(getattr(gradwire, name)) for name in sys.argv[1:]}
    print(json.dumps({"interface": interface(rdt.Interrupt, rdt.Interrupted, rdt.Unreachable) | functions}))
