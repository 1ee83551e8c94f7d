/* SPDX-License-Identifier: MIT */
/* The input as the body of FIND, as that of FOUND, and as the name of a file in the cache. */
#include "fuzz.h"

#include <node/disk/panel_cache.h>

static void try_found(const uint8_t *bytes, size_t len)
{
    struct panel_set set = {.items = NULL};
    struct panel panel;

    for (size_t at = 0; at + PANEL_ENCODED_LEN <= len; at += PANEL_ENCODED_LEN)
        if (panel_decode(&panel, bytes + at, PANEL_ENCODED_LEN))
            panel_set_add(&set, &panel, bytes[at] % 2);
    panel_set_sort(&set);
    for (size_t at = 0; at + PANEL_ENCODED_LEN <= len; at += PANEL_ENCODED_LEN)
        if (panel_decode(&panel, bytes + at, PANEL_ENCODED_LEN))
            assert(panel_set_find(&set, &panel));
    panel_set_close(&set);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    uint8_t encoded[OPERAND_FILE_BODY_MAX];
    struct operand_file file;
    struct panel panel;
    char name[256] = "";
    uint64_t key;

    if (operand_file_decode(&file, bytes, len)) {
        assert(operand_file_encode(&file, encoded) == len);
        assert(memcmp(encoded, bytes, len) == 0);
    }
    try_found(bytes, len);
    if (len > 0)
        memcpy(name, bytes, len < sizeof name ? len : sizeof name - 1);
    if (panel_cache_parse_name(name, &key, &panel))
        assert(strspn(name, "0123456789abcdef-") == strlen(name));
    return 0;
}
