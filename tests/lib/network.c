/* SPDX-License-Identifier: MIT */
#include "network.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { NS_PER_MS = 1000000, TICK_NS = NS_PER_MS, WAIT_MS_MAX = 20000 };
enum { DATAGRAM_LEN = 8000, TRAIN_LEN = 65507 };

struct datagram {
    struct datagram *next;
    struct rdt_addr from, to;
    uint64_t due_ns;
    size_t len;
    uint8_t bytes[];
};

struct network network;
uint64_t network_dead_ns = RDT_FOREVER;
struct layout network_layout;
bool network_has_one_host;
uint32_t network_datagram_len = DATAGRAM_LEN;
const uint8_t *network_key;

static struct queue {
    struct datagram *oldest, **end;
    uint64_t busy_until_ns;
} queues[NETWORK_RANKS_MAX][NETWORK_PATHS], far_queues[NETWORK_RANKS_MAX]; /* by sender */
static uint64_t zone_busy_until_ns[NETWORK_RANKS_MAX];

/* The ranks of a host have the address of its first one, with different ports. */
enum { FIRST_PORT = 7171 };

struct rdt_addr network_address(uint32_t rank, uint32_t path)
{
    const bool has_hosts =
        network_has_one_host || layout_count(&network_layout, network.size, LAYOUT_HOST) > 1;
    const uint32_t host = has_hosts ? network_layout.first[LAYOUT_HOST][rank] : rank;

    return rdt_addr_v4(10, (uint8_t)path, network.ranks[rank].moves, (uint8_t)(host + 1),
                       (uint16_t)(FIRST_PORT + rank - host));
}

static uint32_t rank_at(const struct rdt_addr *addr)
{
    return addr->ip[15] - 1U + addr->port - FIRST_PORT;
}

static void open_member(uint32_t r, uint32_t size, bool has_rendezvous)
{
    struct member *member = &network.ranks[r].member;
    const struct rdt_addr hub = network_address(0, 0);
    const struct member_config config = {r, size, r + 1, network_dead_ns,
                                         has_rendezvous ? &hub : NULL};

    ck_assert(member_open(member, &config));
    member->links.peers.own = (struct addresses){1, {network_address(r, 0)}};
    for (uint32_t k = 0; !has_rendezvous && k < size; k++)
        member->bootstrap.addresses[k] = network_address(k, 0);
}

void network_open(uint32_t size, bool has_rendezvous)
{
    memset(&network, 0, sizeof network);
    memset(queues, 0, sizeof queues);
    memset(zone_busy_until_ns, 0, sizeof zone_busy_until_ns);
    network.size = size;
    network.now_ns = network.random = 1;
    for (uint32_t r = 0; r < size; r++) {
        struct network_rank *rank = &network.ranks[r];
        struct rdt_config endpoint = member_endpoint_config(size, network_dead_ns);

        endpoint.entropy[0] = (uint8_t)(r + 1);
        endpoint.datagram_max = endpoint.datagram_first = network_datagram_len;
        endpoint.key = network_key;
        endpoint.receive_buffer_bytes = UINT64_MAX;
        ck_assert_int_eq(rdt_open(&rank->ep, &endpoint), 0);
        open_member(r, size, has_rendezvous);
        mux_add(&rank->mux, &rank->member, true);
    }
}

void network_reopen(uint32_t rank, uint32_t size)
{
    member_close(&network.ranks[rank].member);
    memset(&network.ranks[rank].member, 0, sizeof(struct member));
    open_member(rank, size, false);
}

static void empty(struct queue *queue)
{
    while (queue->oldest) {
        struct datagram *datagram = queue->oldest;

        queue->oldest = datagram->next;
        free(datagram);
    }
}

void network_close(void)
{
    for (uint32_t r = 0; r < network.size; r++) {
        network_kill(r);
        member_close(&network.ranks[r].member);
        for (uint32_t path = 0; path < NETWORK_PATHS; path++)
            empty(&queues[r][path]);
        empty(&far_queues[r]);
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

/* When a datagram that reaches the link of a zone at `at_ns` arrives. */
static uint64_t cross_zone_link(uint32_t zone, uint64_t at_ns, size_t len)
{
    uint64_t *busy_until_ns = &zone_busy_until_ns[zone];

    *busy_until_ns =
        (at_ns > *busy_until_ns ? at_ns : *busy_until_ns) + len * network.zone_link.byte_ns;
    return *busy_until_ns + network.zone_link.delay_ns;
}

static uint32_t draw(uint32_t end)
{
    network.random = network.random * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)((network.random >> 33) % end);
}

static bool happens(uint32_t percent)
{
    return percent > 0 && draw(100) < percent;
}

static void put(uint32_t from, const struct rdt_addr *target, const uint8_t *bytes, size_t len)
{
    const uint32_t to = rank_at(target), path = target->ip[13];
    const uint16_t *zones = network_layout.first[LAYOUT_ZONE];
    struct network_rank *sender = &network.ranks[from];
    struct queue *queue = &queues[from][path];
    const bool needs_hairpin =
        path == 0 && sender->is_behind_nat && network.ranks[to].is_behind_nat;
    struct datagram *datagram;

    sender->sent_len[to] += len;
    sender->contacted[path][to] |= 1U << target->ip[14];
    if (draw(100) < network.loss_percent || sender->is_cut_from[to] || needs_hairpin ||
        network.paths[path].is_down)
        return;
    datagram = malloc(sizeof *datagram + len);
    if (!datagram)
        abort();
    if (queue->busy_until_ns < network.now_ns)
        queue->busy_until_ns = network.now_ns;
    queue->busy_until_ns += len * network.paths[path].byte_ns;
    *datagram = (struct datagram){
        NULL, network_address(from, path), *target,
        queue->busy_until_ns + sender->delay_ns + network.paths[path].delay_ns, len};
    memcpy(datagram->bytes, bytes, len);
    if (zones[from] != zones[to]) {
        datagram->due_ns = cross_zone_link(zones[from], datagram->due_ns, len);
        queue = &far_queues[from];
    }
    if (happens(network.corrupt_percent))
        datagram->bytes[draw((uint32_t)len)] ^= 0x40;
    if (queue->oldest && happens(network.overtake_percent)) {
        datagram->next = queue->oldest;
        queue->oldest = datagram;
    } else {
        *(queue->oldest ? queue->end : &queue->oldest) = datagram;
        queue->end = &datagram->next;
    }
    if (happens(network.duplicate_percent))
        put(from, target, bytes, len);
}

static bool has_cpu(uint32_t r)
{
    const uint32_t period_ms = network.period_ms;

    return period_ms == 0 || network.now_ns / NS_PER_MS % period_ms == r * 7919 % period_ms;
}

/* Takes the datagrams from `at` on that continue `first`, as GRO would.  Returns the length. */
static size_t merge(struct queue *queue, struct datagram **at, const struct datagram *first,
                    uint8_t batch[TRAIN_LEN])
{
    size_t len = first->len;

    memcpy(batch, first->bytes, len);
    for (struct datagram *next; network.has_gro && (next = *at); free(next)) {
        const bool continues = rdt_addr_equal(&next->to, &first->to) && next->len <= first->len &&
                               len % first->len == 0 && len + next->len <= TRAIN_LEN;

        if (!continues || next->due_ns > network.now_ns)
            break;
        memcpy(batch + len, next->bytes, next->len);
        len += next->len;
        *at = next->next;
    }
    if (!*at)
        queue->end = at;
    return len;
}

/* As the driver does.  The batch is overwritten afterwards, so a segment that is kept shows. */
static void input(struct network_rank *to, struct rdt_arrival batch, size_t segment_len)
{
    while (batch.len > 0) {
        const size_t len = rdt_input_train(to->ep, &batch, segment_len, network.now_ns);

        if (rdt_has_segments(to->ep)) {
            mux_take_events(&to->mux, to->ep, network.now_ns);
            to->step_ns = 0;
        }
        batch.bytes = (uint8_t *)memset(batch.bytes, 0xee, len) + len;
        batch.len -= len;
    }
}

static void deliver(uint32_t from, struct queue *queue)
{
    static _Alignas(8) uint8_t batch[TRAIN_LEN];

    for (struct datagram **at = &queue->oldest; *at && (*at)->due_ns <= network.now_ns;) {
        struct datagram *datagram = *at;
        const uint32_t path = datagram->to.ip[13];
        struct network_rank *to = &network.ranks[rank_at(&datagram->to)];
        const struct rdt_addr current = network_address(rank_at(&datagram->to), path);
        struct rdt_arrival arrival = {.from = datagram->from, .bytes = batch};
        const bool passes =
            !to->is_firewalled || to->contacted[path][from] & 1U << datagram->from.ip[14];

        if (!has_cpu(rank_at(&datagram->to))) {
            at = &datagram->next;
            continue;
        }
        *at = datagram->next;
        arrival.len = merge(queue, at, datagram, batch);
        if (to->ep && passes && rdt_addr_equal(&current, &datagram->to))
            input(to, arrival, datagram->len);
        else if (!to->ep && network.ranks[from].ep)
            rdt_input_unreachable(network.ranks[from].ep, &datagram->to, datagram->bytes,
                                  datagram->len, network.now_ns);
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
        rank->step_ns = mux_step(&rank->mux, rank->ep, now_ns);
    for (struct rdt_train train; rdt_next_train(rank->ep, now_ns, buffer, sizeof buffer, &train);)
        for (size_t at = 0; at < train.len; at += train.segment_len)
            put(r, &train.to, buffer + at,
                train.len - at < train.segment_len ? train.len - at : train.segment_len);
}

void network_run_ms(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i++) {
        network.now_ns += TICK_NS;
        for (uint32_t r = 0; r < network.size; r++) {
            for (uint32_t path = 0; path < NETWORK_PATHS; path++)
                deliver(r, &queues[r][path]);
            deliver(r, &far_queues[r]);
        }
        for (uint32_t r = 0; r < network.size; r++)
            if (network.ranks[r].ep && has_cpu(r))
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
    struct gradwire_request *request =
        request_new(kind, rank, network.ranks[rank].member.links.size);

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
