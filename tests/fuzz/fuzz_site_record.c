/* SPDX-License-Identifier: MIT */
/* One input as a line of a site's record, and as one of the releases up to 0.10.0. */
#include "fuzz.h"

#include <node/federated/site_record.h>

#include <assert.h>
#include <string.h>

static void parse(const uint8_t *bytes, size_t len, const char *old_file)
{
    char text[1024] = "";
    struct site_line line;

    memcpy(text, bytes, len < sizeof text ? len : sizeof text - 1);
    if (site_record_parse(&line, text, old_file) || line.kind == SITE_LINE_FORMAT)
        return;
    assert(old_file || site_record_is_hash(line.rows));
    assert(
        line.kind == SITE_LINE_CONSENT ||
        federated_group_has((struct federated_group){line.group, strlen(line.group)}, line.site));
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    if (len == 0)
        return 0;
    parse(bytes, len, NULL);
    parse(bytes, len, "file");
    return 0;
}
