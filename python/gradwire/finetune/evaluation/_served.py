# SPDX-License-Identifier: MIT
"""Measures a served model. It asks only for the answers that an unfinished `eval` has not kept."""

from collections.abc import Sequence

from ..._terminal import counted, log
from ...errors import PeerError
from ..data._questions import Question
from ..data._reply import ReplyParser, message_parts
from ..data._values import JOINED_REASONING
from ._answers_file import AnswersFile
from ._dispatch import Dispatcher, RequestError
from ._measures import Answer, Outcome
from ._progress import with_progress
from ._server import Completion, Server

# One record can cause these: by its length, through a content filter, or with roles that the template refuses.
_OF_RECORD = (400, 403, 413, 422, 500)


def served_answer(question: Question, completion: Completion, parser: ReplyParser) -> Answer:
    expected = question.expected
    generated = parser.parse_message(completion.message, question.tools, expected)
    # Without a chat template, only the reply shows whether the reasoning that --fields has joined is separate.
    joined = question.conversation.messages[-1].get(JOINED_REASONING)
    if joined and generated.reasoning:
        expected = expected._replace(reasoning=joined, content=expected.content.removeprefix(f"{joined}\n\n"))
    remarks = list(completion.remarks)
    if generated.calls and not (completion.message.get("tool_calls") or completion.message.get("function_call")):
        remarks.append("with calls that the server left in the text, where a client may not find them")
    texts = message_parts(question.conversation.messages[-1]).text, message_parts(completion.message).text
    may_be_reasoning = completion.is_cut_off and parser.may_be_reasoning(generated)
    return Answer(expected, generated, completion.is_cut_off, question.prompt, remarks, texts, may_be_reasoning)


def _can_answer(server: Server, question: Question, parser: ReplyParser) -> bool:
    try:
        list(Dispatcher(lambda _: server.ask(question, parser), [0]).results())
    except PeerError:
        return False
    return True


def measure_served(
    server: Server, by_record: Sequence[Sequence[Question]], parser: ReplyParser, file: AnswersFile, result: str
) -> list[Outcome | None]:
    """A record that the server refuses gets None. `result` is as for `Server.key`."""
    questions = [question for own in by_record for question in own]
    numbers = range(len(questions))
    keys = [server.key(question, result) for question in questions]
    kept = file.resume(keys)
    answers = {number: served_answer(questions[number], completion, parser) for number, completion in kept.items()}
    missing = [number for number in numbers if number not in kept]
    shortest_first = sorted(numbers, key=lambda number: len(repr(questions[number].prompt)))

    def skip(refused: int, error: RequestError) -> bool:
        """A spent budget or a broken model can give the same status, so the server must still answer something."""
        others = (number for number in shortest_first if number != refused)
        control = min(others, key=lambda number: number not in answers, default=None)
        if error.status not in _OF_RECORD or control is None or not _can_answer(server, questions[control], parser):
            return False
        log(f"warning: skipped a record: {error}")
        return True

    dispatcher = Dispatcher(lambda number: server.ask(questions[number], parser), missing, skip)
    try:
        for number, completion in with_progress(dispatcher.results(), f"{server.name}: answers", len(missing)):
            answer = served_answer(questions[number], completion, parser)
            file.keep(questions[number].place, server.name, answer, keys[number], completion)
            answers[number] = answer
    except BaseException:
        if answers:
            log(f"{file.path} keeps {counted(len(answers), 'answer')}; the same command asks for the rest")
        raise
    in_order = map(answers.get, numbers)
    grouped = ([next(in_order) for _ in own] for own in by_record)
    outcomes = [Outcome(list(filter(None, own))) if all(own) else None for own in grouped]
    if not any(outcomes):
        raise PeerError(f"{server.name} has refused a part of every record, so there is nothing to score")
    return outcomes
