/* SPDX-License-Identifier: MIT */
#include <coordinator/run/join_command.h>

#include <cluster/util/text.h>

#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

enum { ADDRESSES_MAX = 5, V4_OFFSET = 12, ROUTE_LINE_MAX = 256, COMMAND_MAX = 4 * PATH_MAX };
enum preference { DEFAULT_ROUTE_V4, OTHER_V4, GLOBAL_V6, UNUSABLE };

static bool is_wildcard(const struct rdt_addr *addr)
{
    const size_t skip = rdt_addr_is_v4(addr) ? V4_OFFSET : 0;

    return memcmp(addr->ip + skip, &in6addr_any, sizeof addr->ip - skip) == 0;
}

/* The kernel lists the default route with the lowest metric first. */
static void find_default_interface(char name[IF_NAMESIZE])
{
    FILE *routes = fopen("/proc/net/route", "re");
    char line[ROUTE_LINE_MAX], mask[sizeof "00000000"];
    bool found = false;

    while (routes && !found && fgets(line, sizeof line, routes))
        found = sscanf(line, "%15s %*s %*s %*s %*s %*s %*s %8s", name, mask) == 2 &&
                strcmp(mask, "00000000") == 0;
    if (!found)
        name[0] = '\0';
    if (routes)
        fclose(routes);
}

static enum preference read_address(const struct ifaddrs *entry, const char *default_interface,
                                    struct rdt_addr *out)
{
    const struct sockaddr_in *v4 = (const void *)entry->ifa_addr;
    const struct sockaddr_in6 *v6 = (const void *)entry->ifa_addr;

    if (!v4 || (entry->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) != IFF_RUNNING)
        return UNUSABLE;
    if (v4->sin_family == AF_INET) {
        *out = rdt_addr_v4(0, 0, 0, 0, out->port);
        memcpy(out->ip + V4_OFFSET, &v4->sin_addr, sizeof v4->sin_addr);
        return strcmp(entry->ifa_name, default_interface) == 0 ? DEFAULT_ROUTE_V4 : OTHER_V4;
    }
    if (v6->sin6_family != AF_INET6 || v6->sin6_scope_id != 0)
        return UNUSABLE;
    memcpy(out->ip, &v6->sin6_addr, sizeof out->ip);
    return GLOBAL_V6;
}

/* Where a wildcard socket can be reached, best first.  Returns at least 1. */
static size_t list_addresses(const struct rdt_addr *wildcard, struct rdt_addr out[ADDRESSES_MAX])
{
    const enum preference last = rdt_addr_is_v4(wildcard) ? OTHER_V4 : GLOBAL_V6;
    char default_interface[IF_NAMESIZE];
    struct ifaddrs *all;
    size_t count = 0;

    out[0] = rdt_addr_v4(IN_LOOPBACKNET, 0, 0, 1, wildcard->port);
    if (getifaddrs(&all) < 0)
        return 1;
    find_default_interface(default_interface);
    for (enum preference wanted = DEFAULT_ROUTE_V4; wanted <= last; wanted++) {
        for (const struct ifaddrs *at = all; at && count < ADDRESSES_MAX; at = at->ifa_next) {
            struct rdt_addr addr = *wildcard;

            if (read_address(at, default_interface, &addr) == wanted)
                out[count++] = addr;
        }
    }
    freeifaddrs(all);
    return count > 0 ? count : 1;
}

static void append_node_command(char line[COMMAND_MAX], const struct remote_config *config,
                                const char *addr)
{
    const char *slash = strrchr(config->program, '/');
    char program[PATH_MAX];

    text_format(program, sizeof program, "%.*sgradwire-node",
                slash ? (int)(slash + 1 - config->program) : 0, config->program);
    text_append_word(line, COMMAND_MAX, program);
    text_append_word(line, COMMAND_MAX, "--join");
    text_append_word(line, COMMAND_MAX, addr);
    if (config->token_file) {
        text_append_word(line, COMMAND_MAX, "--token-file");
        text_append_word(line, COMMAND_MAX, config->token_file);
    }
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
    if (config->token_file)
        append_variable(line, "GRADWIRE_KEY_FILE", config->token_file);
    text_append(line, COMMAND_MAX, " python SCRIPT");
}

void join_command_print(struct progress *progress, const struct remote_config *config,
                        const struct rdt_addr *local)
{
    struct rdt_addr addresses[ADDRESSES_MAX] = {*local};
    const size_t count = is_wildcard(local) ? list_addresses(local, addresses) : 1;
    char line[COMMAND_MAX], addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&addresses[0], addr);
    text_format(line, sizeof line,
                "join%s with:", rdt_addr_is_loopback(&addresses[0]) ? " from this machine" : "");
    if (config->is_group)
        append_environment(line, config, addr);
    else
        append_node_command(line, config, addr);
    progress_say(progress, line);

    text_format(line, sizeof line, "other addresses of this machine:");
    for (size_t i = 1; i < count; i++) {
        rdt_addr_format(&addresses[i], addr);
        text_append_word(line, sizeof line, addr);
    }
    if (count > 1)
        progress_say(progress, line);
}
