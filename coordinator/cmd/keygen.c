/* SPDX-License-Identifier: MIT */
/* `keygen`: creates a key file. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <rdt/key.h>

#include <stdio.h>

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    char reason[COMMAND_WHY_MAX];

    if (rdt_key_create(args->first, reason, sizeof reason) < 0) {
        text_format(why, COMMAND_WHY_MAX, "cannot create %s", reason);
        return EXIT_USAGE;
    }
    printf("wrote %s; copy it to each machine with mode 600 and pass it as --token-file\n",
           args->first);
    return EXIT_DONE;
}

const struct command keygen_command = {
    .name = "keygen",
    .summary = "  keygen FILE          write a new random key for --token-file\n",
    .operands = {1, 1, "FILE"},
    .run = run,
};
