/* SPDX-License-Identifier: MIT */
#include <coordinator/run/remote.h>

#include <cluster/runtime/host.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

static const char default_listen[] = "[::]:7171";

struct remote {
    struct session *session;
    struct standalone *nodes;
    struct coord *coord;
    struct host *host;
    pid_t pids[STANDALONE_MAX]; /* for nodes.csv: the children may be gone by then */
};

static int read_token(struct remote_config *config, const char *path, char *why, size_t cap)
{
    uint8_t seed[TOKEN_SEED];

    if (getrandom(seed, sizeof seed, 0) != sizeof seed) {
        text_format(why, cap, "no randomness: %s", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    if (token_read(&config->token, path, seed, why, cap) < 0)
        return EXIT_USAGE;
    config->has_token = true;
    return 0;
}

int remote_config_fini(struct remote_config *config, int code, char *why, size_t cap)
{
    char reason[256];
    const int err = recorder_close(config->recorder, reason, sizeof reason);

    token_fini(&config->token);
    config->has_token = false;
    config->recorder = NULL;
    if (err == 0 || code != EXIT_DONE)
        return code;
    text_format(why, cap, "%s", reason);
    return EXIT_OTHER;
}

int remote_config(struct remote_config *config, const struct args *args, char *why, size_t cap)
{
    const char *listen = args->listen ? args->listen : default_listen;
    int err;

    memset(config, 0, sizeof *config);
    if (args->impair) {
        char reason[256];

        config->impaired = true;
        if (rdt_link_parse(&config->impair, args->impair, reason, sizeof reason) < 0) {
            text_format(why, cap, "--impair: %s", reason);
            return EXIT_USAGE;
        }
    }
    if (args->token_file) {
        int code = read_token(config, args->token_file, why, cap);

        if (code != 0)
            return code;
    }
    if (recorder_open(&config->recorder, args->trace, args->pcap, why, cap) < 0)
        return EXIT_NOT_STARTED;
    if (args->where == WHERE_STANDALONE) {
        config->bind = rdt_addr_v4(127, 0, 0, 1, 0);
        text_format(config->bind_text, sizeof config->bind_text, "127.0.0.1");
        return 0;
    }
    text_format(config->bind_text, sizeof config->bind_text, "%s", listen);
    err = host_resolve(&config->bind, 1, listen, why, cap);
    return err > 0 ? 0 : err == RDT_EINVAL ? EXIT_USAGE : EXIT_NOT_STARTED;
}

/* ---------- nodes.csv ---------- */

static char *nodes_table(const struct remote *remote)
{
    size_t cap = 256 * (coord_nodes(remote->coord) + 2);
    char *text = malloc(cap);
    size_t len;

    if (!text)
        return NULL;
    len = (size_t)snprintf(text, cap,
                           "name,instance,address,pid,threads,train_data,test_data,leaves,"
                           "samples_sent,lost\n");
    for (size_t i = 0; i < coord_nodes(remote->coord); i++) {
        struct coord_node node = coord_node(remote->coord, i);
        unsigned long idx = node.name[0] == 'n' ? strtoul(node.name + 1, NULL, 10) : 0;
        pid_t pid = idx >= 1 && idx <= STANDALONE_MAX ? remote->pids[idx - 1] : 0;
        char addr[RDT_ADDR_TEXT_MAX], pid_text[16] = "";

        rdt_addr_format(&node.peer, addr);
        if (pid > 0)
            snprintf(pid_text, sizeof pid_text, "%d", (int)pid);
        len += (size_t)snprintf(
            text + len, cap - len,
            "%s,%016" PRIx64 ",%s,%s,%" PRIu32 ",%s,%s,%" PRIu64 ",%" PRIu64 ",%d\n", node.name,
            node.instance, addr, pid_text, node.threads, node.has_train ? "own" : "sent",
            node.has_test ? "own" : "sent", node.leaves, node.samples_sent, node.lost);
    }
    return text;
}

/* Kept up to date while nodes come: who wants to stop one by hand finds its process here. */
static void write_nodes(const struct remote *remote)
{
    char *table = nodes_table(remote);

    if (table)
        rundir_nodes(&remote->session->dir, table);
    free(table);
}

/* ---------- the host's view ---------- */

static void step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct remote *remote = state;

    coord_step(remote->coord, input, now_ns, out);
}

static uint64_t deadline(const void *state)
{
    const struct remote *remote = state;

    return coord_deadline(remote->coord);
}

static void run(void *state, void *job)
{
    const struct remote *remote = state;
    struct save *save = coord_save(remote->coord, job);

    if (save)
        session_save(remote->session, save);
    else
        coord_run(remote->coord, job);
}

static void on_event(void *state, const char *text, uint64_t now_ns)
{
    struct remote *remote = state;

    (void)now_ns;
    session_event(remote->session, text);
}

static void count_bytes(struct remote *remote)
{
    struct rdt_stats stats = {.size = sizeof stats};

    rdt_endpoint_stats(host_endpoint(remote->host), &stats);
    remote->session->bytes_sent = stats.bytes_sent;
    remote->session->bytes_retransmitted = stats.payload_retransmitted;
}

/* How the network was, in numbers, for events.log. */
static void note_network(const struct remote *remote)
{
    struct rdt_stats stats = {.size = sizeof stats};
    char text[ACTION_TEXT_MAX];

    rdt_endpoint_stats(host_endpoint(remote->host), &stats);
    text_format(text, sizeof text,
                "network datagrams_sent=%" PRIu64 " received=%" PRIu64 " lost=%" PRIu64
                " duplicate=%" PRIu64 " reordered=%" PRIu64 " corrupt=%" PRIu64
                " malformed=%" PRIu64 " stray=%" PRIu64 " garbage_messages=%" PRIu64,
                stats.datagrams_sent, stats.datagrams_received, stats.lost, stats.duplicate,
                stats.reordered, stats.corrupt, stats.malformed, stats.stray,
                host_garbage(remote->host));
    session_event(remote->session, text);
}

static void on_record(void *state, const void *record, uint64_t now_ns)
{
    struct remote *remote = state;
    const struct rundir *dir = &remote->session->dir;

    session_record(remote->session, record, now_ns);
    if (((const struct record *)record)->kind == RECORD_MEMBERS)
        write_nodes(remote);
    if (dir->failed)
        coord_fail(remote->coord, EXIT_OTHER, dir->why);
}

uint64_t remote_payload(const struct rdt_endpoint *ep, struct rdt_conn conn)
{
    struct rdt_stats stats = {.size = sizeof stats};

    return rdt_conn_stats(ep, conn, &stats) < 0 ? 0 : stats.payload_sent + stats.payload_received;
}

static uint64_t payload_of(void *state, struct rdt_conn conn)
{
    const struct remote *remote = state;

    return remote_payload(host_endpoint(remote->host), conn);
}

static void on_turn(void *state, uint64_t now_ns)
{
    struct remote *remote = state;
    char name[STANDALONE_NAME_MAX], why[128], text[ACTION_TEXT_MAX];

    count_bytes(remote);
    coord_watch(remote->coord, payload_of, remote, now_ns);
    while (standalone_lost(remote->nodes, name, why, sizeof why)) {
        text_format(text, sizeof text, "process node=%s ended=\"%s\"", name, why);
        session_event(remote->session, text);
        coord_drop(remote->coord, name);
        if (!coord_is_gathering(remote->coord))
            continue;
        text_format(text, sizeof text, "node %s ended before the run began: %s", name, why);
        coord_fail(remote->coord, EXIT_NOT_STARTED, text);
    }
}

/* ---------- one run ---------- */

static int open_coord(struct remote *remote, struct token *token)
{
    const struct setup *setup = &remote->session->setup;
    const struct session_start *start = &remote->session->start;
    struct coord_config config = {
        .welcome = setup->welcome,
        .welcome_len = setup->welcome_len,
        .model = setup->model,
        .train = setup->train,
        .test = setup->test,
        .schedule = setup->schedule,
        .optim = setup->optim,
        .seed = setup->config.train.seed,
        .fingerprint = setup->fingerprint,
        .nodes = setup->config.cluster.nodes,
        .min_nodes = setup->config.cluster.min_nodes,
        .token = token,
        .stuck_ns = (uint64_t)setup->config.cluster.stuck_s * 1000000000u,
        .wait_ns = (uint64_t)setup->config.cluster.wait_s * 1000000000u,
        .keeps = true,
        .keep_every = setup->config.train.checkpoint_every,
        .step = start->step,
        .evaluated = start->evaluated,
        .start_weights = start->weights,
        .start_optimizer = start->optimizer,
        .stop = setup->stop,
        .start_best = remote->session->best,
        .start_best_weights = start->best,
    };

    do {
        if (getrandom(&config.run_id, sizeof config.run_id, 0) != sizeof config.run_id)
            return -1;
    } while (config.run_id == 0);
    return coord_open(&remote->coord, &config);
}

int remote_listen(struct host **out, const struct remote_config *config,
                  const struct host_client *client, uint64_t dead_ns, char *why, size_t cap)
{
    uint8_t reset_key[TOKEN_KEY];
    char reason[HOST_WHY_MAX];
    const struct host_config host_config = {
        .bind = config->bind,
        .listen = true,
        .impaired = config->impaired,
        .impair = config->impair,
        .dead_ns = dead_ns,
        .connections_max = COORD_NODES_MAX + 16,
        .recorder = config->recorder,
        .reset_key = config->has_token ? reset_key : NULL,
        .why = reason,
        .why_cap = sizeof reason,
    };
    int err;

    if (config->has_token)
        token_reset_key(&config->token, reset_key);
    err = host_open(out, &host_config, client);
    token_wipe(reset_key, sizeof reset_key);
    if (err < 0)
        text_format(why, cap, "cannot listen at %s: %s", config->bind_text, reason);
    return err;
}

static int open_host(struct remote *remote, const struct remote_config *config, char *why,
                     size_t cap)
{
    const struct host_client client = {.state = remote,
                                       .step = step,
                                       .deadline = deadline,
                                       .run = run,
                                       .on_event = on_event,
                                       .on_record = on_record,
                                       .on_turn = on_turn};

    return remote_listen(&remote->host, config, &client,
                         (uint64_t)remote->session->setup.config.cluster.dead_ms * 1000000u, why,
                         cap);
}

static int start(struct remote *remote, struct remote_config *config, char *why, size_t cap)
{
    struct session *session = remote->session;
    char text[ACTION_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];
    struct rdt_addr local;
    int code = setup_welcome(&session->setup);

    if (code != 0) {
        text_format(why, cap, "%s", session->setup.why);
        return code;
    }
    if (open_coord(remote, config->has_token ? &config->token : NULL) < 0) {
        session_no_memory(session, why, cap);
        return EXIT_OTHER;
    }
    if (open_host(remote, config, why, cap) < 0)
        return EXIT_NOT_STARTED;
    local = host_local(remote->host);
    rdt_addr_format(&local, addr);
    text_format(text, sizeof text, "listening address=%s", addr);
    session_event(session, text);
    if (remote->nodes->count == 0) {
        text_format(text, sizeof text, "listening at %s", addr);
        progress_say(&session->progress, text);
    } else if (standalone_start(remote->nodes, local.port, session->dir.path) < 0) {
        text_format(why, cap, "cannot start the local nodes: %s", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    session->dir.logs = remote->nodes->count;
    return 0;
}

int remote_train(struct session *session, struct remote_config *config, struct standalone *nodes)
{
    struct remote remote = {.session = session, .nodes = nodes};
    char why[RUNDIR_WHY_MAX] = "";
    int code;

    memcpy(remote.pids, nodes->pids, sizeof remote.pids);
    code = start(&remote, config, why, sizeof why);
    if (code != 0) {
        fprintf(stderr, "gradwire-coordinator: %s\n", why);
        rundir_discard(&session->dir);
    } else {
        code = host_run(remote.host, why);
        count_bytes(&remote);
        note_network(&remote);
        session->nodes = (uint32_t)coord_nodes(remote.coord);
        write_nodes(&remote);
        code = session_end(session, code, why,
                           code == EXIT_DONE ? coord_result(remote.coord)
                                             : coord_weights(remote.coord),
                           coord_steps(remote.coord));
    }
    if (remote.host)
        host_free(remote.host);
    coord_free(remote.coord);
    return code;
}
