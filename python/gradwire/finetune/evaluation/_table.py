# SPDX-License-Identifier: MIT
"""The tables that `gradwire eval` prints."""

import collections
import json
from collections.abc import Sequence
from typing import Any

from ..._terminal import counted, plain
from ._measures import EXACT_MATCH, Mean, Measured, Share, answer_shares, label_shares, mean_loss

_ABSENT, _UNKNOWN = "-", "?"
_SETTING_LEN = 40  # characters
_NAMED_MAX = 5  # refused records


def _share_text(share: Share) -> str:
    low, high = share.interval
    return f"{share.hits / share.total:.1%} ({100 * low:.1f}-{100 * high:.1f}) {share.hits}/{share.total}"


def _loss_text(loss: Mean) -> str:
    interval = f" ({loss.interval[0]:.3f}-{loss.interval[1]:.3f})" if loss.interval else ""
    return f"{loss.value:.4f}{interval}"


def _setting_text(value: Any) -> str:
    if value is None or value == "":
        return "none"
    if isinstance(value, float):
        return f"{value:g}"
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= _SETTING_LEN else f"{text[: _SETTING_LEN // 2]}...{text[-_SETTING_LEN // 2 :]}"


def _differing_settings(models: Sequence[Measured]) -> list[str]:
    values: dict[str, set[str]] = {}
    for model in models:
        for name, value in (model.settings or {}).items():
            values.setdefault(name, set()).add(repr(value))
    return [name for name, distinct in values.items() if len(distinct) > 1]


def _setting_cells(model: Measured, names: list[str]) -> list[str]:
    if model.settings is None:
        return [_ABSENT] * len(names)
    return [_setting_text(model.settings.get(name, _UNKNOWN)) for name in names]


def _aligned(rows: list[list[str]]) -> str:
    """Names, labels and settings come from files or a server, and must not control the terminal."""
    rows = [list(map(plain, row)) for row in rows]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("   ".join(map(str.ljust, row, widths)).rstrip() for row in rows)


def _figures(model: Measured) -> dict[str, str]:
    figures = {"records": str(len(model.outcomes))}
    if loss := mean_loss(model.outcomes):
        figures["loss"] = _loss_text(loss)
    for title, share in answer_shares(model.outcomes).items():
        figures[title] = model.why_unscored or _share_text(share)
    return figures


def model_table(models: Sequence[Measured]) -> str:
    all_figures, settings = list(map(_figures, models)), _differing_settings(models)
    titles = list(dict.fromkeys(title for figures in all_figures for title in figures))
    rows = [
        [model.name, *(figures.get(title, _ABSENT) for title in titles), *_setting_cells(model, settings)]
        for model, figures in zip(models, all_figures, strict=True)
    ]
    return _aligned([["model", *titles, *settings], *rows])


def _unchecked(model: Measured) -> list[str]:
    """Returns the parts of the records that no share covers."""
    expected = [answer.expected for answer in model.answers]
    conversations = [outcome.answers for outcome in model.outcomes if outcome.answers]
    earlier_count = sum(message["role"] == "assistant" for own in conversations for message in own[-1].prompt)
    asked_earlier_count = len(expected) - len(conversations)
    long_count = 0 if EXACT_MATCH in answer_shares(model.outcomes) else sum(not each.calls for each in expected)
    parts = [
        ("{} without an expected call", earlier_count - asked_earlier_count, "earlier answer"),
        ("the wording of {}, since most are long", long_count, "answer"),
        ("the reasoning of {}", sum(bool(each.reasoning and each.text) for each in expected), "answer"),
        ("the text beside the calls of {}", sum(bool(each.calls and each.final) for each in expected), "answer"),
    ]
    return [form.format(counted(count, noun)) for form, count, noun in parts if count]


def _remarks(model: Measured) -> list[str]:
    counts = collections.Counter(remark for answer in model.answers for remark in answer.remarks)
    counts["with more calls than expected"] = sum(
        len(answer.generated.calls) > len(answer.expected.calls) for answer in model.answers
    )
    counts["compared as text, since the record's call is in an unknown form"] = sum(
        not answer.expected.calls for outcome in model.outcomes for answer in outcome.answers[:-1]
    )
    counts["with the expected tool's name but no call in a known form, counted as wrong"] = sum(
        answer.has_unreadable_call for answer in model.answers
    )
    verdict = "so it is not scored" if model.why_unscored else "counted as wrong"
    thinking = f"in which the model only thinks, {verdict}; raise --max-tokens, or turn its reasoning off"
    counts[thinking] = sum(answer.is_unanswered for answer in model.answers)
    cut_off = f"cut off, perhaps while the model only thinks, {verdict}; raise --max-tokens"
    counts[cut_off] = sum(answer.may_be_reasoning for answer in model.answers)
    return [f"{model.name}: {counted(count, 'answer')} {remark}" for remark, count in counts.items() if count]


def footnotes(models: Sequence[Measured], refused: Sequence[str]) -> str:
    """`refused` has the places of the records that the server has refused."""
    unchecked = _unchecked(models[0])
    if refused:
        places = "; ".join(refused[:_NAMED_MAX]) + ("; ..." if len(refused) > _NAMED_MAX else "")
        unchecked.insert(0, f"{counted(len(refused), 'record')} that the server refuses ({places})")
    lines = [f"not checked: {'; '.join(unchecked)}"] if unchecked else []
    lines += [line for model in models for line in _remarks(model)]
    return "\n".join(map(plain, lines))


def label_table(models: Sequence[Measured]) -> str:
    """Returns "" unless the answers are labels."""
    all_shares = [{} if model.why_unscored else label_shares(model.outcomes) for model in models]
    rows = [
        [label, *(_share_text(shares[label]) if label in shares else _ABSENT for shares in all_shares)]
        for label in sorted({label for shares in all_shares for label in shares})
    ]
    return _aligned([["accuracy by label", *(model.name for model in models)], *rows]) if rows else ""
