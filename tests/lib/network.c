/* SPDX-License-Identifier: MIT */
#include "network.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { NS_PER_MS = 1000000, TICK_NS = NS_PER_MS, WAIT_MS_MAX = 20000 };
enum { DATAGRAM_LEN = 8000, TRAIN_LEN = 65507 };

struct datagram {
    struct datagram *next;
    uint32_t to;
    uint64_t due_ns;
    size_t len;
    uint8_t bytes[];
};

struct network network;
uint64_t network_dead_ns = RDT_FOREVER;

static struct datagram *in_flight[NETWORK_RANKS_MAX], *newest[NETWORK_RANKS_MAX]; /* by sender */

static struct rdt_addr address_of(uint32_t rank)
{
    return rdt_addr_v4(10, 0, 0, (uint8_t)(rank + 1), 7171);
}

void network_open(uint32_t size, bool has_rendezvous)
{
    const struct rdt_addr hub = address_of(0);
    const uint64_t dead_ns = network_dead_ns;

    memset(&network, 0, sizeof network);
    network.size = size;
    network.now_ns = network.random = 1;
    for (uint32_t r = 0; r < size; r++) {
        struct network_rank *rank = &network.ranks[r];
        const struct member_config config = {r, size, r + 1, dead_ns, has_rendezvous ? &hub : NULL};
        struct rdt_config endpoint = member_endpoint_config(size, dead_ns);

        endpoint.entropy[0] = (uint8_t)(r + 1);
        endpoint.datagram_max = endpoint.datagram_first = DATAGRAM_LEN;
        endpoint.receive_buffer_bytes = UINT64_MAX;
        ck_assert_int_eq(rdt_open(&rank->ep, &endpoint), 0);
        ck_assert(member_open(&rank->member, &config));
        for (uint32_t k = 0; !has_rendezvous && k < size; k++)
            rank->member.bootstrap.addresses[k] = address_of(k);
    }
}

void network_close(void)
{
    for (uint32_t r = 0; r < network.size; r++) {
        network_kill(r);
        member_close(&network.ranks[r].member);
        while (in_flight[r]) {
            struct datagram *datagram = in_flight[r];

            in_flight[r] = datagram->next;
            free(datagram);
        }
    }
}

void network_cut(uint32_t a, uint32_t b, bool is_cut)
{
    network.ranks[a].is_cut_from[b] = network.ranks[b].is_cut_from[a] = is_cut;
}

void network_kill(uint32_t rank)
{
    if (network.ranks[rank].ep)
        rdt_free(network.ranks[rank].ep);
    network.ranks[rank].ep = NULL;
}

void network_leave(uint32_t rank)
{
    member_leave(&network.ranks[rank].member);
    network.ranks[rank].step_ns = 0;
}

static void put(uint32_t from, uint32_t to, const uint8_t *bytes, size_t len)
{
    struct network_rank *sender = &network.ranks[from];
    struct datagram *datagram;

    sender->sent_len[to] += len;
    network.random = network.random * 6364136223846793005U + 1442695040888963407U;
    if (sender->is_cut_from[to] || (network.random >> 33) % 100 < network.loss_percent)
        return;
    datagram = malloc(sizeof *datagram + len);
    if (!datagram)
        abort();
    *datagram = (struct datagram){NULL, to, network.now_ns + sender->delay_ns, len};
    memcpy(datagram->bytes, bytes, len);
    *(in_flight[from] ? &newest[from]->next : &in_flight[from]) = datagram;
    newest[from] = datagram;
}

static void deliver(uint32_t from)
{
    while (in_flight[from] && in_flight[from]->due_ns <= network.now_ns) {
        struct datagram *datagram = in_flight[from];
        const struct network_rank *to = &network.ranks[datagram->to];
        const struct rdt_addr target = address_of(datagram->to);
        const struct rdt_arrival arrival = {
            .from = address_of(from), .bytes = datagram->bytes, .len = datagram->len};

        in_flight[from] = datagram->next;
        if (to->ep && (!to->is_firewalled || to->sent_len[from] > 0))
            rdt_input(to->ep, &arrival, network.now_ns);
        else if (!to->ep && network.ranks[from].ep)
            rdt_input_unreachable(network.ranks[from].ep, &target, datagram->bytes, datagram->len,
                                  network.now_ns);
        free(datagram);
    }
}

/* A member steps only when it has an event or has asked to, so a missing deadline shows. */
static void turn(uint32_t r)
{
    static uint8_t buffer[TRAIN_LEN];
    struct network_rank *rank = &network.ranks[r];
    const uint64_t now_ns = network.now_ns;

    if (rdt_deadline(rank->ep) <= now_ns)
        rdt_on_timeout(rank->ep, now_ns);
    while (rank->step_ns <= now_ns || rdt_has_events(rank->ep))
        rank->step_ns = member_step(&rank->member, rank->ep, now_ns);
    for (struct rdt_train train; rdt_next_train(rank->ep, now_ns, buffer, sizeof buffer, &train);)
        for (size_t at = 0; at < train.len; at += train.segment_len)
            put(r, train.to.ip[15] - 1U, buffer + at,
                train.len - at < train.segment_len ? train.len - at : train.segment_len);
}

void network_run_ms(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i++) {
        network.now_ns += TICK_NS;
        for (uint32_t r = 0; r < network.size; r++)
            deliver(r);
        for (uint32_t r = 0; r < network.size; r++)
            if (network.ranks[r].ep)
                turn(r);
    }
}

void network_connect(void)
{
    struct gradwire_request *requests[NETWORK_RANKS_MAX];
    const uint32_t size = network.size;

    for (uint32_t r = 0; r < size; r++)
        requests[r] = network_start(r, CALL_CONNECT, NULL);
    for (uint32_t r = 0; r < size; r++)
        network_expect(requests[r], 0, "");
}

struct gradwire_request *network_start(uint32_t rank, enum call_kind kind,
                                       const struct gradwire_args *args)
{
    struct gradwire_request *request = request_new(kind, rank, network.size);

    if (args)
        ck_assert_int_eq(call_open(&request->call, args), 0);
    request->timeout_ms = network.timeout_ms;
    member_submit(&network.ranks[rank].member, request);
    network.ranks[rank].step_ns = 0;
    return request;
}

void network_expect(struct gradwire_request *request, int code, const char *text)
{
    int result = gradwire_wait(request, 0);

    request->waiters++;
    for (int ms = 0; result == GRADWIRE_PENDING && ms < WAIT_MS_MAX; ms++) {
        network_run_ms(1);
        result = gradwire_wait(request, 0);
    }
    ck_assert_msg(result == code && strstr(gradwire_last_error(), text),
                  "got %d \"%s\", expected %d \"%s\"", result, gradwire_last_error(), code, text);
    gradwire_request_free(request);
}
