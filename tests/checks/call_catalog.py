#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/bench/calls says of each public call and command where it is raced, or why it is not."""

import ast
import fnmatch
import sys
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path[1:1] = [str(ROOT / "tools"), str(ROOT / "tools/bench/calls")]
import catalog  # noqa: E402
import cli_reference  # noqa: E402


def assigned(tree, name):
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == name:
            return ast.literal_eval(node.value)
    return None


def source_of(path):
    return path / "__init__.py" if path.is_dir() else path.with_suffix(".py")


def definition(source, name):
    """The function or class, and its file. It reads the source, because some modules need PyTorch."""
    tree = ast.parse(source.read_text())
    for node in tree.body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef) and node.name == name:
            return node, source
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and node.level and node.module and name in (a.name for a in node.names):
            return definition(source_of(source.parents[node.level - 1].joinpath(*node.module.split("."))), name)
    return None, source


def methods(node, source):
    """Those of the class and of its bases in the package, without properties."""
    for member in node.body:
        if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef) and not member.name.startswith("_"):
            if not any(ast.unparse(each).endswith(("property", ".setter")) for each in member.decorator_list):
                yield member.name
    for base in node.bases:
        parent, where = definition(source, ast.unparse(base).partition("[")[0])
        if parent:
            yield from methods(parent, where)


def public_calls():
    """The functions and methods of the reference. What several modules export has the first one's name."""
    calls, seen = set(), set()
    for module in assigned(ast.parse((ROOT / "tools/site/python_reference.py").read_text()), "MODULES"):
        source = source_of(ROOT.joinpath("python", *module.split(".")))
        tree = ast.parse(source.read_text())
        own = [node.name for node in tree.body if isinstance(node, ast.FunctionDef | ast.ClassDef)]
        for name in assigned(tree, "__all__") or [name for name in own if not name.startswith("_")]:
            node, where = definition(source, name)
            if node is None or (where, name) in seen:
                continue
            seen.add((where, name))
            full = f"{module}.{name}".removeprefix("gradwire.")
            calls |= {f"{full}.{each}" for each in methods(node, where)} if isinstance(node, ast.ClassDef) else {full}
    return calls


PUBLIC = public_calls() | {f"gradwire {name}" for name in cli_reference.commands(cli_reference.make_parser())}
RACED = [call for group in catalog.RACED.values() for call in group.calls]
RACED += [call for calls in catalog.ELSEWHERE.values() for call in calls]
NOT_RACED = [call for calls in catalog.NOT_RACED.values() for call in calls]


def matches(patterns):
    return {name for pattern in patterns for name in fnmatch.filter(PUBLIC, pattern)}


class Catalog(unittest.TestCase):
    def test_every_public_name_is_listed(self):
        self.assertEqual(sorted(PUBLIC - matches(RACED + NOT_RACED)), [], "add these to tools/bench/calls/catalog.py")

    def test_every_listed_name_is_public(self):
        self.assertEqual([pattern for pattern in RACED + NOT_RACED if not matches([pattern])], [])

    def test_no_name_is_both_raced_and_not(self):
        self.assertEqual(matches(RACED) & matches(NOT_RACED), set())

    def test_the_modules_and_suites_exist(self):
        paths = [*(f"calls/{group.module}.py" for group in catalog.RACED.values()), *catalog.ELSEWHERE]
        self.assertEqual([path for path in paths if not (ROOT / "tools/bench" / path).is_file()], [])


if __name__ == "__main__":
    unittest.main()
