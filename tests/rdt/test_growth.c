/* SPDX-License-Identifier: MIT */
/*
 * With default settings, windows follow the path, and memory follows the connections in use.
 */
#include "rdt/core/endpoint/endpoint.h"
#include "rdt/core/util/reservation.h"
#include "sim_transfer.h"
#include "suite.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { CONNECTIONS = 10000, MB = 1000000 };

static struct transfer_result cross_long_path(const char *forward, size_t message_len)
{
    return transfer_run(&(struct transfer_config){.forward = forward,
                                                  .back = "delay=50ms",
                                                  .message_len = message_len,
                                                  .warm_up_s = 2,
                                                  .seconds = 1.5,
                                                  .seed = 1});
}

START_TEST(growth__a_long_gigabit_path_is_full)
{
    static const size_t lens[] = {5000, 33000, 70000};

    for (size_t i = 0; i < sizeof lens / sizeof lens[0]; i++)
        ck_assert_double_ge(cross_long_path("rate=1gbit,delay=50ms", lens[i]).goodput_mbit, 850);
    ck_assert_double_ge(cross_long_path("rate=1gbit,delay=50ms,loss=1%", 65536).goodput_mbit, 750);
}
END_TEST

START_TEST(growth__a_large_server_fills_a_path_with_small_messages)
{
    const struct transfer_result result =
        transfer_run(&(struct transfer_config){.forward = "rate=30mbit,delay=140ms,loss=0.5%",
                                               .back = "delay=140ms",
                                               .message_len = 1000,
                                               .warm_up_s = 5,
                                               .seconds = 10,
                                               .endpoint = {.connections_max = CONNECTIONS}});

    ck_assert_double_ge(result.goodput_mbit, 24);
}
END_TEST

/* Over 600 packets of one message are lost in a round trip. */
START_TEST(growth__many_gaps_cause_no_needless_retransmission)
{
    const struct transfer_result result = transfer_run(&(struct transfer_config){
        .forward = "delay=50ms,loss=10%,rate=1gbit",
        .back = "delay=50ms",
        .message_len = 16 * (size_t)MB,
        .seconds = 1,
        .endpoint = {.cc = RDT_CC_FIXED, .fixed_window = 10 * (uint64_t)MB}});

    ck_assert_uint_gt(result.delivered_bytes, 0);
    ck_assert_uint_le(result.sender.payload_retransmitted, result.sender.payload_sent / 8);
}
END_TEST

static size_t resident_bytes(struct rdt_endpoint *ep)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    const size_t count = ep->region_len / page;
    unsigned char *present = malloc(count);
    size_t bytes = 0;

    ck_assert_int_eq(mincore(ep, count * page, present), 0);
    for (size_t i = 0; i < count; i++)
        bytes += (present[i] & 1) * page;
    free(present);
    return bytes;
}

static void echo_and_count(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    unsigned *replies = ctx;

    sim->is_connected[side] = sim->is_closed[side] = false; /* the harness expects one connection */
    if (event->kind != RDT_EV_MESSAGE)
        return;
    rdt_release(sim->ep[side], event->bytes, sim->now_ns);
    if (side == 0)
        ++*replies;
    else
        ck_assert_int_eq(rdt_send(sim->ep[1], event->conn, &(struct rdt_message){0}, sim->now_ns),
                         0);
}

static void trim_server(struct sim_pair *sim)
{
    uint64_t due_ns;

    while ((due_ns = rdt_trim(sim->ep[1], sim->now_ns)) != RDT_FOREVER)
        sim_run(sim, due_ns);
}

/* The second round runs in the memory that the first has returned. */
START_TEST(growth__memory_follows_the_connections)
{
    enum { USED = 1000, OPEN_PAGES = 500 };
    static const uint8_t body[20000];
    const struct rdt_message request = {.body = body, .body_len = sizeof body};
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    unsigned replies = 0;
    struct sim_config config = {.uses_default_allocator = true,
                                .app = {.on_event = echo_and_count, .ctx = &replies}};
    struct rdt_conn conns[USED];
    struct sim_pair sim;

    for (int side = 0; side < 2; side++) {
        config.endpoint[side].connections_max = CONNECTIONS;
        config.link[side].delay_ns = SIM_MS(1);
    }
    sim_open(&sim, &config);
    ck_assert_uint_le(resident_bytes(sim.ep[1]), page * OPEN_PAGES);
    for (unsigned round = 1; round <= 2; round++) {
        for (int i = 0; i < USED; i++) {
            ck_assert_int_eq(rdt_connect(sim.ep[0], &sim.addr[1], sim.now_ns, &conns[i]), 0);
            ck_assert_int_eq(rdt_send(sim.ep[0], conns[i], &request, sim.now_ns), 0);
        }
        sim_run(&sim, sim.now_ns + SIM_S(3));
        ck_assert_uint_eq(replies, round * USED);
        ck_assert_uint_le(resident_bytes(sim.ep[1]), page * 20 * USED);
        trim_server(&sim);
        ck_assert_uint_le(resident_bytes(sim.ep[1]), page * 14 * USED);
        for (int i = 0; i < USED; i++)
            ck_assert_int_eq(rdt_close(sim.ep[0], conns[i], 0, sim.now_ns), 0);
        sim_run(&sim, sim.now_ns + SIM_S(3));
        trim_server(&sim);
        ck_assert_uint_le(resident_bytes(sim.ep[1]), page * (OPEN_PAGES + USED));
    }
    sim_close(&sim);
}
END_TEST

enum statm_field { STATM_ALL = 0, STATM_WRITABLE = 5 };

/* With a sanitizer, these are terabytes. */
static rlim_t mapped_bytes(enum statm_field field)
{
    FILE *file = fopen("/proc/self/statm", "r");
    char line[128], *at = line;
    rlim_t pages = 0;

    ck_assert_ptr_nonnull(file);
    ck_assert_ptr_nonnull(fgets(line, sizeof line, file));
    fclose(file);
    for (unsigned i = 0; i <= field; i++)
        pages = (rlim_t)strtoull(at, &at, 10);
    return pages * (rlim_t)sysconf(_SC_PAGESIZE);
}

START_TEST(growth__few_addresses_give_smaller_windows)
{
    const rlim_t limit = mapped_bytes(STATM_ALL) + 2000 * (rlim_t)MB;
    const struct rdt_config config = {.size = sizeof config};
    struct rdt_endpoint *ep;
    struct rlimit before;

    ck_assert_int_eq(getrlimit(RLIMIT_AS, &before), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_AS, &(struct rlimit){limit, before.rlim_max}), 0);
    ck_assert_int_eq(rdt_open(&ep, &config), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_AS, &before), 0);
    ck_assert_uint_eq(ep->env.pool.blocks_max * POOL_BLOCK_MIN, 16 << 20);
    rdt_free(ep);
}
END_TEST

/* `ulimit -d` counts what vm.overcommit_memory=2 does. */
START_TEST(growth__only_new_connections_are_refused_memory)
{
    enum { FITTING = 3 };
    const rlim_t closed_bytes = mapped_bytes(STATM_WRITABLE);
    const struct rdt_message request = {.body = "?", .body_len = 1};
    unsigned replies = 0;
    struct sim_config config = {.uses_default_allocator = true,
                                .app = {.on_event = echo_and_count, .ctx = &replies}};
    struct rdt_stats stats = {.size = sizeof stats};
    struct rdt_conn conns[FITTING + 1], refused;
    struct rlimit before;
    struct sim_pair sim;

    for (int side = 0; side < 2; side++) {
        config.endpoint[side].connections_max = 1000;
        config.endpoint[side].pool_bytes = 140 * (uint64_t)MB;
        config.endpoint[side].messages_max = 256;
    }
    sim_open(&sim, &config);
    ck_assert_uint_lt(mapped_bytes(STATM_WRITABLE) - closed_bytes, 300 * (rlim_t)MB);
    for (int i = 0; i < FITTING; i++)
        ck_assert_int_eq(rdt_connect(sim.ep[0], &sim.addr[1], sim.now_ns, &conns[i]), 0);
    sim_run(&sim, sim.now_ns + SIM_MS(100));
    ck_assert_int_eq(rdt_connect(sim.ep[0], &sim.addr[1], sim.now_ns, &conns[FITTING]), 0);

    const rlim_t limit = mapped_bytes(STATM_WRITABLE) + MB;
    ck_assert_int_eq(getrlimit(RLIMIT_DATA, &before), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_DATA, &(struct rlimit){limit, before.rlim_max}), 0);
    ck_assert_int_eq(rdt_connect(sim.ep[0], &sim.addr[1], sim.now_ns, &refused), RDT_ENOMEM);
    for (int i = 0; i < FITTING; i++)
        ck_assert_int_eq(rdt_send(sim.ep[0], conns[i], &request, sim.now_ns), 0);
    sim_run(&sim, sim.now_ns + SIM_MS(100));
    ck_assert_int_eq(setrlimit(RLIMIT_DATA, &before), 0);

    ck_assert_uint_eq(replies, FITTING);
    rdt_endpoint_stats(sim.ep[1], &stats);
    ck_assert_uint_eq(stats.connections, FITTING);
    ck_assert_uint_gt(stats.memory_refusals, 0);
    ck_assert_int_eq(rdt_connect(sim.ep[0], &sim.addr[1], sim.now_ns, &refused), 0);
    sim_run(&sim, sim.now_ns + SIM_MS(100));
    rdt_endpoint_stats(sim.ep[1], &stats);
    ck_assert_uint_eq(stats.connections, FITTING + 1);
    sim_close(&sim);
}
END_TEST

/* The system call is made directly because the sanitizers ignore mlockall.  MCL_ONFAULT keeps a
 * failure of this test from filling the machine's memory. */
START_TEST(growth__locked_memory_is_not_plentiful)
{
    ck_assert_int_eq(syscall(SYS_mlockall, MCL_FUTURE | MCL_ONFAULT), 0);
    const bool is_plentiful = reservation_is_plentiful(0);

    ck_assert_int_eq(syscall(SYS_munlockall), 0);
    ck_assert(!is_plentiful);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        growth__a_long_gigabit_path_is_full,
        growth__many_gaps_cause_no_needless_retransmission,
        growth__a_large_server_fills_a_path_with_small_messages,
        growth__memory_follows_the_connections,
        growth__few_addresses_give_smaller_windows,
        growth__only_new_connections_are_refused_memory,
        growth__locked_memory_is_not_plentiful,
    };

    return SUITE_MAIN(argc, argv, "growth", tests);
}
