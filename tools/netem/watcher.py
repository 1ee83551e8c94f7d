# SPDX-License-Identifier: MIT
"""Ends a network's processes if its holder exits without a `down`, as when `net run` is killed.

network.py starts it with a request in JSON, and with descriptors of the namespaces, which keep their numbers from
being reused. It runs outside the namespaces, in a session of its own.
"""

import json
import shutil
import sys
from pathlib import Path

from processes import Members, Process


def main() -> None:
    request = json.loads(sys.argv[1])
    Process(request["pid"], request["start"]).wait(None)
    Members(request["namespaces"], request["variable"], noted={}, spared=0).end()
    # The name cannot have been reused, since `down` ends this process before it frees the name.
    if request["remove"]:
        shutil.rmtree(Path(request["remove"]), ignore_errors=True)


if __name__ == "__main__":
    main()
