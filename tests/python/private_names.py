# SPDX-License-Identifier: MIT
"""Only the files _internals.py may use private names of PyTorch, transformers and peft. Needs none of them.

Without types, an attribute's owner is unknown. So a private attribute counts as foreign unless its own file defines it.
"""
import ast
import re
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
INTERNALS = SOURCE / "python/gradwire/torch/_internals.py"
LIBRARIES = ("torch", "transformers", "peft")
STANDARD = {"_asdict", "_fields", "_make", "_replace", "_exit", "_getframe", "_current_frames"}  # documented by Python


def is_private(name):
    return bool(re.fullmatch(r"_[A-Za-z]\w*", name))


def imported(node):
    """The dotted names that a statement imports from the libraries."""
    if not isinstance(node, ast.Import | ast.ImportFrom) or getattr(node, "level", 0):
        return []
    prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
    return [prefix + alias.name for alias in node.names if (prefix + alias.name).split(".")[0] in LIBRARIES]


def is_on_self(node):
    return isinstance(node, ast.Attribute) and ast.unparse(node.value) == "self"


def defined(node):
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        return node.name
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        return node.id
    if is_on_self(node) and isinstance(node.ctx, ast.Store):
        return node.attr
    return None


def used(node):
    """The attributes or modules that a node names."""
    if isinstance(node, ast.Attribute):
        return [node.attr]
    if isinstance(node, ast.Call) and ast.unparse(node.func) in ("getattr", "hasattr", "setattr", "delattr"):
        return [str(name.value) for name in node.args[1:2] if isinstance(name, ast.Constant)]
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        is_path = re.fullmatch(r"[\w.:]+", node.value) and node.value.split(".")[0] in LIBRARIES
        return re.split("[.:]", node.value) if is_path else re.findall(r"\b_orig_mod\b", node.value)
    return [part for name in imported(node) for part in name.split(".")]


def foreign_names(text, inherited=()):
    """(line, name) pairs. `inherited` holds what other files of the package define, for use through `self`."""
    nodes = list(ast.walk(ast.parse(text)))
    own = STANDARD | set(map(defined, nodes))

    def is_ours(node, name):
        return not imported(node) and (name in own or (is_on_self(node) and name in inherited))

    return sorted({(node.lineno, name) for node in nodes for name in used(node)
                   if is_private(name) and not is_ours(node, name)})


class PrivateNames(unittest.TestCase):
    def test_only_one_module_uses_them(self):
        files = [*SOURCE.glob("python/gradwire/**/*.py"), *SOURCE.glob("examples/**/*.py")]
        nodes = {path: list(ast.walk(ast.parse(path.read_text()))) for path in files if path.name != INTERNALS.name}
        folders = {INTERNALS.parent, SOURCE / "python/gradwire/transformers"}
        users = [path for path in nodes if folders & set(path.parents) or any(map(imported, nodes[path]))]
        bases = [*users, *SOURCE.glob("python/gradwire/_elastic/*.py")]
        inherited = {defined(node) for path in bases for node in nodes[path]}
        self.assertIn(SOURCE / "python/gradwire/_entry_points.py", users)
        found = [f"{path.relative_to(SOURCE)}:{line}: {name}" for path in sorted(users)
                 for line, name in foreign_names(path.read_text(), inherited)]
        self.assertFalse(found, "\n".join([f"use public names, or move these to {INTERNALS.name}:", *found]))

    def test_each_kind_of_use_is_found(self):
        for text, name in (("import torch._dynamo", "_dynamo"),
                           ("from torch.utils._pytree import tree_map", "_pytree"),
                           ("from peft.utils import _freeze\ndef _freeze(): pass", "_freeze"),
                           ("torch._foreach_mul_(tensors, 2)", "_foreach_mul_"),
                           ("module._buffers = {}", "_buffers"),
                           ("self._optimizer_hooks.clear()", "_optimizer_hooks"),
                           ("getattr(model, '_tied_keys', [])", "_tied_keys"),
                           ("import_module('transformers._private')", "_private"),
                           ("key.removeprefix('_orig_mod.')", "_orig_mod")):
            self.assertEqual(foreign_names(text), [(1, name)])

    def test_our_own_names_are_allowed(self):
        self.assertEqual(foreign_names("from ._torch import _x\nself._a = other._a + self._b\nrow._replace(a=1)\n"
                                       "torch.__version__\nname.endswith('_var')", {"_b"}), [])


if __name__ == "__main__":
    unittest.main()
