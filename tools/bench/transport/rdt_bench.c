/* SPDX-License-Identifier: MIT */
/*
 * rdt-bench: rdt in every role of a benchmark, with the command line and the result lines of its
 * peers in this directory.
 */
#include "roles.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct {
    const char *name;
    int (*play)(const struct args *args);
} roles[] = {
    {"recv", bulk_receive},  {"send", bulk_send}, {"pong", ping_answer}, {"ping", ping_ask},
    {"mirror", both_mirror}, {"both", both_lead}, {"hold", idle_hold},   {"idle", idle_connect},
};

/* A word that nobody knows would measure something else than was meant. */
static void check_mode(const char *mode)
{
    static const char *const words[] = {"spin",   "no-gso",  "no-gro",  "epoll", "segments",
                                        "rounds", "arrival", "encrypt", "chacha"};
    const size_t count = sizeof words / sizeof words[0];

    while (*mode) {
        const size_t len = strcspn(mode, ",");
        size_t i = 0;

        while (i < count && (strlen(words[i]) != len || memcmp(words[i], mode, len) != 0))
            i++;
        if (i == count) {
            fprintf(stderr,
                    "rdt-bench: --mode: unknown mode: %.*s\n"
                    "choose from spin, no-gso, no-gro, epoll, encrypt, chacha, segments, rounds "
                    "and arrival\n",
                    (int)len, mode);
            exit(2);
        }
        mode += len;
        mode += *mode == ',';
    }
}

int main(int argc, char **argv)
{
    const struct args args = args_parse(argc, argv);

    check_mode(args.mode);
    if (args.start_ns > 0) {
        fputs("rdt-bench: --start is not supported; use defaults-bench\n", stderr);
        return 2;
    }
    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++)
        if (args_role_is(&args, roles[i].name))
            return roles[i].play(&args);
    args_lack_role(&args, "rdt-bench");
}
