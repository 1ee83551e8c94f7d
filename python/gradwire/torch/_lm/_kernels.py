# SPDX-License-Identifier: MIT
"""The GPU kernels that transformers takes from the hub by default, as for norms, rotary positions and Mamba.

transformers' own list names them, and never a model's config. Each is first compared with PyTorch's operations on a
mock-up, so one that cannot be fetched, does not compile or is wrong costs only its speed.
"""
import contextlib
import copy
import logging
import os
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor

from .._common._console import log
from .._common._randomness import Generators
from ._arithmetic import Arithmetic
from ._mock_up import MockUp, ordinary_tokens

_PLATFORMS = {"cuda": "rocm" if torch.version.hip else "cuda", "xpu": "xpu"}  # by the type of the device
_HUB_TIMEOUT_S = 3
_TOKENS = 32
_TOLERANCE = 0.05  # of a tensor's norm, which allows for bfloat16


@contextlib.contextmanager
def _hub_access() -> Iterator[None]:
    """A member runs offline. Its command sets this variable unless the user wants to be offline too."""
    from huggingface_hub import constants, get_session

    was_offline = constants.HF_HUB_OFFLINE
    try:
        if os.environ.get("GRADWIRE_FETCH_KERNELS") == "1":
            constants.HF_HUB_OFFLINE = False
            try:
                get_session().head(constants.ENDPOINT, timeout=_HUB_TIMEOUT_S)
            except Exception:  # noqa: BLE001  (the errors depend on the hub's HTTP library)
                constants.HF_HUB_OFFLINE = True  # the cache may still have them
        yield
    finally:
        constants.HF_HUB_OFFLINE = was_offline


def _results(mock_up: MockUp, device: torch.device, dtype: torch.dtype) -> list[Tensor]:
    """Returns the outputs of the model's parts, and the gradient of the embedded tokens."""
    embedded: list[Tensor] = []
    embedding = mock_up.model.get_input_embeddings()
    hook = embedding.register_forward_hook(lambda _module, _tokens, output: embedded.append(output.requires_grad_()))
    generators = Generators([device])
    with hook, torch.enable_grad(), contextlib.ExitStack() as cleanup:
        generators.seed(0)  # for dropout
        cleanup.callback(generators.restore)
        with Arithmetic(dtype).autocast(device):
            *outputs, _logits = mock_up.run(ordinary_tokens(mock_up.model.config, _TOKENS)[None].to(device))
        gradient, = torch.autograd.grad(outputs[-1].float().square().sum(), embedded[0])
    return [tensor.detach().float() for tensor in (*outputs, gradient)]


def _reason(error: BaseException) -> str:
    return " ".join(str(error).split())[:200] or type(error).__name__


def _mock_up_of(config: Any, device: torch.device) -> MockUp:
    """Mamba takes further kernels in training. Without them, it pads to whole chunks, which can take gigabytes."""
    config = copy.deepcopy(config)
    fields = vars(config.get_text_config())
    fields.update({name: _TOKENS for name in ("chunk_size", "mamba_chunk_size") if name in fields})
    mock_up = MockUp(config, device)
    mock_up.model.train()
    return mock_up


class Kernels:
    def __init__(self, base: Any, config: Any, device: torch.device, dtype: torch.dtype) -> None:
        """Fetches and checks them. Only versions of transformers that use kernels by default can reset them."""
        self._base, self._platform = base, _PLATFORMS.get(device.type)
        self._usable: dict[str, Any] = {}  # by the name of the layer
        if not self._platform or not hasattr(base, "reset_kernels"):
            return
        try:
            self._find_usable(_mock_up_of(config, device), device, dtype)
        except Exception as error:  # noqa: BLE001
            self._usable = {}
            log(f"computing without transformers' optional kernels: {_reason(error)}")

    def _kernelize(self, model: Any, mapping: dict[str, Any]) -> None:
        """The model's own methods take the platform from its first weight, and fetch more kernels for evaluation."""
        from kernels import KernelizeFallback, Mode, kernelize, use_kernel_mapping

        logging.getLogger("kernels").setLevel(logging.ERROR)  # it warns of each layer that has no kernel
        with use_kernel_mapping(mapping, inherit_mapping=False):
            kernelize(model, mode=Mode.TRAINING, device=self._platform, use_fallback=KernelizeFallback.ALL)

    def _find_usable(self, mock_up: MockUp, device: torch.device, dtype: torch.dtype) -> None:
        from transformers.integrations import hub_kernels

        hub_kernels.register_kernel_mapping_transformers()  # which refuses if USE_HUB_KERNELS is 0
        plain, reasons = _results(mock_up, device, dtype), {}
        with _hub_access():
            for name, kernel in hub_kernels.get_kernel_mapping_transformers().items():
                try:
                    self._kernelize(mock_up.model, {**self._usable, name: kernel})
                    pairs = zip(_results(mock_up, device, dtype), plain, strict=True)
                    if not all((found - expected).norm() <= _TOLERANCE * expected.norm() for found, expected in pairs):
                        raise ValueError("its results differ from PyTorch's")
                    self._usable[name] = kernel
                except Exception as error:  # noqa: BLE001  (downloads, compilers and drivers fail in many ways)
                    reasons[name] = _reason(error)
        self._kernelize(mock_up.model, self._usable)  # `turn_on` must work offline
        if reasons:
            log(f"computing without the optional kernels for {', '.join(reasons)}: {next(iter(reasons.values()))}")

    def turn_on(self) -> None:
        if self._usable:
            self._kernelize(self._base, self._usable)

    def turn_off(self) -> None:
        if self._usable:
            self._kernelize(self._base, {})

    def give_up(self, error: BaseException) -> bool:
        """Call it after a failed pass. Returns whether they were in use, so that repeating the pass may help."""
        if not self._usable:
            return False
        self.turn_off()
        self._usable = {}
        log(f"repeating the work without transformers' optional kernels, after this error: {_reason(error)}")
        return True
