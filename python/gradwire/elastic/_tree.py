# SPDX-License-Identifier: MIT
"""A script's arrays and numbers in nested lists, tuples and dictionaries, which the script may replace at any time.

An *entry* is one array, number or string. Its name consists of the subscripts that lead to it, as in "model[0]['w']".
The model's entries are fixed. The state may grow and shrink, so one further entry holds its *form*.
"""

import ast
import copy
import functools
import inspect
import json
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .._tensors import is_tensor
from ..errors import InputError

Array = NDArray[Any]
Entries = dict[str, Any]
Keys = tuple[Any, ...]

PYTHON_NUMBERS = (bool, int, float)  # NumPy computes with these in the type of the array, so they must keep their type.
PYTHON_VALUES = (*PYTHON_NUMBERS, str)
FORM = "state's form"

_PLAIN = {"dict": dict, "list": list, "tuple": tuple}
_SCALAR, _KEY = "scalar", "key "  # Other entries have their library's name for a form, and containers a list.
_REPLACEABLE = 'keep it in a dictionary that lasts, as in state={"opt": opt_state}, and assign to that'


def is_function(source: Any) -> bool:
    """A network or an optimizer may be callable too."""
    return inspect.isroutine(source) or isinstance(source, functools.partial)


def _children(node: Any) -> Iterable[tuple[Any, Any]] | None:
    if isinstance(node, list | tuple):
        return enumerate(node)
    return node.items() if isinstance(node, Mapping) else None


def walk(node: Any, name: str, keys: Keys = ()) -> Iterator[tuple[str, Keys, Any]]:
    """Yields the name, the keys and the value of each entry. None is no entry."""
    if (children := _children(node)) is not None:
        for key, child in children:
            yield from walk(child, f"{name}[{key!r}]", (*keys, key))
    elif node is not None:
        yield name, keys, node


def builder(form: Any) -> Callable[[Iterator[Any]], Any]:
    """Returns a function that makes containers like `form`, from entries in the order of `walk`."""
    if isinstance(form, list | tuple):
        items, kind = list(map(builder, form)), list if isinstance(form, list) else getattr(form, "_make", tuple)
        return lambda entries: kind([build(entries) for build in items])
    if isinstance(form, Mapping):
        values = {key: builder(child) for key, child in form.items()}
        return lambda entries: {key: build(entries) for key, build in values.items()}
    return (lambda _: None) if form is None else next


def checksum(values: Iterable[Any]) -> int:
    crc = 0
    for value in values:
        is_text = type(value) in (str, int)  # An integer may have any length.
        data = ascii(value).encode() if is_text else np.ascontiguousarray(value).reshape(-1).view(np.uint8).data
        crc = zlib.crc32(data, crc)
    return crc


def are_equal(first: Any, second: Any) -> bool:
    if any(each is None or type(each) in (str, int) for each in (first, second)):
        return np.shape(first) == np.shape(second) and bool(first == second)
    return bool(np.array_equal(first, second, equal_nan=True))


def _is_jax_key(entry: Any) -> bool:
    return not isinstance(entry, np.ndarray) and str(getattr(entry, "dtype", "")).startswith("key<")


def _value_of(entry: Any) -> Any:
    """NumPy cannot read a key of JAX."""
    return sys.modules["jax"].random.key_data(entry) if _is_jax_key(entry) else entry


def _check_entry(name: str, entry: Any) -> None:
    if is_tensor(entry):
        raise InputError(f"{name} is a PyTorch tensor; use gradwire.torch.Elastic")
    if type(entry) in PYTHON_VALUES:
        return
    is_array = type(entry) in (np.ndarray, np.matrix, np.memmap) or isinstance(entry, np.generic)
    if not (is_array or (hasattr(entry, "__array_namespace__") and not isinstance(entry, np.ndarray))):
        raise InputError(
            f"{name} is a {type(entry).__name__}; expected an array, a number or a string, or containers of those"
        )
    dtype = np.asarray(entry).dtype
    if dtype.kind not in "biuf" or dtype.itemsize > np.float64().itemsize or not dtype.isnative:
        raise InputError(f"{name} has the type {dtype}; expected real numbers of up to 64 bits")


def _kind_of(node: Any) -> str:
    if isinstance(node, list | tuple | Mapping):
        return "list" if isinstance(node, list) else "tuple" if isinstance(node, tuple) else "dict"
    if isinstance(node, (*PYTHON_VALUES, np.generic)):
        return _SCALAR
    if _is_jax_key(node):
        return f"{_KEY}{sys.modules['jax'].random.key_impl(node)}"
    return str(node.__array_namespace__().__name__) if not isinstance(node, np.ndarray) else "numpy"


def _form_of(node: Any) -> Any:
    """Returns what JSON can hold. A container's form is its kind, and the form of each child by its key's repr."""
    if (children := _children(node)) is None:
        return None if node is None else _kind_of(node)
    return [_kind_of(node), {repr(key): _form_of(child) for key, child in children}]


def _outermost(form: Any) -> dict[str, Any]:
    """Returns the kind of each child that is a container, and of the others whether they exist."""
    children = form[1] if isinstance(form, list) else {"": form}
    return {key: child[0] if isinstance(child, list) else child is not None for key, child in children.items()}


def _is_literal(key: Any) -> bool:
    try:
        return bool(ast.literal_eval(repr(key)) == key)
    except (ValueError, SyntaxError):
        return False


def _check_new_parts(node: Any, name: str, first_form: Any) -> None:
    """A member that starts later must be able to create what the state did not have at first."""
    if (children := _children(node)) is None:
        return
    known = first_form[1] if isinstance(first_form, list) else None
    if known is None and type(node) not in _PLAIN.values():
        raise InputError(f"{name} is a new {type(node).__name__}; create it before the block, or use a plain container")
    for key, child in children:
        if repr(key) not in (known or ()) and not _is_literal(key):
            raise InputError(f"{name} has the new key {key!r}; expected a string or a finite number of Python")
        _check_new_parts(child, f"{name}[{key!r}]", (known or {}).get(repr(key)))


def _converted(value: Any, like: Any, kind: str) -> Any:
    """Returns a new object for the place of `like`."""
    if type(value) in PYTHON_VALUES:
        return value
    if kind == _SCALAR:
        return np.array(value)[()]
    if kind.startswith(_KEY):
        return sys.modules["jax"].random.wrap_key_data(np.array(value), impl=kind.removeprefix(_KEY))
    if kind == "numpy":
        return np.array(value).view(np.matrix if isinstance(like, np.matrix) else np.ndarray)
    has_library = like is not None and _kind_of(like) == kind
    return (like.__array_namespace__() if has_library else sys.modules.get(kind, np)).asarray(np.array(value))


class _Assignment:
    """Writes in place where it can, since the script may have further names for an array."""

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._values = values
        self._written: set[int] = set()
        self._visited: dict[int, Any] = {}  # It keeps the containers alive, so that their IDs are not used again.
        self.replaced: Entries = {}  # These must show in the script's containers afterwards.

    def _entry(self, entry: Any, name: str, kind: str) -> Any:
        value = self._values[name]
        if isinstance(entry, np.ndarray) and entry.shape == np.shape(value) and type(value) is not str:
            # One array of zeros may stand in several places until the script replaces it.
            if entry.flags.writeable and id(entry) not in self._written:
                self._written.add(id(entry))
                entry[...] = value
                has_type = entry.dtype == np.asarray(value).dtype
                return entry if has_type else _converted(value, entry, kind)
            if np.array_equal(entry, value):
                return entry
        self.replaced[name] = _converted(value, entry, kind)
        return self.replaced[name]

    def _has_values(self, node: Any, name: str) -> bool:
        known = ((each, entry) for each, _, entry in walk(node, name) if each in self._values)
        return all(are_equal(_value_of(entry), self._values[each]) for each, entry in known)

    def apply(self, node: Any, name: str, form: Any) -> Any:
        """Returns the node, or what must take its place."""
        if not isinstance(form, list):
            return form and (self._entry(node, name, form) if name in self._values else node)
        kind, forms = form
        if _children(node) is None or _kind_of(node) != kind:
            node = _PLAIN[kind]()
        elif id(node) in self._visited:  # After `best = params`, two places have one container until it is replaced.
            if _form_of(node) == form and self._has_values(node, name):
                return node
            node = copy.copy(node)
        self._visited[id(node)] = node
        old = {repr(key): (key, child) for key, child in _children(node) or ()}
        pairs = (old[text] if text in old else (ast.literal_eval(text), None) for text in forms)
        new = {key: self.apply(child, f"{name}[{key!r}]", forms[repr(key)]) for key, child in pairs}
        has_other_keys = old.keys() != forms.keys()
        changed = [key for key, child in new.items() if has_other_keys or child is not old[repr(key)][1]]
        if isinstance(node, tuple):
            return getattr(node, "_make", tuple)(new.values()) if changed or has_other_keys else node
        if isinstance(node, list):
            node[:] = new.values()
        elif isinstance(node, MutableMapping):
            if has_other_keys:
                node.clear()
            for key in changed:
                node[key] = new[key]
        return node


class Tree:
    """The model and the state. Each is such containers, or a function that returns them."""

    def __init__(self, model: Any, state: Any) -> None:
        self._sources = {"model": model, "state": state}
        if self.root("state") is self.root("model"):
            raise InputError('the state is the model itself; put it into a dictionary, as in state={"best": params}')
        entries = self._look_up()
        self.names = list(entries)  # at the start
        for name, entry in entries.items():
            _check_entry(name, _value_of(entry))
        self._model_names = [name for name in entries if name.startswith("model")]
        self._first_form = _form_of(self.root("state"))
        self._checked_form = json.dumps(self._first_form)
        self._check_replaceable(entries)

    def root(self, name: str) -> Any:
        source = self._sources[name]
        return source() if is_function(source) else source

    def _look_up(self) -> Entries:
        return {name: entry for root in self._sources for name, _, entry in walk(self.root(root), root)}

    def _check_replaceable(self, entries: Entries) -> None:
        """Fails now instead of when the run resumes. Equal numbers may be one object, so it tries other values."""
        fixed = {
            name: each for name, each in entries.items() if not (isinstance(each, np.ndarray) and each.flags.writeable)
        }
        values = {name: _value_of(each) for name, each in fixed.items()}
        try:
            self.set(
                {name: each if _is_jax_key(fixed[name]) else ~np.asarray(each, bool) for name, each in values.items()}
            )
        finally:
            present = self._look_up()
            self.set({name: values[name] for name, each in fixed.items() if present[name] is not each})

    def entries(self) -> Entries:
        """They are in the same order on every member, even if the script has sorted its dictionaries since."""
        entries, state = self._look_up(), self.root("state")
        if odd := {name for name in entries if name.startswith("model")}.symmetric_difference(self._model_names):
            raise InputError(f"{min(odd)} was added or removed in the Elastic block; create the whole model before it")
        of_state = {name: _value_of(entries[name]) for name in sorted(entries) if not name.startswith("model")}
        for name, entry in of_state.items():
            _check_entry(name, entry)
        if (form := json.dumps(_form_of(state))) != self._checked_form:
            _check_new_parts(state, "state", self._first_form)
            if state is not self.root("state") and _outermost(json.loads(form)) != _outermost(self._first_form):
                raise InputError(f"the state has gained or lost a part that could not be restored; {_REPLACEABLE}")
            self._checked_form = form
        return {name: entries[name] for name in self._model_names} | of_state | {FORM: form}

    def copy(self) -> Entries:
        return {name: each if type(each) in PYTHON_VALUES else np.array(each) for name, each in self.entries().items()}

    def hashes(self) -> dict[str, int]:
        return {name: checksum([entry]) for name, entry in self.entries().items()}

    def set(self, values: Mapping[str, Any]) -> None:
        """Entries that `values` lacks stay as they are, unless it has a form of the state without them."""
        assignment = _Assignment(values)
        for name in self._sources:
            root = self.root(name)
            form = json.loads(values[FORM]) if name == "state" and FORM in values else _form_of(root)
            assignment.apply(root, name, form)
        present = self._look_up() if assignment.replaced else {}
        for name, entry in assignment.replaced.items():
            if present.get(name) is not entry:
                raise InputError(f"{name} can be neither changed in place nor replaced; {_REPLACEABLE}")
