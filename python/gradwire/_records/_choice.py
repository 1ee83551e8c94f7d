# SPDX-License-Identifier: MIT
"""Chooses the vectors and the ids among the columns of a file or a data frame. Nothing here imports NumPy.

The coordinator takes a plain table of numbers without asking. `is_in_doubt` in
nn/src/readers/loader/matrix_columns.c must therefore hold for each column that has an id name here.
"""

import array
import collections
import itertools
import math
import re
import shlex
from collections.abc import Collection, Iterable
from typing import Any

from ..errors import InputError
from . import _suspects
from ._cell_text import is_fraction, is_missing
from ._embeddings import EMBEDDING_LEN, MANY_NUMBERS, has_vector_name, is_usual_name, only_describes
from ._source import Choice, Column, Kind, Request

_LISTED_MAX = 8
_FEW_COLUMNS = 8  # So few columns of floats beside a list only describe the record.
_KEY_NAME = re.compile(r"(?i:(.*[ _./-]|u|uu|gu|doc|row|p|q)?ids?|index|idx|keys?|row|rownames)|.*[a-z]I[dD]s?")
_PANDAS_INDEX = re.compile(r"__index_level_[0-9]+__|Unnamed: [0-9.]+|level_0")
_HUDI_PREFIX = "_hoodie_"  # Hudi puts its own columns, such as a number for each write of a row, before the user's.
_WHOLE_NUMBER = re.compile(r"\s*[-+]?[0-9]+(\.0*)?\s*")
_CERTAIN_COLUMNS = 64  # So many are the vectors, unless a column's name says otherwise.
_LABEL_LEN_MAX = 256  # Longer text is a record's content, and not its name.
_DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}(?:[ T][0-9:.+Z-]+)?")


def listed(names: Collection[str]) -> str:
    shown = ", ".join(f"{name!r:.50}" for name in list(names)[:_LISTED_MAX])
    return shown if len(names) <= _LISTED_MAX else f"{shown} and {len(names) - _LISTED_MAX} more"


def has_id_name(name: str) -> bool:
    return bool(_KEY_NAME.fullmatch(name) or _PANDAS_INDEX.fullmatch(name))


def runs_of(are_taken: Iterable[bool]) -> list[range]:
    runs = (list(run) for is_taken, run in itertools.groupby(enumerate(are_taken), lambda pair: pair[1]) if is_taken)
    return [range(run[0][0], run[-1][0] + 1) for run in runs]


def ranges_of(are_taken: Iterable[bool]) -> str:
    """The value of --vectors for these columns."""
    return ",".join(f"#{run.start + 1}:#{run.stop}" for run in runs_of(are_taken))


def _value(cell: Any) -> float:
    try:
        return float(cell)
    except (TypeError, ValueError, OverflowError):
        return math.nan


def _has_only_integers(column: Column) -> bool:
    """This goes by the values, which a table has in every format, and not by their type."""
    return all(_value(cell).is_integer() for cell in column.sample)


def _counts_rows(column: Column) -> bool:
    steps = itertools.pairwise(map(_value, column.sample))
    return _has_only_integers(column) and all(below - above == 1 for above, below in steps)


def _is_distinct(column: Column) -> bool:
    return len(set(map(str, column.sample))) == len(column.sample)


def _is_whole(column: Column) -> bool:
    """Ids also turn up as floats, after a join or np.hstack."""
    are_whole = all(isinstance(cell, float) and cell.is_integer() for cell in column.sample)
    return column.has_integers or (are_whole and _is_distinct(column))


def _has_fractions(column: Column) -> bool:
    """A sparse feature may begin with floats that are all zero."""
    if column.kind is not Kind.NUMBERS or column.has_integers:
        return False
    zeros = sum(isinstance(cell, float) and cell == 0 for cell in column.sample)
    return any(map(is_fraction, column.sample)) or 2 * zeros > len(column.sample) > _FEW_COLUMNS


def _begins_with_whole_numbers(column: Column) -> bool:
    """Codes such as arXiv's 0704.0001 do not, and later ones look like fractions."""
    present = [cell for cell in column.sample if not is_missing(cell)]
    return column.kind is Kind.NUMBERS and all(_WHOLE_NUMBER.fullmatch(str(cell)) for cell in present)


def _has_labels(column: Column) -> bool:
    if column.kind is not Kind.TEXT or not column.sample or column.packed_len >= MANY_NUMBERS:
        return False
    are_short = all(len(str(cell)) <= _LABEL_LEN_MAX for cell in column.sample)
    are_values = all(is_fraction(cell) or _DATE.fullmatch(str(cell)) for cell in column.sample)
    return are_short and _is_distinct(column) and not are_values


class Chooser:
    def __init__(self, columns: dict[str, Column], noun: str, request: Request) -> None:
        self.columns, self._noun, self._request = columns, noun, request
        self.warnings: list[str] = []

    def _of_kind(self, *kinds: Kind) -> list[str]:
        return [name for name, column in self.columns.items() if column.kind in kinds]

    def find(self, name: str, flag: str) -> str:
        names = list(self.columns)
        if name in names:
            return name
        alike = [known for known in names if known.lower() == name.strip().removeprefix("/").lower()]
        if len(alike) == 1:
            return alike[0]
        if re.fullmatch(r"#[1-9][0-9]{0,8}", name) and int(name[1:]) <= len(names):
            return names[int(name[1:]) - 1]
        raise InputError(f"{flag}: there is no {self._noun} {name!r}; it has {listed(names)}")

    def _has_key_name(self, name: str) -> bool:
        return self.columns[name].is_index or has_id_name(name)

    def _is_key(self, name: str) -> bool:
        return self._has_key_name(name) and not _has_fractions(self.columns[name])

    def named_id(self, text: str) -> str:
        name = self.find(text, self._request.id_flag)
        if self.columns[name].kind not in (Kind.NUMBERS, Kind.TEXT):
            raise InputError(f"{self._request.id_flag}: {self._noun} {name!r} holds lists; expected text or numbers")
        return name

    def named_vectors(self, text: str, id_name: str | None) -> list[str]:
        names, flag = list(self.columns), self._request.vectors_flag
        chosen: list[str] = []
        for part in [text] if text in names else text.split(","):
            ends = [names.index(self.find(end, flag)) for end in ([part] if part in names else part.split(":", 1))]
            if ends[0] > ends[-1]:
                raise InputError(f"{flag} {part}: expected the earlier {self._noun} first")
            spanned = [name for name in names[ends[0] : ends[-1] + 1] if name != id_name]
            chosen += spanned
            for name in filter(self._is_key, spanned[1:-1]):
                self.warnings.append(f"{self._noun} {name!r} looks like an id, but {flag} puts it into the vectors")
        if not chosen or len(set(chosen)) < len(chosen):
            raise InputError(f"{flag} {text}: expected each {self._noun} once, and not that of the ids")
        return chosen

    def _only_list(self, lists: list[str]) -> str:
        """Lists of integers beside a list of floats are tokens, masks or labels. Short lists describe an embedding."""
        usual = [name for name in lists if is_usual_name(name)]
        likely = usual or [name for name in lists if not self.columns[name].has_integers] or lists
        if any(has_vector_name(name) and self.columns[name].width >= EMBEDDING_LEN for name in likely):
            likely = [name for name in likely if has_vector_name(name) or self.columns[name].width >= EMBEDDING_LEN]
        largest = max(likely, key=lambda name: (self.columns[name].rows or 0, self.columns[name].width))
        advice = self.option_for([largest])
        if len(likely) > 1:
            raise InputError(f"the vectors could be {listed(likely)}; choose one, as in {advice}")
        if self.columns[likely[0]].has_integers and self._is_key(likely[0]):
            raise InputError(f"{self._noun} {likely[0]!r} looks like ids; to take it as the vectors, give {advice}")
        return likely[0]

    def option_for(self, names: Collection[str]) -> str:
        wanted = set(names)
        value = next(iter(names)) if len(names) == 1 else ranges_of(name in wanted for name in self.columns)
        return f"{self._request.vectors_flag} {shlex.quote(value)}"

    def _hides_vectors(self, name: str, taken: list[str]) -> bool:
        """Would the columns that were taken only stand in for this one?"""
        column, first = self.columns[name], self.columns[taken[0]]
        takes_list = first.kind is Kind.VECTORS
        taken_len = 0 if takes_list and first.has_integers else len(taken) * first.width  # Such a list may be tokens.
        if column.kind is Kind.NUMBERS and column.rows == first.rows:
            return False
        if column.kind in (Kind.TEXT, Kind.OTHER) and only_describes(name, column.sample):
            return False
        if has_vector_name(name):
            return is_usual_name(name) or column.packed_len >= MANY_NUMBERS or taken_len < EMBEDDING_LEN
        if takes_list and taken_len > _FEW_COLUMNS:
            return False
        if column.kind is Kind.OTHER and not takes_list and taken_len <= _FEW_COLUMNS:
            return True
        has_many = column.packed_len >= MANY_NUMBERS and not self._is_key(name)
        return has_many and taken_len < min(column.packed_len, _CERTAIN_COLUMNS)

    def _check_other_columns(self, taken: list[str], id_name: str | None) -> None:
        left_out = self.columns.keys() - {*taken, id_name}
        for name, column in self.columns.items():
            if name not in left_out or not self._hides_vectors(name, taken):
                continue
            if column.kind in (Kind.VECTORS, Kind.NUMBERS) or column.width > 1:
                raise self._ambiguity([name], taken)
            raise InputError(
                f"no vectors could be read from {name!r}; expected one list of numbers for each record. "
                f"If {listed(taken)} are the vectors, add {self.option_for(taken)}"
            )

    def _check_structs(self, taken: list[str]) -> None:
        """A struct may have a field for each element."""
        structs = collections.defaultdict(list)
        for name in self._of_kind(Kind.NUMBERS):
            if self.columns[name].struct and not self._is_key(name):
                structs[self.columns[name].struct].append(name)
        for struct, fields in structs.items():
            is_vector = len(fields) >= EMBEDDING_LEN or (has_vector_name(struct) and len(fields) > 1)
            if is_vector and fields != taken and len(fields) > self.columns[taken[0]].width:
                raise self._ambiguity(fields, taken)

    def _ambiguity(self, some: list[str], others: list[str]) -> InputError:
        first, second = (repr(names[0]) if len(names) == 1 else self.span(names) for names in (some, others))
        options = f"{self.option_for(some)} or {self.option_for(others)}"
        return InputError(f"the vectors could be {first} or {second}; add {options}")

    def span(self, names: list[str]) -> str:
        return f"{len(names)} {self._noun}s ({names[0]!r} to {names[-1]!r})"

    def _number_columns(self, id_name: str | None) -> list[str]:
        numbers = [name for name in self._of_kind(Kind.NUMBERS) if name != id_name]
        names = [name for name in numbers if not self._has_key_name(name)]
        if not names:
            raise InputError(f"it has no vectors among {listed(self.columns)}; expected numbers, or lists of them")
        self._check_other_columns(names, id_name)
        self._check_structs(names)
        doubtful = [name for name in numbers if self._has_key_name(name) and not self._is_key(name)]
        if doubtful := [name for name in doubtful if not self.columns[name].is_index]:
            raise self._doubt(doubtful, "is named like ids, but has fractions", names)
        return names

    def suspect_doubt(self, vectors: list[str], checks_ids: bool) -> str:
        """Says which of the columns of numbers that were chosen may be labels or ids, if any."""
        if self._request.vectors or self.columns[vectors[0]].kind is not Kind.NUMBERS:
            return ""
        rows = zip(*(self.columns[name].sample for name in vectors), strict=False)
        values = array.array("d", map(_value, itertools.chain.from_iterable(rows)))
        verdicts = dict(zip(vectors, _suspects.find(values.tobytes(), len(vectors), vectors), strict=True))
        labels = [name for name in vectors if verdicts[name] == _suspects.LABELS]
        if checks_ids and (ids := [name for name in vectors if verdicts[name] == _suspects.IDS]):
            return str(self._doubt(ids + labels, "has integers that look like ids or labels", vectors))
        return str(self._doubt(labels, "is named like labels", vectors, may_be_ids=False)) if labels else ""

    def _doubt(self, doubtful: list[str], problem: str, names: list[str], may_be_ids: bool = True) -> InputError:
        others = [name for name in names if name not in doubtful]
        has_ids = self._request.id or any(has_id_name(name) and self._is_key(name) for name in self.columns)
        may_be_ids &= bool(self._request.id_flag) and not has_ids and _is_distinct(self.columns[doubtful[0]])
        as_ids = f" {self._request.id_flag} {shlex.quote(doubtful[0])}" if may_be_ids else ""
        otherwise = f", and otherwise {self.option_for(others)}{as_ids}" if others else ""
        likewise = f" (likewise {listed(doubtful[1:])})" if doubtful[1:] else ""
        return InputError(
            f"{self._noun} {doubtful[0]!r}{likewise} {problem}; "
            f"if it is a feature, add {self.option_for([*others, *doubtful])}{otherwise}"
        )

    def _list_column(self, lists: list[str], id_name: str | None) -> str:
        name = self._only_list(lists)
        floats = [other for other in self._of_kind(Kind.NUMBERS) if not _is_whole(self.columns[other])]
        if len(floats) > max(self.columns[name].width, _FEW_COLUMNS):
            raise self._ambiguity([name], floats)
        struct = self.columns[name].struct
        if struct and name == f"{struct}.values" and f"{struct}.indices" in self.columns:
            raise InputError(
                f"{self._noun} {struct!r} holds sparse vectors; save them as lists with all their elements, "
                f"or name the vectors with {self._request.vectors_flag}"
            )
        if not has_vector_name(name):
            self._check_other_columns([name], id_name)
            self._check_structs([name])
        return name

    def likely_vectors(self, id_name: str | None) -> list[str]:
        lists = self._of_kind(Kind.VECTORS)
        bare_lists = [name for name in self._of_kind(Kind.TEXT) if self.columns[name].width > 1 and name != id_name]
        for candidates in (lists, bare_lists):
            if any(map(is_usual_name, candidates)):
                return [self._only_list(candidates)]
        for name in self._of_kind(Kind.TEXT, Kind.OTHER):
            if is_usual_name(name) and name != id_name:
                raise InputError(
                    f"{self._noun} {name!r} does not hold one list of numbers for each record; "
                    f"save it in that form, or name the vectors with {self._request.vectors_flag}"
                )
        has_numbers = any(name != id_name and not self._has_key_name(name) for name in self._of_kind(Kind.NUMBERS))
        if lists or (bare_lists and not has_numbers):
            return [self._list_column(lists or bare_lists, id_name)]
        return self._number_columns(id_name)

    def likely_id(self, vectors: list[str]) -> str | None:
        columns, taken = self.columns, set(vectors)
        others = [name for name in self._of_kind(Kind.NUMBERS, Kind.TEXT) if name not in taken]
        others = [name for name in others if not name.startswith(_HUDI_PREFIX)]
        sorting = (name for name in others if columns[name].is_partition and not _is_distinct(columns[name]))
        groups = {name for name in sorting if name.lower() != "id"}  # such as batch_id=3
        others = [name for name in others if name not in groups]
        others = [name for name in others if not vectors or columns[name].rows == columns[vectors[0]].rows]
        # pandas writes its index into text and workbooks even if it only numbers the rows, and so does R.
        first = next(iter(columns))
        if first in others and columns[first].is_index and first in ("#1", "Unnamed: 0"):
            if not self._request.search or _counts_rows(columns[first]):
                others.remove(first)

        def rank(name: str) -> tuple[bool, ...]:
            counts_rows = name in ("#1", "index") or bool(_PANDAS_INDEX.fullmatch(name))
            return name != "custom_id", not _is_distinct(columns[name]), counts_rows, name.lower() != "id"

        if keys := list(filter(self._is_key, others)):
            return min(keys, key=rank)
        for name in filter(self._has_key_name, others):
            option = f"{self._request.id_flag} {shlex.quote(name)}"
            self.warnings.append(
                f"{self._noun} {name!r} has fractions, so it is not taken as the ids; to take it, add {option}"
            )
        return next((name for name in others if _has_labels(columns[name])), None)

    def partition_doubt(self, vectors: list[str], id_name: str | None) -> str:
        """Integers such as year=2024 would be among these columns of numbers, if the files held them."""
        labels = [name for name in self._of_kind(Kind.NUMBERS) if self.columns[name].is_label and name != id_name]
        labels = [name for name in labels if not self._has_key_name(name)]
        if not labels or self._request.vectors or self.columns[vectors[0]].kind is not Kind.NUMBERS:
            return ""
        return str(self._doubt(labels, "is a partition with integers", vectors))


def choose(columns: dict[str, Column], noun: str, request: Request) -> Choice:
    chooser = Chooser(columns, noun, request)
    id_name = chooser.named_id(request.id) if request.id and request.id != "none" else None
    if request.vectors:
        vectors = chooser.named_vectors(request.vectors, id_name)
    else:
        candidates = {name: column for name, column in columns.items() if not column.is_label}
        vectors = Chooser(candidates, noun, request).likely_vectors(id_name)
    if not request.id:
        id_name = chooser.likely_id(vectors)
    source = chooser.span(vectors) if vectors[1:] else f"{noun} {vectors[0]!r}"
    ids = "" if id_name is None else f", ids from {noun} {id_name!r}"
    taken = {*vectors, id_name}
    unused = listed([name for name in columns if name not in taken])
    note = f"vectors from {source}{ids}" + (f"; left out {unused}" if unused else "")
    is_wide = sum(columns[name].width for name in vectors) >= EMBEDDING_LEN
    is_certain = bool(request.vectors) or is_wide or has_vector_name(vectors[0])
    expects_whole_ids = not request.id and id_name is not None and _begins_with_whole_numbers(columns[id_name])
    doubt = chooser.suspect_doubt(vectors, request.id != "none") or chooser.partition_doubt(vectors, id_name)
    return Choice(vectors, id_name, is_certain, expects_whole_ids, note, chooser.warnings, doubt)


def choose_id(columns: dict[str, Column], noun: str, request: Request, problem: str) -> Choice:
    """For a file whose vectors the coordinator has chosen. `problem` is that of the columns of the kind OTHER."""
    chooser = Chooser(columns, noun, request._replace(search=True))
    name = chooser.find(request.id, request.id_flag) if request.id else chooser.likely_id([])
    unusable = (other for other, column in columns.items() if column.kind is Kind.OTHER and has_id_name(other))
    warnings = [f"{noun} {other!r} is not used as ids, because it {problem}" for other in unusable if not request.id]
    return Choice([], name, note="" if name is None else f"ids from {noun} {name!r}", warnings=warnings)
