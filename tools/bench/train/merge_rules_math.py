# SPDX-License-Identifier: MIT
"""What merge rules and codecs do to deltas. Matrices come in stacks, of shape (count, rows, columns)."""

import torch
from merge_rules_runs import Rule
from torch import Tensor
from torch.nn import functional

NEWTON_SCHULZ = 3.4445, -4.775, 2.0315  # Muon's coefficients
RANK_TOLERANCE = 1e-4  # Singular values below this share of the largest are taken for rounding errors.
CODEC_BLOCK = 128
TINY = 1e-20


def norms(matrices: Tensor) -> Tensor:
    return torch.linalg.matrix_norm(matrices, keepdim=True).clamp_min(TINY)


def orthogonalise(matrices: Tensor, iterations: int) -> Tensor:
    """Moves the singular values towards 1, and keeps the singular vectors."""
    if matrices.shape[1] > matrices.shape[2]:
        return orthogonalise(matrices.mT, iterations).mT
    if iterations == 0:
        left, values, right = torch.linalg.svd(matrices, full_matrices=False)
        return left * (values > RANK_TOLERANCE * values[:, :1]).unsqueeze(1) @ right
    linear, cubic, quintic = NEWTON_SCHULZ
    x = matrices / norms(matrices)
    for _ in range(iterations):
        gram = x @ x.mT
        x = torch.baddbmm(x, torch.baddbmm(gram, gram, gram, beta=cubic, alpha=quintic), x, beta=linear)
    return x


def step_scale(strips: Tensor, even: Tensor) -> Tensor:
    """The factor with which `even` goes as far as `strips` in their main directions."""
    unit = strips / norms(strips)
    main = unit @ (unit.mT @ unit) if unit.shape[1] > unit.shape[2] else unit @ unit.mT @ unit
    return (main * strips).sum((1, 2), keepdim=True) / (main * even).sum((1, 2), keepdim=True).clamp_min(TINY)


def equalise(matrices: Tensor, rule: Rule) -> Tensor:
    """Evens out the singular values of each strip."""
    count, rows, columns = matrices.shape
    strip_rows = min(rule.strip_rows or rows, rows)
    if rule.keeps_step and columns <= strip_rows:  # Like the library, it takes a narrow matrix whole.
        strip_rows = rows
    strips = functional.pad(matrices, (0, 0, 0, -rows % strip_rows)).reshape(-1, strip_rows, columns)
    even = orthogonalise(strips, rule.iterations)
    scale = step_scale(strips, even) if rule.keeps_step else norms(strips) / norms(even)
    blended = strips.lerp(even * scale, rule.blend)
    return blended.reshape(count, -1, columns)[:, :rows]


def quantise(matrices: Tensor, bits: int) -> Tensor:
    """What a receiver decodes: signed integers, with one scale for each block."""
    if bits == 32:
        return matrices
    values = matrices.flatten(1)
    blocks = functional.pad(values, (0, -values.shape[1] % CODEC_BLOCK)).unflatten(1, (-1, CODEC_BLOCK))
    scales = blocks.abs().amax(2, keepdim=True).clamp_min(TINY) / (2 ** (bits - 1) - 1)
    return ((blocks / scales).round() * scales).flatten(1)[:, : values.shape[1]].reshape(matrices.shape)
