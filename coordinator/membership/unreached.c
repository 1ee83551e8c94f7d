/* SPDX-License-Identifier: MIT */
#include <coordinator/membership/unreached.h>

#include <cluster/util/text.h>

#include <string.h>

static const uint64_t remember_ns = 600 * UINT64_C(1000000000);
static const uint64_t blocked_ns = 30 * UINT64_C(1000000000); /* spans a node's pauses */

enum { PEERS_MAX = 256, NAMED_MAX = 3 };

/* The entry of this host, or else an expired one, or NULL. */
static struct unreached_host *entry_for(struct unreached *unreached, const struct rdt_addr *peer,
                                        uint64_t now_ns)
{
    struct unreached_host *expired = NULL;

    for (size_t i = 0; i < UNREACHED_MAX; i++) {
        struct unreached_host *host = &unreached->hosts[i];

        if (memcmp(host->addr.ip, peer->ip, sizeof peer->ip) == 0)
            return host;
        if (!expired && host->expires_ns <= now_ns)
            expired = host;
    }
    return expired;
}

/* A member dials again while its link pauses, and those attempts arrive together afterwards. */
static bool is_member(const struct members *members, const struct rdt_addr *peer)
{
    for (uint32_t i = 0; i < members->end; i++)
        if (members->all[i].state != MEMBER_FREE && rdt_addr_equal(&members->all[i].peer, peer))
            return true;
    return false;
}

void unreached_poll(struct unreached *unreached, const struct members *members)
{
    const uint64_t now_ns = members->now;
    struct rdt_addr peers[PEERS_MAX];
    const size_t count = members->ep ? rdt_unreached_peers(members->ep, peers, PEERS_MAX) : 0;

    for (size_t i = 0; i < count; i++) {
        struct unreached_host *host = entry_for(unreached, &peers[i], now_ns);
        char addr[RDT_ADDR_TEXT_MAX];

        if (!host || is_member(members, &peers[i]))
            continue;
        if (host->expires_ns <= now_ns) {
            rdt_addr_format(&peers[i], addr);
            actions_event(members->out, EVENT_WARNING_TEXT,
                          "packets from %s arrive, but the replies do not reach it; allow "
                          "incoming UDP from the coordinator there, and check the route back",
                          addr);
        }
        *host = (struct unreached_host){peers[i], now_ns + remember_ns, now_ns + blocked_ns};
    }
}

void unreached_on_connected(struct unreached *unreached, const struct rdt_addr *peer)
{
    for (size_t i = 0; i < UNREACHED_MAX; i++)
        if (memcmp(unreached->hosts[i].addr.ip, peer->ip, sizeof peer->ip) == 0)
            unreached->hosts[i].blocked_until_ns = 0;
}

void unreached_append(const struct unreached *unreached, uint64_t now_ns, char *text)
{
    size_t count = 0;

    for (size_t i = 0; i < UNREACHED_MAX; i++) {
        char addr[RDT_ADDR_TEXT_MAX];

        if (unreached->hosts[i].blocked_until_ns <= now_ns || ++count > NAMED_MAX)
            continue;
        rdt_addr_format(&unreached->hosts[i].addr, addr);
        text_append(text, ACTION_TEXT_MAX, "%s %s", count == 1 ? "; replies do not reach" : ",",
                    addr);
    }
    if (count > NAMED_MAX)
        text_append(text, ACTION_TEXT_MAX, " and others");
}
