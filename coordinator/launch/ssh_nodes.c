/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/ssh_nodes.h>

#include <cluster/util/text.h>
#include <coordinator/launch/ssh_runner.h>
#include <coordinator/launch/standalone.h>
#include <nn/data.h>
#include <rdt/key.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { WARNINGS_REMEMBERED = 32 };

static const uint64_t quiet_max_ns = 5000000000;
static const uint64_t deadline_margin_ns = 1000000000; /* covers the time between two calls */

struct ssh_nodes {
    struct host_list list;
    struct ssh_job job;
    uint32_t required;  /* by --nodes; 0: whichever hosts work */
    const char *advice; /* for when too many hosts fail */
    pid_t runner;       /* 0: none, and `fd` is unused */
    int fd;

    enum ssh_state states[HOST_LIST_MAX];
    uint32_t arrived;                       /* the most nodes that have been connected at once */
    uint64_t progress_ns;                   /* when a host last came closer to joining */
    bool is_overdue;                        /* it is time to name the hosts that are missing */
    uint32_t examined;                      /* hosts that have been named if they were missing */
    uint64_t warnings[WARNINGS_REMEMBERED]; /* hashes */
    uint32_t warnings_count;
};

static const char *file_advice(const struct args *args)
{
    return args->hosts && access(args->hosts, F_OK) == 0 ? "; for a file, use --hostfile" : "";
}

static bool read_hosts(struct host_list *list, const struct args *args, char *why, size_t cap)
{
    char reason[HOST_LIST_WHY_MAX];

    gethostname(list->own_name, sizeof list->own_name - 1);
    if (args->hosts) {
        if (host_list_add_names(list, args->hosts, reason))
            return true;
        text_format(why, cap, "--hosts: %s%s", reason, file_advice(args));
        return false;
    }
    FILE *file = fopen(args->hostfile, "re");
    const bool is_read = file && host_list_add_file(list, file, reason);

    if (!is_read)
        text_format(why, cap, "--hostfile %s: %s", args->hostfile, file ? reason : strerror(errno));
    if (file)
        fclose(file);
    return is_read;
}

static bool choose_program(struct ssh_job *job, const char *given, char *why, size_t cap)
{
    if (standalone_program(job->usual_program, sizeof job->usual_program) < 0)
        text_format(job->usual_program, sizeof job->usual_program, "/usr/bin/gradwire-node");
    if (!given)
        return true;
    text_format(job->given_program, sizeof job->given_program, "%s", given);
    if (!given[0] || given[0] == '-' || strcmp(job->given_program, given) != 0) {
        text_format(why, cap,
                    "--remote-node \"%.200s\": expected a path of fewer than %d bytes, without "
                    "control characters or a leading '-'",
                    given, PATH_MAX);
        return false;
    }
    if (strncmp(given, "~/", 2) == 0) /* ssh runs its command in the home directory */
        job->given_program[0] = '.';
    return true;
}

static bool fork_runner(struct ssh_nodes *nodes)
{
    int fds[2];

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0)
        return false;
    const pid_t pid = fork();

    if (pid <= 0)
        close(fds[0]);
    if (pid == 0)
        ssh_runner_run(fds[1], &nodes->list, &nodes->job);
    close(fds[1]);
    nodes->runner = pid > 0 ? pid : 0;
    nodes->fd = fds[0];
    return pid > 0;
}

int ssh_nodes_open(struct ssh_nodes **out, const struct args *args, char *why, size_t cap)
{
    struct ssh_nodes *nodes = *out = calloc(1, sizeof *nodes);

    static_assert((int)HOST_LIST_MAX <= (int)COORD_NODES_MAX, "every host can join");
    if (!nodes) {
        text_format(why, cap, "not enough memory for the hosts");
        return EXIT_NOT_STARTED;
    }
    if (!read_hosts(&nodes->list, args, why, cap) ||
        !choose_program(&nodes->job, args->remote_node, why, cap))
        return EXIT_USAGE;
    nodes->required = args_nodes(args);
    if (nodes->required > nodes->list.count) {
        text_format(why, cap, "--nodes %u: expected at most %u, since each host runs one node",
                    nodes->required, nodes->list.count);
        return EXIT_USAGE;
    }
    nodes->job.threads = args->threads;
    nodes->job.device = args->device_text;
    nodes->advice = file_advice(args);
    nodes->job.tcp = args->tcp;
    if (getrandom(nodes->job.key, RDT_KEY_BYTES, 0) == RDT_KEY_BYTES && fork_runner(nodes))
        return 0;
    text_format(why, cap, "cannot start the nodes: %s", strerror(errno));
    return EXIT_NOT_STARTED;
}

uint32_t ssh_nodes_count(const struct ssh_nodes *nodes)
{
    return nodes->list.count;
}

uint32_t ssh_nodes_local_count(const struct ssh_nodes *nodes)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < nodes->list.count; i++)
        count += listed_host_is_local(&nodes->list.hosts[i]);
    return count;
}

const uint8_t *ssh_nodes_key(const struct ssh_nodes *nodes)
{
    return nodes->job.key;
}

int ssh_nodes_start(struct ssh_nodes *nodes, const struct rdt_addr *local)
{
    return send(nodes->fd, local, sizeof *local, MSG_NOSIGNAL) < 0 ? -1 : 0;
}

/* Machines that were set up alike have the same warnings. */
static bool is_new_warning(struct ssh_nodes *nodes, const char *text)
{
    const uint64_t hash = nn_hash64(text, strlen(text));

    for (size_t i = 0; i < WARNINGS_REMEMBERED; i++)
        if (nodes->warnings[i] == hash)
            return false;
    nodes->warnings[nodes->warnings_count++ % WARNINGS_REMEMBERED] = hash;
    return true;
}

/* The entry of a member keeps its name after it has left. */
static bool has_arrived(const struct members *members, const char *name)
{
    for (uint32_t i = 0; i < members->end; i++)
        if (strcmp(members->all[i].name, name) == 0)
            return true;
    return false;
}

static bool next_missing(struct ssh_nodes *nodes, const struct members *members, struct event *out)
{
    while (nodes->examined < nodes->list.count) {
        const enum ssh_state state = nodes->states[nodes->examined];
        const struct listed_host *host = &nodes->list.hosts[nodes->examined++];

        if (state == SSH_ENDED || has_arrived(members, host->name))
            continue;
        event_format(
            out, EVENT_WARNING_TEXT, "host %s has not joined so far: %s", host->destination,
            state == SSH_STARTED
                ? "its node runs, but has not reached this machine's port"
                : "ssh has not started its node; if the host is reachable, check its login script");
        return true;
    }
    return false;
}

bool ssh_nodes_next_warning(struct ssh_nodes *nodes, const struct lifecycle *life,
                            struct event *out)
{
    struct ssh_report report;

    while (recv(nodes->fd, &report, sizeof report, MSG_DONTWAIT) == sizeof report) {
        const bool has_ended = report.state == SSH_ENDED || report.state == SSH_PAUSING;

        if (!has_ended && report.state != nodes->states[report.idx])
            nodes->progress_ns = life->members.now;
        nodes->states[report.idx] = report.state;
        if (report.text[0] &&
            (has_ended || report.is_specific || is_new_warning(nodes, report.text))) {
            event_format(out, EVENT_WARNING_TEXT, "host %s%s: %s",
                         nodes->list.hosts[report.idx].destination, has_ended ? " has failed" : "",
                         report.text);
            return true;
        }
    }
    const bool is_last_chance = life->phase == LIFECYCLE_END && life->code != EXIT_STOPPED;

    return (nodes->is_overdue || is_last_chance) && next_missing(nodes, &life->members, out);
}

static uint32_t hosts_in(const struct ssh_nodes *nodes, enum ssh_state state)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < nodes->list.count; i++)
        count += nodes->states[i] == state;
    return count;
}

void ssh_nodes_gather(struct ssh_nodes *nodes, struct lifecycle *life)
{
    const uint64_t now = life->members.now;
    const uint32_t arrived = life->members.able + members_in(&life->members, MEMBER_JOINING);
    const uint32_t remaining = nodes->list.count - hosts_in(nodes, SSH_ENDED);
    const uint32_t job_min = life->config.min_nodes > 0 ? life->config.min_nodes : 1;
    const uint32_t needed = nodes->required > 0 ? nodes->required : job_min;
    const bool is_asking = hosts_in(nodes, SSH_WILL_ASK) + hosts_in(nodes, SSH_ASKING) > 0;
    char text[ACTION_TEXT_MAX];

    if (nodes->progress_ns == 0 || arrived > nodes->arrived || is_asking)
        nodes->progress_ns = now;
    if (arrived > nodes->arrived)
        nodes->arrived = arrived;
    nodes->is_overdue = now - nodes->progress_ns >= quiet_max_ns;
    if (life->phase != LIFECYCLE_GATHER)
        return;
    if (remaining < needed) {
        text_format(text, sizeof text,
                    "%u of %u hosts have failed, and the job needs at least %u%s",
                    nodes->list.count - remaining, nodes->list.count, needed, nodes->advice);
        lifecycle_fail(life, EXIT_NOT_STARTED, text);
        return;
    }
    if (is_asking) /* the user's time does not count */
        life->until_ns = now + deadline_margin_ns + life->config.wait_ns;
    nodes->is_overdue = nodes->is_overdue || now + deadline_margin_ns > life->until_ns;
    if (nodes->required > 0)
        return;
    const uint32_t expected = nodes->is_overdue ? arrived : remaining;

    life->config.nodes = expected > needed ? expected : needed;
}

void ssh_nodes_close(struct ssh_nodes *nodes)
{
    if (!nodes)
        return;
    if (nodes->runner > 0) {
        close(nodes->fd);
        waitpid(nodes->runner, NULL, 0);
    }
    rdt_wipe(nodes->job.key, sizeof nodes->job.key);
    free(nodes);
}
