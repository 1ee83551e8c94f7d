# SPDX-License-Identifier: MIT
"""Chooses what a run fixes for all its devices: the engine, and whether the base has 4 bits.

The strongest device decides. Each device then chooses its own method from the footprint in the settings.
"""
import functools
import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import torch

from ... import _devices
from ..._devices import Device
from ..._host_memory import free_host_bytes
from ..._terminal import counted, size_text
from ...errors import InputError
from ...torch._lm._architecture import build, is_quantized
from ...torch._lm._files import ModelFiles
from ...torch._lm._footprint import Footprint, measure_footprint
from ...torch._lm._methods import Method, Planner
from ...torch._lm._quantized import require_4_bits, why_no_4_bits
from ...torch._lm._speed import TYPICAL_GPU_FLOPS, measure_flops, seconds_per_token
from ...torch._lm._targets import target_options
from ...torch.split import estimate
from .._settings import Settings, device_class, why_unusable
from ..train._progress import duration_text
from ..train._training import lora_of, planner_of, split_dtype, split_options
from ._streaming import ram_lines, require_disk_space, sharing_ram

_LINK_BYTES_PER_S = 1e8  # that a pipeline is assumed to have
_LOADED_VALUES_PER_S = 2.5e8  # which is 500 MB/s for files in 16 bits
_CLASSES = [Device(kind, "", 0, has_bfloat16) for kind in ("cpu", "gpu") for has_bfloat16 in (False, True)]


class Task(NamedTuple):
    config: Any  # of the model
    mean_len: float  # of the samples, in tokens
    longest: int
    devices: Sequence[Device]
    opening: int = 0  # the tokens that an average sample has in common with many others
    measuring_samples: float = 0  # training on so many takes as long as one validation
    local_devices: int = 1  # so many of the first are on this machine


class Choice(NamedTuple):
    settings: Settings
    reason: str
    step_s: float = math.nan  # for Split, with samples of the mean length
    fits: bool = True
    why_4_bits: str = ""  # unless the user has asked for them
    why_no_4_bits: str = ""  # what is wrong with bitsandbytes, if they would have been chosen


def _strongest(settings: Settings, devices: Sequence[Device]) -> Device:
    """Returns the GPU with the most memory, or else such a CPU. One that can hold the model comes first."""
    return max(devices, key=lambda device: (_method(settings, device) is not None, device.kind != "cpu", device.memory))


def _method(settings: Settings, device: Device) -> Method | None:
    return planner_of(settings, device).choose()


def _local_planners(settings: Settings, task: Task) -> list[Planner]:
    """Only this machine's RAM is known."""
    planners = [planner_of(settings, device) for device in task.devices[:task.local_devices]]
    return sharing_ram(planners, free_host_bytes())


def _planners(settings: Settings, task: Task) -> list[Planner]:
    remote = [planner_of(settings, device) for device in task.devices[task.local_devices:]]
    return [*_local_planners(settings, task), *remote]


def _with_least_memory(settings: Settings) -> Settings:
    least = {}
    for device in _CLASSES:
        planner = planner_of(settings, device)
        if settings.split:  # a rank may hold a single block
            sizes = planner.footprint
            block = sizes._replace(trainable=sizes.trainable // (sizes.blocks + 2), head=0, blocks=1, vocabulary=1)
            has_bfloat16 = split_dtype(settings, device) == torch.bfloat16
            planner = planner._replace(footprint=block, device=device._replace(has_bfloat16=has_bfloat16))
        least[device_class(device)] = planner.needed_bytes(planner.smallest())
    return settings._replace(least_memory=least)


def _usable(settings: Settings, task: Task) -> list[Device]:
    return [device for device in task.devices if not why_unusable(settings, device)]


def _trial_device(task: Task) -> torch.device:
    """Returns the device on which bitsandbytes must run. For a plan about other cards, that is the CPU."""
    current = _devices.current()
    return current if task.devices and task.devices[0].kind == current.type else torch.device("cpu")


def _may_take_4_bits(settings: Settings) -> bool:
    sizes = Footprint(**settings.footprint)
    return settings.precision == "auto" and sizes.quantizable + sizes.experts > sizes.unquantizable


def _elastic_choice(settings: Settings, task: Task) -> Choice:
    device = _strongest(settings, task.devices)
    planner = planner_of(settings, device)
    method = planner.choose()
    needed = planner.needed_bytes(method or planner.smallest())
    has = f"{device.name} has {size_text(device.memory)} free"
    if method:
        return Choice(settings, f"the whole model needs about {size_text(needed)}, and {has}")
    smaller = "a lower --context"
    if not settings.rank:
        smaller += ", or leave out --full"
    elif settings.rank > 1 and not settings.continues_adapter:
        smaller += f", or a lower --rank with --alpha {settings.alpha:g}"
    if device.kind != "cpu":
        smaller += "; with CUDA_VISIBLE_DEVICES= the CPU trains instead"
    return Choice(settings, f"{size_text(needed - device.memory)} of memory is missing: the model needs at least "
                            f"{size_text(needed)}, and {has}. Free some, or use {smaller}", fits=False)


def _needs_4_bits(settings: Settings, device: Device) -> bool:
    """A CPU streams 16 bits faster than it restores 4, as long as the kernel can cache the mapped files."""
    planner = planner_of(settings, device)
    method = planner.choose() or planner.smallest()
    if device.kind == "cpu":
        return method.streamed_bytes > 0 and planner.needed_bytes(method) + method.streamed_bytes > free_host_bytes()
    return method.streamed_bytes > 0


def _as_elastic(settings: Settings, task: Task) -> Choice:
    device, why_4_bits = _strongest(settings, task.devices), ""
    wants_4_bits = _may_take_4_bits(settings) and _needs_4_bits(settings, device)
    obstacle = why_no_4_bits(_trial_device(task)) if wants_4_bits else ""
    if wants_4_bits and not obstacle:
        settings = settings._replace(precision="nf4")
        why_4_bits = f"{device.name} would otherwise have to stream it; --frozen-bf16 keeps 16 bits"
    settings = _with_least_memory(settings)
    return _elastic_choice(settings, task)._replace(why_4_bits=why_4_bits, why_no_4_bits=obstacle)


def _split_in(precision: str, settings: Settings, task: Task) -> Choice:
    settings = _with_least_memory(settings._replace(split=True, precision=precision))
    devices, local = _usable(settings, task) or task.devices, task.devices[0]
    estimated = functools.partial(estimate, task.config, tokens=task.longest, batch=settings.batch, device=local.kind,
                                  memory=[device.memory for device in devices],
                                  compute_dtype=split_dtype(settings, local), **split_options(settings, task.config))
    found = estimated(micro_batch=settings.micro_batch_max or None)
    opening = settings.footprint["opening"]
    if found.fits and not settings.micro_batch_max and found.micro_batch * task.longest < 2 * opening:
        longer = estimated(micro_batch=2)  # leaves room in a row for more than its opening
        found = longer if longer.fits else found
    has = size_text(sum(device.memory for device in devices))
    reason = (f"the model needs about {size_text(sum(found.memory))} of their {has}" if found.fits else
              f"{size_text(found.missing)} of memory is missing. {found.advice}")
    own_share = 1 - opening / (found.micro_batch * task.longest + 1)  # of a row's tokens
    step_s = found.seconds * min(task.mean_len, (task.mean_len - opening) / own_share) / task.longest
    return Choice(settings._replace(micro_batch=found.micro_batch), reason, step_s, found.fits)


def _as_split(settings: Settings, task: Task) -> Choice:
    """Is for ranks that stream nothing. They measure their memory again when they start."""
    precision = settings.precision
    strongest = planner_of(settings, _strongest(settings, task.devices)).device
    if precision == "auto" and (strongest.kind != "cpu" or strongest.has_bfloat16):
        precision = "bfloat16"
    choice = _split_in(precision, settings, task)
    if choice.fits or not _may_take_4_bits(settings):
        return choice
    if obstacle := why_no_4_bits(_trial_device(task)):
        return choice._replace(why_no_4_bits=obstacle)
    return _split_in("nf4", settings, task)._replace(why_4_bits="the devices cannot hold it in 16")


def _step_seconds(settings: Settings, task: Task, planner: Planner, method: Method, flops: float) -> float:
    """Returns the time that one device needs for a whole step."""
    sizes = Footprint(**settings.footprint)
    own_len = max(1, task.mean_len - sizes.opening)
    pass_samples = max(1, min(settings.samples_max, (method.tokens - sizes.opening) / own_len))
    pass_tokens = sizes.opening + pass_samples * own_len
    passes = settings.batch / pass_samples
    return passes * pass_tokens * seconds_per_token(planner, method, flops, pass_tokens, passes)


def _is_pipeline_faster(settings: Settings, task: Task) -> bool:
    """Compares GPUs that all stream with a pipeline of the same GPUs, at typical speeds."""
    methods = [method for device in task.devices if device.kind != "cpu" and (method := _method(settings, device))]
    if len(methods) < 2 or not all(method.streamed_bytes for method in methods):
        return False
    share = settings._replace(batch=math.ceil(settings.batch / len(methods)))  # each copies its weights for so few
    planner = planner_of(settings, task.devices[0])
    streaming_rate = sum(share.batch / settings.batch / _step_seconds(share, task, planner, method, TYPICAL_GPU_FLOPS)
                         for method in methods)
    resident = methods[0]._replace(streamed_bytes=0, offloads_activations=False)
    resident_s = _step_seconds(settings, task, planner, resident, TYPICAL_GPU_FLOPS)
    tokens = settings.batch * (task.mean_len - settings.footprint["opening"])
    link_s = tokens * 2 * 4 * settings.footprint["width"] / _LINK_BYTES_PER_S  # a hidden state, and its gradient
    busy_share = settings.batch / (settings.batch + len(methods) - 1)
    return busy_share / (resident_s / len(methods) + link_s) > streaming_rate


def choose_anew(settings: Settings, task: Task) -> Choice:
    """`settings` are from `measured`."""
    elastic = _as_elastic(settings._replace(split=False), task)
    if settings.split:
        split = _as_split(settings, task)
        if not split.fits and elastic.fits and settings.rank:
            return split._replace(reason="they stream the frozen layers that do not fit", fits=True)
        return split
    if settings.mode == "local":
        excluded = "" if elastic.fits else ". Only without --mode local can machines divide the layers among them"
        return elastic._replace(reason=elastic.reason + excluded)
    if elastic.fits:
        if not _is_pipeline_faster(elastic.settings, task):
            return elastic
        # A CPU's memory must not make it fit, since its stage would slow the pipeline.
        task = task._replace(devices=[device._replace(memory=0) if device.kind == "cpu" else device
                                      for device in task.devices])
    elif settings.rank and len(task.devices) == 1:
        return elastic
    try:
        split = _as_split(settings, task)
    except InputError:  # only Split needs a stack of blocks
        return elastic
    return split if split.fits else elastic


def _resume(wanted: Settings, task: Task, earlier: Settings) -> Choice:
    has_4_bits = earlier.precision == "nf4"
    if wanted.precision != "auto" and has_4_bits != (wanted.precision == "nf4"):
        raise InputError(f"the unfinished run's base has {'4' if has_4_bits else 'more than 4'} bits, and changing "
                         "that changes what is learned; leave out the --frozen option to resume it, or change --out")
    precision = earlier.precision if has_4_bits or earlier.split else wanted.precision
    settings = _with_least_memory(earlier._replace(precision=precision, micro_batch_max=wanted.micro_batch_max,
                                                   footprint=wanted.footprint, process_bytes=wanted.process_bytes))
    kept = "a run keeps the engine that it began with"
    if settings.split and wanted.mode == "local":
        raise InputError("the unfinished run divides the layers among its machines, and --mode local needs the whole "
                         "model on each; leave out --mode to resume it, or change --out")
    if settings.split:
        return Choice(settings, kept)
    choice = _elastic_choice(settings._replace(mode=wanted.mode), task)
    return choice._replace(reason=f"{choice.reason}; {kept}") if wanted.split else choice


def _with_targets(wanted: Settings, config: Any) -> Settings:
    """Replaces the names of --targets by PEFT's options. A run stores those, so a new default cannot change it."""
    options = dict(wanted.lora_options)
    targets = options.pop("target_modules", ())
    return wanted._replace(lora_options=options | target_options(build(config), targets))


def measured(wanted: Settings, task: Task, earlier: Settings | None = None) -> Settings:
    """Checks the user's settings against the model, and adds its footprint."""
    if is_quantized(task.config):
        if wanted.precision not in ("auto", "nf4"):
            raise InputError("the model's files are in 4 bits; leave out --full and the --frozen option, or use the "
                             "16-bit model that it was made from")
        wanted = wanted._replace(precision="nf4")
    if (earlier or wanted).precision == "nf4":
        require_4_bits(_trial_device(task))
    if wanted.rank and not wanted.continues_adapter and not earlier:
        wanted = _with_targets(wanted, task.config)
    footprint = measure_footprint(task.config, lora_of(earlier or wanted, task.config), task.longest, task.opening)
    # This process has imported what a member will. A resumed run keeps the figure, so that its job stays the same.
    process_bytes = (earlier and earlier.process_bytes) or _devices.used_bytes(torch.device("cpu"))
    return wanted._replace(micro_batch=1, micro_batch_max=min(wanted.micro_batch, wanted.batch),
                           footprint=footprint._asdict(), process_bytes=process_bytes,
                           quantizes_experts=footprint.experts > 0,
                           shares_openings=footprint.opening > 0 and wanted.micro_batch != 1)


def choose(wanted: Settings, task: Task, earlier: Settings | None = None) -> Choice:
    """A `micro_batch` of 0 in `wanted` is chosen. `earlier` are the settings of the run that is being resumed."""
    settings = measured(wanted, task, earlier)
    return _resume(settings, task, earlier) if earlier else choose_anew(settings, task)


def check_disk(choice: Choice, task: Task, model: ModelFiles, out: Path) -> None:
    if choice.fits and not choice.settings.split:
        require_disk_space(_local_planners(choice.settings, task), model, out)


def _elastic_step_s(settings: Settings, task: Task) -> float:
    """Takes devices of this machine's kind to be as fast as its first. Others count for nothing."""
    local = task.devices[0]
    if not (local_method := _method(settings, local)):
        return math.nan
    flops = measure_flops(torch.device(local.kind), local_method.dtype)
    times = [_step_seconds(settings, task, planner, method, flops) for planner in _planners(settings, task)
             if planner.device.kind == local.kind and (method := planner.choose())]
    return 1 / sum(1 / seconds for seconds in times) if times else math.nan


def _run_seconds(settings: Settings, task: Task, step_s: float) -> float:
    """Returns the time for loading the model, all steps, and the validations of the base and of the result."""
    sizes = Footprint(**settings.footprint)
    values = sizes.trainable + sizes.layers + sizes.tables + sizes.head
    validation_steps = 2 * task.measuring_samples / settings.batch
    return values / _LOADED_VALUES_PER_S + (settings.steps + validation_steps) * step_s


def _device_line(settings: Settings, planner: Planner) -> str:
    device = planner.device
    if reason := why_unusable(settings, device):
        return f"{device.name} cannot help: {reason}"
    method = None if settings.split else planner.choose()
    how = method.text() if method else str(split_dtype(settings, device)).removeprefix("torch.")
    return f"{device.name}, {size_text(device.memory)} free: {how}"


def explain(choice: Choice, task: Task) -> str:
    settings = choice.settings
    obstacle = choice.why_no_4_bits
    obstacles = [f"4 bits would save memory and need bitsandbytes, but {obstacle}"] if obstacle else []
    if not choice.fits:
        return ". ".join([choice.reason, *obstacles])
    usable = _usable(settings, task)
    trained = f"LoRA of rank {settings.rank}" if settings.rank else "all weights"
    short_step = f" (the last has {rest})" if (rest := settings.samples % settings.batch) else ""
    parts = [f"{trained} ({settings.footprint['trainable']:,} values)",
             f"{counted(settings.steps, 'step')} of {counted(settings.batch, 'sample')}{short_step}",
             f"learning rate {settings.lr:.2g}"]
    if settings.mode != "auto":
        parts.append(f"mode {settings.mode}")
    if settings.micro_batch_max:
        parts.append(f"micro-batch {settings.micro_batch_max}")
    step_s = choice.step_s if settings.split else _elastic_step_s(settings, task)
    if math.isfinite(step_s):
        is_bound = not settings.split and len({device.kind for device in usable}) > 1
        duration = f"{'at most' if is_bound else 'about'} {duration_text(_run_seconds(settings, task, step_s))}"
        parts.append(f"{duration} at this machine's speed" if len(usable) > 1 else duration)
    engine = "Split" if settings.split else "Elastic" if len(usable) > 1 else "training"
    lines = [f"{engine} on {counted(len(usable), 'device')}: {choice.reason}",
             ", ".join(parts)]
    if (opening := settings.footprint["opening"]) >= task.mean_len / 10:
        lines.append(f"about {opening:,} of a sample's {task.mean_len:,.0f} tokens are a shared prefix")
    if settings.precision == "nf4":
        name = "as in its files" if is_quantized(task.config) else "nf4"
        because = f", because {choice.why_4_bits}" if choice.why_4_bits else ""
        lines.append(f"the base model has 4 bits ({name}){because}")
    if settings.footprint["mxfp4"]:
        lines.append("the experts keep the 4 bits of their files (MXFP4)")
    if settings.footprint["unadapted_experts"]:
        lines.append("the adapter leaves out the routed experts; for a new one, --targets all-linear,experts adds them")
    planners = _planners(settings, task)
    if not settings.split:
        lines += ram_lines(planners[:task.local_devices])
    return "\n  ".join([*lines, *obstacles, *(_device_line(settings, planner) for planner in planners)])
