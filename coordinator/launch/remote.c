/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/remote.h>

#include <cluster/runtime/host.h>
#include <cluster/runtime/impair.h>
#include <cluster/util/text.h>
#include <coordinator/launch/port_holder.h>
#include <coordinator/launch/ssh_nodes.h>

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/utsname.h>

static const char default_listen[] = "[::]:7171";
static const char any_port[] = "[::]:0"; /* for --hosts, so that several jobs can run at once */

enum { CONNECTIONS_MIN = 80, ADDRESS_SPACE_EACH = 16 << 20 };

static int read_token(struct remote_config *config, const struct args *args, char *why, size_t cap)
{
    if (args->http_token_file && token_files_match(args->token_file, args->http_token_file)) {
        text_format(why, cap,
                    "--http-token-file must hold a different secret than --token-file, because "
                    "HTTP sends it unencrypted");
        return EXIT_USAGE;
    }
    if (token_read_key(config->key, args->token_file, why, cap) < 0)
        return EXIT_USAGE;
    config->has_token = true;
    return 0;
}

static void warn_of_mode(const char *option, const char *path)
{
    char warning[PATH_MAX], line[PATH_MAX];

    if (!path || !rdt_key_warning(path, warning, sizeof warning))
        return;
    text_format(line, sizeof line, "warning: %s %s", option, warning);
    fprintf(stderr, "%s\n", line);
}

int remote_config_fini(struct remote_config *config, int code, char *why, size_t cap)
{
    char reason[256];
    const int err = recorder_close(config->recorder, reason, sizeof reason);

    rdt_wipe(config->key, sizeof config->key);
    config->has_token = false;
    config->recorder = NULL;
    if (err == 0 || code != EXIT_DONE)
        return code;
    text_format(why, cap, "%s", reason);
    return EXIT_OTHER;
}

int remote_config(struct remote_config *config, const struct args *args, char *why, size_t cap)
{
    const char *usual = args_have_hosts(args) ? any_port : default_listen;
    const char *listen = args->listen ? args->listen : usual;
    int err;

    memset(config, 0, sizeof *config);
    if (getrandom(&config->run_id, sizeof config->run_id, 0) != sizeof config->run_id) {
        text_format(why, cap, "cannot get random bytes: %s", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    config->run_id |= 1;
    config->launch = args->launch;
    config->tcp = args->tcp;
    config->port_fd = (int)args->port_fd;
    config->ready_fd = (int)args->ready_fd;
    config->program = args->program;
    config->token_file = args->token_file;
    config->in_process = args->where == WHERE_STANDALONE && args->standalone == 0;
    warn_of_mode("--http-token-file", args->http_token_file);
    if (config->in_process)
        return 0;
    warn_of_mode("--token-file", args->token_file);
    if (args->impair) {
        char reason[IMPAIR_WHY_MAX];

        config->impair = args->impair;
        if (!impair_check(args->impair, reason)) {
            text_format(why, cap, "--impair: %s", reason);
            return EXIT_USAGE;
        }
        if (reason[0] != '\0')
            fprintf(stderr, "warning: --impair: %s\n", reason);
    }
    if (args->token_file) {
        int code = read_token(config, args, why, cap);

        if (code != 0)
            return code;
    }
    if (args->launch && args->launch->ssh) {
        memcpy(config->key, ssh_nodes_key(args->launch->ssh), sizeof config->key);
        config->has_token = true;
    }
    if (recorder_open(&config->recorder, args->trace, args->pcap, why, cap) < 0)
        return EXIT_NOT_STARTED;
    if (args->where == WHERE_STANDALONE) {
        config->bind = rdt_addr_v4(127, 0, 0, 1, 0);
        return 0;
    }
    err = host_resolve(&config->bind, 1, listen, why, cap);
    return err > 0 ? 0 : err == RDT_EINVAL ? EXIT_USAGE : EXIT_NOT_STARTED;
}

/* A connection takes 2.5 MB of address space.  Under `ulimit -v`, most must remain for the job. */
static uint32_t connections_max(void)
{
    struct rlimit limit = {.rlim_cur = RLIM_INFINITY};
    rlim_t count;

    getrlimit(RLIMIT_AS, &limit);
    count = limit.rlim_cur / ADDRESS_SPACE_EACH;
    if (count < CONNECTIONS_MIN)
        return CONNECTIONS_MIN;
    return count < MEMBERS_MAX ? (uint32_t)count : MEMBERS_MAX;
}

double remote_mapped_len(void)
{
    return (double)host_limited_len(connections_max());
}

static void derive_reset_key(const struct remote_config *config, uint8_t out[RDT_KEY_BYTES])
{
    struct utsname system = {.nodename = ""};
    char listener[RDT_ADDR_TEXT_MAX + sizeof system.nodename], addr[RDT_ADDR_TEXT_MAX];

    uname(&system);
    rdt_addr_format(&config->bind, addr);
    text_format(listener, sizeof listener, "%s %s", system.nodename, addr);
    token_reset_key(config->key, listener, out);
}

int remote_listen(struct host **out, const struct remote_config *config,
                  const struct host_client *client, uint64_t dead_ns, char *why, size_t cap)
{
    uint8_t reset_key[RDT_KEY_BYTES];
    struct host_config host_config = {
        .bind = config->bind,
        .listen = true,
        .port_fd = config->port_fd,
        .tcp = config->tcp ? HOST_TCP_LISTEN : HOST_TCP_OFF,
        .impair = config->impair,
        .dead_ns = dead_ns,
        .connections_max = connections_max(),
        .recorder = config->recorder,
        .key = config->has_token ? config->key : NULL,
        .reset_key = config->has_token && config->bind.port != 0 ? reset_key : NULL,
    };
    int err;

    host_config.why = why;
    host_config.why_cap = cap;
    if (config->has_token)
        derive_reset_key(config, reset_key);
    err = host_open(out, &host_config, client);
    if (err == RDT_ESYS && errno == EADDRINUSE)
        port_holder_append(&config->bind, why, cap);
    if (err == 0 && config->launch)
        config->launch->has_listened = true;
    rdt_wipe(reset_key, sizeof reset_key);
    return err;
}
