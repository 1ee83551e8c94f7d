# SPDX-License-Identifier: MIT
"""Describes functions and classes so that a compatible change only adds keys."""
import inspect


def signature(function):
    """A keyword-only parameter may move; the others keep their positions."""
    parameters = inspect.signature(function).parameters.values()
    return {each.name: f"{'' if each.kind in (each.KEYWORD_ONLY, each.VAR_KEYWORD) else index}"
                       f"{'' if each.default is each.empty else f'={each.default!r}'}"
            for index, each in enumerate(parameters)}


def members(kind, *, constructed=True):
    """The public members of a class, or the bases of an exception."""
    if issubclass(kind, BaseException):
        return {kind.__name__: {base.__name__: True for base in kind.__mro__}}
    return {f"{kind.__name__}.{name}": signature(member) if inspect.isroutine(member) else True
            for name, member in inspect.getmembers(kind) if not inspect.ismethoddescriptor(member)
            and (not name.startswith("_") or name == "__init__" and constructed)}
