/* SPDX-License-Identifier: MIT */
/*
 * linkrec: the program behind `net record`, which has the options and writes the files.
 *
 *     linkrec listen|connect ADDRESS SECONDS MAX_MBIT WAIT_SECONDS
 *
 * The client prints two traces with an empty line between them: what it sent, and what it received.
 * The smaller of the two sides' SECONDS and MAX_MBIT apply.
 *
 * The listener serves one client.  Until an address has returned the random token that was sent to
 * it, it gets only one packet for each of its own, and no larger one.  A client whose address
 * changes, as a NAT may do in an outage, is verified again.
 */
#include "session.h"
#include "udp.h"

#include <errno.h>
#include <rdt/uring.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

enum {
    ADDRESSES_MAX = 8,
    CHALLENGES_MAX = 64,
    BATCH_MAX = 64, /* packets in a row in one direction */
    HELLO_GAP_US = 200000,
    FULL_SOCKET_US = 200,
    BYE_COUNT = 5,
    WAIT_SECONDS_MAX = 86400,
    IPV4_OVERHEAD_LEN = 28,
    IPV6_OVERHEAD_LEN = 48,
};

struct recorder {
    struct session_config config;
    struct udp udp;
    struct udp_path path;
    uint64_t id, token;
    bool has_started;
    int64_t start_us;
    uint64_t traffic_bytes;
    struct packet unsent; /* waits for the socket if unsent_len > 0 */
    size_t unsent_len;
    struct challenge {
        struct rdt_addr peer;
        uint64_t token;
    } challenges[CHALLENGES_MAX];
    size_t challenge_count;
    struct session session;
};

static volatile sig_atomic_t is_interrupted;

static void on_signal(int signal_number)
{
    (void)signal_number;
    is_interrupted = 1;
}

static uint64_t draw(void)
{
    uint64_t value;

    if (getrandom(&value, sizeof value, 0) != sizeof value) {
        perror("net: getrandom");
        exit(1);
    }
    return value;
}

static struct packet control_packet(const struct recorder *r, enum packet_kind kind)
{
    return (struct packet){.kind = kind,
                           .session = r->id,
                           .token = r->token,
                           .slot_count = r->config.slot_count,
                           .max_mbit = r->config.max_mbit};
}

static void start(struct recorder *r, const struct udp_arrival *first)
{
    char peer[RDT_ADDR_TEXT_MAX];

    if (first->packet.slot_count < r->config.slot_count)
        r->config.slot_count = first->packet.slot_count;
    if (first->packet.max_mbit < r->config.max_mbit)
        r->config.max_mbit = first->packet.max_mbit;
    r->config.overhead_len =
        rdt_addr_is_v4(&first->path.peer) ? IPV4_OVERHEAD_LEN : IPV6_OVERHEAD_LEN;
    r->id = first->packet.session;
    r->path = (struct udp_path){.peer = first->path.peer};
    r->start_us = first->time_us - first->packet.sent_us;
    r->has_started = true;
    session_init(&r->session, &r->config);
    rdt_addr_format(&first->path.peer, peer);
    fprintf(stderr, "net: recording the path to %s for %d s\n", peer,
            r->config.slot_count / SLOTS_PER_S);
}

static uint64_t token_for(struct recorder *r, const struct rdt_addr *peer)
{
    for (size_t i = 0; i < r->challenge_count && i < CHALLENGES_MAX; i++) {
        if (rdt_addr_equal(&r->challenges[i].peer, peer))
            return r->challenges[i].token;
    }
    struct challenge *oldest = &r->challenges[r->challenge_count++ % CHALLENGES_MAX];

    *oldest = (struct challenge){.peer = *peer, .token = draw()};
    return oldest->token;
}

static bool listener_accepts(struct recorder *r, const struct udp_arrival *arrival)
{
    const struct packet *packet = &arrival->packet;

    if (packet->kind == PACKET_CHALLENGE || (r->has_started && packet->session != r->id))
        return false;
    const uint64_t token = token_for(r, &arrival->path.peer);

    if (packet->token != token) {
        struct packet challenge = control_packet(r, PACKET_CHALLENGE);

        challenge.session = packet->session;
        challenge.token = token;
        udp_send(&r->udp, &arrival->path, &challenge, PACKET_LEN_MIN);
        return false;
    }
    if (!r->has_started)
        start(r, arrival);
    r->path = arrival->path;
    return true;
}

static bool client_accepts(struct recorder *r, const struct udp_arrival *arrival)
{
    if (arrival->packet.session != r->id)
        return false;
    if (arrival->packet.kind == PACKET_CHALLENGE) {
        if (!r->has_started)
            start(r, arrival);
        if (rdt_addr_equal(&arrival->path.peer, &r->path.peer))
            r->token = arrival->packet.token;
    }
    return r->has_started;
}

static void receive_some(struct recorder *r)
{
    struct udp_arrival arrival;

    for (int i = 0; i < 4 * BATCH_MAX && udp_receive(&r->udp, &arrival); i++) {
        if (r->config.is_client ? client_accepts(r, &arrival) : listener_accepts(r, &arrival)) {
            r->traffic_bytes += arrival.len + r->config.overhead_len;
            session_on_packet(&r->session, &arrival.packet, arrival.len,
                              arrival.time_us - r->start_us);
        }
    }
}

static int64_t elapsed_us(const struct recorder *r)
{
    return udp_now_us() - r->start_us;
}

/* Returns the time until it should be called again. */
static int64_t send_some(struct recorder *r)
{
    for (int i = 0; i < BATCH_MAX; i++) {
        if (r->unsent_len == 0)
            r->unsent_len = session_next(&r->session, elapsed_us(r), &r->unsent);
        if (r->unsent_len == 0)
            break;
        r->unsent.session = r->id;
        r->unsent.token = r->token;
        if (!udp_send(&r->udp, &r->path, &r->unsent, r->unsent_len))
            return FULL_SOCKET_US;
        r->traffic_bytes += r->unsent_len + r->config.overhead_len;
        r->unsent_len = 0;
    }
    return (int64_t)r->session.sender.due_us + 1 - elapsed_us(r);
}

/* A client tries the addresses of its listener in turn. */
static void wait_for_peer(struct recorder *r, const struct rdt_addr *addresses, int count,
                          int64_t wait_s)
{
    const struct packet hello = control_packet(r, PACKET_HELLO);
    const int64_t end_us = udp_now_us() + wait_s * US_PER_S;
    int64_t hello_us = 0;
    int attempt = 0;

    while (!r->has_started && !is_interrupted && udp_now_us() < end_us) {
        if (r->config.is_client && udp_now_us() >= hello_us) {
            const struct udp_path path = {.peer = addresses[attempt++ % count]};

            udp_send(&r->udp, &path, &hello, PACKET_HEADER_LEN);
            hello_us = udp_now_us() + HELLO_GAP_US;
        }
        udp_wait(&r->udp, HELLO_GAP_US);
        receive_some(r);
    }
}

static void measure(struct recorder *r)
{
    while (!session_is_over(&r->session, elapsed_us(r))) {
        if (is_interrupted)
            session_stop(&r->session, elapsed_us(r));
        udp_wait(&r->udp, send_some(r));
        receive_some(r);
    }
    const struct packet bye = control_packet(r, PACKET_BYE);

    for (int i = 0; i < BYE_COUNT && r->config.is_client; i++)
        udp_send(&r->udp, &r->path, &bye, PACKET_HEADER_LEN);
    fprintf(stderr, "net: sent and received %.1f MB\n", (double)r->traffic_bytes / 1e6);
}

static void print_trace(const struct recorder *r, const struct row *rows, int count,
                        const char *direction)
{
    struct row sum = {0};

    printf("# Recorded by net record, %s the listener.\n", direction);
    puts("time_s,rate_mbit,delay_ms,loss_percent");
    for (int i = 0; i < count; i++) {
        printf("%.1f,%.3f,%.3f,%.2f\n", (double)i / SLOTS_PER_S, rows[i].rate_mbit,
               rows[i].delay_ms, rows[i].loss_percent);
        sum.rate_mbit += rows[i].rate_mbit;
        sum.delay_ms += rows[i].delay_ms;
        sum.loss_percent += rows[i].loss_percent;
    }
    const bool is_capped = sum.rate_mbit / count > 0.9 * r->config.max_mbit;

    fprintf(stderr, "net: %s the listener: %.2f Mbit/s%s, %.1f ms and %.1f%% loss on average\n",
            direction, sum.rate_mbit / count, is_capped ? " (limited by --max-rate)" : "",
            sum.delay_ms / count, sum.loss_percent / count);
}

static int print_result(struct recorder *r)
{
    static struct rows rows;

    if (!session_finish(&r->session, &rows)) {
        fputs("net: too few packets arrived to measure both directions; record for longer\n",
              stderr);
        return 1;
    }
    print_trace(r, rows.up, rows.count, "to");
    putchar('\n');
    print_trace(r, rows.down, rows.count, "from");
    return fflush(stdout) == 0 ? 0 : 1;
}

static int run(struct recorder *r, const char *address, int wait_s)
{
    struct rdt_addr addresses[ADDRESSES_MAX];
    char why[256];
    const int count = rdt_resolve(addresses, ADDRESSES_MAX, address, why, sizeof why);

    if (count <= 0) {
        fprintf(stderr, "net: %s\n", why);
        return 2;
    }
    struct rdt_addr local = r->config.is_client ? (struct rdt_addr){.port = 0} : addresses[0];

    if (!udp_open(&r->udp, &local)) {
        fprintf(stderr, "net: %s: %s\n", address, strerror(errno));
        return 1;
    }
    if (!r->config.is_client)
        fprintf(stderr, "net: waiting up to %d s on UDP port %d\n", wait_s, local.port);
    wait_for_peer(r, addresses, count, wait_s);
    if (!r->has_started) {
        if (!is_interrupted)
            fprintf(stderr, "net: %s: no %s within %d s; check the address and that UDP passes\n",
                    address, r->config.is_client ? "answer from record --listen" : "client",
                    wait_s);
        return 1;
    }
    measure(r);
    return r->config.is_client ? print_result(r) : 0;
}

static int read_number(const char *option, const char *text, int max)
{
    char *end;
    const long value = strtol(text, &end, 10);

    if (*end || value < 1 || value > max) {
        fprintf(stderr, "net: %s %s: expected a whole number from 1 to %d\n", option, text, max);
        exit(2);
    }
    return (int)value;
}

int main(int argc, char **argv)
{
    static struct recorder recorder;
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};

    if (argc != 6 || (strcmp(argv[1], "listen") != 0 && strcmp(argv[1], "connect") != 0)) {
        fputs("usage: linkrec listen|connect ADDRESS SECONDS MAX_MBIT WAIT_SECONDS\n", stderr);
        return 2;
    }
    const int seconds = read_number("--seconds", argv[3], RECORD_SECONDS_MAX);

    recorder.config.is_client = strcmp(argv[1], "connect") == 0;
    recorder.config.slot_count = (uint16_t)(seconds * SLOTS_PER_S);
    recorder.config.max_mbit = (uint16_t)read_number("--max-rate", argv[4], RECORD_MBIT_MAX);
    recorder.id = draw();
    sigaction(SIGTERM, &action, NULL);
    signal(SIGPIPE, SIG_IGN); /* A closed stderr must not cost the recording. */
    return run(&recorder, argv[2], read_number("--wait", argv[5], WAIT_SECONDS_MAX));
}
