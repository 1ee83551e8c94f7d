/* SPDX-License-Identifier: MIT */
#include <coordinator/driver/join_command.h>

#include <cluster/access/private_stream.h>
#include <cluster/runtime/interfaces.h>
#include <cluster/util/text.h>

#include <limits.h>
#include <string.h>
#include <unistd.h>

enum { COMMAND_MAX = 4 * PATH_MAX };

static void append_node_command(char line[COMMAND_MAX], const struct remote_config *config,
                                const char *coordinator)
{
    const char *slash = strrchr(config->program, '/');
    char program[PATH_MAX];

    text_format(program, sizeof program, "%.*sgradwire-node",
                slash ? (int)(slash + 1 - config->program) : 0, config->program);
    text_append_word(line, COMMAND_MAX, program);
    text_append_option(line, COMMAND_MAX, "--join", coordinator);
    if (config->tcp)
        text_append_word(line, COMMAND_MAX, "--tcp");
    text_append_option(line, COMMAND_MAX, "--token-file", config->key.path);
    if (config->key.source == JOB_KEY_PLAIN)
        text_append_word(line, COMMAND_MAX, "--plain");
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
                               const char *coordinator)
{
    append_variable(line, "GRADWIRE_JOIN", coordinator);
    if (config->tcp)
        append_variable(line, "GRADWIRE_TCP", "1");
    if (config->key.path)
        append_variable(line, JOB_KEY_FILE_VARIABLE, config->key.path);
    if (config->key.source == JOB_KEY_PLAIN)
        append_variable(line, JOB_KEY_PLAIN_VARIABLE, "1");
    text_append(line, COMMAND_MAX, " python SCRIPT");
}

static void print_command(struct progress *progress, const struct remote_config *config,
                          const struct addresses *addresses, const char *coordinator)
{
    char line[COMMAND_MAX];

    text_format(line, sizeof line, "join%s with:",
                rdt_addr_is_loopback(&addresses->list[0]) ? " from this machine" : "");
    if (config->is_group)
        append_environment(line, config, coordinator);
    else
        append_node_command(line, config, coordinator);
    progress_say(progress, line);
    rdt_wipe(line, sizeof line);
}

static void print_with_address(struct progress *progress, const struct remote_config *config,
                               const struct addresses *addresses)
{
    char line[COMMAND_MAX], addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&addresses->list[0], addr);
    print_command(progress, config, addresses, addr);
    text_format(line, sizeof line, "other addresses of this machine:");
    for (size_t i = 1; i < addresses->count; i++) {
        rdt_addr_format(&addresses->list[i], addr);
        text_append_word(line, sizeof line, addr);
    }
    if (addresses->count > 1)
        progress_say(progress, line);
}

static void say_where_ticket_is(struct progress *progress, const struct ticket_file *file)
{
    char line[COMMAND_MAX] = "a machine that does not share this home directory joins with the "
                             "ticket, which is left out since others may read this output. To "
                             "show it, run: cat";

    text_append_word(line, sizeof line, file->path);
    progress_event(progress, "ticket", line);
}

static void warn_of_missing_file(struct progress *progress, const char *failure, bool has_ticket)
{
    const char *result = has_ticket ? "even your own nodes need the ticket"
                                    : "only nodes with this home directory can join";
    char line[COMMAND_MAX];

    text_format(line, sizeof line,
                "warning: a ticket cannot be stored in %s; %s, unless you use --token-file",
                failure, result);
    progress_event(progress, "ticket", line);
}

void join_command_print(struct progress *progress, const struct remote_config *config,
                        const struct rdt_addr *local, struct ticket_file *file)
{
    struct addresses addresses = interfaces_list(local, NULL);
    char word[TICKET_WORD_MAX], failure[PATH_MAX];
    const bool is_offline = addresses.count == 0;

    if (is_offline)
        addresses.list[addresses.count++] = rdt_addr_v4(127, 0, 0, 1, local->port);
    if (config->key.source != JOB_KEY_DERIVED) {
        print_with_address(progress, config, &addresses);
        return;
    }
    /* With one address on loopback, nodes would listen only there, but a network may come up. */
    if (is_offline)
        addresses.list[1] = addresses.list[0];
    ticket_encode(config->key.bytes, addresses.list, addresses.count + is_offline, word);
    ticket_file_open(file, word, local->port, failure, sizeof failure);
    const bool has_ticket = !config->key.is_lasting;

    /* The program that reads JSON may pass its notes on to any log. */
    if (has_ticket && !progress->json && stream_is_private(STDERR_FILENO)) {
        print_command(progress, config, &addresses, word);
    } else {
        print_with_address(progress, config, &addresses);
        if (has_ticket && file->stream)
            say_where_ticket_is(progress, file);
    }
    if (!config->key.is_of_ranks && !file->stream)
        warn_of_missing_file(progress, failure, has_ticket);
    rdt_wipe(word, sizeof word);
}
