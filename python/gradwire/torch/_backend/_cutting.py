# SPDX-License-Identifier: MIT
"""Cuts a long collective into consecutive calls, each on the same range of every block.

DESIGN: a device then needs only a few pinned buffers, and its copies overlap with the transfer. A rank does not know
where the other ranks' tensors are, so one with tensors in RAM cuts them alike. The cut depends only on lengths that all
ranks know, which rules out gather, scatter and all-to-all. It changes no bit, except with a codec.

Calls up to WHOLE_LEN_MAX stay whole, because more calls would slow down ranks without a device. That covers DDP's
buckets, whose copies overlap with the transfer of their neighbours.
"""

from collections.abc import Callable

from ..._communicator import Block, Side

OPERATIONS = frozenset(("all_reduce", "reduce", "broadcast", "all_gather", "reduce_scatter"))
WHOLE_LEN_MAX = 32 << 20  # of all blocks of a call together
PIECE_LEN = 8 << 20  # of one block
PIECE_LEN_MIN = 1 << 20  # The library would give a shorter block to fewer than four I/O threads.
_RING_RANKS = 64  # The library passes a broadcast of PIECE_LEN around a ring only with up to so many ranks.


def blocks_in(side: Side) -> list[Block]:
    if side is None:
        return []
    return side if isinstance(side, list) else [side]


def map_blocks(function: Callable[[Block], Block], side: Side) -> Side:
    return list(map(function, side)) if isinstance(side, list) else side and function(side)


def range_of(block: Block, first: int, length: int) -> Block:
    """Returns an empty block if that one ends earlier."""
    start = min(first, block.nbytes)
    return block._replace(address=block.address + start, nbytes=min(length, block.nbytes - start))


def piece_len(source: Side, target: Side, rank: int, size: int) -> int:
    """Returns the bytes of each block that one call takes, or 0 if the operation stays whole."""
    own, per_rank = (target, source) if isinstance(source, list) or not isinstance(target, list) else (source, target)
    assert isinstance(own, Block)
    if isinstance(per_rank, list):
        if len(per_rank) != size or per_rank[rank].nbytes != own.nbytes:
            return 0  # The library refuses it, and names the whole lengths.
        longest, blocks_count = max(block.nbytes for block in per_rank), size + 1
        # A power of two, since the allocator of pinned memory rounds up to one.
        share = WHOLE_LEN_MAX >> blocks_count.bit_length()
        length = min(PIECE_LEN, max(share, PIECE_LEN_MIN))
    else:
        longest, blocks_count = own.nbytes, 1
        length = PIECE_LEN * -(-size // _RING_RANKS)
    return length if longest * blocks_count > WHOLE_LEN_MAX and longest > length else 0


def is_shifted_onto(block: Block, targets: Side) -> bool:
    """Whether one piece's result could overwrite the values that a different piece reads from the block."""
    return block.nbytes > 0 and any(
        -target.nbytes < target.address - block.address < block.nbytes and target.address != block.address
        for target in blocks_in(targets)
    )
