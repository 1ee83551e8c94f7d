# SPDX-License-Identifier: MIT
"""Multiplies PyTorch's CUDA tensors where they are. PyTorch provides the memory and the stream."""

import ctypes
import math
import sys
from typing import Any

import numpy as np

from .. import _tensors
from .._binding import check
from .._cluster_binding import CardProduct, local_api
from ..errors import InputError
from ._memory import ask_service


def _is_dense_cuda(value: Any) -> bool:
    if not (_tensors.is_tensor(value) and value.is_cuda) or sys.modules["torch"].version.hip:
        return False
    is_special = value.is_nested or value.is_quantized or value.is_complex() or "masked" in type(value).__module__
    return str(value.layout) == "torch.strided" and not is_special


def share_a_card(a: Any, b: Any, out: Any) -> bool:
    tensors = (a, b) if out is None else (a, b, out)
    return all(_is_dense_cuda(tensor) and tensor.get_device() == a.get_device() for tensor in tensors)


def open_card(tensor: Any) -> ctypes.c_void_p:
    """Raises InputError if the kernels cannot run on the tensor's card."""
    api, device = local_api(), ctypes.c_void_p()
    choice = f"gpu:{tensor.get_device()}".encode()
    ask_service(lambda: api.gradwire_compute_matrix_device(choice, False, device), library=api)
    return device


def _result_dtype(a: Any, b: Any) -> Any:
    """Follows the rule for arrays. NumPy lacks some of PyTorch's narrow floats, which count as float32."""
    names = (str(tensor.dtype).removeprefix("torch.") for tensor in (a, b))
    common = np.result_type(*("float32" if name.startswith(("bfloat", "float8")) else name for name in names))
    torch = sys.modules["torch"]
    return torch.float32 if common in (np.float16, np.float32) else torch.float64


def _result_shape(a: Any, b: Any) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Returns the shape of the stack, and that of one product."""
    mismatch = InputError(f"cannot multiply the shapes {tuple(a.shape)} and {tuple(b.shape)}")
    if a.ndim == 0 or b.ndim == 0 or a.shape[-1] != b.shape[-min(2, b.ndim)]:
        raise mismatch
    try:
        stack = np.broadcast_shapes(tuple(a.shape[:-2]), tuple(b.shape[:-2]))
    except ValueError:
        raise mismatch from None
    return stack, (*a.shape[-2:-1], *(b.shape[-1:] if b.ndim > 1 else ()))


def _as_stack(matrices: Any, stack: tuple[int, ...], dtype: Any) -> Any:
    """Copies only to convert the type, or if one stride cannot describe the stack."""
    shape = matrices.shape[-2:]
    return matrices.detach().to(dtype).resolve_neg().expand(*stack, *shape).reshape(math.prod(stack), *shape)


def _queue_product(device: ctypes.c_void_p, rows: Any, columns: Any, result: Any) -> None:
    """`rows` is (count, m, k), and `columns` is (count, n, k)."""
    api, torch = local_api(), sys.modules["torch"]
    count, m, k = rows.shape
    product = CardProduct(count, m, columns.shape[1], k, (rows.stride(), columns.stride()))
    product.f64 = result.dtype == torch.float64
    product.a, product.b, product.c = rows.data_ptr(), columns.data_ptr(), result.data_ptr()
    product.stream = torch.cuda.current_stream(result.get_device()).cuda_stream
    check(api.gradwire_compute_plan_on_card(product), api)
    if product.range_terms < k:
        # PyTorch reuses freed memory only for later work on the same stream.
        partials = result.new_empty((math.ceil(k / product.range_terms), result.numel()))
        product.partials = partials.data_ptr()
    check(api.gradwire_compute_multiply_on_card(device, product), api)


def multiply(device: ctypes.c_void_p, a: Any, b: Any, out: Any) -> Any:
    for tensor in (a, b, out):
        _tensors.refuse_gradient(tensor)
    (stack, shape), dtype = _result_shape(a, b), _result_dtype(a, b)
    if out is not None and (tuple(out.shape), out.dtype) != (stack + shape, dtype):
        raise InputError(f"out is {out.dtype} of shape {tuple(out.shape)}; expected {dtype} of shape {stack + shape}")
    rows = _as_stack(a[None] if a.ndim == 1 else a, stack, dtype)
    columns = _as_stack(b[None] if b.ndim == 1 else b.mT, stack, dtype)
    result = rows.new_empty(stack + shape)
    if rows.numel() == 0 or columns.numel() == 0:
        result.zero_()
    else:
        _queue_product(device, rows, columns, result)
    return result if out is None else out.copy_(result)
