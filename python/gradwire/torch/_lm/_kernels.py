# SPDX-License-Identifier: MIT
"""The GPU kernels that transformers takes from the hub by default, as for norms, rotary positions and Mamba.

transformers' own list names them, and never a model's config. They are first compared with PyTorch's operations on a
mock-up, so one that cannot be fetched, does not compile or is wrong costs only its speed.
"""
import contextlib
import logging
import os
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor

from .._common._console import log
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
    with hook, torch.enable_grad():
        with Arithmetic(dtype).autocast(device):
            *outputs, _logits = mock_up.run(ordinary_tokens(mock_up.model.config, _TOKENS)[None].to(device))
        gradient, = torch.autograd.grad(outputs[-1].float().square().sum(), embedded[0])
    return [tensor.detach().float() for tensor in (*outputs, gradient)]


class Kernels:
    def __init__(self, base: Any, config: Any, device: torch.device, dtype: torch.dtype) -> None:
        """Fetches and checks them. Only versions of transformers that use kernels by default can reset them."""
        self._base, self._platform = base, _PLATFORMS.get(device.type)
        self.are_usable = False
        if not self._platform or not hasattr(base, "reset_kernels"):
            return
        try:
            self._check(MockUp(config, device), device, dtype)
            self.are_usable = True
        except Exception as error:  # noqa: BLE001  (downloads, compilers and drivers fail in many ways)
            log(f"computing without transformers' optional kernels: {' '.join(str(error).split()):.200}")

    def _kernelize(self, model: Any) -> None:
        """The model's own method would fetch further kernels whenever it changes to evaluation."""
        from kernels import KernelizeFallback, Mode, kernelize

        logging.getLogger("kernels").setLevel(logging.ERROR)  # it warns of each layer that has no kernel
        kernelize(model, mode=Mode.TRAINING, device=self._platform, use_fallback=KernelizeFallback.ALL)

    def _check(self, mock_up: MockUp, device: torch.device, dtype: torch.dtype) -> None:
        from transformers.integrations.hub_kernels import register_kernel_mapping_transformers

        register_kernel_mapping_transformers()  # which refuses if USE_HUB_KERNELS is 0
        plain = _results(mock_up, device, dtype)
        with _hub_access():
            self._kernelize(mock_up.model)
        for found, expected in zip(_results(mock_up, device, dtype), plain, strict=True):
            if not (found - expected).norm() <= _TOLERANCE * expected.norm():
                raise ValueError("their results differ from PyTorch's")
        self._kernelize(mock_up.model)  # `turn_on` must work offline

    def turn_on(self) -> None:
        if self.are_usable:
            self._kernelize(self._base)

    def turn_off(self) -> None:
        """The model's own method takes the platform from the first weight, which may not be on the device."""
        if self.are_usable:
            from kernels import use_kernel_mapping

            with use_kernel_mapping({}, inherit_mapping=False):
                self._kernelize(self._base)

    def give_up(self, error: BaseException) -> bool:
        """Call it after a failed pass. Returns whether they were in use, so that repeating the pass may help."""
        if not self.are_usable:
            return False
        self.turn_off()
        self.are_usable = False
        log(f"repeating the work without transformers' optional kernels, after {type(error).__name__}: {error!s:.200}")
        return True
