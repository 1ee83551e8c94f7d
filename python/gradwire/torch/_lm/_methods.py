# SPDX-License-Identifier: MIT
"""The methods by which one device can compute a whole model's gradient, and the memory that each needs.

All give the same gradient, to the rounding of their type. So each device of a run chooses its own, at any time.
"""
import math
from collections.abc import Callable
from typing import NamedTuple

import torch

from ..._devices import Device
from ..._terminal import counted, size_text
from ._arithmetic import fastest_dtype
from ._footprint import Footprint
from ._frozen import CPU_PIECE_VALUES, EXPERT_PIECE_VALUES, GPU_PIECE_VALUES, HEAD_PIECE_VALUES
from ._loss import piece_len
from ._quantized import quantized_bytes
from ._rows import ROW_TOKENS_MAX
from ._scaled import mxfp4_bytes

GPU_RESERVE_BYTES = 256 << 20  # for kernels that are loaded later, workspaces and partly used segments
_CPU_RESERVE_BYTES = 128 << 20  # for code that is loaded later, the transport and the matrix library's buffers
GPU_OVERHEAD, CPU_OVERHEAD = 1.25, 1.1  # on what is allocated and freed in every pass
_TRAINABLE_COPIES = 7  # the weights, their gradient, AdamW's two moments, and Elastic's partial sums
_LOGIT_COPIES = 4  # the logits and their gradient, and both again in a model that caps them
_WAITING_COPIES = 3  # of a joint pass's hidden state: the last block's, its gradient, and the current block's gradient
_JOINT_PASSES_MAX = 64
_RECOMPUTING_STEPS, _STREAMING_STEPS = 8, 16
_CPU_TOKENS, _GPU_TOKENS = 384, 4096  # of a pass after its opening, beyond which a longer one is hardly faster
_LONG_GPU_TOKENS = (16384, 8192)  # A fast card still waits less for the host with these, if they fit.
_GPU_LOSS_TOKENS = (1024, 512, 256)  # Each piece of the loss reads the output layer twice.
_CPU_BFLOAT16_TOKENS = 768  # Its products are faster, so the fixed cost of a pass weighs more.
_BUSY_TOKENS = 1024  # of a pass; with fewer, a GPU mostly waits for weights to be restored or copied


class Method(NamedTuple):
    dtype: torch.dtype  # of matrix products
    stores_16_bits: bool  # for the frozen weights that do not have 4 bits
    tokens: int  # the most in a forward pass, with padding. A longer sample goes alone
    offloads_tables: bool = False  # embeddings are looked up in a mapped file
    recomputed_blocks: int = 0  # the first so many keep only their input for the backward pass
    offloads_activations: bool = False
    streamed_bytes: int = 0
    joint_passes: int = 0  # that share one copy of a block's streamed weights. With 0, each use makes its own
    loss_tokens: int = 0  # whose logits exist at once. With 0, it is `piece_len`

    def copied_bytes(self, passes: float) -> float:
        """Returns the bytes of weights that so many passes copy: forward, backward, and perhaps to recompute."""
        if self.joint_passes:
            return 2 * math.ceil(passes / self.joint_passes) * self.streamed_bytes
        return (3 if self.recomputed_blocks else 2) * passes * self.streamed_bytes

    def text(self) -> str:
        parts = [str(self.dtype).removeprefix("torch."), f"up to {self.tokens:,} tokens a pass"]
        if self.stores_16_bits and self.dtype == torch.float32:
            parts[0] += " over 16-bit storage"
        if self.offloads_tables:
            parts.append("embeddings in a mapped file")
        if self.recomputed_blocks:
            parts.append(f"recomputing {counted(self.recomputed_blocks, 'block')}")
        if self.offloads_activations:
            parts.append("offloading activations")
        if self.streamed_bytes:
            parts.append(f"streaming {size_text(self.streamed_bytes)} of frozen layers")
        if self.joint_passes > 1:
            parts[-1] += f" for up to {self.joint_passes} passes at once"
        return ", ".join(parts)


class Planner(NamedTuple):
    """Plans for one model on one device."""

    footprint: Footprint
    precision: str  # of the run's frozen weights: "auto", "float32", "bfloat16" or "nf4"
    micro_batch: int  # the most samples in a forward pass
    device: Device
    process_bytes: int = 0  # that Python and the libraries take of a CPU's memory
    host_memory: float = math.inf  # that is free for a GPU's offloaded activations, and to cache streamed weights
    quantizes_experts: bool = False  # whether "nf4" includes routed experts
    batch: int = 1  # the most samples of a step

    @property
    def is_cpu(self) -> bool:
        return self.device.kind == "cpu"

    @property
    def quantizable(self) -> int:
        """The values that have 4 bits under the precision "nf4"."""
        return self.footprint.quantizable + (self.footprint.experts if self.quantizes_experts else 0)

    def streamable_bytes(self, method: Method) -> int:
        """A GPU keeps the output layer, which it would otherwise copy for each piece of the logits."""
        sizes, itemsize = self.footprint, 2 if method.stores_16_bits else 4
        in_nf4 = self.quantizable if self.precision == "nf4" else 0
        plain = sizes.layers - in_nf4 - sizes.mxfp4 + (sizes.head if self.is_cpu else 0)
        return quantized_bytes(in_nf4) + mxfp4_bytes(sizes.mxfp4) + itemsize * plain

    def mapped_bytes(self, method: Method) -> int:
        """Returns the size of the method's temporary files."""
        itemsize = 2 if method.stores_16_bits else 4
        return method.streamed_bytes + (itemsize * self.footprint.tables if method.offloads_tables else 0)

    def ram_bytes(self, method: Method) -> int:
        """Returns the free RAM with which the streamed weights stay cached."""
        if self.is_cpu:
            return method.streamed_bytes + self.needed_bytes(method)
        return method.streamed_bytes + (self._block_inputs_bytes(method) if method.offloads_activations else 0)

    def reads_disk(self, method: Method) -> bool:
        return method.streamed_bytes > 0 and self.ram_bytes(method) > self.host_memory

    def _block_inputs_bytes(self, method: Method) -> int:
        return 4 * max(1, method.joint_passes) * method.tokens * self.footprint.width * method.recomputed_blocks

    def _joint_bytes(self, method: Method) -> float:
        """Returns the size of one block's copy, and of the hidden states and masks of the passes that wait."""
        if not method.joint_passes:
            return 0
        sizes = self.footprint
        block = min(method.streamed_bytes, self.streamable_bytes(method) * sizes.largest_block / max(1, sizes.layers))
        waiting = 4 * method.tokens * (_WAITING_COPIES * sizes.width + method.tokens)
        return block + (method.joint_passes * waiting if method.joint_passes > 1 else 0)

    def _lasting_bytes(self, method: Method) -> int:
        sizes, itemsize = self.footprint, 2 if method.stores_16_bits else 4
        outer = (0 if self.is_cpu else sizes.head) + (0 if method.offloads_tables else sizes.tables)
        layers = self.streamable_bytes(method) - method.streamed_bytes
        return layers + itemsize * outer + 4 * (sizes.fixed + _TRAINABLE_COPIES * sizes.trainable)

    def _passing_bytes(self, method: Method) -> float:
        sizes, itemsize = self.footprint, method.dtype.itemsize
        samples = method.tokens / sizes.tokens
        kept, peak = (sizes.kept_16, sizes.peak_16) if itemsize == 2 else (sizes.kept_32, sizes.peak_32)
        all_kept, in_block = samples * kept, samples * peak
        if sizes.has_rows and not self.is_cpu:  # under a mask, keys and values are repeated for each head
            has_flash = method.dtype == torch.bfloat16  # which a sample that is too long for a row then takes
            tokens = min(method.tokens, ROW_TOKENS_MAX) if has_flash else method.tokens
            repeated = 2 * itemsize * (tokens + sizes.opening) * sizes.width
            all_kept, in_block = all_kept + sizes.blocks * repeated, in_block + repeated
        loss_tokens = method.loss_tokens or piece_len(sizes.vocabulary)
        in_head = 4 * _LOGIT_COPIES * sizes.vocabulary * min(method.tokens, loss_tokens)
        in_head += 4 * 4 * method.tokens * sizes.width  # the last norm's tensors, the targets' and their gradient

        piece_values = CPU_PIECE_VALUES if self.is_cpu else GPU_PIECE_VALUES
        is_widened = method.stores_16_bits and itemsize == 4
        if is_widened:
            in_head += 2 * itemsize * min(sizes.head, piece_values, HEAD_PIECE_VALUES)
        if is_widened or method.streamed_bytes or self.precision == "nf4" or sizes.mxfp4:
            if sizes.mxfp4 or self.precision == "nf4":
                # Restoring ends before the block's activations arise. It holds the copy in 4 bits, and a piece.
                piece = min(sizes.restored_whole, piece_values, EXPERT_PIECE_VALUES)
                indices = 2 * piece if sizes.mxfp4 else 0
                in_block = max(in_block, quantized_bytes(sizes.restored_whole) + itemsize * piece + indices)
            in_block += itemsize * (min(sizes.largest, piece_values) + sizes.restored_whole)
            all_kept += itemsize * sizes.restored_whole_sum
        if self.is_cpu and self.precision == "nf4":  # while a matrix is quantized
            in_block = max(in_block, sizes.file_itemsize * sizes.largest)
        if method.recomputed_blocks:
            all_kept *= 1 - method.recomputed_blocks / sizes.blocks
            all_kept += 0 if method.offloads_activations else self._block_inputs_bytes(method)
        return all_kept + max(in_block, in_head) + self._joint_bytes(method)

    def tensor_bytes(self, method: Method) -> int:
        """Returns the estimated peak of what `_devices.peak_bytes` measures."""
        overhead = CPU_OVERHEAD if self.is_cpu else GPU_OVERHEAD
        process = self.process_bytes + _CPU_RESERVE_BYTES if self.is_cpu else 0
        return process + self._lasting_bytes(method) + math.ceil(overhead * self._passing_bytes(method))

    def needed_bytes(self, method: Method) -> int:
        """Returns the free memory that the device must have."""
        return self.tensor_bytes(method) + (0 if self.is_cpu else GPU_RESERVE_BYTES)

    def can_cache(self, method: Method, tokens: int) -> bool:
        """Returns whether generation can keep its keys and values. It needs half of a training pass's memory."""
        cache_bytes = 2 * 4 * tokens * self.footprint.width * self.footprint.blocks  # without grouped heads
        return cache_bytes <= self.device.memory - self.needed_bytes(method) + self._passing_bytes(method) / 2

    def _storages(self, dtype: torch.dtype) -> list[bool]:
        """Returns the values of `stores_16_bits`. Weights are not rounded merely to save memory."""
        if dtype.itemsize == 2 or self.precision in ("bfloat16", "nf4"):
            return [True]
        has_frozen = self.footprint.quantizable > 0
        return [False, True] if self.footprint.file_itemsize == 2 and has_frozen else [False]

    def _pass_lengths(self, dtype: torch.dtype) -> list[int]:
        """Returns them from the length that suits the device down to that of the longest sample."""
        sizes = self.footprint
        cpu_tokens = _CPU_TOKENS if dtype == torch.float32 else _CPU_BFLOAT16_TOKENS
        first = [cpu_tokens] if self.is_cpu else [*_LONG_GPU_TOKENS, _GPU_TOKENS]
        lengths = [min(sizes.opening + tokens, self.micro_batch * sizes.tokens) for tokens in first]
        while lengths[-1] > sizes.tokens:
            lengths.append((min(sizes.opening, sizes.tokens) + lengths[-1]) // 2)
        return [*(tokens for tokens in dict.fromkeys(lengths) if tokens > sizes.tokens), sizes.tokens]

    def _recomputing(self, method: Method) -> list[Method]:
        blocks = self.footprint.blocks
        counts = {math.ceil(blocks * step / _RECOMPUTING_STEPS) for step in range(1, _RECOMPUTING_STEPS + 1)}
        return [method._replace(recomputed_blocks=count) for count in sorted(counts)]

    def _streaming(self, method: Method) -> list[Method]:
        streamable = self.streamable_bytes(method)
        return [method._replace(streamed_bytes=streamable * step // _STREAMING_STEPS)
                for step in range(1, _STREAMING_STEPS + 1)]

    def methods(self) -> list[Method]:
        """The fastest comes first. No weight that one keeps off the device returns there in a later one."""
        dtype = fastest_dtype(self.device, self.precision)
        lengths = self._pass_lengths(dtype)
        opening = self.footprint.opening
        busy_tokens = next((tokens for tokens in lengths if tokens <= opening + _BUSY_TOKENS), lengths[-1])
        # Rows that are mostly their opening waste more time than recomputing does.
        useful = [tokens for tokens in lengths if tokens >= min(2 * opening, busy_tokens)]
        # So do passes that leave a GPU mostly idle.
        fast = [tokens for tokens in useful if self.is_cpu or tokens >= min(_BUSY_TOKENS // 2, busy_tokens)]
        methods = [Method(dtype, is_narrow, tokens) for is_narrow in self._storages(dtype) for tokens in fast]
        methods.append(methods[-1]._replace(offloads_tables=self.footprint.tables > 0))
        if self.is_cpu:  # it reads a mapped file in place, so streaming costs less than recomputing
            methods += self._streaming(methods[-1])
            methods += self._recomputing(methods[-1])
            return list(dict.fromkeys([*methods, methods[-1]._replace(tokens=lengths[-1])]))
        methods += self._recomputing(methods[-1]._replace(tokens=busy_tokens))
        if 0 < self._block_inputs_bytes(methods[-1]) <= self.host_memory:
            methods.append(methods[-1]._replace(offloads_activations=True))
        streaming = self._streaming(methods[-1])
        methods += [methods[-1]._replace(tokens=useful[-1]), *streaming, streaming[-1]._replace(tokens=lengths[-1])]
        return list(dict.fromkeys(methods))

    def smallest(self) -> Method:
        return min(self.methods(), key=self.needed_bytes)

    def _has_ram_for(self, method: Method) -> bool:
        """Activations must not displace cached weights. If those do not fit anyway, activations get half of the RAM."""
        if method.joint_passes == 1 or not method.offloads_activations or not self.reads_disk(method):
            return True
        return method.streamed_bytes > self.host_memory >= 2 * self._block_inputs_bytes(method)

    def _fastest(self, methods: list[Method], fits: Callable[[Method], bool]) -> Method | None:
        """Returns the first that fits, unless a GPU would stream. Streaming more may then make room to copy less."""
        first = next(filter(fits, methods), None)
        if first is None or self.is_cpu or not (first.streamed_bytes and first.recomputed_blocks):
            return first
        passes = math.ceil(self.batch / max(1, first.tokens // self.footprint.tokens))
        joint = [method._replace(joint_passes=count) for method in methods[methods.index(first):]
                 for count in range(1, min(passes, _JOINT_PASSES_MAX) + 1) if method.tokens == first.tokens]
        possible = [first, *(method for method in joint if fits(method) and self._has_ram_for(method))]
        return min(possible, key=lambda method: (self.reads_disk(method), method.copied_bytes(passes)))

    def choose(self) -> Method | None:
        """Returns the fastest method that fits. A GPU spends what then remains on larger pieces of the loss."""
        def fits(method: Method) -> bool:
            return self.needed_bytes(method) <= self.device.memory

        method = self._fastest(self.methods(), fits)
        if method is None or self.is_cpu:
            return method
        least = piece_len(self.footprint.vocabulary)
        larger = [method._replace(loss_tokens=tokens) for tokens in _GPU_LOSS_TOKENS
                  if least < min(tokens, method.tokens)]
        return next(filter(fits, larger), method)

    def cheaper(self, failed: Method, dtype: torch.dtype, capacity: int) -> Method | None:
        """Returns what to try after running out of memory. `capacity` is what `tensor_bytes` may be now.

        `dtype` is the type in use, which is no longer the method's after float16 has overflowed.
        """
        def fits(method: Method) -> bool:
            is_smaller = self.tensor_bytes(method) < self.tensor_bytes(failed)
            is_simpler = not failed.streamed_bytes or method.joint_passes <= failed.joint_passes // 2
            return is_smaller and is_simpler and self.tensor_bytes(method._replace(dtype=dtype)) <= capacity

        methods = self.methods()
        start = methods.index(failed._replace(joint_passes=0, loss_tokens=0))
        later = [method for method in methods[start:] if method != failed]
        return self._fastest(later, fits) or next(reversed(later), None)
