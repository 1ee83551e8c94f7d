# SPDX-License-Identifier: MIT
"""Loads a model for generation, with the storage and streaming that training uses."""
import contextlib
import importlib.util
from collections.abc import Iterator
from typing import Any, NamedTuple

import torch

from ... import _devices
from ..._cache import cache_directory
from ..._terminal import log
from ...errors import Error, InputError
from ...torch._lm._adapter import default_lora, load_adapter
from ...torch._lm._architecture import build, files_dtype, is_quantized
from ...torch._lm._attention import register_attention
from ...torch._lm._files import ModelFiles, context_max
from ...torch._lm._footprint import Footprint, measure_footprint
from ...torch._lm._methods import Planner
from ...torch._lm._opening import open_model
from ...torch._lm._targets import target_options
from ...torch._lm._whole import WholeModel
from .._settings import Settings
from ..plan._choice import Task, choose_anew
from ..plan._earlier_adapter import EarlierAdapter
from ..result._origin import Origin, read_origin
from ..train._training import planner_of

_PLANNED_TOKENS = 1024  # of a conversation. If a longer one does not fit, the model takes a cheaper method


class Workload(NamedTuple):
    longest: int  # sample, in tokens; 0 if that is not known
    pass_samples: int  # the most in a pass that computes a loss


_CHAT = Workload(longest=0, pass_samples=1)


def _footprint(config: Any, lora: Any, longest: int) -> Footprint:
    """Generation keeps keys and values, but no gradients or activations, so it has no blocks to recompute."""
    tokens = max(longest, min(_PLANNED_TOKENS, context_max(config) or _PLANNED_TOKENS))
    if lora is None:  # The weights would be counted as trainable.
        base = build(config)
        lora = default_lora(1, base, **target_options(base))
    sizes = measure_footprint(config, lora, tokens)
    cached_values = tokens * sizes.width * sizes.blocks  # keys and values, with two heads in a group
    return sizes._replace(fixed=sizes.fixed + sizes.trainable + cached_values, trainable=0, blocks=0, kept_16=0,
                          kept_32=0, restored_whole_sum=0)


def plan_generation(config: Any, lora: Any, device: _devices.Device, *, prefers_4_bits: bool,
                    workload: Workload = _CHAT, quantizes_experts: bool = True) -> Planner:
    """Otherwise the model gets 4 bits by the same rule as in training."""
    has_4_bits = is_quantized(config) or (prefers_4_bits and importlib.util.find_spec("bitsandbytes"))
    sizes = _footprint(config, lora, workload.longest)
    # Every CPU computes in float32, so that scores and answers do not depend on its kind.
    settings = Settings(samples=1, batch=1, micro_batch=1, lr=0.0, rank=1, precision="nf4" if has_4_bits else "auto",
                        footprint=sizes._asdict(), process_bytes=_devices.used_bytes(torch.device("cpu")),
                        quantizes_experts=quantizes_experts, has_cpu_bfloat16=False)
    choice = choose_anew(settings, Task(config, sizes.tokens, sizes.tokens, [device]))
    return planner_of(choice.settings, device)._replace(micro_batch=workload.pass_samples)


def _without_rounding(planner: Planner, dtype: torch.dtype | None) -> Planner:
    """Rounding trained weights to bfloat16, as a GPU would, can undo much of their training. `dtype` is the files'."""
    if planner.is_cpu or planner.precision != "auto" or dtype == torch.bfloat16:
        return planner
    exact = planner._replace(precision="float32")
    if dtype == torch.float32 and (method := exact.choose()) and not method.streamed_bytes:
        return exact
    return planner._replace(device=planner.device._replace(has_bfloat16=False))


def load_for_generation(files: ModelFiles, adapter: EarlierAdapter | None, *, prefers_4_bits: bool,
                        workload: Workload = _CHAT, origin: Origin | None = None) -> WholeModel:
    """`origin` is the record of the result, by default the one beside the adapter."""
    if prefers_4_bits and not importlib.util.find_spec("bitsandbytes"):
        raise InputError("the base had 4 bits in training, and answers differ without them; run `pip install "
                         "bitsandbytes`, or use the model that `gradwire merge --like-base` makes")
    config, device = files.read_config(), _devices.current()
    _devices.limit_memory(device)
    register_attention()
    lora = default_lora(adapter.rank, **adapter.options) if adapter else None
    model = open_model(config, files.find_all(), lora, device, is_frozen=True)
    if adapter:
        load_adapter(model.module, adapter.weights())
    model.scratch = cache_directory()  # the directory of temporary files may be in memory
    model.scratch.mkdir(mode=0o700, parents=True, exist_ok=True)

    origin = origin or (read_origin(adapter.weights().parent) if adapter else Origin())
    had_16_bit_experts = prefers_4_bits and origin.has_4_bits and not origin.has_4_bit_experts
    planner = plan_generation(config, lora, _devices.describe(device), prefers_4_bits=prefers_4_bits, workload=workload,
                              quantizes_experts=not had_16_bit_experts)
    if not adapter and read_origin(files.find_config().parent).base:
        planner = _without_rounding(planner, files_dtype(config))
    method = planner.choose() or planner.smallest()
    storage = ", with weights in 4 bits" if planner.precision == "nf4" else ""
    log(f"running on {planner.device.name} in {method.text()}{storage}")
    if storage and not (prefers_4_bits or is_quantized(config)):
        log("warning: the model takes 4 bits only to fit into memory, so its answers can differ from the trained ones")
    whole = WholeModel(model, method, planner)
    model.module.eval()
    return whole


@contextlib.contextmanager
def explaining_memory(remedy: str) -> Iterator[None]:
    try:
        yield
    except (RuntimeError, MemoryError) as error:
        if not _devices.is_out_of_memory(error):
            raise
        raise Error("the device is out of memory, and has no cheaper way to compute; free some memory, raise --memory "
                    f"or {remedy}") from None
