/* SPDX-License-Identifier: MIT */
#include <coordinator/driver/join_command.h>

#include <cluster/runtime/interfaces.h>
#include <cluster/util/text.h>

#include <limits.h>
#include <string.h>

enum { COMMAND_MAX = 4 * PATH_MAX };

static void append_node_command(char line[COMMAND_MAX], const struct remote_config *config,
                                const char *addr)
{
    const char *slash = strrchr(config->program, '/');
    char program[PATH_MAX];

    text_format(program, sizeof program, "%.*sgradwire-node",
                slash ? (int)(slash + 1 - config->program) : 0, config->program);
    text_append_word(line, COMMAND_MAX, program);
    text_append_option(line, COMMAND_MAX, "--join", addr);
    if (config->tcp)
        text_append_word(line, COMMAND_MAX, "--tcp");
    text_append_option(line, COMMAND_MAX, "--token-file", config->token_file);
    if (config->dataset)
        text_append(line, COMMAND_MAX, " --offer %s=PATH", config->dataset);
}

static void append_variable(char line[COMMAND_MAX], const char *name, const char *value)
{
    char word[COMMAND_MAX] = "";

    text_append_word(word, sizeof word, value);
    text_append(line, COMMAND_MAX, " %s=%s", name, word + 1);
}

static void append_environment(char line[COMMAND_MAX], const struct remote_config *config,
                               const char *addr)
{
    append_variable(line, "GRADWIRE_JOIN", addr);
    if (config->tcp)
        append_variable(line, "GRADWIRE_TCP", "1");
    if (config->token_file)
        append_variable(line, "GRADWIRE_KEY_FILE", config->token_file);
    text_append(line, COMMAND_MAX, " python SCRIPT");
}

void join_command_print(struct progress *progress, const struct remote_config *config,
                        const struct rdt_addr *local)
{
    struct addresses addresses = interfaces_list(local, NULL);
    char line[COMMAND_MAX], addr[RDT_ADDR_TEXT_MAX];

    if (addresses.count == 0)
        addresses.list[0] = rdt_addr_v4(127, 0, 0, 1, local->port);
    rdt_addr_format(&addresses.list[0], addr);
    text_format(line, sizeof line, "join%s with:",
                rdt_addr_is_loopback(&addresses.list[0]) ? " from this machine" : "");
    if (config->is_group)
        append_environment(line, config, addr);
    else
        append_node_command(line, config, addr);
    progress_say(progress, line);

    text_format(line, sizeof line, "other addresses of this machine:");
    for (size_t i = 1; i < addresses.count; i++) {
        rdt_addr_format(&addresses.list[i], addr);
        text_append_word(line, sizeof line, addr);
    }
    if (addresses.count > 1)
        progress_say(progress, line);
}
