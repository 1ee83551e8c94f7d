/* SPDX-License-Identifier: MIT */
#include <cluster/member/config.h>

#include <cluster/util/text.h>

#include <stdlib.h>
#include <string.h>

enum { HOST_LEN_MAX = 255 };

/* Reads the port of "NAME:PORT" or "[NAME]:PORT" into an address that is otherwise zero. */
static bool read_port(struct rdt_addr *out, const char *text)
{
    const char *colon = strrchr(text, ':');
    const size_t host_len = colon ? (size_t)(colon - text) : 0;
    const bool has_brackets = host_len > 2 && text[0] == '[' && colon[-1] == ']';
    char numeric[LOOKUP_TEXT_MAX];
    struct rdt_addr addr;

    if (!colon || host_len > HOST_LEN_MAX || (!has_brackets && memchr(text, ':', host_len)))
        return false;
    text_format(numeric, sizeof numeric, "0.0.0.0%s", colon);
    if (rdt_addr_parse(&addr, numeric) < 0)
        return false;
    *out = (struct rdt_addr){.port = addr.port};
    return true;
}

bool worker_config_set_coordinator(struct worker_config *config, const char *text, char *why,
                                   size_t why_cap)
{
    struct rdt_addr addr = {.port = 0};
    bool needs_lookup = strchr(text, ',');

    for (const char *rest = text; rest;) {
        char entry[LOOKUP_TEXT_MAX];

        lookup_take_entry(&rest, entry);
        const bool is_numeric = rdt_addr_parse(&addr, entry) == 0;

        if (strlen(text) >= LOOKUP_TEXT_MAX || (!is_numeric && !read_port(&addr, entry))) {
            text_format(why, why_cap, "%s: invalid address (allowed: HOST:PORT or [IPV6]:PORT)",
                        text);
            return false;
        }
        if (addr.port == 0) {
            text_format(why, why_cap, "%s: invalid port 0 (allowed: 1 to 65535)", text);
            return false;
        }
        needs_lookup = needs_lookup || (!is_numeric && entry[0] != ':');
    }
    config->peers[0] = addr;
    config->peers_count = needs_lookup ? 0 : 1;
    config->resolver = needs_lookup ? &system_resolver : NULL;
    text_format(config->coordinator, sizeof config->coordinator, "%s", text);
    return true;
}

void worker_config_follow_address_file(struct worker_config *config)
{
    const char *path = lookup_address_file(config->coordinator);

    if (!path)
        return;
    text_format(config->address_file, sizeof config->address_file, "%s", path);
    config->resolver = &file_resolver;
}
