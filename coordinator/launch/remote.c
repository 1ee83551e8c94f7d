/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/remote.h>

#include <cluster/access/private_stream.h>
#include <cluster/access/ticket_file.h>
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
#include <unistd.h>

static const char default_listen[] = "[::]:7171";
static const char any_port[] = "[::]:0"; /* for --hosts, so that several jobs can run at once */

enum { CONNECTIONS_MIN = 80, ADDRESS_SPACE_EACH = 16 << 20 };

static void warn_of_mode(const char *option, const char *path)
{
    char warning[PATH_MAX], line[PATH_MAX];

    if (!path || !rdt_key_warning(path, warning, sizeof warning))
        return;
    text_format(line, sizeof line, "warning: %s %s", option, warning);
    fprintf(stderr, "%s\n", line);
}

static bool decide_key(struct job_key *key, const struct args *args, uint64_t run_id, char *why,
                       size_t cap)
{
    if (args->launch && args->launch->ssh) {
        key->source = JOB_KEY_RANDOM;
        memcpy(key->bytes, ssh_nodes_key(args->launch->ssh), sizeof key->bytes);
        return true;
    }
    if (!job_key_choose(key, args->token_file, args->is_plain, why, cap))
        return false;
    warn_of_mode("key file", key->path);
    if (key->path && args->http_token_file && token_files_match(key->path, args->http_token_file)) {
        text_format(why, cap,
                    "--http-token-file must hold a different secret than --token-file, because "
                    "HTTP sends it unencrypted");
        return false;
    }
    if (args->where == WHERE_STANDALONE)
        return job_key_draw(key, why, cap);
    if (args->ranks_port != 0)
        return job_key_of_ranks(key, args->ranks_port, why, cap);
    const bool can_print_ticket = !args->json && stream_is_private(STDERR_FILENO);

    /* Otherwise no node at all could learn the key. */
    if (key->source == JOB_KEY_UNDECIDED && !can_print_ticket && !ticket_file_can_be_stored())
        return job_key_of_owner(key, why, cap);
    return job_key_of_run(key, run_id, false, why, cap);
}

int remote_config_fini(struct remote_config *config, int code, char *why, size_t cap)
{
    char reason[256];
    const int err = recorder_close(config->recorder, reason, sizeof reason);

    rdt_wipe(&config->key, sizeof config->key);
    config->recorder = NULL;
    if (err == 0 || code != EXIT_DONE)
        return code;
    text_format(why, cap, "%s", reason);
    return EXIT_OTHER;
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

int remote_check_nodes(uint32_t nodes, char *why, size_t cap)
{
    if (nodes <= connections_max())
        return 0;
    text_format(why, cap,
                "the job would wait for %u nodes, but under its limit of address space the "
                "coordinator can accept %u; ask for fewer, or raise the limit with: ulimit -v %llu",
                nodes, connections_max(), (unsigned long long)nodes * ADDRESS_SPACE_EACH / 1024);
    return EXIT_USAGE;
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
    config->has_plain_option = args->is_plain;
    config->is_by_hand =
        args->where == WHERE_LISTEN && !args->launch && args->port_fd == 0 && args->ranks_port == 0;
    config->in_process = args->where == WHERE_STANDALONE && args->standalone == 0;
    config->card_nodes = args->may_use_all_cards ? args->standalone : 0;
    if (config->card_nodes == 0) /* otherwise it has warned as for --standalone 0 */
        warn_of_mode("--http-token-file", args->http_token_file);
    if (config->in_process)
        return 0;
    if (remote_check_nodes(args_nodes(args), why, cap) != 0)
        return EXIT_USAGE;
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
    if (!decide_key(&config->key, args, config->run_id, why, cap))
        return EXIT_USAGE;
    if (recorder_open(&config->recorder, args->trace, args->pcap, why, cap) < 0)
        return EXIT_NOT_STARTED;
    if (args->where == WHERE_STANDALONE) {
        config->bind = rdt_addr_v4(127, 0, 0, 1, 0);
        return 0;
    }
    err = host_resolve(&config->bind, 1, listen, why, cap);
    return err > 0 ? 0 : err == RDT_EINVAL ? EXIT_USAGE : EXIT_NOT_STARTED;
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
    token_reset_key(config->key.bytes, listener, out);
}

int remote_listen(struct host **out, const struct remote_config *config,
                  const struct host_client *client, uint64_t dead_ns, char *why, size_t cap)
{
    const uint8_t *key = job_key_bytes(&config->key);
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
        .key = key,
        .reset_key = key && config->bind.port != 0 ? reset_key : NULL,
    };
    int err;

    host_config.why = why;
    host_config.why_cap = cap;
    if (key)
        derive_reset_key(config, reset_key);
    err = host_open(out, &host_config, client);
    if (err == RDT_ESYS && errno == EADDRINUSE)
        port_holder_append(&config->bind, why, cap);
    if (err == 0 && config->launch)
        config->launch->has_listened = true;
    rdt_wipe(reset_key, sizeof reset_key);
    return err;
}
