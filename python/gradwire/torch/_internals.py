# SPDX-License-Identifier: MIT
"""The supported versions of PyTorch, transformers and peft, and every use of their private names.

A private name may vanish in any release, and every `import torch` imports this module. So nothing here may fail on
import: each function either does without a missing name, or refuses the one feature that needs it.
"""
import contextlib
import functools
import importlib
import importlib.metadata
import pkgutil
import re
import sys
import types
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, Literal, TypeVar

import torch
from torch import Tensor, nn
from torch import distributed as dist
from torch.optim.lr_scheduler import ChainedScheduler, SequentialLR

from .._installation import install_command
from ..errors import InputError

# Before PyTorch 2.10, `torch.load` can execute code in spite of `weights_only` (CVE-2026-24747).
# Split cannot run the GPT-2 of an older transformers, and an older peft cannot be imported with transformers 5.
_OLDEST = {"torch": "2.10", "transformers": "5.3", "peft": "0.18"}
_OLDEST_TORCH_OF_BACKEND = "2.7"  # it never calls torch.load
_OLDEST_TORCH_OF_DEVICES = "2.8"
_NEWEST_TESTED_TORCH = "2.16"
_BACKEND = "the gradwire backend"

_Class = TypeVar("_Class", bound=type)

COMPILED_CHILD = "_orig_mod"  # what a torch.compile wrapper adds to the keys of a state dict
MILESTONES = ("milestones", "_milestones")  # the attribute of MultiStepLR, and that of SequentialLR


# Versions

def _installed(package: str) -> str | None:
    """Prefers not to import the package, because one that is too old may fail there."""
    if package not in sys.modules:
        with contextlib.suppress(importlib.metadata.PackageNotFoundError):
            return importlib.metadata.version(package)
    try:
        return str(importlib.import_module(package).__version__)
    except ModuleNotFoundError as error:
        if error.name != package:
            raise
        return None


def _is_older(version: str, oldest: str) -> bool:
    """A pre-release such as 2.10.0a0 is older than 2.10, and may lack its fixes."""
    parts = re.match(r"(\d+)\.(\d+)(?:\.(\d+))?(a|b|rc|\.dev)?", version)
    if not parts:
        return True
    major, minor, patch, early = parts.groups()
    return (int(major), int(minor), int(patch or 0), not early) < (*map(int, oldest.split(".")), 0, True)


def _require(feature: str, package: str, oldest: str) -> None:
    version = _installed(package)
    if version is None or _is_older(version, oldest):
        raise InputError(f"{feature} needs {package} {oldest} or later, but {version or 'none'} is installed; "
                         f"run: {install_command(f'{package}>={oldest}')}")


def require_torch(feature: str) -> None:
    """Call it when Elastic or Split is first used, and before anything is given to `torch.load`."""
    _require(feature, "torch", _OLDEST["torch"])


def require_transformers(feature: str, *, peft: bool = False) -> None:
    """Call it before importing transformers, or peft as well."""
    for package in ("transformers", "peft") if peft else ("transformers",):
        _require(feature, package, _OLDEST[package])


# Looking names up

def _missing(feature: str, name: str) -> InputError:
    oldest = _OLDEST_TORCH_OF_BACKEND if feature in (_BACKEND, "DiLoCo") else _OLDEST["torch"]
    return InputError(f"{feature} needs {name}, which torch {torch.__version__} lacks; the supported versions are "
                      f"{oldest} to {_NEWEST_TESTED_TORCH}")


@functools.cache
def _find(path: str) -> Any:
    """The object at "module:attribute", or None."""
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        return None


def _need(feature: str, path: str) -> Any:
    if (found := _find(path)) is None:
        raise _missing(feature, path.replace(":", "."))
    return found


def _attribute(feature: str, owner: object, name: str) -> Any:
    try:
        return getattr(owner, name)
    except AttributeError:
        raise _missing(feature, f"{type(owner).__name__}.{name}") from None


# Tensors

def copy_all(targets: Sequence[Tensor], sources: Sequence[Tensor]) -> None:
    """`target.copy_(source)` for each pair, with few kernels."""
    if not (copy := getattr(torch, "_foreach_copy_", None)):
        for target, source in zip(targets, sources, strict=True):
            target.copy_(source)
        return
    # Some CUDA builds give wrong values if the targets of one call differ in type (pytorch#173531).
    if len({target.dtype for target in targets}) == 1:
        copy(targets, sources)
        return
    by_type: dict[torch.dtype, list[tuple[Tensor, Tensor]]] = defaultdict(list)
    for target, source in zip(targets, sources, strict=True):
        by_type[target.dtype].append((target, source))
    for pairs in by_type.values():
        copy(*zip(*pairs, strict=True))


def multiply_all(tensors: Sequence[Tensor], factor: float) -> None:
    """`tensor.mul_(factor)` for each, with few kernels."""
    if tensors and (multiply := getattr(torch, "_foreach_mul_", None)):
        multiply(tensors, factor)
    else:
        for tensor in tensors:
            tensor.mul_(factor)


def lerp_all(tensors: Sequence[Tensor], ends: Sequence[Tensor], weight: float) -> None:
    """`tensor.lerp_(end, weight)` for each pair, with few kernels."""
    if tensors and (lerp := getattr(torch, "_foreach_lerp_", None)):
        lerp(tensors, ends, weight)
    else:
        for tensor, end in zip(tensors, ends, strict=True):
            tensor.lerp_(end, weight)


@functools.cache
def onednn_linear() -> Any:
    """A function that computes `x @ weight.T` with oneDNN and without autograd, or None. It is only for x86."""
    is_x86 = torch.backends.cpu.get_cpu_capability() in ("AVX2", "AVX512")
    operator = _find("torch:ops.mkldnn._linear_pointwise.default") if is_x86 else None
    # For a batch it returns a view, which a model may not change in place if an autograd function has returned it.
    return operator and (lambda x, weight: operator(x, weight, None, "none", [], "").detach())


def is_unshared(tensor: Tensor) -> bool:
    """Whether no other tensor or array has its memory. False if PyTorch cannot tell.

    It cannot on a device, where the memory may belong to a CUDA graph, whose next run overwrites or frees it.
    To rule out other references to the same tensor too, pass its `detach()`, and drop your own first.
    """
    count_users = _find("torch._C:_storage_Use_Count")
    if not count_users or type(tensor) is not Tensor or tensor.layout != torch.strided or not tensor.is_cpu:
        return False
    storage = tensor.untyped_storage()
    handle = getattr(storage, "_cdata", None)
    # The two users are `tensor` and `storage`. Memory that is borrowed, as from NumPy, cannot be resized.
    return handle is not None and count_users(handle) == 2 and storage.resizable()


def coordinates_of(tensor: Tensor) -> tuple[Tensor, Tensor]:
    """The indices and values of a sparse tensor that need not be coalesced."""
    return tensor._indices(), tensor._values()


def version_of(tensor: Tensor) -> int:
    """Grows with each in-place operation on the tensor or its views. Those through `.data` are not counted."""
    return int(_attribute("noticing changed weights", tensor, "_version"))


def has_gradient_hooks(tensor: Tensor) -> bool:
    return any(getattr(tensor, name, None) for name in ("_backward_hooks", "_post_accumulate_grad_hooks"))


def saved_by(node: Any, name: str) -> Any:
    """An argument that a node of an autograd graph keeps for the backward pass, or None."""
    return getattr(node, f"_saved_{name}", None)


def shape_made_by(node: Any, number: int) -> tuple[int, ...]:
    """The shape of one result of a node's forward function. A nested tensor has none, and counts as (-1,)."""
    metadata = _attribute("finding a loss's divisor", node, "_input_metadata")[number]
    return (-1,) if metadata.is_nested_tensor else tuple(metadata.shape)


def epsilon_of(node: Any) -> float:
    """That of the coarsest result of its forward function. A device may compute in TF32, which is like float16."""
    results = [each for each in _attribute("testing a loss", node, "_input_metadata") if each.shape]
    types = {each.dtype for each in results} | {torch.float16 for each in results if each.device.type != "cpu"}
    return max((torch.finfo(each).eps for each in types if each.is_floating_point), default=0)


def compiled_backward(node_type: type) -> Any:
    """The FX graph of the backward pass, if torch.compile has made that type of autograd node, or else None."""
    lazy = getattr(getattr(node_type, "_forward_cls", None), "_lazy_backward_info", None)
    load_from_cache = getattr(lazy, "bw_module_fn", None)
    return getattr(load_from_cache() if load_from_cache else getattr(lazy, "bw_module", None), "graph", None)


def saved_for_compiled_backward(node: Any) -> list[Any]:
    """The values of that graph's first inputs."""
    return [*getattr(node, "symints", ()), *node.saved_tensors, *getattr(node, "_tensors_no_vc_check", ())]


def has_step_hooks(optimizer: object) -> bool:
    return any(getattr(optimizer, name, None) for name in ("_optimizer_step_pre_hooks", "_optimizer_step_post_hooks"))


def tensors_in(value: Any) -> list[Tensor]:
    """Those inside nested tuples, lists, dicts and the outputs of transformers."""
    if isinstance(value, Tensor):
        return [value]
    return [leaf for leaf in _need("Split", "torch.utils._pytree:tree_leaves")(value) if isinstance(leaf, Tensor)]


def map_tensors(function: Callable[[Tensor], Any], value: Any) -> Any:
    """The same nesting, with `function` applied to each tensor."""
    if isinstance(value, Tensor):
        return function(value)
    return _need("Split", "torch.utils._pytree:tree_map_only")(Tensor, function, value)


FAKE_TENSOR_LOGGER = "torch._subclasses.fake_tensor"


def fake_tensors() -> contextlib.AbstractContextManager[Any]:
    """Within it, new tensors have shapes but take no memory. Real ones may be mixed in."""
    return _need("Split", "torch._subclasses.fake_tensor:FakeTensorMode")(allow_non_fake_inputs=True)


def observe_operations(observer: Callable[[Any, Any], None]) -> contextlib.AbstractContextManager[Any]:
    """Within it, `observer(arguments, result)` follows every operation, also those of a backward pass."""

    def dispatch(_mode: Any, operation: Any, _types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = operation(*args, **kwargs or {})
        observer((args, kwargs), result)
        return result

    base = _need("Split", "torch.utils._python_dispatch:TorchDispatchMode")
    return type("Observer", (base,), {"__torch_dispatch__": dispatch})()


# Modules, optimizers and schedulers

def uncompiled(module: nn.Module) -> nn.Module:
    """The module inside a torch.compile wrapper, or the module itself."""
    # Not getattr: wrappers such as peft's pass it on to a model inside them.
    while (inner := dict(module.named_children()).get(COMPILED_CHILD)) is not None:
        module = inner
    if type(module).__module__.startswith("torch._dynamo."):
        raise _missing("a model from torch.compile", f"{type(module).__name__}.{COMPILED_CHILD}")
    return module


def is_persistent(module: nn.Module, buffer_name: str) -> bool:
    """Whether one of the module's own buffers belongs to its state dict."""
    return buffer_name not in _attribute("a model with buffers", module, "_non_persistent_buffers_set")


def optimizer_hooks(optimizer: torch.optim.Optimizer,
                    kind: Literal["state_dict_pre", "state_dict_post", "load_state_dict_pre", "load_state_dict_post"],
                    ) -> list[Callable[..., Any]]:
    """Those given to `optimizer.register_KIND_hook`."""
    return list(_attribute("DiLoCo", optimizer, f"_optimizer_{kind}_hooks").values())


def scheduler_parts(scheduler: object) -> list[Any]:
    """The inner schedulers of a SequentialLR or ChainedScheduler; empty for others."""
    if isinstance(scheduler, SequentialLR | ChainedScheduler):
        return list(_attribute("a combined scheduler", scheduler, "_schedulers"))
    return list(getattr(scheduler, "_schedulers", []))


def scheduler_milestones(scheduler: SequentialLR) -> list[int]:
    return list(getattr(scheduler, "_milestones", []))


# The models of transformers

def is_loaded_by_transformers(parameter: Tensor) -> bool:
    """Whether `from_pretrained` has read it from a file. A copy loses the mark, and a tied matrix may gain it."""
    return bool(getattr(parameter, "_is_hf_initialized", False))


def delta_rule_place(mixer: nn.Module) -> tuple[object, str] | None:
    """Returns the object and the attribute in which a mixer looks up its chunked gated delta rule."""
    places = (mixer, "chunk_gated_delta_rule"), (sys.modules[type(mixer).__module__], "torch_chunk_gated_delta_rule")
    return next((place for place in places if hasattr(*place)), None)


def eager_attention_place(module: nn.Module) -> tuple[object, str] | None:
    """Returns the same for the function of an attention module that does not use SDPA."""
    is_eager = getattr(getattr(module, "config", None), "_attn_implementation", None) == "eager"
    place = sys.modules.get(type(module).__module__), "eager_attention_forward"
    return place if is_eager and hasattr(module, "is_causal") and hasattr(*place) else None


def rotary_place(module: nn.Module) -> tuple[object, str] | None:
    """Returns the same for the function with which an attention module rotates its queries and keys."""
    place = sys.modules.get(type(module).__module__), "apply_rotary_pos_emb"
    return place if hasattr(module, "is_causal") and hasattr(*place) else None


def kernel_layers(model: nn.Module) -> dict[nn.Module, nn.Module]:
    """Returns what hub kernels can replace. A module maps to itself, and a function to the module that calls it."""
    return {layer: module for module in model.modules()
            for layer in (module, *vars(module).get("_kernel_funcs", {}).values())
            if hasattr(type(layer), "kernel_layer_name")}


def gemma3_needs_token_types() -> bool:
    """Older versions refuse to train without them, in this function."""
    return _find("transformers.models.gemma3.modeling_gemma3:create_causal_mask_mapping") is not None


def _conversion(name: str) -> Any:
    if (found := _find(f"transformers.integrations.{name}")) is None:
        raise InputError(f"this model needs {name}, which transformers {_installed('transformers')} lacks; use the "
                         "16-bit model")
    return found


def dequantize_fp8(values: Tensor, scales: Tensor) -> Tensor:
    """Older versions take the block's size from the quantizer, and have a different key for the values."""
    block = [values.shape[axis] // scales.shape[axis] for axis in (-2, -1)]
    quantizer = types.SimpleNamespace(quantization_config=types.SimpleNamespace(weight_block_size=block))
    tensors = {"weight": [values], "weight$": [values], "weight_scale_inv": [scales]}
    return _conversion("finegrained_fp8:Fp8Dequantize")(quantizer).convert(tensors, full_layer_name="weight")["weight"]


def dequantize_mxfp4(codes: Tensor, scales: Tensor) -> Tensor:
    """Returns one expert's matrix of (inputs, outputs)."""
    return _conversion("mxfp4:convert_moe_packed_tensors")(codes[None], scales[None])[0]


def mxfp4_values() -> list[float]:
    return list(_conversion("mxfp4:FP4_VALUES"))


def takes_chosen_experts(module: nn.Module) -> bool:
    """Recognizes transformers' common interface, whose second argument lists the only experts that it reads."""
    return hasattr(module, "_apply_gate") and hasattr(module, "is_transposed")


# The backend

def never_compiled(cls: _Class) -> _Class:
    """Keeps torch.compile out of a class that C++ code such as DDP's calls from within compiled functions."""
    frames = _find("torch._C._dynamo:eval_frame")
    for name, method in list(vars(cls).items()):
        if not isinstance(method, types.FunctionType):
            continue
        try:
            skip = frames._FrameAction.SKIP
            frames.set_code_exec_strategy(method.__code__, frames._FrameExecStrategy(skip, skip))  # with its callees
            vars(method)["_torchdynamo_disable"] = True  # nor is it inlined into a caller
        except AttributeError:
            # The public way imports the compiler, and slows every call down.
            setattr(cls, name, torch.compiler.disable(method))
    return cls


class _TimeoutSetter:
    """What `_set_pg_timeout` of PyTorch 2.13 takes for a Gloo backend. It ignores all other kinds."""

    __class__ = property(lambda _: dist.ProcessGroupGloo)

    def __init__(self, group: Any) -> None:
        self._set_default_timeout = group.set_timeout


def with_private_group_methods(cls: _Class) -> _Class:
    """Gives a ProcessGroup the private names by which PyTorch calls its public methods."""

    def get_backend(group: Any, device: torch.device) -> Any:
        backend, caller = group.get_backend(device), sys._getframe().f_back
        return _TimeoutSetter(group) if caller and caller.f_code.co_name == "_set_pg_timeout" else backend

    own = vars(cls)
    for name, method in (("_device_types", property(own["device_types"])), ("_get_backend", get_backend),
                         ("_allgather_base", own["all_gather_single"]),
                         ("_reduce_scatter_base", own["reduce_scatter_single"])):
        setattr(cls, name, method)
    return cls


def with_private_work_methods(cls: _Class) -> _Class:
    """Likewise for a Work."""
    cls._source_rank = vars(cls)["source_rank"]  # type: ignore[attr-defined]
    return cls


class _Plugins(dict[str, Any]):
    hidden = ""

    def keys(self) -> Any:
        return {name: plugin for name, plugin in self.items() if name != self.hidden}.keys()


def hide_plugin(name: str) -> None:
    """Up to 2.13, PyTorch leaves a "cpu:gloo" group without a default backend if it sees any plugin."""
    plugins = getattr(dist.Backend, "_plugins", None)
    if plugins is not None and "GLOO" not in plugins:  # from 2.14, Gloo is a plugin too
        dist.Backend._plugins = replacement = _Plugins(plugins)
        replacement.hidden = name


def backend_base() -> type:
    """The base class of a backend that is not a group. Its public name came after 2.14."""
    return getattr(dist, "BackendBase", None) or _need(_BACKEND, "torch._C._distributed_c10d:Backend")


def set_backend(group: Any, backend: object, devices: Sequence[torch.device]) -> None:
    """Does for a group written in Python what PyTorch does only for its own."""
    kind = dist.ProcessGroup.BackendType.CUSTOM
    for device in devices:
        _attribute(_BACKEND, group, "_register_backend")(device, kind, backend)
    _attribute(_BACKEND, group, "_set_default_backend")(kind)
    group.registered_backend = backend  # C++ alone may not keep the Python half of the object alive


def no_error() -> Any:
    """What a healthy backend's `get_error` returns."""
    return _need(_BACKEND, "torch._C._distributed_c10d:ErrorType.SUCCESS")


def check_backend() -> None:
    """Refuses before a group connects, rather than in its first collective."""
    _require(_BACKEND, "torch", _OLDEST_TORCH_OF_BACKEND)
    in_backward()


@functools.cache
def check_devices() -> None:
    _require(f"{_BACKEND} with an accelerator's tensors", "torch", _OLDEST_TORCH_OF_DEVICES)


def in_backward() -> bool:
    return bool(_need(_BACKEND, "torch._C:_current_graph_task_id")() != -1)


def at_end_of_backward(callback: Callable[[], None]) -> None:
    """Call it within a backward pass. Callbacks run in the order of these calls."""
    _need(_BACKEND, "torch.autograd:Variable._execution_engine").queue_callback(callback)


def backward_pass_id() -> int:
    """Within a backward pass, returns a number that no other pass has."""
    return int(_need("Elastic", "torch._C:_current_graph_task_id")())


def is_profiling() -> bool:
    """False if PyTorch cannot tell: the collectives then work, but the profiler does not show them."""
    enabled = _find("torch.autograd:_profiler_enabled")
    return bool(enabled and enabled())


def profile_until(name: str, future: "torch.futures.Future[None]") -> None:
    """Opens an event of PyTorch's profiler, which ends with the future."""
    with torch.profiler.record_function(name) as event:
        _attribute("profiling the gradwire backend", event, "_call_end_callbacks_on_future")(future)
