/* SPDX-License-Identifier: MIT */
#include <node/doctor/doctor.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <node/doctor/job_checks.h>
#include <node/doctor/network_checks.h>

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

static const uint64_t wait_each_ns = 5 * UINT64_C(1000000000); /* per address, without --wait */
static const uint64_t wait_min_ns = 1000000000;

enum { ICMP_TRIES = 3, ICMP_WAIT_MS = 500, V4_OFFSET = 12 };

/* The transport ignores ICMP during a handshake.  A connected socket reports it, which tells a
 * closed port from a silent firewall.  Hosts limit ICMP to about one message a second.  Returns an
 * errno or 0. */
static int icmp_error(const struct rdt_addr *peer)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(peer->port)};
    struct sockaddr_in6 v6 = {
        .sin6_family = AF_INET6, .sin6_port = htons(peer->port), .sin6_scope_id = peer->scope_id};
    const bool is_v4 = rdt_addr_is_v4(peer);
    const struct sockaddr *name = is_v4 ? (const void *)&v4 : (const void *)&v6;
    struct pollfd sock = {.fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
    int error = 0;
    socklen_t len = sizeof error;

    if (sock.fd < 0)
        return errno;
    memcpy(&v4.sin_addr, peer->ip + V4_OFFSET, sizeof v4.sin_addr);
    memcpy(&v6.sin6_addr, peer->ip, sizeof v6.sin6_addr);
    if (connect(sock.fd, name, is_v4 ? sizeof v4 : sizeof v6) < 0)
        error = errno;
    for (int i = 0; i < ICMP_TRIES && error == 0; i++) {
        if (send(sock.fd, "", 0, 0) < 0)
            error = errno;
        else if (poll(&sock, 1, ICMP_WAIT_MS) > 0)
            getsockopt(sock.fd, SOL_SOCKET, SO_ERROR, &error, &len);
    }
    close(sock.fd);
    return error;
}

static uint64_t wait_of(const struct node_config *node)
{
    if (node->worker.wait_ns == UINT64_MAX)
        return node->worker.peers_count * wait_each_ns;
    return node->worker.wait_ns > wait_min_ns ? node->worker.wait_ns : wait_min_ns;
}

static int inspect(struct inspector *in, struct host_config network, struct caution_facts *facts,
                   char *why, size_t cap)
{
    const struct host_client client = {
        .state = in, .step = inspector_step, .deadline = inspector_deadline};
    struct host *host;

    network.listen = false;
    network.why = why;
    network.why_cap = cap;
    if (host_open(&host, &network, &client) < 0)
        return WORKER_NOT_STARTED;
    const int code = host_run(host, why);

    *facts = host_facts(host);
    host_free(host);
    return code;
}

static int report(struct inspector *in, const struct caution_facts *facts, bool has_key, char *why,
                  size_t cap)
{
    const struct node_config *node = in->config;
    struct finding list[CHECK_COUNT] = {{.verdict = VERDICT_SKIP}};

    process_exit_on_stop("gradwire-node: stopped by the user\n");

    check_socket(list, facts);
    if (in->state == INSPECTOR_CONNECTING && in->closed == RDT_CLOSED_LOCAL) {
        /* With several addresses, the send error may belong to a different one. */
        const bool was_unsent = facts->send_error != 0 && node->worker.peers_count == 1;

        in->uplink.addr = node->worker.peers[0];
        check_silence(list, in, was_unsent ? facts->send_error : icmp_error(&in->uplink.addr));
    } else {
        check_connection(list, in, has_key);
        check_offload(&list[CHECK_OFFLOAD], &in->link, facts->has_gso);
    }
    if (in->has_job && list[CHECK_JOB].verdict != VERDICT_FAIL)
        check_job(list, in);

    const struct finding *failure = checklist_print(stdout, list);
    if (failure)
        text_format(why, cap, "cannot join: %s", failure->text);
    else
        puts("This node can join.");
    fflush(stdout);
    return failure ? WORKER_NOT_STARTED : WORKER_DONE;
}

int doctor_run(const struct node_config *node, const struct host_config *network, char *why,
               size_t cap)
{
    struct inspector in = {.config = node, .wait_ns = wait_of(node)};
    struct caution_facts facts;

    fputs("checking the connection and the job, without joining\n", stderr);
    int code = inspect(&in, *network, &facts, why, cap);
    if (code == WORKER_DONE)
        code = report(&in, &facts, network->key != NULL, why, cap);
    pieces_close(&in.setup);
    return code;
}
