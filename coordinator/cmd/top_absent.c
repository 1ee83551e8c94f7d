/* SPDX-License-Identifier: MIT */
/* Replaces top.c in the core build. */
#include <coordinator/cmd/top.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>

int top_run(const struct status_source *source, struct json_t *first, char *why, size_t cap)
{
    (void)source;
    (void)first;
    text_format(why, cap,
                "this core build has no top; use status, or install libncurses-dev and make the "
                "default build");
    return EXIT_USAGE;
}
