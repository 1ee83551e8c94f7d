/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_LINK_FIXTURE_H
#define TESTS_RDT_LINK_FIXTURE_H

/* A link with a model, whose files are strings.  Times are in ms since the model's start. */

#include <check.h>
#include <rdt/link.h>
#include <string.h>

enum { PACKET = 1500, IP_UDP = 28, START_MS = 7777 };

static inline uint64_t at_ms(double ms)
{
    return (uint64_t)((START_MS + ms) * 1e6 + 0.5);
}

/* Every name has the content that `ctx` points to. */
static inline int read_string(void *ctx, const char *name, const char **bytes, size_t *len,
                              char *why, size_t why_cap)
{
    (void)name;
    if (why_cap > 0)
        why[0] = '\0';
    *bytes = *(const char **)ctx;
    *len = strlen(*bytes);
    return 0;
}

static inline void follow(struct rdt_link *link, const char *text, const char *content,
                          unsigned flags, double ms)
{
    const struct rdt_link_files files = {.read = read_string, .ctx = &content};
    struct rdt_link_config config;
    struct rdt_link_model *model;
    char why[256];

    ck_assert_msg(rdt_link_model_parse(&model, &config, text, &files, why, sizeof why) == 0, "%s",
                  why);
    ck_assert_int_eq(rdt_link_follow(link, &config, model, flags, at_ms(ms)), 0);
    rdt_link_model_free(model);
}

static inline struct rdt_link *open_link(const char *text, const char *content)
{
    struct rdt_link *link;

    ck_assert_int_eq(rdt_link_open(&link, &(struct rdt_link_config){0}, 0), 0);
    follow(link, text, content, 0, 0);
    return link;
}

/* Puts `count` ECT packets of `len` bytes with their headers. */
static inline void put(struct rdt_link *link, unsigned count, size_t len, double ms)
{
    static uint8_t bytes[65536];
    const struct rdt_arrival datagram = {.bytes = bytes, .len = len - IP_UDP, .ecn = 2};

    for (unsigned i = 0; i < count; i++)
        rdt_link_put(link, &datagram, at_ms(ms));
}

/* Takes the next packet and returns when it arrived, or -1 if the link is empty. */
static inline double take_ms(struct rdt_link *link)
{
    const uint64_t due_ns = rdt_link_deadline(link);
    struct rdt_arrival datagram;

    return rdt_link_next(link, due_ns, &datagram) ? (double)(due_ns - at_ms(0)) / 1e6 : -1;
}

/* The link delivers at exactly these times, and is then empty. */
#define EXPECT_ARRIVALS(link, ...)                                                                 \
    do {                                                                                           \
        const double expected_ms[] = {__VA_ARGS__, -1};                                            \
        for (size_t n = 0; n < sizeof expected_ms / sizeof *expected_ms; n++)                      \
            ck_assert_double_eq_tol(take_ms(link), expected_ms[n], 1e-5);                          \
    } while (0)

static inline uint64_t capacity(const struct rdt_link *link, double from_ms, double until_ms)
{
    return rdt_link_capacity(link, at_ms(from_ms), at_ms(until_ms));
}

static inline struct rdt_link_stats stats_of(const struct rdt_link *link)
{
    struct rdt_link_stats stats = {.size = sizeof stats};

    rdt_link_stats(link, &stats);
    return stats;
}

#endif
