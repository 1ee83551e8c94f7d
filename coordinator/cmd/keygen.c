/* SPDX-License-Identifier: MIT */
/* `keygen`: creates a key file. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <rdt/key.h>

#include <stdio.h>
#include <sys/stat.h>

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    char reason[COMMAND_WHY_MAX];
    struct stat info;

    if (rdt_key_create(args->first, reason, sizeof reason) < 0) {
        text_format(why, COMMAND_WHY_MAX, "cannot create %s", reason);
        return EXIT_USAGE;
    }
    if (stat(args->first, &info) == 0 && (info.st_mode & (S_IROTH | S_IWOTH))) {
        fprintf(stderr,
                "warning: this file system lets all users read %s, so it will be refused there; "
                "create the key on a local disk, or mount an SMB share with file_mode=0600\n",
                args->first);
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
