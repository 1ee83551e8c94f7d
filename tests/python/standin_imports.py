# SPDX-License-Identifier: MIT
"""Acts on a module once it is imported, so that a process that never needs the module does not pay for it."""
import importlib.machinery
import sys
from collections.abc import Callable
from types import ModuleType

_actions: dict[str, list[Callable[[ModuleType], object]]] = {}


class _Loader(importlib.machinery.SourceFileLoader):
    def exec_module(self, module):
        super().exec_module(module)
        for action in _actions.pop(self.name, []):
            action(module)


class _Finder:
    @staticmethod
    def find_spec(name, path=None, _target=None):
        spec = importlib.machinery.PathFinder.find_spec(name, path) if name in _actions else None
        if spec:
            spec.loader = _Loader(name, spec.origin)
        return spec


def after_import(name: str, action: Callable[[ModuleType], object]) -> None:
    if name in sys.modules:
        action(sys.modules[name])
    else:
        _actions.setdefault(name, []).append(action)


sys.meta_path.insert(0, _Finder)
