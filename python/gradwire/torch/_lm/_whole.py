# SPDX-License-Identifier: MIT
"""A whole language model on one device. If that runs out of memory, it takes a cheaper method and repeats the work."""
import contextlib
import functools
import gc
import math
from collections.abc import Callable
from typing import TypeVar

import torch
from torch import Tensor, nn

from ... import _devices
from ..._host_memory import tune_allocator
from .._common._allocations import claim_memory
from ..._terminal import log
from ._architecture import files_dtype
from ._arithmetic import Arithmetic
from ._attention import Row
from ._forward import Forward, recomputed, wrapped
from ._fused import fuse
from ._joint_passes import NotAChainError, SteppedPass
from ._kernels import Kernels
from ._language import LanguageModel
from ._loss import IGNORED, loss_in_pieces, piece_len, with_targets
from ._methods import Method, Planner
from ._row_check import checked_arrangement
from ._rows import Pair, Pass
from ._weights import Role, Storage

_Result = TypeVar("_Result")
Announce = Callable[[int, float], None]  # takes the number of targets, and the factor that will remove the loss scale


class WholeModel:
    def __init__(self, model: LanguageModel, method: Method, planner: Planner) -> None:
        """Loads the model."""
        self.model, self.method, self.planner = model, method, planner
        self.arithmetic = Arithmetic(method.dtype)
        self.computed_tokens = 0  # that went through the model for the latest batch
        self.forward = Forward(model, self.arithmetic)
        self._vocabulary = model.config.get_text_config().vocab_size
        self._is_placed = self._has_moved = False
        self._is_chain = True  # until joint passes have shown otherwise
        fuse(model.base)
        # The footprint's answer is for the host's version of transformers.
        self._arrangement = checked_arrangement(model.base, model.config, planner.micro_batch)
        self._kernels = Kernels(model.base, model.config, model.device, method.dtype,
                                has_rows=self._arrangement.row_tokens > 0)
        self._kernels.turn_on()
        self.attempt(lambda: None)
        self.parameters = [tensor for tensor in model.module.parameters() if tensor.requires_grad]

    # ---------- placing the weights ----------

    def _storage(self, precision: str) -> Storage:
        if not self.method.stores_16_bits:
            return Storage(torch.float32)
        if self.method.dtype != torch.float32:
            return Storage(self.method.dtype, has_4_bits=precision == "nf4")
        is_float16 = files_dtype(self.model.config) == torch.float16 and precision != "bfloat16"
        return Storage(torch.float16 if is_float16 else torch.bfloat16, has_4_bits=precision == "nf4",
                       is_exact=precision in ("auto", "float32"))

    def _place(self) -> None:
        """Brings the weights to where the method wants them. After a failure, it continues where it stopped."""
        model, method, planner = self.model, self.method, self.planner
        tune_allocator(1, 0)  # weights that were on the heap would leave gaps there, and keep it from shrinking
        model.narrow(self._storage(planner.precision)._replace(with_experts=planner.quantizes_experts))
        by_role = {role: [name for name, frozen in model.frozen.items() if frozen.role == role
                          and model.is_for_text(name)] for role in Role}
        streamable = by_role[Role.LAYER] + (by_role[Role.HEAD] if planner.is_cpu else [])
        is_all = method.streamed_bytes >= planner.streamable_bytes(method) > 0
        model.stream(streamable if is_all else model.first_bytes(streamable, method.streamed_bytes))
        model.stream(by_role[Role.TABLE] if method.offloads_tables else [])
        for name in model.stored_names:
            like = model.tensor(name)
            if not like.is_meta:
                continue
            if model.is_for_text(name) or like.requires_grad or not isinstance(like, nn.Parameter):
                model.load([name])
            else:  # no text passes through it
                model.put({name: torch.zeros((), dtype=like.dtype, device=model.device).expand(like.shape)})
        if not self._has_moved:  # only once, because the optimizer holds on to the parameters
            model.move_to_device(model.module)
        self._is_placed = self._has_moved = True
        tune_allocator(planner.needed_bytes(method) if planner.is_cpu else 0, planner.device.memory)

    def _take_cheaper_method(self) -> bool:
        device = self.model.device
        self.model.module.zero_grad()
        gc.collect()
        capacity = _devices.describe(device).memory + (0 if self.planner.is_cpu else _devices.used_bytes(device))
        if not (method := self.planner.cheaper(self.method, self.arithmetic.dtype, capacity)):
            return False
        self.method, self._is_placed = method, False
        log(f"{self.planner.device.name} is out of memory; repeating the work with {self.method_text()}")
        return True

    def method_text(self) -> str:
        return self.method._replace(dtype=self.arithmetic.dtype).text()

    def attempt(self, work: Callable[[], _Result]) -> _Result:
        """Repeats `work` until it has enough memory, and kernels that run."""
        while True:
            try:
                if not self._is_placed:
                    self._place()
                return work()
            except Exception as error:
                if not _devices.is_out_of_memory(error):
                    if self._is_placed and self._kernels.give_up(error):
                        continue
                    raise
                reason = str(error)
            # Only here has the traceback let go of the failed pass's tensors.
            if not self._take_cheaper_method():
                raise torch.OutOfMemoryError(reason)

    # ---------- computing ----------

    def passes(self, batch: Pair) -> list[Pass]:
        return self._arrangement._replace(tokens_max=self.method.tokens).passes(batch)

    def _body(self, part: Pass) -> Tensor:
        row = None if part.positions is None else Row(part.positions, self.model.device, self.arithmetic.dtype)
        return self.forward.body(part.inputs.to(self.model.device), row=row)

    def _recomputing(self) -> contextlib.AbstractContextManager[None]:
        recomputing = functools.partial(recomputed, offloads=self.method.offloads_activations)
        count = self.method.recomputed_blocks if torch.is_grad_enabled() else 0
        return wrapped(self.model.blocks[:count], recomputing)

    def hidden_at_targets(self, part: Pass) -> tuple[Tensor, Tensor]:
        """Returns the body's result for the tokens that have a target, (tokens, width), and those targets."""
        with self._recomputing():
            hidden = self._body(part)
        return with_targets(hidden.flatten(0, 1), part.targets.flatten())

    def _head_loss(self, hidden: Tensor, targets: Tensor, weight: float) -> Tensor:
        head = self.forward.head if hidden.is_cpu else self.forward.logits
        piece_tokens = self.method.loss_tokens or piece_len(self._vocabulary)
        return loss_in_pieces(head, hidden, targets, piece_tokens, weight, self.arithmetic.scale)

    def loss_of_pass(self, part: Pass, weight: float) -> Tensor:
        return self._head_loss(*self.hidden_at_targets(part), weight)

    def _run_alone(self, part: Pass, weight: float, before_backward: Callable[[Pass], None]) -> Tensor:
        loss = self.loss_of_pass(part, weight)
        if loss.requires_grad:
            before_backward(part)
            loss.backward()
        return loss.detach()

    def _run_jointly(self, group: list[Pass], weight: float, before_backward: Callable[[Pass], None]) -> list[Tensor]:
        blocks = self.model.blocks
        with self._recomputing():
            stepped = [SteppedPass(blocks, functools.partial(self._body, part)) for part in group]
            with self.arithmetic.autocast(self.model.device):
                for index in range(1, len(blocks)):
                    for each in stepped:
                        each.run_block(index)
        losses, gradients = [], []
        for part, each in zip(group, stepped, strict=True):
            leaf = each.hidden.detach().requires_grad_(each.hidden.requires_grad)
            loss = self._head_loss(*with_targets(each.finish(leaf).flatten(0, 1), part.targets.flatten()), weight)
            if loss.requires_grad:
                loss.backward()
            losses.append(loss.detach())
            if leaf.grad is not None:
                gradients.append(leaf.grad)
        if gradients:
            before_backward(group[-1])
            torch.autograd.backward([each.hidden for each in stepped], gradients)
        return losses

    def _run_group(self, group: list[Pass], weight: float, before_backward: Callable[[Pass], None]) -> list[Tensor]:
        if len(group) > 1 and self._is_chain:
            with contextlib.suppress(NotAChainError):
                return self._run_jointly(group, weight, before_backward)
            self._is_chain = False
            log("this model computes between its blocks, so each pass copies the streamed layers for itself")
        return [self._run_alone(part, weight, before_backward) for part in group]

    def run_passes(self, passes: list[Pass], weight: float, before_backward: Callable[[Pass], None]) -> Tensor:
        """Adds to the gradients, and returns the sum of the losses. `before_backward` gets the last of joint passes."""
        size = max(1, self.method.joint_passes)
        losses = []
        with self.model.copies.kept() if self.method.joint_passes else contextlib.nullcontext():
            for first in range(0, len(passes), size):
                losses += self._run_group(passes[first:first + size], weight, before_backward)
        return torch.stack(losses).sum()

    def _mean_loss(self, batch: Pair, count: int, spare_copies: int, announce: Announce | None) -> float:
        passes = self.passes(batch)
        # The exchange overlaps with the last pass.
        if announce:
            passes.sort(key=lambda part: part.inputs.numel())
        self.computed_tokens = sum(part.inputs.numel() for part in passes)

        def before_backward(part: Pass) -> None:
            if announce and part is passes[-1]:
                announce(count, 1 / self.arithmetic.scale)

        while True:
            for parameter in self.parameters:
                parameter.grad = None
            mean = float(self.run_passes(passes, 1 / max(count, 1), before_backward))
            if not self._has_overflowed(mean):
                claim_memory(spare_copies * sum(tensor.nbytes for tensor in self.parameters), self.model.device)
                return mean

    def _has_overflowed(self, loss: float) -> bool:
        """Unscales the gradients. After an overflow, it prepares the arithmetic for a further attempt."""
        if not self.arithmetic.may_overflow:
            return False
        self.arithmetic.unscale(self.parameters)
        norm = nn.utils.get_total_norm([tensor.grad for tensor in self.parameters if tensor.grad is not None])
        return not math.isfinite(loss + float(norm)) and self.arithmetic.back_off(is_loss_finite=math.isfinite(loss))

    def loss(self, batch: Pair, spare_copies: int = 0, announce: Announce | None = None) -> tuple[float, int]:
        """Returns the mean loss of the targets, and their number. Unless gradients are off, it sets the parameters'.

        It also makes sure of memory for `spare_copies` of the parameters, since an optimizer's step cannot be repeated.
        It calls `announce` before the last backward pass of each attempt.
        """
        count = int((batch[1] != IGNORED).sum())
        return self.attempt(lambda: self._mean_loss(batch, count, spare_copies, announce)), count
