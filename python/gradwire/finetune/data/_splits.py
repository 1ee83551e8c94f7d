# SPDX-License-Identifier: MIT
"""Decides which files of a folder or of a data set on the hub are for training, and which for validation."""
import fnmatch
import re
from typing import Any, NamedTuple

from ...errors import InputError

CARD = "README.md"  # whose header may list the subsets of a data set, and the files of their splits

_COMPRESSION = r"(\.(gz|bz2|xz))?\Z"
_RECORDS = re.compile(r"\.(json|jsonl|ndjson|csv|tsv|parquet)" + _COMPRESSION, re.IGNORECASE)
_TEXTS = re.compile(r"\.(txt|text|md|markdown|mdx|rst|adoc|org|tex)" + _COMPRESSION, re.IGNORECASE)
_DESCRIPTIONS = re.compile(r"(^|/)(dataset[-_](infos?|dict|metadata)|state|config|metadata)\.json\Z")
_SPLIT_WORDS = {"validation": {"validation", "valid", "val", "dev", "eval"}, "test": {"test", "testing"},
                "train": {"train", "training"}}
_LISTED_MAX = 8

Splits = dict[str, list[str]]  # the files of each split, or patterns of their names


class Division(NamedTuple):
    chosen: list[str]
    validation: list[str]  # that goes with the chosen files


def is_data_name(name: str) -> bool:
    return bool(_RECORDS.search(name) or _TEXTS.search(name))


def listed(names: list[str]) -> str:
    more = f" and {len(names) - _LISTED_MAX:,} more" if len(names) > _LISTED_MAX else ""
    return ", ".join(names[:_LISTED_MAX]) + more


def _purpose(name: str) -> str:
    """Returns "train", "validation", "test" or "", from the outermost part of a path that says so."""
    for part in name.casefold().split("/"):
        words = set(re.findall("[a-z]+", part))
        if found := [purpose for purpose, known in _SPLIT_WORDS.items() if words & known]:
            return found[-1]
    return ""


def _patterns(data_files: Any) -> Splits:
    splits: Splits = {}
    for entry in data_files if isinstance(data_files, list) else [data_files]:
        split, paths = ("train", entry) if isinstance(entry, str) else (entry["split"], entry["path"])
        patterns = [paths] if isinstance(paths, str) else paths
        splits.setdefault(split.strip(), []).extend(pattern.removeprefix("./") for pattern in patterns)
    return splits


def _matching(names: list[str], patterns: list[str]) -> list[str]:
    """Only `**` crosses folders."""
    return [name for name in names
            if any(fnmatch.fnmatchcase(name, pattern.replace("**/", "*"))
                   and ("**" in pattern or name.count("/") == pattern.count("/")) for pattern in patterns)]


def _splits_by_name(names: list[str]) -> Splits:
    """Records take precedence over texts. Texts form splits only if the name of each says which."""
    records = [name for name in names if _RECORDS.search(name) and not _DESCRIPTIONS.search(name)]
    texts = [name for name in names if _TEXTS.search(name)]
    splits: Splits = {}
    for name in records or texts:
        splits.setdefault(_purpose(name), []).append(name)
    unnamed = splits.pop("", [])
    has_other_texts = not records and any(name != CARD for name in unnamed)
    if has_other_texts:  # a note such as training-plan.md is no split
        return {"train": texts}
    return {"train": unnamed, **splits} if unnamed else splits


def _subsets(names: list[str], card: str) -> tuple[dict[str, Splits], str]:
    """Returns the subsets that the card lists, and the name of the default one."""
    header = re.match(r"\s*---\s*\n(.*?)\n---", card, re.DOTALL)
    if not header or not re.search(r"(?m)^configs:", header[1]):
        return {}, "default"
    import yaml  # type: ignore[import-untyped, unused-ignore]

    subsets, default = {}, "default"
    try:
        for config in yaml.safe_load(header[1])["configs"]:
            if isinstance(config, str):  # old cards have only the names
                continue
            name = config["config_name"]
            name = str(name) if isinstance(name, int | float) else name.strip()
            folder = config["data_dir"].rstrip("/") + "/" if "data_dir" in config else ""
            if "data_files" in config:
                subsets[name] = {split: _matching(names, [folder + pattern for pattern in patterns])
                                 for split, patterns in _patterns(config["data_files"]).items()}
            else:
                subsets[name] = _splits_by_name([file for file in names if file.startswith(folder)])
            default = name if config.get("default") else default
    except (yaml.YAMLError, LookupError, TypeError, AttributeError, ValueError, RecursionError):
        raise InputError(f"the header of its {CARD} has invalid `configs`; expected a list of config_name and "
                         "data_files") from None
    return subsets, next(iter(subsets)) if len(subsets) == 1 else default


def divide(names: list[str], card: str, parts: list[str], *, is_for_validation: bool) -> Division:
    """`names` are relative paths. `parts` are what the user has appended to the name: a subset, a split, or both."""
    subsets, subset = _subsets(names, card)
    if parts and parts[0] in subsets:
        subset, *parts = parts
    if subsets and subset not in subsets:
        raise InputError(f"it has the subsets {listed(list(subsets))}; append one to its name, as in "
                         f":{next(iter(subsets))}")
    splits = subsets[subset] if subsets else _splits_by_name(names)
    if not (splits := {name: files for name, files in splits.items() if files}):
        raise InputError("it has no data files; expected names that end in .jsonl, .json, .csv, .tsv, .parquet, .txt "
                         "or .md")

    def having(purpose: str) -> list[str]:
        return [purpose] if purpose in splits else [name for name in splits if _purpose(name) == purpose]

    if parts:
        candidates = parts
    elif is_for_validation:
        candidates = having("validation") or having("test") or list(splits)
    else:
        candidates = having("train") or list(splits)
    if len(candidates) != 1 or candidates[0] not in splits:
        further = f", and the subsets {listed(list(subsets))}" if len(subsets) > 1 else ""
        raise InputError(f"it has the splits {listed(list(splits))}{further}; append one to its name, as in "
                         f":{next(iter(splits))}")
    validation = [name for name in having("validation") if name != candidates[0]]
    return Division(splits[candidates[0]], splits[validation[0]] if len(validation) == 1 else [])
