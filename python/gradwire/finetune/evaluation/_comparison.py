# SPDX-License-Identifier: MIT
"""Measures each model in turn, with one of them in memory at a time. See docs/guide/finetune-result.md."""

import contextlib
import gc
import hashlib
from collections.abc import Sequence
from itertools import compress
from pathlib import Path
from typing import Any, NamedTuple

from ..._terminal import counted, log, plain
from ...errors import InputError
from ...torch._lm._files import ModelFiles
from ...torch._lm._whole import WholeModel
from ..data._chat import Chat
from ..data._questions import questions_of
from ..data._reply import ReplyParser, normalized
from ..data._values import BadRecord
from ..inference._inference import Workload, explaining_memory, load_for_generation
from ..inference._saved import SavedResult
from ..plan._earlier_adapter import EarlierAdapter
from ..result._usage import merged_directory, ollama_name
from ._answers_file import ANSWERS, AnswersFile
from ._encoding import Encoder, Example
from ._local import PASS_SAMPLES, measure
from ._measures import Answer, Measured
from ._options import EvalOptions
from ._records import Record, Skipped
from ._selection import choose_records, instructed
from ._served import measure_served
from ._server import UNPARSED, Server
from ._table import footnotes, label_table, model_table

_SPARE_TOKENS_MIN = 8  # by which an answer may exceed the longest expected one


class Report(NamedTuple):
    text: str
    failed_count: int  # of the records for which the server gave an error instead of an answer


class _Candidate(NamedTuple):
    """A result, with the records as it and its base get them."""

    result: SavedResult
    encoder: Encoder
    records: list[Record]
    examples: list[Example]

    def subset(self, are_kept: list[bool]) -> "_Candidate":
        records, examples = compress(self.records, are_kept), compress(self.examples, are_kept)
        return self._replace(records=list(records), examples=list(examples))


def _candidates(results: Sequence[SavedResult], records: list[Record], system: str | None) -> list[_Candidate]:
    """A record that one model cannot take is left out for all, so that their figures can be compared."""
    if not results:
        return []
    origin = results[0].origin
    window = origin.context if origin.settings.get("context") else 0  # One that the run chose is for conversations.
    candidates = [_Candidate(result, Encoder(result, window), [], []) for result in results]
    skipped = Skipped()
    for versions in zip(*(instructed(records, result, system) for result in results), strict=True):
        try:
            examples = [each.encoder.encode(record) for each, record in zip(candidates, versions, strict=True)]
        except BadRecord as error:
            skipped.add(versions[0].place, error)
            continue
        for candidate, record, example in zip(candidates, versions, examples, strict=True):
            candidate.records.append(record)
            candidate.examples.append(example)
    skipped.report(len(candidates[0].records))
    return candidates


def _default_max_tokens(candidates: list[_Candidate], records: list[Record]) -> int:
    lengths = [len(turn.expected) for each in candidates for example in each.examples for turn in example.turns]
    if not lengths:  # there is no tokenizer, but a token has at least a byte
        conversations = (record.sample for record in records if not isinstance(record.sample, str))
        questions = (question for each in conversations for question in questions_of("", each, ReplyParser()))
        lengths = [len(repr(question.conversation.messages[-1]).encode()) for question in questions]
    longest = max(lengths, default=0)
    return longest + max(_SPARE_TOKENS_MIN, longest // 2)


def _settings(result: SavedResult) -> dict[str, Any]:
    """An adapter without a record still has some in its own config."""
    origin, adapter = result.origin, result.adapter
    settings: dict[str, Any] = {}
    if adapter:
        settings |= {"base": adapter.base_name, "rank": adapter.rank, "alpha": adapter.options["lora_alpha"]}
    if origin.base:
        settings |= {"base": origin.base, "full": origin.is_full, "system": origin.system}
    if origin.data:
        digest = hashlib.sha256(repr(origin.data.get("identity")).encode()).hexdigest()
        settings |= {"data": origin.data.get("training"), "data hash": digest[:8], "fields": ",".join(origin.fields)}
    return settings | origin.settings | {"stopped at": origin.step or None}


def _load(files: ModelFiles, adapter: EarlierAdapter | None, candidate: _Candidate, *, in_4_bits: bool) -> WholeModel:
    gc.collect()  # the previous model has cycles of references
    longest = max(len(inputs) for example in candidate.examples for inputs, _ in example.samples)
    workload, origin = Workload(longest, PASS_SAMPLES), candidate.result.origin
    return load_for_generation(files, adapter, prefers_4_bits=in_4_bits, workload=workload, origin=origin)


def _chat_of(result: SavedResult | None) -> Chat | None:
    """A server can be measured without the result's tokenizer."""
    with contextlib.suppress(InputError):
        if result and (not result.adapter or result.adapter.has_tokenizer()):
            return Chat(result.load_tokenizer())
    return None


class _Comparison:
    def __init__(self, answers: AnswersFile, max_tokens: int, *, measures_base: bool) -> None:
        self._answers, self._max_tokens, self._measures_base = answers, max_tokens, measures_base
        self._bases: set[tuple[Path, bool, bytes]] = set()  # that are measured, with their precision and their inputs

    def _finish(self, model: Measured, records: list[Record], *, is_served: bool = False) -> Measured:
        self._answers.add(model, records, is_served=is_served)
        if count := sum(answer.is_cut_off for answer in model.answers):
            log(f"{model.name}: {counted(count, 'answer')} did not end within {self._max_tokens} tokens (--max-tokens)")
        return model

    def ask(
        self, server: Server, records: list[Record], result: SavedResult | None, chat: Chat | None
    ) -> tuple[Measured, list[bool]]:
        """Also returns for each record whether it stays in the comparison, which a refused one does not."""
        parser = chat.reply_parser() if chat else ReplyParser()
        questions = [
            questions_of(place, chat.as_trained(sample) if chat else sample, parser)
            for place, sample, _ in records
            if not isinstance(sample, str)
        ]
        if not questions:
            raise InputError("the data has only text, of which a server gives no loss; --url needs conversations")
        outcomes = measure_served(server, questions, parser, self._answers, repr(result.origin) if result else "")
        in_order = iter(outcomes)
        are_kept = [isinstance(record.sample, str) or next(in_order) is not None for record in records]
        answered = [record for record in compress(records, are_kept) if not isinstance(record.sample, str)]
        return self._finish(Measured(server.name, list(filter(None, outcomes))), answered, is_served=True), are_kept

    def _measure(self, whole: WholeModel, candidate: _Candidate, name: str) -> Measured:
        if whole.planner.precision == "nf4":
            name += " (4 bits)"
        outcomes = measure(whole, candidate.encoder, candidate.examples, name, self._max_tokens)
        return self._finish(Measured(name, outcomes), candidate.records)

    def _new_base(self, candidate: _Candidate) -> ModelFiles | None:
        """Returns the result's base, unless that has already got the same inputs."""
        result = candidate.result
        try:
            files = candidate.encoder.files if result.adapter else result.open_base()
            directory = files.find_config().parent.resolve()
        except InputError as error:
            reason = error if result.origin.base else "it names none; give that model's directory as a further OUT"
            log(f"warning: the base of {result.place} is not measured: {reason}")
            return None
        digest = hashlib.sha256()
        for example in candidate.examples:
            digest.update(repr([tokens.tolist() for sample in example.samples for tokens in sample]).encode())
        key = directory, result.origin.has_4_bits, digest.digest()
        if key in self._bases:
            return None
        self._bases.add(key)
        return files

    def measure(self, candidate: _Candidate) -> list[Measured]:
        """The result comes last, after its base. An adapter's base is the same model with the adapter turned off."""
        result, models = candidate.result, []
        base = self._new_base(candidate) if self._measures_base else None
        base_name = "base" if len(self._bases) == 1 else f"base of {result.place}"
        has_4_bits = result.origin.has_4_bits
        if base and not result.adapter:
            log(f"loading the base model of {result.place}")
            models.append(self._measure(_load(base, None, candidate, in_4_bits=has_4_bits), candidate, base_name))
        log(f"loading {result.place}")
        whole = _load(candidate.encoder.files, result.adapter, candidate, in_4_bits=has_4_bits and bool(result.adapter))
        if base and result.adapter:
            module: Any = whole.model.module
            with module.disable_adapter():
                models.append(self._measure(whole, candidate, base_name))
        measured = self._measure(whole, candidate, str(result.place))
        return [*models, measured._replace(settings=_settings(result))]


def _served_names(result: SavedResult | None, home: Path) -> list[str]:
    """Returns the names that a server may have for the result, with that of the printed `ollama create` first."""
    if not result:
        return [home.resolve().name]
    return [ollama_name(merged_directory(result.place) if result.adapter else result.place), home.resolve().name]


def _are_alike(served: Answer, local: Answer) -> bool:
    if served.generated.is_only_reasoning and local.generated.is_only_reasoning:
        return normalized(served.generated.reasoning) == normalized(local.generated.reasoning)
    return served.generated.is_same_answer(local.generated)


def _agreement(served: Measured, local: Measured) -> str:
    asked = [outcome for outcome in local.outcomes if outcome.answers]
    pairs = zip(served.outcomes, asked, strict=True)
    same = sum(all(map(_are_alike, first.answers, second.answers)) for first, second in pairs)
    return plain(f"{served.name} gives the same answer as {local.name} for {same} of {len(asked)} records")


def _count_unparsed(model: Measured) -> int:
    return sum(any(UNPARSED in answer.remarks for answer in outcome.answers) for outcome in model.outcomes)


def compare(results: Sequence[SavedResult], options: EvalOptions) -> Report:
    """A server gets the prompts of the first result."""
    first = results[0] if results else None
    home = (first.run or first.place) if first else Path()
    records = choose_records(results, options)
    answers = AnswersFile(options.answers or home / ANSWERS)
    candidates = _candidates(results if options.measures_results else [], records, options.system)
    records = candidates[0].records if candidates else instructed(records, first, options.system)
    max_tokens = options.max_tokens or _default_max_tokens(candidates, records)
    comparison = _Comparison(answers, max_tokens, measures_base=options.measures_base)

    log(records[0].preview())
    served, refused = [], []
    if options.url is not None:  # first, since it is the likeliest to fail
        server = Server(options.url, options, _served_names(first, home), max_tokens)
        has_conversations = any(example.turns for each in candidates for example in each.examples)
        chat = candidates[0].encoder.chat if has_conversations else _chat_of(first)
        measured, are_kept = comparison.ask(server, records, first, chat)
        served.append(measured)
        refused = [record.place for record, is_kept in zip(records, are_kept, strict=True) if not is_kept]
        records, candidates = list(compress(records, are_kept)), [each.subset(are_kept) for each in candidates]
    with explaining_memory("leave out the longest records"):
        by_result = list(map(comparison.measure, candidates))
    models = [model for group in (*by_result, served) for model in group]
    answers.finish()
    log(f"every prompt and answer is in {answers.path}")

    title = f"{counted(len(records), 'record' if options.data else 'held-out record')}; 95% intervals in parentheses"
    agreement = _agreement(served[0], by_result[0][-1]) if served and by_result else ""
    parts = [title, label_table(models), model_table(models), footnotes(models, refused), agreement]
    failed_count = len(refused) + sum(map(_count_unparsed, served))
    return Report("\n\n".join(filter(None, parts)), failed_count)
