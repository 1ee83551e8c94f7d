# SPDX-License-Identifier: MIT
"""Searches by cosine against PyTorch, from RAM to RAM.

The peer searches for a few chunks of rows, evenly spaced, and that part of its time is scaled to all rows.
"""

import sys
from collections.abc import Callable
from typing import Any, NamedTuple

import gradwire
import numpy as np
import torch
from numpy.typing import NDArray
from racing import Race
from torch import Tensor

Array = NDArray[Any]
_COLUMNS, TOP, THRESHOLD = 384, 10, 0.9
_TRIAL_ROWS = 1280
_CHUNKS, _CHUNK_ROWS_MAX = 5, 2048
_GROUP, _KEPT = 64, 16  # of the tuned search. Every corpus has whole groups.
_TIE = 1e-12  # Exact scores that are closer count as equal.


def embeddings(race: Race, rows: int) -> Array:
    """Returns clusters of about 25 rows around 300 topics, with a decaying spectrum. One row in 50 is a near copy."""
    rows = _TRIAL_ROWS if race.is_trial else rows
    torch.manual_seed(1)
    with torch.device(race.torch_device):
        spectrum = (torch.arange(_COLUMNS) + 10.0) ** -0.5
        basis = spectrum[:, None] * torch.linalg.qr(torch.randn(_COLUMNS, _COLUMNS, device="cpu")).Q.to(spectrum)
        topics = torch.randn(300, _COLUMNS)[torch.randint(300, (rows // 25,))]
        centres = 0.45 * topics + 0.55 * torch.randn_like(topics)
        parts = []
        for members in torch.randint(len(centres), (rows,)).split(1 << 16):
            part = centres[members] + 0.7 * torch.randn(len(members), _COLUMNS)
            copies = len(part) // 50
            part[:copies] = part[-copies:] + 0.6 * torch.rand(copies, 1) * torch.randn(copies, _COLUMNS)
            parts.append(torch.nn.functional.normalize(part @ basis).cpu().numpy())
    return np.concatenate(parts)[np.random.default_rng(1).permutation(rows)]


class _Corpus(NamedTuple):
    unit: Tensor  # in float32
    narrow: Tensor  # in the type of the product


_Search = Callable[[_Corpus, slice], Tensor]


def _scores(corpus: _Corpus, chunk: slice) -> Tensor:
    scores = corpus.narrow[chunk] @ corpus.narrow.T
    scores.diagonal(chunk.start).fill_(-2)  # A row is not its own neighbour.
    return scores


def _plain_top(corpus: _Corpus, chunk: slice) -> Tensor:
    return _scores(corpus, chunk).topk(TOP).indices


def _tuned_top(corpus: _Corpus, chunk: slice) -> Tensor:
    """Reads the scores once, for the maxima of groups, and scores the best few again in float32."""
    scores = _scores(corpus, chunk).unflatten(1, (-1, _GROUP))  # (chunk, groups, _GROUP)
    groups = scores.amax(2).topk(_KEPT, sorted=False).indices  # (chunk, _KEPT)
    in_groups = scores.gather(1, groups[:, :, None].expand(-1, -1, _GROUP)).flatten(1)
    places = in_groups.topk(_KEPT, sorted=False).indices
    candidates = groups.gather(1, places // _GROUP) * _GROUP + places % _GROUP
    exact = (corpus.unit[candidates] * corpus.unit[chunk, None]).sum(2)
    return candidates.gather(1, exact.topk(TOP).indices)


def _later_pairs(corpus: _Corpus, chunk: slice) -> Tensor:
    """Computes one triangle."""
    pairs = (corpus.narrow[chunk] @ corpus.narrow[chunk.start :].T >= THRESHOLD).nonzero() + chunk.start
    return pairs[pairs[:, 0] < pairs[:, 1]]


def _run_peer(race: Race, x: Array, search: _Search, dtype: torch.dtype) -> tuple[float, Array, Array]:
    """Returns the seconds for all rows, the rows that it has searched for, and their result."""

    def upload() -> _Corpus:
        unit = torch.nn.functional.normalize(torch.from_numpy(x).to(race.torch_device))
        return _Corpus(unit, unit.to(dtype))

    corpus, stride = upload(), len(x) // _CHUNKS
    size = min(_CHUNK_ROWS_MAX, stride // 2)
    if race.torch_device == "cuda":
        torch.cuda.empty_cache()
        size = min(size, torch.cuda.mem_get_info()[0] // (3 * len(x) * dtype.itemsize) // 8 * 8)
    starts = (number * stride + (stride - size) // 16 * 8 for number in range(_CHUNKS))  # Tensor cores need the 8.
    chunks = [slice(start, start + size) for start in starts]
    search(corpus, chunks[0])
    del corpus
    start = race.now()
    corpus = upload()
    uploaded = race.now()
    found = [search(corpus, chunk).cpu().numpy() for chunk in chunks]
    seconds = uploaded - start + (race.now() - uploaded) * len(x) / (size * _CHUNKS)
    return seconds, np.concatenate([np.arange(chunk.start, chunk.stop) for chunk in chunks]), np.concatenate(found)


def _exact_scores(x: Array, rows: Array, others: Array) -> Array:
    a, b = x[rows].astype(np.float64), x[others].astype(np.float64)
    return (a * b).sum(1) / np.sqrt((a * a).sum(1) * (b * b).sum(1))


def _count_wrong_rows(x: Array, rows: Array, own: Array, found: Array) -> int:
    """Counts the peer's rows with a neighbour that is worse than Gradwire's last. Exits if it has a better one."""
    at, places = np.nonzero((found[:, :, None] != own[:, None, :]).all(2))
    gain = _exact_scores(x, rows[at], found[at, places]) - _exact_scores(x, rows[at], own[at, -1])
    if (gain > _TIE).any():
        sys.exit(f"Gradwire has missed a neighbour of row {rows[at[gain.argmax()]]}")
    return len(set(at[gain < -_TIE]))


def top(race: Race, rows: int, float16_target: float, float32_target: float | None) -> None:
    x = embeddings(race, rows)
    own = gradwire.nearest(x, top=TOP, device=race.device).indices
    own_s = race.seconds(lambda: gradwire.nearest(x, top=TOP, device=race.device))
    for peer, search, dtype, target in (
        ("PyTorch, tuned float16", _tuned_top, torch.float16, float16_target),
        ("PyTorch, float16", _plain_top, torch.float16, None),
        ("PyTorch, float32", _plain_top, torch.float32, float32_target),
    ):
        peer_s, searched, found = _run_peer(race, x, search, dtype)
        wrong = _count_wrong_rows(x, searched, own[searched], found)
        race.report(own_s, peer, peer_s, target, f"the peer has wrong neighbours in {wrong:,} of {len(found):,} rows")


def pairs(race: Race, rows: int) -> None:
    x = embeddings(race, rows)
    own = gradwire.nearest(x, within=THRESHOLD, device=race.device).tocoo()
    own_s = race.seconds(lambda: gradwire.nearest(x, within=THRESHOLD, device=race.device))
    peer_s, searched, found = _run_peer(race, x, _later_pairs, torch.float16)
    is_compared = np.isin(own.row, searched) & (own.row < own.col)
    expected = set(zip(own.row[is_compared].tolist(), own.col[is_compared].tolist(), strict=True))
    disputed = expected ^ set(map(tuple, found.tolist()))
    for pair in disputed:
        if (_exact_scores(x, np.array(pair[:1]), np.array(pair[1:]))[0] >= THRESHOLD) != (pair in expected):
            sys.exit(f"Gradwire is wrong about the pair {pair}")
    note = f"the peer has {len(disputed):,} wrong or missing among {len(expected):,} pairs"
    race.report(own_s, "PyTorch, float16", peer_s, 2, note)
