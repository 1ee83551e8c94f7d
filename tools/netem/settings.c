/* SPDX-License-Identifier: MIT */
#include "settings.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char medium_key[] = "medium=";
static const char outage_key[] = "outage=";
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

bool settings_parse(struct settings *out, const char *text, char *why, size_t cap)
{
    struct settings settings = {.is_shared = false};
    char copy[SETTINGS_TEXT_MAX], others[SETTINGS_TEXT_MAX] = "";
    char *rest = copy;
    size_t len = 0;
    bool is_valid = true;

    if (snprintf(copy, sizeof copy, "%s", text) >= (int)sizeof copy) {
        snprintf(why, cap, "the settings have %zu bytes; the maximum is %zu", strlen(text),
                 sizeof copy - 1);
        return false;
    }
    for (const char *pair; is_valid && (pair = strsep(&rest, ","));) {
        if (strncmp(pair, medium_key, strlen(medium_key)) == 0)
            is_valid = read_medium(&settings.is_shared, pair + strlen(medium_key), why, cap);
        else if (strncmp(pair, outage_key, strlen(outage_key)) == 0)
            is_valid = outages_parse(&settings.outages, pair + strlen(outage_key), why, cap);
        else
            len +=
                (size_t)snprintf(others + len, sizeof others - len, "%s%s", len ? "," : "", pair);
    }
    if (!is_valid || rdt_link_parse(&settings.link, others, why, cap) < 0)
        return false;
    if (settings.is_shared && (settings.link.rate_bps == 0 || settings.link.ecn_bytes > 0)) {
        snprintf(why, cap, "medium=shared requires rate= and cannot be combined with ecn=");
        return false;
    }
    *out = settings;
    return true;
}
