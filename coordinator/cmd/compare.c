/* SPDX-License-Identifier: MIT */
/* `verify` and `hash`, which compare trained weights. */
#include <coordinator/cmd/command.h>

#include <coordinator/cmd/verify.h>
#include <coordinator/job/lifecycle.h>

static int run_verify(struct args *args, char why[COMMAND_WHY_MAX])
{
    why[0] = '\0'; /* it prints its own errors */
    return verify(args->first, args->second);
}

static int run_hash(struct args *args, char why[COMMAND_WHY_MAX])
{
    return command_find_weights(args, why) != 0 ? EXIT_USAGE : verify_hash(args->first);
}

const struct command verify_command = {
    .name = "verify",
    .summary = "  verify DIR_A DIR_B   compare the weights of two runs at every step\n",
    .operands = {2, 2, "DIR_A and DIR_B"},
    .run = run_verify,
};

const struct command hash_command = {
    .name = "hash",
    .summary = "  hash MODEL           print the hash of the weights (weights_xxh3)\n",
    .operands = {1, 1, "MODEL.safetensors or DIR"},
    .run = run_hash,
};
