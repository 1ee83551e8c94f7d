/* SPDX-License-Identifier: MIT */
#include <cluster/proto/invitation.h>

#include <cluster/util/text.h>
#include <rdt/key.h>

#include <string.h>

enum { KEY_DIGITS = 2 * RDT_KEY_BYTES };

void invitation_encode(const struct invitation *invitation, char line[INVITATION_LINE_MAX])
{
    char addr[RDT_ADDR_TEXT_MAX];

    line[0] = '\0';
    for (size_t i = 0; i < RDT_KEY_BYTES; i++)
        text_append(line, INVITATION_LINE_MAX, "%02x", invitation->key[i]);
    for (size_t i = 0; i < invitation->count; i++) {
        rdt_addr_format(&invitation->addrs[i], addr);
        text_append(line, INVITATION_LINE_MAX, " %s", addr);
    }
}

bool invitation_decode(struct invitation *out, const char *line)
{
    char addr[RDT_ADDR_TEXT_MAX];

    if (strspn(line, "0123456789abcdef") != KEY_DIGITS ||
        rdt_key_derive(out->key, line, KEY_DIGITS) < 0)
        return false;
    out->count = 0;
    for (const char *at = line + KEY_DIGITS; *at == ' '; out->count++) {
        const size_t len = strcspn(++at, " ");

        if (len >= sizeof addr || out->count == CANDIDATES_MAX)
            return false;
        text_format(addr, sizeof addr, "%.*s", (int)len, at);
        if (rdt_addr_parse(&out->addrs[out->count], addr) < 0 || out->addrs[out->count].port == 0)
            return false;
        at += len;
    }
    return out->count > 0;
}
