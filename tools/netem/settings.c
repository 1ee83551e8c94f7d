/* SPDX-License-Identifier: MIT */
#include "settings.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char medium_key[] = "medium=";
static const char outage_key[] = "outage=";
static const char down_prefix[] = "down.";
static const char down_seed_key[] = "down.seed=";
static const double time_max_ns = 1e17;

/* Reads a time such as "4s" or "250ms", and moves past it. */
static bool read_time(const char **at, uint64_t *out_ns)
{
    char *unit;
    const double value = strtod(*at, &unit);
    const bool is_ms = strncmp(unit, "ms", 2) == 0;
    const double ns = value * (is_ms ? 1e6 : 1e9);

    if (unit == *at || (!is_ms && *unit != 's') || isnan(ns) || ns < 0 || ns > time_max_ns)
        return false;
    *out_ns = (uint64_t)ns;
    *at = unit + 1 + is_ms;
    return true;
}

static bool skip(const char **at, char separator)
{
    const bool found = **at == separator;

    *at += found;
    return found;
}

static bool read_outage(const char **at, struct outage *out)
{
    if (!read_time(at, &out->start_ns) || !skip(at, ':') || !read_time(at, &out->length_ns) ||
        out->length_ns == 0)
        return false;
    return !skip(at, ':') || (read_time(at, &out->period_ns) && out->period_ns > out->length_ns);
}

bool outages_parse(struct outages *out, const char *text, char *why, size_t cap)
{
    struct outages outages = {.count = 0};
    const char *at = text;
    bool is_valid;

    do
        is_valid = outages.count < OUTAGES_MAX && read_outage(&at, &outages.all[outages.count++]);
    while (is_valid && skip(&at, '+'));
    if (strcmp(text, "none") == 0) {
        outages.count = 0;
    } else if (!is_valid || *at) {
        snprintf(why, cap,
                 "outage=%.40s: expected none, or up to %d of START:LENGTH[:PERIOD] joined by +, "
                 "in s or ms, with 0 < LENGTH < PERIOD, e.g. 12s:4s:16s",
                 text, OUTAGES_MAX);
        return false;
    }
    *out = outages;
    return true;
}

bool outages_cover(const struct outages *outages, uint64_t time_ns)
{
    for (const struct outage *at = outages->all; at < outages->all + outages->count; at++) {
        if (time_ns < at->start_ns)
            continue;
        const uint64_t since_ns = time_ns - at->start_ns;

        if ((at->period_ns > 0 ? since_ns % at->period_ns : since_ns) < at->length_ns)
            return true;
    }
    return false;
}

static bool read_medium(bool *is_shared, const char *text, char *why, size_t cap)
{
    *is_shared = strcmp(text, "shared") == 0;
    if (*is_shared || strcmp(text, "own") == 0)
        return true;
    snprintf(why, cap, "medium=%.40s: expected shared or own", text);
    return false;
}

static void append(char list[SETTINGS_TEXT_MAX], const char *pair)
{
    const size_t len = strlen(list);

    snprintf(list + len, SETTINGS_TEXT_MAX - len, "%s%s", len > 0 ? "," : "", pair);
}

static bool read_direction(struct direction *out, const char *text, settings_load_fn *load,
                           char *why, size_t cap)
{
    const bool is_steady = rdt_link_parse(&out->config, text, why, cap) == RDT_OK;

    if (!is_steady && load(&out->model, &out->config, text, why, cap) < 0)
        return false;
    if (!rdt_link_warning(text, out->warning, sizeof out->warning))
        out->warning[0] = '\0';
    return true;
}

static bool read_downlink(struct direction *out, const char *text, settings_load_fn *load,
                          char *why, size_t cap)
{
    const size_t len = (size_t)snprintf(why, cap, "downlink: ");

    assert(len < cap);
    return read_direction(out, text, load, why + len, cap - len);
}

static bool check_combination(const struct settings *settings, char *why, size_t cap)
{
    const struct rdt_link_config *up = &settings->up.config;
    const char *error = NULL;

    if (settings->is_shared && (settings->up.model || settings->has_down))
        error = "medium=shared has one steady queue; it cannot be combined with trace=, delays=, "
                "profile=, offset=, police=, bunch=, pause=, codel or down.KEY=";
    else if (settings->is_shared && (up->rate_bps == 0 || up->ecn_bytes > 0))
        error = "medium=shared requires rate= and cannot be combined with ecn=";
    else if (settings->down.config.mtu > 0)
        error = "down.mtu=: a node has one MTU for both directions; use mtu=";
    if (error)
        snprintf(why, cap, "%s", error);
    return !error;
}

bool settings_parse(struct settings *out, const char *text, settings_load_fn *load, char *why,
                    size_t cap)
{
    struct settings settings = {.is_shared = false};
    char copy[SETTINGS_TEXT_MAX], up[SETTINGS_TEXT_MAX] = "", down[SETTINGS_TEXT_MAX] = "";
    char *rest = copy;
    bool is_valid = true;
    bool has_down_seed = false;

    if (snprintf(copy, sizeof copy, "%s", text) >= (int)sizeof copy) {
        snprintf(why, cap, "the settings have %zu bytes; the maximum is %zu", strlen(text),
                 sizeof copy - 1);
        return false;
    }
    for (const char *pair; is_valid && (pair = strsep(&rest, ","));) {
        if (strncmp(pair, down_seed_key, strlen(down_seed_key)) == 0)
            has_down_seed = true;
        if (strncmp(pair, medium_key, strlen(medium_key)) == 0)
            is_valid = read_medium(&settings.is_shared, pair + strlen(medium_key), why, cap);
        else if (strncmp(pair, outage_key, strlen(outage_key)) == 0)
            is_valid = outages_parse(&settings.outages, pair + strlen(outage_key), why, cap);
        else if (strncmp(pair, down_prefix, strlen(down_prefix)) == 0 && pair[strlen(down_prefix)])
            append(down, pair + strlen(down_prefix));
        else
            append(up, pair);
    }
    settings.has_down = down[0] != '\0';
    if (!is_valid || !read_direction(&settings.up, up, load, why, cap) ||
        !read_downlink(&settings.down, down, load, why, cap) ||
        !check_combination(&settings, why, cap)) {
        settings_close(&settings);
        return false;
    }
    if (!has_down_seed)
        settings.down.config.seed = settings.up.config.seed;
    *out = settings;
    return true;
}

void settings_close(struct settings *settings)
{
    rdt_link_model_free(settings->up.model);
    rdt_link_model_free(settings->down.model);
}

void direction_apply(struct rdt_link **link, const struct direction *direction, int stream,
                     unsigned flags, uint64_t now_ns)
{
    const struct rdt_link_config perfect = {.loss = 0};
    struct rdt_link_config config = direction->config;

    config.mtu = 0;            /* the device sees to that */
    config.overhead_bytes = 0; /* the headers are among the bytes here */
    config.seed ^= (uint64_t)stream * UINT64_C(0x5851f42d4c957f2d);
    if ((!*link && rdt_link_open(link, &perfect, 0)) ||
        rdt_link_follow(*link, &config, direction->model, flags, now_ns)) {
        fputs("linkemu: out of memory\n", stderr);
        exit(1);
    }
}
