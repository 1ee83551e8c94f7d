/* SPDX-License-Identifier: MIT */
/* Sums a vector over several processes.  Start one per rank: all_reduce RANK WORLD_SIZE HOST:PORT
 */
#include <gradwire/gradwire.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: %s RANK WORLD_SIZE HOST:PORT\n", argv[0]);
        return 2;
    }
    const struct gradwire_options options = {
        .size = sizeof options,
        .rank = (int)strtol(argv[1], NULL, 10),
        .world_size = (int)strtol(argv[2], NULL, 10),
        .rendezvous = argv[3], /* where rank 0 listens */
    };
    float values[2] = {1, (float)options.rank};
    struct gradwire_group *group = NULL;
    int err = gradwire_open(&group, &options);

    if (!err && options.rank == 0)
        fprintf(stderr, "listening at %s\n", gradwire_address(group));
    if (!err)
        err = gradwire_connect(group, NULL, NULL);
    if (!err)
        err = gradwire_all_reduce(group, GRADWIRE_ARGS(.in = values, .out = values, .count = 2),
                                  NULL);
    if (err)
        fprintf(stderr, "%s\n", gradwire_last_error());
    else
        printf("%g %g\n", (double)values[0], (double)values[1]);
    gradwire_close(group);
    return err ? 1 : 0;
}
