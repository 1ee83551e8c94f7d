# SPDX-License-Identifier: MIT
"""The host's work before a run that needs PyTorch and transformers. The command does it in a child process."""

import functools
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ..._terminal import log
from ...errors import InputError
from ...torch._lm._adapter import add_adapter, match_adapter
from ...torch._lm._architecture import build, is_quantized
from ...torch._lm._files import PROCESSORS, ModelFiles, check_save, context_max, vocabulary
from ...torch._lm._language import check_stored_names
from .._options import FinetuneOptions
from .._settings import DEFAULT_RANK, SMALLEST_BATCH, Settings, checked, default_batch, default_rate
from ..data._ending import adopt_end_token, end_tokens
from ..data._job_data import discard_other_split, open_data, rewrite_data
from ..data._own_end import OwnEnd
from ..data._tokens import FILES, TRAINING, VALIDATION, TokenSamples
from ..result._fingerprint import check_base, fingerprint
from ..result._gguf import export_outlook
from ..result._metrics import ADAPTER_WEIGHTS, BEST, LAST
from ..result._origin import Origin, read_origin
from ..result._result import Prepared
from ..train._report import held_out
from ..train._training import lora_of
from ..train._validation import measuring_tokens
from ._choice import Task, check_disk, choose, explain
from ._context import fitting_context
from ._earlier_adapter import find_adapter
from ._identity import base_commit_in, hub_model, identity_of, local_model
from ._record import lasting_name, recorded_data, recorded_settings, warn_of_changes


class Preparation:
    """Call the public methods in their order. Only `gather_files` downloads the base model's weights.

    The ticket waits for those before `tokenize`, so they must not import transformers. All results go to a process
    without PyTorch, so they must hold no type from a module that imports it.
    """

    def __init__(self, options: FinetuneOptions, revision: str | None, begun: list[Any] | None = None) -> None:
        """`begun` is the identity of an unfinished run in --out."""
        self._options, self._is_resumed = options, begun is not None
        self._base_name, self._model = options.model, ModelFiles(options.model, revision)
        self._adapter = find_adapter(options.model, self._model)
        if self._adapter:
            self._adapter.check_arguments(options)
            self._base_name = self._adapter.base_name
            self._model = self._adapter.open_base(base_commit_in(begun, self._base_name) if begun else None)
            log(f"continuing the adapter {options.model} on the base model {self._base_name}")
        self._directory = self._model.find_config().parent

    def check_out(self, out: Path) -> None:
        if self._adapter:
            self._adapter.check_out(out)
        base = {str(self._directory)}
        check_save(base, False, out)
        if not self._options.full:
            for name in ("adapter", BEST, LAST):
                check_save(base, False, out / name)
        if self._options.full or self._options.merge:
            check_save(base, True, out / "model")

    def _identify_base(self) -> Any:
        if self._model.commit:
            return hub_model(self._base_name, self._model.commit)
        try:
            files = self._model.find_all()
        except InputError:
            if not self._options.plan:
                raise
            files = {}  # a plan needs no weights
        return local_model(files.values())

    def identify(self) -> list[Any]:
        base = self._identify_base()
        self._identity = identity_of(self._options, self._adapter.identity(base) if self._adapter else base)
        return self._identity

    def hub_revision(self) -> tuple[str, str]:
        """Returns the base model's name on the hub and its commit. Both are empty for a directory."""
        return (self._base_name, self._model.commit) if self._model.commit else ("", "")

    def files_at_hand(self) -> dict[str, Path]:
        """Returns the model's files for the job if none has to be downloaded, and otherwise nothing."""
        try:
            return ModelFiles(self._base_name, self._model.commit, downloads=False).find_all()
        except InputError:
            return {}

    def _load_tokenizer(self) -> Any:
        """An earlier adapter's has the chat template that it was trained with."""
        files = self._adapter.files if self._adapter and self._adapter.has_tokenizer() else self._model
        return files.load_tokenizer()

    def tokenize(self, scratch: Path) -> None:
        """A run that resumes keeps its tokens, since some chat templates write the date."""
        self._config = self._model.read_config()
        if is_quantized(self._config) and (names := self._model.indexed_names()):
            check_stored_names(self._config, names)
        self._tokenizer = self._load_tokenizer()
        self._model.find_companions()  # fetches the generation config, also if the tokenizer is an adapter's
        self._own_end = OwnEnd(self._config, end_tokens(self._directory, self._config))
        self._data = scratch / "data"
        if not self._is_resumed:
            discard_other_split(self._options, self._data)
        self._report = open_data(
            self._options, self._tokenizer, context_max(self._config), self._data, self._own_end.adapt_template
        )
        if self._report.ambiguity and not self._is_resumed:
            raise InputError(self._report.ambiguity)
        for line in self._report.lines:
            log(line)
        if self._options.validation not in (None, self._report.validation):
            log("the unfinished run keeps the samples that it has held out")
        self._training = TokenSamples(self._data, TRAINING, vocabulary(self._config))

    def _with_adapter(self, settings: Settings) -> Settings:
        if self._adapter:
            return settings._replace(
                rank=self._adapter.rank,
                lora_options=self._adapter.options,
                continues_adapter=True,
                adapts_text_only=False,
            )
        given = {"lora_alpha": self._options.alpha, "target_modules": self._options.targets}
        return settings._replace(lora_options={name: value for name, value in given.items() if value})

    def _check_adapter(self, settings: Settings) -> None:
        if self._adapter:
            adapted = add_adapter(build(self._config), lora_of(settings, self._config), None)
            match_adapter(adapted, self._adapter.weights())

    def _wanted(self, earlier: Settings | None) -> Settings:
        options = self._options
        if earlier and options.batch not in (None, earlier.batch):
            raise InputError(
                f"the unfinished run's batch is {earlier.batch}, not {options.batch}; leave out --batch to "
                "resume it, or change --out"
            )
        # A command that gives its steps or its rate was written for a certain batch.
        usual = SMALLEST_BATCH if options.batch or options.steps or options.lr else default_batch(len(self._training))
        batch = earlier.batch if earlier else options.batch or usual
        wanted = Settings(
            samples=options.steps * batch if options.steps else max(1, round(options.epochs * len(self._training))),
            batch=batch,
            micro_batch=options.micro_batch or 1,
            lr=options.lr or default_rate(usual, trains_all=options.full),
            holds_rate=usual > SMALLEST_BATCH,
            rank=0 if options.full else options.rank or DEFAULT_RANK,
            seed=options.seed,
            precision="float32" if options.full else options.precision or "auto",
            mode=options.mode or (earlier.mode if earlier else "auto"),
            split=options.split,
            has_cpu_bfloat16=True,
        )
        wanted = self._with_adapter(wanted)
        return checked(wanted._asdict())._replace(micro_batch=options.micro_batch or 0)  # 0 leaves it to the planner

    def _tokenize_again(self, context: int) -> None:
        shown, self._tokenizer = self._report.lines, self._load_tokenizer()
        self._report = rewrite_data(
            self._options,
            self._tokenizer,
            self._report._replace(context=context),
            context_max(self._config),
            self._data,
            self._own_end.adapt_template,
        )
        for line in self._report.lines:
            if line not in shown:
                log(line)
        self._training = TokenSamples(self._data, TRAINING, vocabulary(self._config))

    def plan(self, machines: Sequence[Sequence[Any]], earlier: Settings | None) -> tuple[Settings, bool, str]:
        """Returns the settings, whether the run fits, and an explanation.

        `machines` has the devices of each machine, beginning with this one.
        """
        devices = [device for machine in machines for device in machine]

        def task_for(longest: int) -> Task:
            opening = min(int(self._training.opening_lengths().mean()), longest - 1)
            mean_len = min(self._training.mean_len, longest)
            return Task(self._config, mean_len, longest, devices, opening, local_devices=len(machines[0]))

        self._check_adapter(self._wanted(earlier))
        choice_for = functools.cache(lambda longest: choose(self._wanted(earlier), task_for(longest), earlier))
        context = self._report.context if earlier else fitting_context(self._report.longest, choice_for, devices)
        if context != self._report.context:
            log(f"using --context {context} for these devices; a longer one may need 4 bits, streaming or more memory")
            self._tokenize_again(context)
            choice_for.cache_clear()
        longest = max(self._training.longest, context)  # the longest conversation may be held out
        validation = TokenSamples(self._data, VALIDATION, vocabulary(self._config))
        measuring_samples = measuring_tokens(validation, devices[0].kind) / float(self._training.costs().mean())
        choice, task = choice_for(longest), task_for(longest)._replace(measuring_samples=measuring_samples)
        if self._report.excess and choice.fits and not earlier:  # A further machine may allow a longer context.
            raise InputError(self._report.excess)
        check_disk(choice, task, self._model, self._options.out or Path("runs"))
        settings = choice.settings._replace(scores_all_answers=self._report.has_earlier_calls)
        return settings, bool(choice.fits), explain(choice, task)

    def epoch_samples(self) -> int:
        return len(self._training)

    def mean_sample_len(self) -> float:
        return float(self._training.mean_len)

    def export_outlook(self) -> str:
        return export_outlook(self._model)

    def adapter_files(self) -> dict[str, Path]:
        """Returns the job's files of an earlier adapter."""
        return {ADAPTER_WEIGHTS: self._adapter.weights()} if self._adapter else {}

    def _settle_end_tokens(self) -> None:
        if not self._training.has_conversations():
            return
        if not self._is_resumed and self._own_end.check_weights(self._tokenizer, self._model.find_all()):
            self._tokenize_again(self._report.context)
        adopt_end_token(self._tokenizer, end_tokens(self._directory, self._config))

    def _describe(self, settings: Settings) -> Origin:
        options = self._options
        _, data_identity, _ = self._identity
        return Origin(
            base=self._base_name if self._model.commit else lasting_name(self._base_name),
            revision=self._model.commit or "",
            system=self._report.system,
            has_4_bits=settings.precision == "nf4",
            has_4_bit_experts=settings.precision == "nf4" and settings.quantizes_experts,
            is_full=options.full,
            base_hash=fingerprint(self._model.find_all()),
            settings=recorded_settings(options, settings, len(self._training)),
            data=recorded_data(options, data_identity, self._report.filled_fields),
            fields=list(options.fields),
            encoding=options.encoding or "",
            given_system=options.system or "",
            context=options.context or self._report.context,
            needs=self._report.needs,
            longest=max(int(self._training.longest), self._report.longest),
        )

    def _compare_with_start(self, origin: Origin) -> None:
        earlier = read_origin(self._adapter.weights().parent if self._adapter else self._directory)
        warn_of_changes(self._options.model, earlier, origin, is_adapter=bool(self._adapter))
        if self._adapter and not self._is_resumed:
            check_base(earlier, self._base_name, self._model.find_all())

    def gather_files(self, scratch: Path, settings: Settings) -> Prepared:
        """Downloads the weights. It saves the tokenizer and the record, which make a result of any checkpoint."""
        self._settle_end_tokens()
        origin = self._describe(settings)
        self._compare_with_start(origin)
        origin.write(scratch)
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
            tokenizer=tokenizer,
            origin=origin,
            held_out=held_out(validation, self._tokenizer) if len(validation) else None,
            reminders=self._report.reminders,
        )
