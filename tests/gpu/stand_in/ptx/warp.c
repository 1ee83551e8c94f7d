/* SPDX-License-Identifier: MIT */
#include "warp.h"

#include "../base.h"

#include <string.h>

enum { WINDOW_SHIFT = 60 }; /* no host has addresses that high */

void warp_write(struct warp *warp, const struct operand *operand,
                const uint64_t values[restrict LANES])
{
    uint64_t *restrict lanes = warp->registers[operand->idx];

    if (operand->constant || operand->idx < REGISTER_SINK)
        die("an instruction writes to a constant or to a special register");
    const uint64_t mask = UINT64_MAX >> (64 - operand->bits);
    if (warp->active == ALL_LANES) {
        EACH_LANE (lane)
            lanes[lane] = values[lane] & mask;
    } else {
        EACH_ACTIVE_LANE (lane, warp)
            lanes[lane] = values[lane] & mask;
    }
}

/* NULL if the bytes are not all in the region. */
static char *within(struct guarded region, uint64_t offset, size_t len)
{
    return offset < region.len && len <= region.len - offset ? region.bytes + offset : NULL;
}

static char *find_bytes(const struct warp *warp, uint32_t lane, enum space space, uint64_t address,
                        size_t len)
{
    const struct block *block = warp->block;
    const size_t local_len = block->program->local_len;
    char *bytes = NULL;

    if (space == SPACE_GENERIC && address >> WINDOW_SHIFT != 0) {
        space = (enum space)(address >> WINDOW_SHIFT);
        address -= generic_window(space);
    }
    if (space == SPACE_SHARED)
        return within(block->shared, address - SHARED_START, len);
    if (space == SPACE_PARAM)
        return within(block->parameters, address - PARAM_START, len);
    if (space == SPACE_LOCAL) {
        return within((struct guarded){warp->local + lane * local_len, local_len},
                      address - LOCAL_START, len);
    }
    for (size_t i = 0; i < GLOBAL_REGIONS && !bytes; i++)
        bytes = within(block->globals[i], address - (uintptr_t)block->globals[i].bytes, len);
    return bytes;
}

char *warp_locate(const struct warp *warp, const struct instruction *in, uint32_t lane,
                  enum space space, uint64_t address, size_t len)
{
    char *bytes = find_bytes(warp, lane, space, address, len);

    if (address & (len - 1))
        warp_fail(warp, in, lane, "a misaligned access");
    if (!bytes)
        warp_fail(warp, in, lane, "an access out of bounds");
    return bytes;
}

uint64_t generic_window(enum space space)
{
    return space == SPACE_GLOBAL ? 0 : (uint64_t)space << WINDOW_SHIFT;
}

void warp_fail(const struct warp *warp, const struct instruction *in, uint32_t lane,
               const char *fault)
{
    const struct block *block = warp->block;

    die("%.*s, block (%u, %u, %u), thread %u: %s in %.*s", (int)block->program->name.len,
        block->program->name.start, block->idx[0], block->idx[1], block->idx[2],
        warp->first_thread + lane, fault, (int)strcspn(in->mnemonic.start, "\n"),
        in->mnemonic.start);
}
