# SPDX-License-Identifier: MIT
"""The host's work before a run that needs PyTorch and transformers. The command does it in a child process."""
import argparse
import functools
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .._terminal import log
from ..errors import InputError
from ..torch._lm._files import PROCESSORS, ModelFiles, check_save, context_max, vocabulary
from ._choice import Task, choose, explain
from ._context import fitting_context
from ._ending import adopt_end_token, end_tokens
from ._identity import hub_model, identity_of, local_model
from ._job_data import cut_data, open_data
from ._report import held_out
from ._result import Prepared
from ._settings import SMALLEST_BATCH, Settings, checked, default_batch, default_rate
from ._tokens import FILES, TRAINING, VALIDATION, TokenSamples
from ._validation import measuring_tokens


class Preparation:
    """Call the public methods in their order. Only the last one downloads weights.

    The ticket waits for those before `tokenize`, so they must not import transformers. All results go to a process
    without PyTorch, so they must hold no type from a module that imports it.
    """

    def __init__(self, args: argparse.Namespace, revision: str | None) -> None:
        self._args = args
        self._model = ModelFiles(args.model, revision)
        self._directory = self._model.find_config().parent

    def check_out(self, out: Path) -> None:
        base = {str(self._directory)}
        check_save(base, False, out)
        if not self._args.full:
            check_save(base, False, out / "adapter")
        if self._args.full or self._args.merge:
            check_save(base, True, out / "model")

    def identify(self) -> list[Any]:
        if self._model.commit:
            return identity_of(self._args, hub_model(self._args.model, self._model.commit))
        try:
            files = self._model.find_all()
        except InputError:
            if not self._args.plan:
                raise
            files = {}  # a plan needs no weights
        return identity_of(self._args, local_model(files.values()))

    def files_at_hand(self) -> dict[str, Path]:
        """Returns the model's files for the job if none has to be downloaded, and otherwise nothing."""
        try:
            return ModelFiles(self._args.model, self._model.commit, downloads=False).find_all()
        except InputError:
            return {}

    def tokenize(self, scratch: Path) -> None:
        """A run that resumes keeps its tokens, since some chat templates write the date."""
        self._config = self._model.read_config()
        self._tokenizer = self._model.load_tokenizer()
        self._data = scratch / "data"
        self._report = open_data(self._args, self._tokenizer, context_max(self._config), self._data)
        for line in self._report.lines:
            log(line)
        self._training = TokenSamples(self._data, TRAINING, vocabulary(self._config))
        self._end_tokens = []
        if self._training.has_conversations():
            self._end_tokens = adopt_end_token(self._tokenizer, end_tokens(self._directory, self._config))

    def _wanted(self, earlier: Settings | None) -> Settings:
        args = self._args
        if earlier and args.batch not in (None, earlier.batch):
            raise InputError(f"the unfinished run's batch is {earlier.batch}, not {args.batch}; leave out --batch to "
                             "resume it, or change --out")
        # A command that gives its steps or its rate was written for a certain batch.
        usual = SMALLEST_BATCH if args.batch or args.steps or args.lr else default_batch(len(self._training))
        batch = earlier.batch if earlier else args.batch or usual
        wanted = Settings(
            samples=args.steps * batch if args.steps else args.epochs * len(self._training),
            batch=batch,
            micro_batch=args.micro_batch or 1,
            lr=args.lr or default_rate(usual, trains_all=args.full),
            rank=0 if args.full else args.rank,
            precision="float32" if args.full else args.precision or "auto",
            split=args.split)
        return checked(wanted._asdict())._replace(micro_batch=args.micro_batch or 0)  # 0 leaves it to the planner

    def _cut_at(self, context: int) -> None:
        log(f"using --context {context} for these devices; a longer one may need 4 bits, streaming or more memory")
        shown = self._report.lines
        self._report = cut_data(self._args, self._model.load_tokenizer(), self._report, context, self._data)
        for line in self._report.lines:
            if line not in shown:
                log(line)
        self._training = TokenSamples(self._data, TRAINING, vocabulary(self._config))

    def plan(self, devices: Sequence[Any], earlier: Settings | None) -> tuple[Settings, bool, str]:
        """Returns the settings, whether the run fits on the devices, and an explanation."""
        def task_for(longest: int) -> Task:
            opening = min(int(self._training.opening_lengths().mean()), longest - 1)
            return Task(self._config, min(self._training.mean_len, longest), longest, devices, opening)

        choice_for = functools.cache(lambda longest: choose(self._wanted(earlier), task_for(longest), earlier))
        context = self._report.context if earlier else fitting_context(self._report.longest, choice_for, devices)
        if context != self._report.context:
            self._cut_at(context)
            choice_for.cache_clear()
        longest = max(self._training.longest, context)  # the longest conversation may be held out
        validation = TokenSamples(self._data, VALIDATION, vocabulary(self._config))
        measuring_samples = measuring_tokens(validation, devices[0].kind) / float(self._training.costs().mean())
        choice, task = choice_for(longest), task_for(longest)._replace(measuring_samples=measuring_samples)
        return choice.settings, bool(choice.fits), explain(choice, task)

    def gather_files(self, scratch: Path) -> Prepared:
        """Downloads the weights, and saves the tokenizer for the result."""
        tokenizer = scratch / "tokenizer"
        shutil.rmtree(tokenizer, ignore_errors=True)
        self._tokenizer.save_pretrained(tokenizer)
        for name in PROCESSORS:  # a model that also takes images is not served without them
            if path := self._model.find(name, is_optional=True):
                shutil.copyfile(path, tokenizer / name)
        validation = TokenSamples(self._data, VALIDATION, vocabulary(self._config))
        return Prepared(
            model_files=self._model.find_all(),
            data_files={name: self._data / name for name in FILES},
            commit=self._model.commit,
            tokenizer=tokenizer,
            end_tokens=self._end_tokens,
            held_out=held_out(validation, self._tokenizer),
            reminders=self._report.reminders)
