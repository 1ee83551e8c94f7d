# SPDX-License-Identifier: MIT
"""One member of `gradwire finetune`: python -m gradwire.finetune._member JOB_DIRECTORY.

Everything in that directory may come from a different machine.
"""
import functools
import json
import math
import os
import sys
from pathlib import Path

import torch
from transformers.utils import logging

from .._terminal import log
from ..errors import Error, InputError
from ..torch._lm._files import find_files, read_config, read_object, vocabulary
from ._ending import end_tokens
from ._progress import Bar
from ._report import measure, measure_split, write_report
from ._settings import Settings, checked
from ._tokens import TRAINING, VALIDATION, TokenSamples
from ._training import load_model, open_split, save, train_split, train_whole


class _Member:
    def __init__(self, directory: Path) -> None:
        self.settings: Settings = checked(read_object(directory / "settings.json"))
        self._model = str(directory / "files/model")
        self._state, self._result = directory / "state", directory / "result"
        if not os.path.isdir(self._model):
            raise InputError("the run has no model")
        self._config = read_config(self._model)
        size, self._ends = vocabulary(self._config), end_tokens(Path(self._model), self._config)
        find_files(self._model)  # refuses an index that names other files
        self._training, self._validation = (TokenSamples(directory / "files/data", part, size)
                                            for part in (TRAINING, VALIDATION))
        self._device = torch.accelerator.current_accelerator(check_available=True) or torch.device("cpu")
        self._progress = Bar(os.environ.get("GRADWIRE_LOCAL_MEMBER", "0") == "0")

    def _dtype(self) -> torch.dtype:
        if self.settings.precision != "auto":
            return torch.bfloat16 if self.settings.precision == "bfloat16" else torch.float32
        is_fast = self._device.type == "xpu" or (
            self._device.type == "cuda" and torch.cuda.is_bf16_supported(including_emulation=False))
        return torch.bfloat16 if is_fast else torch.float32

    def train_whole(self) -> None:
        settings = self.settings
        # The config could name kernels that transformers would fetch from the hub.
        model = load_model(self._model, settings.rank, self._device, dtype=self._dtype(), use_safetensors=True,
                           attn_implementation=None, experts_implementation=None)
        measured = functools.partial(measure, model, self._validation, settings.micro_batch, self._ends)
        # Without its adapter the model is the base again, so that can wait until it is known who saves.
        before = None if settings.rank else measured()
        with self._progress.open():
            has_saved = train_whole(model, self._training, settings, self._state, self._progress,
                                    lambda: save(model, settings, self._result / settings.result))
        if not has_saved:
            return
        log("evaluating")
        if before is None:
            with model.disable_adapter():
                before = measured()
        write_report(self._result, before, measured())

    def train_split(self) -> None:
        before = self._state / "before.json"
        with open_split(self._model, self.settings, self._device, self._state) as run:

            def measure_before() -> None:
                measured = measure_split(run, self._config, self._validation, self._ends)
                # A rank that joins later gets NaN.
                if math.isfinite(measured["loss"]) and os.environ.get("GRADWIRE_LOCAL_MEMBER", "0") == "0":
                    before.parent.mkdir(exist_ok=True)
                    before.write_text(json.dumps(measured))

            with self._progress.open():
                train_split(run, self._training, self.settings, self._progress, measure_before)
            after = measure_split(run, self._config, self._validation, self._ends)
            earlier = read_object(before) if before.exists() else None
            run.save(self._result / self.settings.result)
            if run.is_main:
                write_report(self._result, earlier, after)
        if (self._result / self.settings.result).exists():  # this rank may have replaced the main one since `save`
            write_report(self._result, earlier, after)


def main(directory: Path) -> int:
    logging.disable_progress_bar()
    try:
        member = _Member(directory.absolute())
        (member.train_split if member.settings.split else member.train_whole)()
    except torch.OutOfMemoryError:
        log("error: this machine's device is out of memory; free some, or start again on the host with a different "
            "--out and a lower --micro-batch or --context")
        return 1
    except (Error, OSError) as error:
        log(f"error: {error}")
        return 2 if isinstance(error, InputError) else 1
    except KeyboardInterrupt:
        return 4
    return 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
