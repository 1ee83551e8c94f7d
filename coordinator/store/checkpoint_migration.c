/* SPDX-License-Identifier: MIT */
/* Format 1 is that of the releases up to 0.8.0, which wrote no number. */
#include <coordinator/store/checkpoint_migration.h>

#include <cluster/config/config.h>
#include <cluster/proto/release.h>
#include <coordinator/store/json_reader.h>

#include <stdio.h>
#include <string.h>

uint32_t checkpoint_migration_format(const char *text)
{
    struct json_reader json = json_read_begin(text);

    if (!json_read_has(&json, CONFIG_FORMAT_KEY))
        return 1;
    return (uint32_t)json_read_uint(&json, CONFIG_FORMAT_KEY, UINT32_MAX);
}

/* The reader takes the first of two equal keys, so members at the start replace the stored ones. */
static void prepend(char text[CHECKPOINT_TEXT_MAX], const char *members)
{
    char rest[CHECKPOINT_TEXT_MAX];

    if (text[0] != '{')
        return;
    snprintf(rest, sizeof rest, "%s", text + 1);
    snprintf(text, CHECKPOINT_TEXT_MAX, "{%s,%.*s", members,
             (int)(CHECKPOINT_TEXT_MAX - sizeof "{," - strlen(members)), rest);
}

/* Release 0.1.0 counted no exchange_bytes. */
static void upgrade_from_1(char text[CHECKPOINT_TEXT_MAX])
{
    const struct json_reader json = json_read_begin(text);

    if (!json_read_has(&json, "exchange_bytes"))
        prepend(text, "\"exchange_bytes\": 0");
}

/* The releases up to 0.9.0 did not name themselves. */
static bool is_of_this_release(const char *text)
{
    struct json_reader json = json_read_begin(text);
    char release[CONFIG_NAME_MAX];

    json_read_text(&json, "release", release, sizeof release);
    return !json.failed && strcmp(release, release_name_here()) == 0;
}

void checkpoint_migration_upgrade(char text[CHECKPOINT_TEXT_MAX])
{
    if (checkpoint_migration_format(text) == 1)
        upgrade_from_1(text);
    /* A fingerprint can be compared only within a release. */
    if (!is_of_this_release(text))
        prepend(text, "\"fingerprint\": \"0000000000000000\"");
}
