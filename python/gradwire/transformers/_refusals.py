# SPDX-License-Identifier: MIT
"""What cannot train elastically, by name."""
from collections.abc import Iterator
from typing import Any

import transformers

from ..errors import InputError

_ONLINE = ("GRPOTrainer", "AsyncGRPOTrainer", "RLOOTrainer", "PPOTrainer", "OnlineDPOTrainer", "DistillationTrainer")
_ONLINE_ARGUMENTS = ("num_generations", "steps_per_generation")
_OWN_PARALLELISM = {"DEEPSPEED": "DeepSpeed", "FSDP": "FSDP", "MEGATRON_LM": "Megatron-LM", "XLA": "XLA"}
_WHOLE_MODEL = "every member holds the whole model and optimizer; turn it off, or see gradwire.torch.Split"


def _reasons(trainer: Any) -> Iterator[tuple[str, str]]:
    arguments, accelerator = trainer.args, trainer.accelerator
    is_online = any(kind.__name__ in _ONLINE for kind in type(trainer).__mro__)
    if is_online or any(hasattr(arguments, name) for name in _ONLINE_ARGUMENTS):
        yield type(trainer).__name__, ("an online method generates its samples across micro-batches, which different "
                                       "members compute; offline methods such as SFT and DPO work")
    if arguments.deepspeed or trainer.is_deepspeed_enabled:
        yield "DeepSpeed", _WHOLE_MODEL
    if arguments.fsdp or trainer.is_fsdp_enabled:
        yield "FSDP", _WHOLE_MODEL
    if name := _OWN_PARALLELISM.get(accelerator.distributed_type.name):
        yield name, _WHOLE_MODEL
    if trainer.get_tp_size() * trainer.get_cp_size() * trainer.get_sp_size() > 1:
        yield "tensor, context or sequence parallelism", _WHOLE_MODEL
    optimizer = str(getattr(arguments.optim, "value", arguments.optim))
    if "lomo" in optimizer or "layerwise" in optimizer:
        yield f"optim={optimizer}", "it steps during the backward pass, before the members have added their gradients"
    if arguments.auto_find_batch_size:
        yield "auto_find_batch_size", "all members need the same batch; set per_device_train_batch_size"
    if arguments.enable_jit_checkpoint:
        yield "enable_jit_checkpoint", "Elastic itself writes a checkpoint on SIGTERM; turn it off"


def check_trainer(trainer: Any) -> None:
    if not isinstance(trainer, transformers.Trainer):
        kind = type(trainer)
        packages = {base.__module__.partition(".")[0] for base in kind.__mro__}
        advice = "For your own loop, use gradwire.torch.Elastic"
        if packages & {"lightning", "pytorch_lightning"}:
            advice = ('Lightning trains only on fixed ranks, with DDPStrategy(process_group_backend="gradwire"). '
                      + advice)
        raise InputError(f"make_elastic was given a {kind.__module__}.{kind.__qualname__}; expected a "
                         f"transformers.Trainer. {advice}")
    for what, reason in _reasons(trainer):
        raise InputError(f"make_elastic does not support {what}: {reason}")
