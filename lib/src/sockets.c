/* SPDX-License-Identifier: MIT */
#include "sockets.h"

#include <assert.h>

enum { ENTRY_LEN = 8 + 2 + 4 + 1, EXTRA_MAX = GRADWIRE_IO_THREADS_MAX - 1 };

void sockets_wire_list(struct wire_cursor *c, struct extra_socket *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        wire_u64(c, &list[i].instance);
        wire_u16(c, &list[i].port);
        wire_bytes(c, &list[i].ipv4, sizeof list[i].ipv4);
        wire_bool(c, &list[i].has_interfaces);
    }
}

uint32_t sockets_common_count(const struct sockets *sockets, uint32_t size)
{
    uint32_t count = EXTRA_MAX;

    for (uint32_t r = 0; r < size; r++)
        count = sockets->counts[r] < count ? sockets->counts[r] : count;
    return count;
}

bool sockets_have_interfaces(const struct sockets *sockets, uint32_t size)
{
    for (uint32_t r = 0; r < size; r++)
        if (sockets->lists[r][0].has_interfaces)
            return true;
    return false;
}

void sockets_send(struct sockets *sockets, struct links *links)
{
    const bool is_report = links->rank != 0;
    const uint32_t ranks_count = is_report ? 1 : links->size;
    uint8_t bytes[GRADWIRE_RANKS_MAX * EXTRA_MAX * ENTRY_LEN];
    struct wire_cursor w = wire_writer(bytes, sizeof bytes);

    if (!sockets)
        return;
    const uint32_t count =
        is_report ? sockets->counts[links->rank] : sockets_common_count(sockets, links->size);

    for (uint32_t i = 0; i < ranks_count; i++)
        sockets_wire_list(&w, sockets->lists[links->rank + i], count);
    assert(!w.failed);
    for (uint32_t r = 0; count > 0 && r < (is_report ? 1 : links->size); r++)
        if (r != links->rank && links_peer(links, r)->link)
            links_send(links, r, LINK_SOCKETS, bytes, w.len);
}

void sockets_on_message(struct sockets *sockets, struct links *links, uint32_t rank,
                        const uint8_t *bytes, size_t len)
{
    const bool is_report = links->rank == 0;
    const size_t ranks_count = is_report ? 1 : links->size;
    const size_t count = len / ENTRY_LEN / ranks_count;
    const uint32_t own_count = sockets ? sockets->counts[links->rank] : 0;
    const bool is_repeated = sockets && sockets->counts[rank] != 0;
    const bool is_expected = is_report ? count <= EXTRA_MAX : rank == 0 && count <= own_count;
    struct wire_cursor r = wire_reader(bytes, len);

    if (count == 0 || len != count * ENTRY_LEN * ranks_count || is_repeated || !is_expected) {
        links_on_malformed(links, rank);
        return;
    }
    for (uint32_t i = 0; sockets && i < ranks_count; i++) {
        sockets_wire_list(&r, sockets->lists[rank + i], (uint32_t)count);
        sockets->counts[rank + i] = (uint32_t)count;
    }
}
