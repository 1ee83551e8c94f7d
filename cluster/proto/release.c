/* SPDX-License-Identifier: MIT */
#include <cluster/proto/release.h>

#include <cluster/proto/message.h>
#include <cluster/util/text.h>

#include <inttypes.h>
#include <string.h>

static const char unnumbered_refusal[] =
    "version mismatch: install the same release of Gradwire on the node and the coordinator";

/* The releases that send no number, by their protocols.  Later ones need no entry. */
static const char *const unnumbered[] = {
    [0] = "0.1.0",  [4] = "0.2.0",  [5] = "0.2.0", [9] = "0.3.0",
    [10] = "0.4.0", [12] = "0.5.0", [16] = "0.6.0"};

struct release release_here(void)
{
    const uint64_t major = GRADWIRE_MAJOR, minor = GRADWIRE_MINOR, patch = GRADWIRE_PATCH;

    return (struct release){MESSAGE_PROTOCOL, major << 32 | minor << 16 | patch};
}

const char *release_name_here(void)
{
    return GRADWIRE_VERSION;
}

static void append_release(struct release release, char *out, size_t cap)
{
    const bool is_listed =
        release.protocol < sizeof unnumbered / sizeof *unnumbered && unnumbered[release.protocol];

    if (release.number != 0)
        text_append(out, cap, "%d.%d.%d", (uint16_t)(release.number >> 32),
                    (uint16_t)(release.number >> 16), (uint16_t)release.number);
    else
        text_append(out, cap, "%s", is_listed ? unnumbered[release.protocol] : "a different one");
    text_append(out, cap, " (protocol %" PRIu32 ")", release.protocol);
}

void release_mismatch(struct release node, struct release coordinator, char *out, size_t cap)
{
    text_format(out, cap, "version mismatch: the node has ");
    append_release(node, out, cap);
    text_append(out, cap, " and the coordinator has ");
    append_release(coordinator, out, cap);
    text_append(out, cap, "; install the same release on both");
}

void release_complete_refusal(char *reason, size_t cap)
{
    if (strcmp(reason, unnumbered_refusal) == 0)
        text_append(reason, cap, "; the node has %s and the coordinator has 0.6.0 or earlier",
                    release_name_here());
}
