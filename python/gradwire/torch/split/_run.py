# SPDX-License-Identifier: MIT
"""The user's interface, and the training loop."""
import contextlib
import functools
import math
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NoReturn, Self

import torch
from torch import Tensor, nn
from torch.utils.data import TensorDataset

from ...errors import InputError, NumericError, PeerError
from .._checkpointing import Timer, check_interval, default_directory
from .._console import Position, Progress, log
from .._internals import require_torch, require_transformers
from .._randomness import micro_batch_seed, task_seed
from .._samples import Collate, Samples
from .._settings import integer
from .._signals import Signals, Stopped
from ._batches import Cut, Loop
from ._checkpoints import Checkpoints
from ._estimate import download_check
from ._group import Group
from ._language import Files, LanguageModel, check_compute_dtype, find_renamed
from ._lengths import largest_batch, with_shapes
from ._links import measure_links
from ._losses import Loss, Tally
from ._memory import parse_limit
from ._model import Model, sequential
from ._optimizer import MakeOptimizer, MakeScheduler, Part, Recipe
from ._pipeline import MicroBatch, Outcome, Pipeline
from ._placement import Options, Placement, changes, check_frozen_dtype, seeded
from ._plan import Plan
from ._rows import Rows
from ._saving import Saver
from ._source import find_source
from ._survey import Workload
from ._wire import encoded_len

_PASS_MIN, _PASS_PER_RANK = 32, 8  # micro-batches of one pass through the pipeline, which keeps a message for each
_COST_RATIO = 20  # of the time between checkpoints to the time that one takes
_NAMED_MAX = 4  # tensors in a warning

FilePath = str | os.PathLike[str]


class Split:
    """Trains a model whose layers are divided among the ranks. All make the same calls. See docs/guide/split.md.

        with Split("openai-community/gpt2", lora=LoraConfig()) as run:
            for loss in run.train(windows, batch=16, optimizer=torch.optim.AdamW):
                pass
            run.save("adapter")
    """

    def __init__(self, model: nn.Sequential | FilePath, *, lora: Any = None, loss: Loss | None = None,
                 weights: FilePath | None = None, codec: str = "f32", frozen_dtype: torch.dtype | str | None = None,
                 recompute: bool = False, memory: int | str | None = None, device: str | torch.device = "cpu",
                 seed: int = 0, checkpoint: FilePath | bool = True, checkpoint_every: float = 60,
                 progress: bool = True, compute_dtype: torch.dtype | None = None) -> None:
        require_torch("Split")
        if isinstance(model, nn.Module) and lora is not None:
            raise InputError("lora needs the name or directory of a Hugging Face model, not a module")
        if not isinstance(model, nn.Module):
            if loss is not None or weights is not None:
                raise InputError("loss and weights are for an nn.Sequential; a language model has its own")
            require_transformers("Split with a Hugging Face model", peft=lora is not None)
        check_frozen_dtype(frozen_dtype, has_lora=lora is not None)
        if compute_dtype is not None:
            if isinstance(model, nn.Module):
                raise InputError("compute_dtype is for a Hugging Face model; in a module, use torch.autocast")
            check_compute_dtype(compute_dtype, torch.device(device))
        encoded_len(str(codec), 0)  # refuses an unknown one
        self._given, self._lora, self._loss, self._weights = model, lora, loss, weights
        self._codec, self._device, self._seed = codec, torch.device(device), integer("seed", seed, 0)
        self._options = Options(self._device, parse_limit(memory), frozen_dtype, recompute)
        self._checkpoint, self._checkpoint_every = checkpoint, check_interval(checkpoint_every)
        self._compute_dtype, self._shows_progress, self._signals = compute_dtype, progress, Signals()
        self._cleanup: contextlib.ExitStack | None = None
        self._checkpoints: Checkpoints | None = None
        self._is_open = self._has_started = self._has_failed_to_save = False
        self._saved_step = self._taken_step = -1  # of the latest `save` and `state_dict`
        self._warned: set[str] = set()
        self.plan: Plan | None = None
        self.steps = 0  # that the run has completed

    @property
    def is_main(self) -> bool:
        """True on the rank on which `save` writes."""
        return self._group.rank == 0

    @property
    def files(self) -> Path:
        """A directory on this rank with the model's config and tokenizer."""
        self._check_open()
        if not isinstance(self._model, LanguageModel) or not self._model.source:
            raise InputError("only a Hugging Face model has files")
        return self._model.source.directory

    # ---------- joining and leaving ----------

    def __enter__(self) -> Self:
        if self._cleanup:
            raise InputError("this Split has been used; create a new one")
        self._cleanup = contextlib.ExitStack()
        with self._cleanup as cleanup:
            self._signals.install()
            cleanup.callback(self._signals.uninstall)
            self._group = Group()
            cleanup.callback(self._group.close)
            self._model = self._open_model()
            self._cleanup, self._is_open = cleanup.pop_all(), True
        return self

    def _open_model(self) -> Model:
        group, given = self._group, self._given
        group.check_same(f"model: {'module' if isinstance(given, nn.Module) else 'files'}\n"
                         f"weights: {self._weights is not None}\ncodec: {self._codec}\n"
                         f"recompute: {self._options.recompute}\n"
                         f"checkpoint: {self._checkpoint is not False}\ncompute_dtype: {self._compute_dtype}")
        build: Callable[[], Model]
        if isinstance(given, nn.Module):
            source = None if self._weights is None else find_source(group, os.fspath(self._weights), None)
            build = functools.partial(sequential, given, self._loss or nn.functional.cross_entropy, source)
        else:
            check = download_check(group, os.fspath(given), self._options, has_lora=self._lora is not None)
            source = find_source(group, os.fspath(given), check)
            files = Files(os.fspath(given), source, group.decide(functools.partial(find_renamed, source)))
            build = functools.partial(LanguageModel, files, self._lora, self._seed, self._compute_dtype)
        with group.together():
            model = build()
        model = self._reconcile(model)
        with group.together():
            self._placement = Placement(model, self._options)
        return model

    def _reconcile(self, model: Model) -> Model:
        """With what its files hold."""
        if conflict := model.conflict():
            if not isinstance(model, LanguageModel):
                raise InputError(f"{' and '.join(conflict)} are one tensor in the model, but differ in its files")
            self._warn([f"the config ties {' and '.join(conflict)}, but they differ in the model's files; they are "
                        "not tied, as in transformers"])
            with self._group.together():
                model = model.untied()
        if isinstance(model, LanguageModel) and model.omits_router_loss:
            self._warn(["the config sets output_router_logits, but Split does not add the experts' balancing loss"])
        if unused := model.unused():
            self._warn([f"the model has no place for {len(unused)} of the tensors in its files, and ignores them: "
                        f"{', '.join(unused[:_NAMED_MAX])}{', ...' * (len(unused) > _NAMED_MAX)}"])
        return model

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        assert self._cleanup
        self._is_open = False
        with self._cleanup:
            if isinstance(error, PeerError) and self._checkpoints:
                start = f"resume after step {self._checkpoints.step}" if self._checkpoints.step else "start again"
                raise PeerError(f"{error}; run the same command, on any number of machines, to {start}") from None
            if isinstance(error, Stopped):
                log(str(error))
            if not error and self._checkpoints and self.plan and not self._has_failed_to_save:
                self._finish(self._checkpoints)

    def _finish(self, checkpoints: Checkpoints) -> None:
        """Only `save` is known to have put the result on disk.

        A script has the result of its own module. Its next run must start anew, because that may have different
        initial values or a different loss, which a checkpoint does not describe.
        """
        is_taken = any(self._group.gather(self._taken_step == self.steps))  # also waits until every rank has finished
        if self._saved_step != self.steps:
            checkpoints.keep(is_finished=is_taken or isinstance(self._given, nn.Module))
            return
        checkpoints.remove()
        with contextlib.suppress(OSError):
            checkpoints.directory.rmdir()

    def _check_open(self) -> None:
        if not self._is_open:
            raise InputError("this call belongs inside `with Split(...) as run:`")

    def _check_loaded(self) -> None:
        self._check_open()
        if not self.plan:
            raise InputError("call train() first: it divides and loads the model")

    # ---------- planning and loading ----------

    def _divide(self, samples: Samples, batch: int, micro_batch: int, epochs: int) -> Loop:
        """The steps are those of a plain loop, unless a batch norm would fail on an epoch's last one."""
        has_norm = self._model.has_batch_norm()
        loop = Loop(samples.count, Cut(batch), Cut(min(micro_batch, batch), has_norm), epochs)
        if has_norm and 1 in loop.micro_batch_sizes():
            try:
                with seeded(self._device):
                    self._placement.profile(self._model.unpack(samples.fetch([0])))
            except InputError as error:
                loop = loop._replace(batch=Cut(batch, avoids_one=True))
                if 1 in loop.micro_batch_sizes():
                    raise InputError(f"{error}; with batch norm, batch and micro_batch should be at least 2") from error
        return loop

    def train(self, dataset: Any, *, batch: int, optimizer: MakeOptimizer, micro_batch: int = 1, epochs: int = 1,
              scheduler: MakeScheduler | None = None, clip: float | None = None, shuffle: bool = True,
              collate_fn: Collate | None = None) -> Iterator[float]:
        """Divides and loads the model, or resumes. The iterator takes one step at a time, and yields its mean loss.

        `optimizer` is called with a list of parameters, and `scheduler` with its result, both more than once.
        """
        self._check_open()
        if self.plan:
            raise InputError("train() can be called once; use `epochs`, and call evaluate() inside its loop")
        group, model, shuffle_seed = self._group, self._model, [self._seed, 0] if shuffle else None
        with group.together():
            if isinstance(dataset, tuple) and len(dataset) == 2 and all(map(torch.is_tensor, dataset)):
                raise InputError("the data set is a pair of tensors; pass TensorDataset(inputs, targets)")
            samples = Samples(dataset, collate_fn, shuffle_seed)
            loop = self._divide(samples, integer("batch", batch), integer("micro_batch", micro_batch),
                                integer("epochs", epochs))
            self._largest, self._collate = max(loop.micro_batch_sizes()), collate_fn
            self._micro_batch = min(loop.micro_batch.size, self._largest)
            recipe = Recipe(optimizer, scheduler, clip, [own for own in model.tensors().values() if own.requires_grad])
            if self.is_main and group.size > 1 and recipe.adapts_to_all():
                log("warning: this optimizer adapts its settings to all parameters together, but each rank sees only "
                    "its own, so the result differs from that of one process")
            with seeded(self._device):
                # Random augmentation enters the hash. Checkpoints hold it as it is after one micro-batch.
                samples.fetch(list(range(min(micro_batch, batch, samples.count))))
                data = f"{samples.count}, hash {samples.hash():08x}"
            description = "\n".join([*model.describe(), *recipe.lines, f"seed: {self._seed}", f"batch: {batch}",
                                     f"micro_batch: {micro_batch}", f"epochs: {epochs}", f"shuffle: {bool(shuffle)}",
                                     f"samples: {data}"])
        group.check_same(description)
        self._rows = Rows(group, dataset, shuffle_seed, self._device)
        is_table = collate_fn is None and (isinstance(dataset, Tensor) or type(dataset) is TensorDataset)
        with seeded(self._device):
            may_vary = model.takes_tokens and not all(group.gather(is_table))
            largest = largest_batch(group, model, samples, self._largest) if may_vary else None
        with group.together(), seeded(self._device):
            self._placement.profile(largest or model.unpack(samples.fetch(list(range(self._largest)))))
        if model.has_batch_norm() and loop.micro_batch.size == 1:
            self._warn(["with micro-batches of 1, batch norm uses the statistics of one sample; raise micro_batch"])
        saved = None
        if self._checkpoint is not False:
            directory = default_directory(description) if self._checkpoint is True else Path(self._checkpoint)
            self._checkpoints = Checkpoints(group, directory, description)
            saved = self._checkpoints.find()
        count = loop.micro_batch.count(len(loop.numbers(0)))
        self._pass_len = min(count, max(_PASS_MIN, _PASS_PER_RANK * group.size))
        workload = Workload(self._codec, self._pass_len, count / self._pass_len, recipe.state_ratio,
                            loop.epochs * loop.epoch_steps - (saved.step if saved else 0))
        try:
            plan = self._placement.plan(group, workload, measure_links(group))
        except InputError as error:
            if not saved:
                raise
            raise InputError(f"{error}. To resume after step {saved.step}, only add machines or recomputation, and "
                             f"give {directory} as the checkpoint directory") from None

        state = self._placement.load(group, plan, saved.read if saved else None)
        self._layers = self._placement.layers
        self._part = Part(recipe, {name: own for name, own in model.tensors(self._layers).items() if own.requires_grad})
        self._part.restore(state, saved.step if saved else 0)
        self._pipeline = Pipeline(model, plan.stages, self._placement.traces, group.rank, self._device)
        self.plan, self.steps = plan, saved.step if saved else 0
        return self._train(samples, loop)

    # ---------- training ----------

    def _run(self, samples: Samples, parts: list[range], codec: str) -> tuple[Outcome, Tally]:
        tally = Tally(sum(map(len, parts)))
        work = [MicroBatch(functools.partial(samples.fetch, list(part)), len(part),
                           micro_batch_seed(task_seed(part[0]), self._seed), tally) for part in parts]
        if self._model.takes_tokens and self._group.size > 1:
            work = with_shapes(self._group, self._model, work)
        return self._pipeline.run(work, codec, self._pass_len), tally

    def _warn(self, warnings: list[str]) -> None:
        """All ranks call it. Rank 0 logs those of any rank, once each."""
        for warning in (warning for own in self._group.gather(warnings) for warning in own):
            if warning not in self._warned and self.is_main:
                log(f"warning: {warning}")
            self._warned.add(warning)

    def _step(self, samples: Samples, loop: Loop, timer: Timer) -> float:
        numbers = loop.numbers(self.steps)
        self._rows.compare(numbers, f"a sample of step {self.steps + 1}")
        with torch.enable_grad():
            outcome, tally = self._run(samples, loop.micro_batch.parts(numbers), self._codec)
        own = [outcome.loss, tally.share, self._part.gradient_norm() ** 2, outcome.error is not None,
               not self._warned.issuperset(tally.warnings()), timer.is_due(), self._signals.is_pending()]
        sums = self._group.gather_tensor(torch.tensor(own, dtype=torch.float64)).sum(0).tolist()
        loss, share, squares, failed, warns, due, stopping = sums
        if failed:
            self._group.raise_any(outcome.error)
        if warns or not share:
            self._warn(tally.warnings() + ["no target counts in a step, so its loss and gradient are 0"] * (not share))
        if not math.isfinite(loss + squares):
            raise NumericError(f"the loss or gradient of step {self.steps + 1} is NaN or infinity; lower the learning "
                               "rate, or check the data and hardware")
        self._part.step(self.steps, math.sqrt(squares), share or 1)
        self.steps += 1
        if stopping:
            self._stop()
        if due:
            start = time.monotonic()
            self.checkpoint()
            timer.postpone(time.monotonic() - start)
        return float(loss / (share or 1))

    def _stop(self) -> NoReturn:
        self.checkpoint()
        if self._checkpoints and self._checkpoints.step == self.steps and self.is_main:
            log(f"saved step {self.steps} in {self._checkpoints.directory}; run the same command to resume")
        self._signals.check()
        raise Stopped("another rank was stopped")

    def _stop_if_asked(self) -> None:
        if any(self._group.gather(self._signals.is_pending())):
            self._stop()

    def _train(self, samples: Samples, loop: Loop) -> Iterator[float]:
        total, seen, loss = loop.epochs * loop.epoch_steps, 0, math.nan
        timer, progress = Timer(self._checkpoint_every, _COST_RATIO), Progress(self._shows_progress and self.is_main)
        progress.restart(Position(self.steps, total, seen, loss))
        self._has_started = True
        self._check_open()
        assert self._cleanup
        self._cleanup.enter_context(self._signals)  # until the block ends, so that all ranks stop at the same call
        while self.steps < total:
            self._check_open()
            seen += len(loop.numbers(self.steps))
            loss = self._step(samples, loop, timer)
            if progress.is_due() or self.steps == total:
                progress.show(Position(self.steps, total, seen, loss))
            yield loss
        self._stop_if_asked()

    def checkpoint(self) -> None:
        """Writes one now, unless they are turned off."""
        self._check_loaded()
        if self._checkpoints and self.steps > self._checkpoints.step:
            changing = {name: tensor for name, tensor in self._model.tensors(self._layers).items() if changes(tensor)}
            self._checkpoints.save(self.steps, changing, self._part.state())

    # ---------- results ----------

    @torch.no_grad()
    def evaluate(self, dataset: Any) -> float:
        """The loss of the whole data set, in evaluation mode and without compression. NaN if no target counts.

        For an nn.Sequential, no sample may be larger than in training.
        """
        self._check_loaded()
        with self._group.together(), seeded(self._device):
            samples = Samples(dataset, self._collate, None)
            description = f"validation samples: {samples.count}, hash {samples.hash():08x}"
        self._group.check_same(description)
        Rows(self._group, dataset, None, self._device).compare(range(samples.count), "a validation sample")
        modes = {part: part.training for layer in self._model.layers for part in layer.modules()}
        try:
            for layer in self._model.layers:
                layer.eval()
            cut = Cut(self._micro_batch, self._model.has_batch_norm() and self._largest > 2)
            outcome, tally = self._run(samples, cut.parts(range(samples.count)), "f32")
        finally:
            for part, mode in modes.items():
                part.training = mode
        self._group.raise_any(outcome.error)
        self._stop_if_asked()
        loss, share = map(sum, zip(*self._group.gather([outcome.loss, tally.share]), strict=True))
        self._warn(tally.warnings() + ["no target counts in the validation set, so its loss is NaN"] * (not share))
        return loss / share if share else math.nan

    def state_dict(self) -> dict[str, Tensor]:
        """This rank's parameters and buffers, not copied."""
        self._check_loaded()
        self._taken_step = self.steps
        return self._model.tensors(self._layers)

    def check_save(self, directory: FilePath) -> None:
        """Raises InputError if `save` would refuse the directory, because it holds the base model."""
        self._check_open()
        self._group.decide(lambda: self._model.check_save(Path(directory)))

    def save(self, directory: FilePath) -> None:
        """Writes the adapter, or else the whole model, on rank 0. If that fails, writes a checkpoint."""
        self._check_loaded()
        if not self._has_started:
            raise InputError("no step has been taken: iterate over the result of train()")
        self._has_failed_to_save = True
        try:
            self.check_save(directory)
            self._model.save(Saver(self._group, self._model.tensors(self._layers)), Path(directory))
        except InputError:
            self.checkpoint()
            raise
        self._has_failed_to_save, self._saved_step = False, self.steps
