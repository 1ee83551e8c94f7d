# SPDX-License-Identifier: MIT
"""Measures a served model. It asks only for the answers that an unfinished `eval` has not kept."""

from collections.abc import Sequence

from ..._terminal import counted, log
from ..data._reply import ReplyParser
from ..data._values import JOINED_REASONING
from ._answers_file import AnswersFile
from ._dispatch import Dispatcher
from ._measures import Answer, Outcome
from ._progress import with_progress
from ._questions import Question
from ._server import Completion, Server


def served_answer(question: Question, completion: Completion, parser: ReplyParser) -> Answer:
    expected, generated = question.expected, parser.parse_message(completion.message, question.tools)
    # Without a chat template, only the reply shows whether the reasoning that --fields has joined is separate.
    joined = question.conversation.messages[-1].get(JOINED_REASONING)
    if joined and generated.reasoning:
        expected = expected._replace(reasoning=joined, content=expected.content.removeprefix(f"{joined}\n\n"))
    remarks = list(completion.remarks)
    if generated.calls and not (completion.message.get("tool_calls") or completion.message.get("function_call")):
        remarks.append("with calls that the server left in the text, where a client may not find them")
    return Answer(expected, generated, completion.is_cut_off, question.prompt, remarks)


def measure_served(
    server: Server, by_record: Sequence[Sequence[Question]], parser: ReplyParser, file: AnswersFile, result: str
) -> list[Outcome]:
    """`result` is as for `Server.key`."""
    questions = [question for own in by_record for question in own]
    keys = [server.key(question, result) for question in questions]
    kept = file.resume(keys)
    answers = {number: served_answer(questions[number], completion, parser) for number, completion in kept.items()}
    missing = [number for number in range(len(questions)) if number not in kept]
    dispatcher = Dispatcher(lambda number: server.ask(questions[number], parser), missing)
    try:
        for number, completion in with_progress(dispatcher.results(), f"{server.name}: answers", len(missing)):
            answer = served_answer(questions[number], completion, parser)
            file.keep(questions[number].place, server.name, answer, keys[number], completion)
            answers[number] = answer
    finally:
        if 0 < len(answers) < len(questions):
            log(f"{file.path} keeps {counted(len(answers), 'answer')}; the same command asks for the rest")
    in_order = (answers[number] for number in range(len(questions)))
    return [Outcome([next(in_order) for _ in own]) for own in by_record]
