# SPDX-License-Identifier: MIT
"""The script's own objects: those of `state=`, and the schedulers that it steps by itself."""
import weakref
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim.lr_scheduler import LRScheduler

from ..._elastic._settings import Origin, StateDict, mismatch
from ...errors import InputError
from .._common._hashing import checksum
from .._common._pieces import Deferred
from .._common._settings import scheduler_lines
from .._common._stored import check_storable
from .._update import Update, with_parts
from ._checks._comparison import probe_of
from ._fingerprints import fingerprint_of, is_plain
from ._loading import Filler, copy_into, deferred, load_module, loaded
from ._serialization import plain
from ._weights import plain_name


class Uncompared:
    """The base of an object whose contents may differ between members, as measured times do."""

    def followed_state(self) -> StateDict:
        """Returns the part of its state dict that a script may change on the main member only."""
        return {}


def has_state_dict(value: Any) -> bool:
    return hasattr(value, "state_dict") and hasattr(value, "load_state_dict")


def _contents(value: Any) -> Any:
    """Not copied. A dict may hold objects with a state of their own."""
    if isinstance(value, nn.Module):
        return {plain_name(name): item for name, item in value.state_dict().items()}
    if isinstance(value, torch.Generator):
        return value.get_state()
    if has_state_dict(value):
        return value.state_dict()
    if isinstance(value, dict):
        return {key: _contents(item) for key, item in value.items()}
    return [_contents(item) for item in value] if type(value) is list else value


def _load_module(module: nn.Module, saved: StateDict, name: str, origin: Origin) -> None:
    keys = {plain_name(key): key for key in module.state_dict()}
    for key in sorted(keys.keys() ^ saved.keys())[:1]:
        has = [f"{name} {'with' if key in side else 'without'} {key}" for side in (saved, keys)]
        raise mismatch(origin, *has)
    load_module(module, {key: saved[short] for short, key in keys.items()})


def _entries(value: Any, name: str) -> Iterator[tuple[str, Any]]:
    """It and what its dicts and lists hold, with their names."""
    yield name, value
    if isinstance(value, dict | list) and not has_state_dict(value):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            if not isinstance(item, int | float | str):
                yield from _entries(item, f"{name}[{key!r}]")


def _is_rebuilt(value: Any) -> bool:
    """Whether a member that lacks it can make it from the saved contents."""
    return not (has_state_dict(value) or isinstance(value, torch.Generator | defaultdict))


def _address(tensor: Tensor) -> int:
    return tensor.data_ptr() if is_plain(tensor) else id(tensor)


def _are_equal(own: Tensor, saved: Tensor | Deferred) -> bool:
    if is_plain(own) and (source := deferred(saved)):
        return source.equals(own)
    return torch.equal(own.cpu().to_dense(), loaded(saved).to_dense())


class _Loader:
    """Changes objects in place where it can, since the script may hold further references to them."""

    def __init__(self, state: StateDict, origin: Origin, of_model: list[Tensor], filler: Filler) -> None:
        self._origin, self._filler, self._restored = origin, filler, set(map(_address, of_model))
        self._device, self._on_device = of_model[0].device, set(state.get("state_on_device", ()))
        self._separate = set(state.get("state_separate", ()))

    def _tensor(self, own: Tensor, saved: Tensor | Deferred, name: str) -> Tensor:
        """One that still is a view of the model, or of another entry, may have been replaced in the saved run."""
        if (own.shape, own.dtype) != (saved.shape, saved.dtype):
            return loaded(saved, own.device)
        if _address(own) in self._restored:
            return own if name not in self._separate and _are_equal(own, saved) else loaded(saved, own.device)
        self._restored.add(_address(own))
        return copy_into(own, saved)

    def load(self, own: Any, saved: Any, name: str) -> Any:
        """Returns `own`, or what replaces it."""
        if isinstance(own, nn.Module):
            _load_module(own, saved, name, self._origin)
        elif isinstance(own, torch.Generator):
            own.set_state(loaded(saved))
        elif has_state_dict(own):
            self._filler.load_object(own, saved)
        elif isinstance(own, dict) and isinstance(saved, dict):
            for key in [key for key, item in own.items() if key not in saved and not callable(item)]:
                del own[key]
            for key, item in saved.items():
                own[key] = self.load(own.get(key), item, f"{name}[{key!r}]")
        elif isinstance(own, list) and isinstance(saved, list):
            own[:] = [self.load(own[index] if index < len(own) else None, item, f"{name}[{index}]")
                      for index, item in enumerate(saved)]
        elif isinstance(own, Tensor) and isinstance(saved, Tensor | Deferred):
            return self._tensor(own, saved, name)
        elif isinstance(saved, Tensor | Deferred):
            return loaded(saved, self._device if name in self._on_device else "cpu")
        else:
            return self.load(type(saved)(), saved, name) if type(saved) in (dict, list) else loaded(saved)
        return own


def _parts(value: Any, depth: int) -> Iterator[Any]:
    """It, and what it holds."""
    yield value
    if isinstance(value, nn.Module):
        yield from value.modules()
    inner = value if isinstance(value, dict | list) else getattr(value, "__dict__", {})
    if depth > 0 and not isinstance(value, Tensor):
        for item in inner.values() if isinstance(inner, Mapping) else inner:
            yield from _parts(item, depth - 1)


class ScriptState:
    def __init__(self, given: Mapping[str, Any] | None) -> None:
        if not isinstance(given, Mapping | None):
            raise InputError(f"state is a {type(given).__name__}; expected a dict of names and objects")
        self.objects = dict(given or {})
        self.loads = 0  # the times that Elastic itself has changed them
        for name, value in self.objects.items():
            if not isinstance(name, str):
                raise InputError(f"state has the key {name!r}; expected a string")
            if not (has_state_dict(value) or isinstance(value, dict | list | Tensor | torch.Generator)):
                raise InputError(f"state[{name!r}] is a {type(value).__name__}, which cannot be restored in place; "
                                 "expected an object with state_dict and load_state_dict, a dict, a list or a tensor")
        self._first_entries = {name for name, value in self._entries() if not _is_rebuilt(value)}
        # Those that were found, by their class and settings, for as long as the script has them.
        self.schedulers: weakref.WeakValueDictionary[str, LRScheduler] = weakref.WeakValueDictionary()
        self._seen: weakref.WeakSet[LRScheduler] = weakref.WeakSet()

    def _entries(self) -> Iterator[tuple[str, Any]]:
        return (entry for name, value in self.objects.items() for entry in _entries(value, f"state[{name!r}]"))

    def adopt_schedulers(self, candidates: list[LRScheduler], update: Update) -> None:
        """One that the script steps between epochs would otherwise start again on a new member."""
        known = set(map(id, with_parts([*update.schedulers, *self._seen])))
        known |= set(map(id, with_parts([part for value in self.objects.values() for part in _parts(value, 2)])))
        found = [each for each in candidates
                 if id(each) not in known and getattr(each, "optimizer", None) in update.optimizers]
        inner = {id(part) for each in found for part in with_parts([each])[1:]}
        for scheduler in (each for each in found if id(each) not in inner):
            self._seen.add(scheduler)
            index = update.optimizers.index(scheduler.optimizer)
            name = f"{type(scheduler).__name__} {checksum([index, *scheduler_lines(scheduler)]):08x}"
            try:
                check_storable(plain(scheduler.state_dict()), type(scheduler).__name__)
            except InputError as error:
                raise InputError(f"this scheduler would start again on a new member, and after resuming: {error}. "
                                 "Leave that out of its state_dict()") from None
            self.schedulers[name] = scheduler

    def parts(self) -> set[int]:
        """The ids of its objects, and of what those hold."""
        return {id(part) for value in self.objects.values() for part in _parts(value, 2)}

    def tensors(self) -> list[Tensor]:
        """The parameters of its modules."""
        return [tensor for value in self.objects.values() if isinstance(value, nn.Module)
                for tensor in value.parameters()]

    def fingerprints(self) -> dict[str, int]:
        return {name: 0 if isinstance(value, Uncompared) else fingerprint_of(_contents(value))
                for name, value in sorted(self.objects.items())}

    def probes(self) -> dict[str, tuple[float, float]]:
        """Unlike fingerprints, these show how far two states are apart. Each comes with the object's norm."""
        return {name: probe_of(None if isinstance(value, Uncompared) else _contents(value))
                for name, value in sorted(self.objects.items())}

    def contents(self, names: Iterable[str]) -> StateDict:
        return {name: plain(_contents(self.objects[name])) for name in sorted(names)}

    @torch.no_grad()
    def load_contents(self, contents: StateDict, of_model: list[Tensor]) -> None:
        """Changes only the objects that it names."""
        self.loads += 1
        loader = _Loader({}, None, of_model, Filler(of_model))
        for name, saved in contents.items():
            loader.load(self.objects[name], saved, f"state[{name!r}]")

    def capture(self, of_model: list[Tensor]) -> StateDict:
        objects = self.contents(self.objects)
        check_storable(objects, "state")
        on_device, separate, seen = [], [], set(map(_address, of_model))
        for name, value in self._entries():
            if not _is_rebuilt(value) and name not in self._first_entries:
                raise InputError(f"{name} is a {type(value).__name__} that was added inside the Elastic block, so a "
                                 "resumed script would lack it; make it before the block, or store its state_dict()")
            if isinstance(value, Tensor) and not value.is_cpu:
                on_device.append(name)
            if isinstance(value, Tensor) and _address(value) not in seen:  # no view of the model or an earlier entry
                seen.add(_address(value))
                separate.append(name)
        schedulers = {name: plain(each.state_dict()) for name, each in sorted(self.schedulers.items())}
        return {"state": objects, "state_on_device": on_device, "state_separate": separate,
                "other_schedulers": schedulers}

    @torch.no_grad()
    def restore(self, state: StateDict, origin: Origin, of_model: list[Tensor], filler: Filler) -> None:
        """After the model."""
        self.loads += 1
        saved, loader = state["state"], _Loader(state, origin, of_model, filler)
        if saved.keys() != self.objects.keys():
            raise mismatch(origin, *(f"state: {', '.join(sorted(side)) or None}" for side in (saved, self.objects)))
        for name, own in self.objects.items():
            if loader.load(own, saved[name], f"state[{name!r}]") is not own:
                raise mismatch(origin, f"state[{name!r}] of a different type or shape", f"a {type(own).__name__}")
        for name, contents in state["other_schedulers"].items():
            if name in self.schedulers:
                self.schedulers[name].load_state_dict(loaded(contents))
