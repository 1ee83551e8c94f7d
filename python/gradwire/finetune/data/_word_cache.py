# SPDX-License-Identifier: MIT
"""Tokenizes many texts, and each of their distinct words only once.

DESIGN: a word begins at a space that follows a visible character, or at a special token. Most tokenizers treat the text
on both sides of such a place independently. That is decided from the tokenizer's definition. If any part of it is not
known here, the whole text is one word.
"""

import bisect
import itertools
import json
import os
import re
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

_TEXTS_BEFORE_CACHING = 500  # Reading the definition does not pay for fewer.
_WORDS_MAX, _WORD_LEN_MAX = 1 << 18, 64
_LOCATED_MAX = 1 << 14  # Only words at the edge of an answer need the positions of their tokens.
_TOKEN_BYTES = 4
_SPACE_MARK = "\u2581"  # SentencePiece writes a space like this.
_MARKING = {"type": "Replace", "pattern": {"String": " "}, "content": _SPACE_MARK}
_CONTRACTIONS = "(?i:'s|'t|'re|'ve|'m|'ll|'d)"
# No match of these has a space after a visible character, or looks beyond such a space.
_LETTERS = r"(?:\\p\{[LMN][a-z]?\}|\[(?:\\p\{[LMN][a-z]?\})+\])(?:[+*]|\{1,3\})?"
_WORD_PATTERN = re.compile(r"(?: \?|\[\^\\r\\n\\p\{L\}\\p\{N\}\]\?)?" + f"(?:{_LETTERS})+")
_PUNCTUATION_PATTERN = re.compile(r" \?\[\^\\s(?:\\p\{[LMN]\})+\]\+(?:\[\\r\\n/?\]\*)?")
_SPACE_PATTERNS = (r"\s*[\r\n]+", r"\s*[\r\n]", r"\s+(?!\S)", r"\s+")

Offsets = list[tuple[int, int]]
Step = dict[str, Any]


def _steps(step: Step | None, key: str) -> list[Step]:
    if step and step["type"] == "Sequence":
        return [inner for part in step[key] for inner in _steps(part, key)]
    return [step] if step else []


def _splits_at_spaces(step: Step) -> bool:
    if step["type"] == "ByteLevel":
        return bool(step["use_regex"])
    if step["type"] != "Split" or step["behavior"] != "Isolated" or step["invert"]:
        return False
    pattern = step["pattern"].get("Regex", "")
    choices = pattern.replace(f"{_CONTRACTIONS}?", "").removeprefix(f"{_CONTRACTIONS}|").split("|")
    return r"\s+" in choices and all(
        choice in _SPACE_PATTERNS or _WORD_PATTERN.fullmatch(choice) or _PUNCTUATION_PATTERN.fullmatch(choice)
        for choice in choices
    )


def _joining_characters(definition: dict[str, Any]) -> set[str] | None:
    """Returns the characters that may form a token with a following space, or None if that is not known."""
    model = definition["model"]
    normalizers = _steps(definition["normalizer"], "normalizers")
    splitters = [step for step in _steps(definition["pre_tokenizer"], "pretokenizers") if step["type"] != "Digits"]
    if model["type"] != "BPE" or model.get("dropout"):
        return None
    if normalizers in ([], [{"type": "NFC"}]) and splitters and _splits_at_spaces(splitters[0]):
        return set() if all(step["type"] == "ByteLevel" for step in splitters[1:]) else None

    if normalizers == [_MARKING]:
        marks_spaces = all(step.get("pattern") == {"String": " "} and not step["invert"] for step in splitters)
    else:
        marks_spaces = not normalizers and [step.get("replacement") for step in splitters] == [_SPACE_MARK]
    sees_edges = any(map(model.get, ("ignore_merges", "continuing_subword_prefix", "end_of_word_suffix")))
    if not marks_spaces or sees_edges or _SPACE_MARK not in model["vocab"]:
        return None
    return {_SPACE_MARK, *re.findall(f"(.)(?={_SPACE_MARK})", "\n".join(model["vocab"]))}


def _word_starts(tokenizer: Any, example: str) -> re.Pattern[str] | None:
    """Only the special tokens in `example` begin words, because a tokenizer may have thousands."""
    definition = json.loads(tokenizer.backend_tokenizer.to_str())
    added, joining = definition["added_tokens"], _joining_characters(definition)
    trims_offsets = any(step.get("trim_offsets") for step in _steps(definition["post_processor"], "processors"))
    sees_neighbours = any(token["lstrip"] or token["rstrip"] or token["single_word"] for token in added)
    if joining is None or trims_offsets or sees_neighbours or tokenizer.split_special_tokens:
        return None
    joining.update(re.findall(f"(.)(?=[ {_SPACE_MARK}])", "\n".join(token["content"] for token in added)))
    inner_characters = {character for token in added for character in token["content"][1:]}
    names = [token["content"] for token in added if token["special"] and not token["normalized"]]
    starts = [re.escape(name) for name in names if name in example and name[0] not in inner_characters]
    after_visible = rf" (?<=[^\s{re.escape(''.join(sorted(joining)))}] )"
    return re.compile(f"(?={'|'.join([after_visible, *starts])})")


class Tokenized:
    """The tokens of a text, and their places among its characters."""

    def __init__(self, words: list[str], packed: list[bytes], offsets_of: Callable[[str], Offsets]) -> None:
        self._words, self._offsets_of = words, offsets_of
        self._starts = list(itertools.accumulate(map(len, words[:-1]), initial=0))
        self._bytes_before = list(itertools.accumulate(map(len, packed), initial=0))
        self.tokens = np.frombuffer(b"".join(packed), np.uint32)

    def _word_at(self, position: int) -> tuple[int, int, Offsets]:
        """Returns the number of tokens before that word, the position within it, and the offsets of its tokens."""
        index = bisect.bisect_right(self._starts, position) - 1
        earlier_count = self._bytes_before[index] // _TOKEN_BYTES
        return earlier_count, position - self._starts[index], self._offsets_of(self._words[index])

    def first_after(self, position: int) -> tuple[int, bool]:
        """Returns the index of the first token that ends after the position, and whether it begins before that."""
        earlier_count, inner, offsets = self._word_at(position)
        index = bisect.bisect_right(offsets, inner, key=lambda offset: offset[1])
        return earlier_count + index, index < len(offsets) and offsets[index][0] < inner

    def count_before(self, position: int) -> int:
        """Returns how many tokens begin before the position."""
        earlier_count, inner, offsets = self._word_at(position)
        return earlier_count + bisect.bisect_left(offsets, (inner, 0))


class WordCache:
    def __init__(self, tokenizer: Any) -> None:
        self._tokenizer, self._backend = tokenizer, tokenizer.backend_tokenizer
        self._text_count = 0
        self._word_starts: re.Pattern[str] | None = None
        self._prefix_words: Sequence[str] | None = None  # All texts have begun with these.
        self._prefix = ""
        self._packed: dict[str, bytes] = {}
        self._offsets: dict[str, Offsets] = {}
        self._encodings: dict[str, Any] = {}  # These are of the latest text's new words.

    def _encode(self, word: str) -> Any:
        if word not in self._encodings:
            self._encodings[word] = self._backend.encode(word, add_special_tokens=False)
        return self._encodings[word]

    def _pack(self, word: str) -> bytes:
        packed = np.array(self._encode(word).ids, np.uint32).tobytes()
        if len(word) <= _WORD_LEN_MAX or word is self._prefix:
            self._packed[word] = packed
        return packed

    def _offsets_of(self, word: str) -> Offsets:
        if word not in self._offsets:
            self._offsets[word] = self._encode(word).offsets
        return self._offsets[word]

    def _trim(self) -> None:
        for word in self._encodings:
            if len(word) > _WORD_LEN_MAX:
                self._offsets.pop(word, None)
        self._encodings.clear()
        if len(self._packed) > _WORDS_MAX:
            self._packed.clear()
        if len(self._offsets) > _LOCATED_MAX:
            self._offsets.clear()

    def _split(self, text: str, word_starts: re.Pattern[str]) -> list[str]:
        """The shared prefix, which is often a long instruction, counts as one word."""
        prefix = self._prefix
        if prefix and text.startswith(prefix) and word_starts.match(text, len(prefix)):
            return [prefix, *filter(None, word_starts.split(text[len(prefix) :]))]
        words = list(filter(None, word_starts.split(text))) or [text]
        earlier = words if self._prefix_words is None else list(self._prefix_words)
        self._prefix_words = os.path.commonprefix([earlier, words])
        self._prefix = "".join(self._prefix_words)
        return words

    def tokenize(self, text: str) -> Tokenized:
        self._trim()
        self._text_count += 1
        if self._word_starts:
            words = self._split(text, self._word_starts)
        else:
            # This call also turns off any truncation and padding that the tokenizer's file asks for.
            words = [text]
            self._encodings[text] = self._tokenizer(text, add_special_tokens=False, verbose=False).encodings[0]
        if self._text_count == _TEXTS_BEFORE_CACHING:
            self._word_starts = _word_starts(self._tokenizer, text)
        known = self._packed.get
        return Tokenized(words, [known(word) or self._pack(word) for word in words], self._offsets_of)
