# SPDX-License-Identifier: MIT
"""Checks that the Python package's imports obey the layers of docs/architecture.md. tools/layers.py runs it.

Every import statement counts, also one inside a function or only for types.
"""
import ast
from collections.abc import Iterator
from pathlib import Path

ROOT = Path("python")

# The lowest layer comes first. A module belongs to the longest name that contains it, and may import that part and the
# parts of lower layers. Parts of one layer must not import each other.
LAYERS = (
    ("gradwire",),
    ("gradwire._hosting.local",),
    ("gradwire._hosting.net",),
    ("gradwire._hosting.files",),
    ("gradwire._hosting",),
    ("gradwire._hosting.host", "gradwire._hosting.joiner"),
    ("gradwire.torch._internals",),
    ("gradwire.torch._common",),
    ("gradwire.torch",),
    ("gradwire.torch._lm",),
    ("gradwire.torch.elastic", "gradwire.torch.split", "gradwire.torch.diloco"),
    ("gradwire.transformers",),
    ("gradwire.finetune",),
    ("gradwire.finetune.data",),
    ("gradwire.finetune.result",),
    ("gradwire.finetune.train",),
    ("gradwire.finetune.plan",),
    ("gradwire.finetune.inference",),
    ("gradwire.finetune.job", "gradwire.finetune._script", "gradwire._script_job"),
    ("gradwire._check",),
    ("gradwire.cli",),
    ("gradwire.__main__",),
)
_HEIGHTS = {part: height for height, parts in enumerate(LAYERS) for part in parts}

# gradwire.torch exports these classes lazily, so importing one of them imports its part.
_EXPORTS = {
    "gradwire.torch.DiLoCo": "gradwire.torch.diloco",
    "gradwire.torch.Elastic": "gradwire.torch.elastic",
    "gradwire.torch.Stopped": "gradwire.torch.elastic",
    "gradwire.torch.Split": "gradwire.torch.split",
}
# The modules that exist to expose higher parts, and those parts.
_ENTRY_POINTS = {
    "gradwire.torch.__init__": set(_EXPORTS.values()),
    "gradwire._entry_points": {"gradwire.torch", "gradwire.torch._internals"},
    # These still branch on the kind of job.
    "gradwire._hosting._kinds": {"gradwire._script_job"},
    "gradwire._hosting.host._host": {"gradwire.finetune.job"},
    "gradwire._hosting.host._roster": {"gradwire.finetune.job"},
    "gradwire._hosting.joiner._consent": {"gradwire._script_job"},
}


def _part_of(name: str) -> str | None:
    containing = [part for part in _HEIGHTS if f"{name}.".startswith(f"{part}.")]
    return _EXPORTS.get(name) or max(containing, key=len, default=None)


def _imports(path: Path, module: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the absolute name of everything that the module imports."""
    for node in ast.walk(ast.parse(path.read_bytes(), path)):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            origin = module.split(".")[:-node.level] if node.level else []
            if node.module:
                origin.append(node.module)
            yield from ((node.lineno, ".".join([*origin, alias.name])) for alias in node.names)


def faults() -> Iterator[str]:
    empty = set(_HEIGHTS)
    for path in sorted(ROOT.glob("gradwire/**/*.py")):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        own = _part_of(module)
        assert own
        empty.discard(own)
        allowed = {own, *_ENTRY_POINTS.get(module, ())}
        for line, name in _imports(path, module):
            other = _part_of(name)
            if other and other not in allowed and _HEIGHTS[other] >= _HEIGHTS[own]:
                yield f"{path}:{line}: {own} must not import {other} ({name})"
    for part in sorted(empty):
        yield f"{part}: no file in this layer: moved, or not the root of the tree"
