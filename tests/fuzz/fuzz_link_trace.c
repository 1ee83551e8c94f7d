/* SPDX-License-Identifier: MIT */
/*
 * A link's model.  The first line is its settings, and the rest is the content of every file that
 * they name.  What is accepted must account for each datagram, and deliver none before it was put.
 */
#include "fuzz.h"

#include <rdt/link.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { DATAGRAMS = 24, START_NS = 1000 };

struct content {
    const char *bytes;
    size_t len;
};

static int read_content(void *ctx, const char *name, const char **bytes, size_t *len, char *why,
                        size_t why_cap)
{
    const struct content *content = ctx;

    assert(name[0] != '\0');
    memset(why, 0, why_cap);
    *bytes = content->bytes;
    *len = content->len;
    return 0;
}

static void drain(struct rdt_link *link, const struct rdt_link_config *config)
{
    struct rdt_link_stats stats = {.size = sizeof stats};
    uint64_t previous_ns = 0;

    while (rdt_link_deadline(link) != UINT64_MAX) {
        const uint64_t due_ns = rdt_link_deadline(link);
        struct rdt_arrival out;
        uint64_t put_ns;
        const bool is_due = rdt_link_next(link, due_ns, &out);

        assert(is_due);
        memcpy(&put_ns, out.from.ip, sizeof put_ns);
        assert(due_ns >= put_ns);
        assert(put_ns >= previous_ns || config->reorder > 0);
        previous_ns = put_ns;
    }
    rdt_link_stats(link, &stats);
    assert(stats.put + stats.duplicated ==
           stats.delivered + stats.lost + stats.queue_dropped + stats.too_big);
}

static void pass_some(const struct rdt_link_config *config, struct rdt_link_model *model)
{
    static uint8_t bytes[100 * DATAGRAMS];
    struct rdt_link *link;
    int err = rdt_link_open(&link, config, 0);

    assert(err == 0);
    for (size_t i = 0; i < DATAGRAMS; i++) {
        const uint64_t now_ns = (uint64_t)START_NS << i;
        struct rdt_arrival datagram = {.bytes = bytes, .len = 100 * i, .ecn = (uint8_t)(i % 4)};

        if (i % (DATAGRAMS / 2) == 0)
            err = rdt_link_follow(link, config, model, 0, now_ns);
        assert(err == 0);
        memcpy(datagram.from.ip, &now_ns, sizeof now_ns);
        rdt_link_put(link, &datagram, now_ns);
        assert(rdt_link_capacity(link, 0, now_ns) <= rdt_link_capacity(link, 0, 2 * now_ns));
    }
    drain(link, config);
    rdt_link_free(link);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    const uint8_t *newline = len > 0 ? memchr(bytes, '\n', len) : NULL;

    if (!newline)
        return 0;
    const size_t text_len = (size_t)(newline - bytes);
    struct content content = {(const char *)newline + 1, len - text_len - 1};
    const struct rdt_link_files files = {.read = read_content, .ctx = &content};
    char *text = calloc(text_len + 1, 1);
    struct rdt_link_model *model = NULL;
    struct rdt_link_config config;
    char why[96];

    assert(text);
    memcpy(text, bytes, text_len);
    const int err = rdt_link_model_parse(&model, &config, text, &files, why, sizeof why);

    free(text);
    if (err) {
        assert(err == RDT_EINVAL);
        assert(why[0] != '\0');
        assert(!strchr(why, '\n'));
    } else {
        pass_some(&config, model);
    }
    rdt_link_model_free(model);
    return 0;
}
