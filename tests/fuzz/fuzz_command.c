/* SPDX-License-Identifier: MIT */
/* The coordinator's command line, one word per line: it is refused in one line, or within limits.
 */
#include "fuzz.h"

#include <coordinator/cmd/command.h>
#include <coordinator/launch/standalone.h>
#include <coordinator/membership/members.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static void expect_within_limits(const struct args *args)
{
    const struct command *command = args->job ? args->job : args->command;

    assert(args->operands_count >= command->operands.min);
    assert(args->operands_count <= command->operands.max);
    assert((args->first != NULL) == (args->operands_count > 0));
    assert((args->second != NULL) == (args->operands_count > 1));
    assert(args->sets_count <= ARGS_SETS_MAX);
    assert(args->threads <= ARGS_THREADS_MAX);
    assert(args->standalone <= STANDALONE_MAX);
    assert(args->nodes <= COORD_NODES_MAX);
    assert(args->has_nodes == (args->nodes > 0));
    assert(args->where == WHERE_LISTEN || !args->listen);
    assert(!args->listen || command_shares(args->command, "--listen"));
}

/* A command's own lists are static, and would fill up over many inputs. */
static void empty_lists(const struct command *command)
{
    for (const struct option *option = command->options; option && option->name; option++) {
        if (!option->count)
            continue;
        assert(*option->count <= option->max);
        *option->count = 0;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    char program[] = "gradwire-coordinator", why[COMMAND_WHY_MAX] = "";
    char *text = calloc(len + 1, 1), **argv = (char **)calloc(len + 2, sizeof *argv);
    size_t count = 0;
    struct args args;

    assert(text && argv);
    argv[count++] = program;
    for (size_t i = 0; i < len; i++) {
        if (i == 0 || bytes[i - 1] == '\n')
            argv[count++] = text + i;
        if (bytes[i] != '\n')
            text[i] = (char)bytes[i];
    }
    const enum command_request request = command_read(&args, command_list, argv, why);
    assert((request == COMMAND_INVALID) == (why[0] != '\0'));
    assert(!strpbrk(why, "\r\n"));
    if (request == COMMAND_RUN)
        expect_within_limits(&args);
    if (args.command)
        empty_lists(args.job ? args.job : args.command);
    free((void *)argv);
    free(text);
    return 0;
}
