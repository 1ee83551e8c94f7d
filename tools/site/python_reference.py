# SPDX-License-Identifier: MIT
"""The reference pages of the Python package. Griffe reads the source, so neither a build nor PyTorch is needed."""

import re
from pathlib import Path
from typing import Any

import griffe
from markup import directive, prose

# Each public module, and the guide that introduces it.
MODULES = {
    "gradwire": "python",
    "gradwire.layers": "python",
    "gradwire.cluster": "matmul",
    "gradwire.rdt": "library",
    "gradwire.sklearn": "python",
    "gradwire.torch": "elastic",
    "gradwire.torch.split": "split",
    "gradwire.transformers": "trainer",
}


def _description(item: Any) -> str:
    text = prose(item.docstring.value) if item.docstring else ""
    return re.sub(r"\bdocs/[\w/-]+\.md", r"[](/\g<0>)", text)


def _signature(name: str, function: Any) -> str:
    signature = re.sub(r"\((self|cls)\b(, )?", "(", function.signature(name=name, return_type=True), count=1)
    return signature.removesuffix(" -> None")


def _member(member: Any) -> str:
    if member.is_function:
        kind = next((label for label in ("classmethod", "staticmethod") if label in member.labels), "method")
        return directive(f"py:{kind}", _signature(member.name, member), _description(member))
    annotation = f"\n:type: {member.annotation}" if member.is_attribute and member.annotation else ""
    kind = "property" if "property" in member.labels else "attribute"
    return directive(f"py:{kind}", member.name + annotation, _description(member))


def _class(item: Any) -> str:
    bases = [f"`{base}`" for base in item.bases if not str(base).startswith("_")]
    body = _description(item) + (f"Derived from {', '.join(bases)}.\n\n" if bases else "")
    signature = item.name
    if constructor := item.all_members.get("__init__"):
        signature = _signature(item.name, constructor)
        body += _description(constructor)
    body += "".join(_member(member) for name, member in item.all_members.items() if not name.startswith("_"))
    return directive("py:class", signature, body)


def _public_names(module: Any) -> list[str]:
    own = [name for name, member in module.members.items() if not member.is_alias and not name.startswith("_")]
    return module.exports or own


def pages(folder: Path) -> dict[str, str]:
    """The text for each module. What several modules export is described in the first."""
    modules = griffe.load("gradwire", search_paths=[folder], allow_inspection=False).modules_collection
    texts = {}
    described: dict[str, str] = {}
    for path, guide in MODULES.items():
        module = modules[path]
        parts = [f"# {path}\n\n", directive("py:module", path), _description(module)]
        parts.append(f"For examples, see the guide [](/docs/guide/{guide}.md).\n\n")
        for name in _public_names(module):
            item = module[name]
            first_name = described.setdefault(item.canonical_path, item.path)
            if first_name != item.path:
                parts.append(f"`{name}` is {{py:obj}}`{first_name}`.\n\n")
            elif item.is_class:
                parts.append(_class(item))
            elif item.is_function:
                parts.append(directive("py:function", _signature(name, item), _description(item)))
        texts[path] = "".join(parts)
    return texts
