/* SPDX-License-Identifier: MIT */
/* A descriptor for waking is the rank.  A name, and the socket, is the index of a block. */
#include "fake_memory.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { BLOCKS_MAX = 256 };

enum fake_call fake_failures[NETWORK_RANKS_MAX];

static struct block {
    void *memory;
    int listener, connector;
    uint32_t holders_count;
} blocks[BLOCKS_MAX];

static bool fails(const struct attachment *attachment, enum fake_call call)
{
    return fake_failures[attachment->own_wake_fd] == call;
}

static bool fake_listen(struct attachment *attachment)
{
    int idx = 0;

    if (fails(attachment, FAKE_LISTEN))
        return false;
    while (blocks[idx].holders_count > 0)
        ck_assert_int_lt(++idx, BLOCKS_MAX);
    blocks[idx] = (struct block){.memory = aligned_alloc(64, attachment->memory_len),
                                 .listener = attachment->own_wake_fd,
                                 .holders_count = 1};
    memset(blocks[idx].memory, 0, attachment->memory_len);
    attachment->name[0] = (uint8_t)idx;
    attachment->socket = idx;
    return true;
}

static bool fake_connect(struct attachment *attachment)
{
    struct block *block = &blocks[attachment->name[0]];
    const uint16_t *hosts = network_layout.first[LAYOUT_HOST];

    if (fails(attachment, FAKE_CONNECT) || block->holders_count == 0)
        return false;
    ck_assert_uint_eq(hosts[block->listener], hosts[attachment->own_wake_fd]);
    block->holders_count++;
    block->connector = attachment->own_wake_fd;
    attachment->socket = attachment->name[0];
    attachment->memory = block->memory;
    return true;
}

static bool fake_accept(struct attachment *attachment)
{
    attachment->memory = blocks[attachment->socket].memory;
    attachment->peer_wake_fd = blocks[attachment->socket].connector;
    return !fails(attachment, FAKE_ACCEPT);
}

static bool fake_finish(struct attachment *attachment)
{
    attachment->peer_wake_fd = blocks[attachment->socket].listener;
    return !fails(attachment, FAKE_FINISH);
}

static void fake_wake(const struct attachment *attachment)
{
    network.ranks[attachment->peer_wake_fd].step_ns = 0;
}

static void fake_close(struct attachment *attachment)
{
    if (attachment->socket >= 0 && --blocks[attachment->socket].holders_count == 0)
        free(blocks[attachment->socket].memory);
}

void fake_memory_equip(uint32_t rank)
{
    static const struct attachment_system system = {fake_listen, fake_connect, fake_accept,
                                                    fake_finish, fake_wake,    fake_close};
    struct neighbours *neighbours = &network.ranks[rank].member.links.neighbours;

    neighbours->system = &system;
    neighbours->wake_fd = (int)rank;
}

uint32_t fake_memory_blocks_count(void)
{
    uint32_t count = 0;

    for (int i = 0; i < BLOCKS_MAX; i++)
        count += blocks[i].holders_count > 0;
    return count;
}
