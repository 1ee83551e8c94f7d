#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""The C code in rdt/README.md and rdt/docs comes from rdt/examples, so it compiles and runs."""
import pathlib
import re
import sys

root = pathlib.Path(sys.argv[1])
examples = "\n".join(p.read_text() for p in sorted(root.glob("rdt/examples/*.c")))
pages = "\n".join(p.read_text() for p in sorted(root.glob("rdt/**/*.md")))
blocks = re.findall(r"```c\n(.*?)```", pages, re.DOTALL)
missing = [block for block in blocks if block not in examples]
for block in missing:
    print(f"documented code is not in rdt/examples:\n{block}")
print(f"{len(blocks)} blocks, {len(missing)} not found")
sys.exit(1 if missing or not blocks else 0)
