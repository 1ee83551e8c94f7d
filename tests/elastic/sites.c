/* SPDX-License-Identifier: MIT */
#include "sites.h"

#include <stdlib.h>

struct site *sites_add(struct sites *sites, const struct rdt_link_config *config)
{
    struct rdt_link_config inward = *config;

    assert(sites->count < SITES_MAX);
    struct site *site = &sites->list[sites->count++];

    inward.seed = ~config->seed;
    if (rdt_link_open(&site->out, config, 0) != 0 || rdt_link_open(&site->in, &inward, 0) != 0)
        abort();
    return site;
}

void sites_close(struct sites *sites)
{
    for (struct site *site = sites->list; site < sites->list + sites->count; site++) {
        rdt_link_free(site->out);
        rdt_link_free(site->in);
    }
}

struct rdt_link *sites_route(struct site *const *from, struct site *const *to,
                             const struct rdt_link *after, size_t len)
{
    bool is_next = after == NULL;

    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        if (!from[level] || from[level] == to[level])
            continue;
        if (is_next) {
            from[level]->sent_len += len;
            return from[level]->out;
        }
        is_next = from[level]->out == after;
    }
    for (int level = LAYOUT_LEVELS; level-- > 0;) {
        if (!to[level] || from[level] == to[level])
            continue;
        if (is_next)
            return to[level]->in;
        is_next = to[level]->in == after;
    }
    return NULL;
}

static struct rdt_link *earlier(struct rdt_link *a, struct rdt_link *b)
{
    return a && rdt_link_deadline(a) <= rdt_link_deadline(b) ? a : b;
}

struct rdt_link *sites_next_link(const struct sites *sites)
{
    struct rdt_link *next = NULL;

    for (const struct site *site = sites->list; site < sites->list + sites->count; site++)
        next = earlier(earlier(next, site->out), site->in);
    return next;
}
