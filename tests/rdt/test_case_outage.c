/* SPDX-License-Identifier: MIT */
/*
 * Cases about peers that are silent, paused, gone or at a new address, and about paths that drop
 * batches.  Most run with and without a key, and with either side as the subject.
 */
#include "sim_bulk.h"
#include "suite.h"
#include "town.h"

enum { VARIANTS = 4, MESSAGE_BYTES = 60000 };

/* The side that something happens to, and the one that has to cope. */
static unsigned subject, other;

static struct town *open_with_outage(unsigned variant, bool monitors, uint64_t outage_ns)
{
    struct town *town = town_make();

    subject = variant % 2 ? SERVER : CLIENT;
    other = variant % 2 ? CLIENT : SERVER;
    for (unsigned i = CLIENT; i <= SERVER; i++) {
        town->party[i].config.monitor_peers = monitors;
        town->party[i].config.outage_ns = outage_ns;
        town->party[i].config.key =
            variant / 2 ? (const uint8_t *)"the key of these two endpoints." : NULL;
        town_start(town, i);
    }
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100 + 37 * variant));
    ck_assert_uint_eq(town->party[SERVER].connected, 1);
    return town;
}

static struct town *open_town(unsigned variant, bool monitors)
{
    return open_with_outage(variant, monitors, 0);
}

static void set_dead(struct town *town, uint64_t dead_ns)
{
    for (struct party *p = &town->party[CLIENT]; p <= &town->party[SERVER]; p++)
        ck_assert_int_eq(rdt_set_dead(p->ep, p->conn, dead_ns, town->now_ns + p->clock_ns), 0);
}

static uint64_t silence_ns(const struct town *town, unsigned idx)
{
    const struct party *p = &town->party[idx];

    return rdt_silence_ns(p->ep, p->conn, town->now_ns + p->clock_ns);
}

static void assert_open(const struct town *town)
{
    ck_assert_uint_eq(town->party[CLIENT].closed + town->party[SERVER].closed, 0);
}

static bool lose_all(struct town *town, const struct letter *letter)
{
    (void)town, (void)letter;
    return false;
}

/* ---------- silence ---------- */

START_TEST(outage__silence_is_measured_and_ends_at_the_dead_time)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        struct town *town = open_town(variant, true);
        struct rdt_stats stats = {.size = sizeof stats};

        set_dead(town, TOWN_MS(60000));
        for (int i = 0; i < 100; i++) {
            town_run(town, TOWN_MS(23));
            ck_assert_uint_lt(silence_ns(town, other), TOWN_MS(250));
        }
        town->on_letter = lose_all;
        town_say(town, subject, MESSAGE_BYTES);
        town_run(town, TOWN_MS(59000));
        for (unsigned i = CLIENT; i <= SERVER; i++)
            ck_assert_uint_lt(silence_ns(town, i) + TOWN_MS(10) - TOWN_MS(59000), TOWN_MS(260));
        ck_assert_int_eq(rdt_conn_stats(town->party[other].ep, town->party[other].conn, &stats), 0);
        ck_assert_uint_le(silence_ns(town, other) - stats.silent_ns, TOWN_MS(200));
        assert_open(town);
        town_run(town, TOWN_MS(1010));
        ck_assert_int_eq(town->party[CLIENT].reason, RDT_CLOSED_DEAD);
        ck_assert_int_eq(town->party[SERVER].reason, RDT_CLOSED_DEAD);
        ck_assert_uint_eq(silence_ns(town, other), 0);
        town_free(town);
    }
}
END_TEST

START_TEST(outage__a_short_dead_time_gets_more_keep_alives)
{
    struct town *town = open_town(0, false);

    set_dead(town, TOWN_MS(200));
    town_run(town, TOWN_MS(2000));
    set_dead(town, 0);
    town->on_letter = lose_all;
    town_run(town, TOWN_MS(2400));
    assert_open(town);
    town_run(town, TOWN_MS(110));
    ck_assert_int_eq(town->party[CLIENT].reason, RDT_CLOSED_DEAD);
    town_free(town);
}
END_TEST

/* Its clock jumps, and nothing waits in its socket. */
START_TEST(outage__an_own_pause_is_not_the_peers_silence)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        struct town *town = open_town(variant, true);

        town->on_letter = lose_all;
        town->party[subject].clock_ns += TOWN_MS(600000);
        ck_assert_uint_le(silence_ns(town, subject), TOWN_MS(400));
        town_run(town, TOWN_MS(2000));
        assert_open(town);
        town_run(town, TOWN_MS(510));
        ck_assert_int_eq(town->party[subject].reason, RDT_CLOSED_DEAD);
        town_free(town);
    }
}
END_TEST

static uint64_t received_in(struct bulk *b, uint64_t ns)
{
    const uint64_t before = sim_stats(&b->sim, 1).payload_received;

    sim_run(&b->sim, b->sim.now_ns + ns);
    return sim_stats(&b->sim, 1).payload_received - before;
}

static void set_links(struct bulk *b, const struct rdt_link_config *link)
{
    rdt_link_set(b->sim.link[0], link);
    rdt_link_set(b->sim.link[1], link);
}

static void resume_after(const char *path, uint64_t outage_ns, uint64_t seed)
{
    const struct rdt_link_config cut = {.loss = 1};
    struct bulk *b = bulk_make();
    struct rdt_link_config link;
    uint64_t second_bytes;

    ck_assert_int_eq(rdt_link_parse(&link, path, NULL, 0), 0);
    second_bytes = link.rate_bps / 8;
    b->config.seed = seed;
    for (int side = 0; side < 2; side++) {
        b->config.link[side] = link;
        b->config.endpoint[side] =
            (struct rdt_config){.monitor_peers = true, .dead_ns = SIM_S(600)};
    }
    bulk_open(b);
    for (uint64_t bytes = 0; bytes < 4 * second_bytes; bytes += MESSAGE_BYTES)
        bulk_add(b, MESSAGE_BYTES);
    received_in(b, SIM_MS(1000 + seed % 8 * 41));
    set_links(b, &cut);
    received_in(b, outage_ns + SIM_MS(seed % 7 * 37));
    set_links(b, &link);
    ck_assert_msg(received_in(b, SIM_MS(600)) > 0, "%s, seed %d: no data", path, (int)seed);
    received_in(b, SIM_MS(400));
    ck_assert_msg(received_in(b, SIM_S(1)) > second_bytes / 2, "%s, seed %d: slow", path,
                  (int)seed);
    ck_assert(bulk_run(b, SIM_S(10)));
    bulk_free(b);
}

START_TEST(outage__a_transfer_resumes_at_once_and_regains_its_rate)
{
    for (unsigned i = 0; i < 6; i++) {
        const uint64_t outage_ns = i % 2 ? SIM_S(4) : SIM_S(180);

        resume_after("rate=2mbit,delay=10ms", outage_ns, suite_seed(i));
        resume_after("rate=20mbit,delay=20ms,loss=1%", outage_ns, suite_seed(i));
    }
}
END_TEST

/* ---------- exits ---------- */

static struct letter bounced; /* the newest that the other side sent */

static void tell_unreachable(struct town *town, const struct letter *letter)
{
    rdt_input_unreachable(town->party[other].ep, &letter->to, letter->bytes, letter->len,
                          town->now_ns);
}

static bool remember(struct town *town, const struct letter *letter)
{
    if (rdt_addr_equal(&letter->from, &town->party[other].addr))
        bounced = *letter;
    return true;
}

/* What is sent to an address without a socket comes back.  Hosts limit the rate: here, to once. */
static bool bounce_once(struct town *town, const struct letter *letter)
{
    const struct party *p = &town->party[subject];

    if (rdt_addr_equal(&letter->from, &p->addr) || (p->ep && rdt_addr_equal(&letter->to, &p->addr)))
        return true;
    tell_unreachable(town, letter);
    town->on_letter = NULL;
    return false;
}

START_TEST(exit__is_noticed_within_half_a_second_busy_or_idle)
{
    for (unsigned i = 0; i < 6 * VARIANTS; i++) {
        struct town *town = open_town(i % VARIANTS, true);

        set_dead(town, RDT_FOREVER);
        town_run(town, TOWN_MS(17 * i));
        if (i % 3 > 0)
            town_say(town, i % 3 == 1 ? subject : other, MESSAGE_BYTES);
        town_run(town, TOWN_MS(7));
        town_kill(town, subject);
        town->on_letter = bounce_once;
        town_run(town, TOWN_MS(400));
        ck_assert_uint_eq(town->party[other].closed, 1);
        ck_assert_int_eq(town->party[other].reason, RDT_CLOSED_EXITED);
        town_free(town);
    }
}
END_TEST

static void set_no_nat(struct town *town)
{
    const struct party *p = &town->party[other];

    ck_assert_int_eq(rdt_set_no_nat(p->ep, p->conn, &town->party[subject].addr), 0);
}

START_TEST(exit__without_a_nat_is_noticed_at_the_next_packet)
{
    for (unsigned i = 0; i < 6 * VARIANTS; i++) {
        struct town *town = open_town(i % VARIANTS, true);

        set_no_nat(town);
        town_run(town, TOWN_MS(37 * i));
        town_kill(town, subject);
        town->on_letter = bounce_once;
        town_say(town, other, 100);
        town_run(town, TOWN_MS(60));
        ck_assert_uint_eq(town->party[other].closed, 1);
        ck_assert_int_eq(town->party[other].reason, RDT_CLOSED_EXITED);
        town_free(town);
    }
}
END_TEST

START_TEST(exit__is_a_death_without_monitor_peers)
{
    struct town *town = open_town(0, false);

    town_kill(town, subject);
    town->on_letter = bounce_once;
    town_run(town, TOWN_MS(2600));
    ck_assert_int_eq(town->party[other].reason, RDT_CLOSED_DEAD);
    town_free(town);
}
END_TEST

/* An outage follows each error, so only the checks of the error keep the connection open. */
START_TEST(exit__stale_and_unrelated_errors_are_ignored)
{
    for (unsigned i = 0; i < 5 * VARIANTS; i++) {
        struct town *town = open_town(i % VARIANTS, true);
        const unsigned kind = i / VARIANTS;

        town->on_letter = remember;
        town_say(town, other, 100);
        town_run(town, 0);
        town->on_letter = NULL;
        if (kind == 0)
            town_run(town, TOWN_MS(50)); /* it is acknowledged */
        bounced.to.port ^= kind == 1;
        bounced.bytes[15] ^= kind == 2; /* CID */
        bounced.bytes[4] ^= kind == 3;  /* SEQ */
        bounced.len = kind == 4 ? 8 : bounced.len;
        town->on_letter = lose_all;
        tell_unreachable(town, &bounced);
        town_run(town, TOWN_MS(2000));
        assert_open(town);
        town_free(town);
    }
}
END_TEST

START_TEST(exit__a_peer_that_answers_overrules_the_error)
{
    for (unsigned i = 0; i < 2 * VARIANTS; i++) {
        struct town *town = open_town(i % VARIANTS, true);

        if (i >= VARIANTS)
            set_no_nat(town);
        town->on_letter = remember;
        town_say(town, other, 100);
        town_run(town, 0);
        tell_unreachable(town, &bounced);
        town_run(town, TOWN_MS(20));
        town->on_letter = lose_all;
        town_run(town, TOWN_MS(2000));
        assert_open(town);
        town_free(town);
    }
}
END_TEST

/* ---------- addresses ---------- */

START_TEST(move__a_nat_that_lost_its_mapping_is_no_exit)
{
    for (unsigned i = 0; i < 6 * VARIANTS; i++) {
        struct town *town = open_town(i % VARIANTS, true);
        const unsigned earlier_moves = i % 3 == 0;

        if (earlier_moves > 0) { /* from its own address to one behind the NAT */
            set_no_nat(town);
            town->party[subject].addr.port++;
            town_run(town, TOWN_MS(1000));
        }
        town_run(town, TOWN_MS(17 * i));
        town->party[subject].addr.port++;
        town->on_letter = bounce_once;
        town_say(town, other, MESSAGE_BYTES);
        town_run(town, TOWN_MS(1000));
        assert_open(town);
        ck_assert_uint_eq(town->party[other].moved, earlier_moves + 1);
        ck_assert_uint_eq(town->party[subject].messages, 1);
        town_free(town);
    }
}
END_TEST

/* The router sends errors as soon as it has restarted; the host behind it is back later. */
static bool bounce_all(struct town *town, const struct letter *letter)
{
    if (rdt_addr_equal(&letter->from, &town->party[other].addr))
        tell_unreachable(town, letter);
    return false;
}

START_TEST(move__errors_after_an_outage_must_last)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        struct town *town = open_town(variant, true);
        const bool returns = variant / 2 == variant % 2;

        set_dead(town, RDT_FOREVER);
        town->on_letter = lose_all;
        town_run(town, TOWN_MS(30000));
        town->on_letter = bounce_all;
        town_run(town, TOWN_MS(4000));
        town->party[subject].addr.port++;
        town->on_letter = returns ? NULL : bounce_all;
        town_run(town, TOWN_MS(1500));
        ck_assert_uint_eq(town->party[other].moved, returns);
        ck_assert_uint_eq(town->party[other].closed, !returns);
        town_free(town);
    }
}
END_TEST

static unsigned wrong_sources;

/* The kernel sends nothing from an address that the machine does not have. */
static bool check_source(struct town *town, const struct letter *letter)
{
    const bool passes = letter->source.port == 0 || rdt_addr_equal(&letter->source, &letter->from);

    (void)town;
    wrong_sources += !passes;
    return passes;
}

START_TEST(move__either_side_may_get_a_new_local_address)
{
    for (unsigned i = 0; i < 4 * VARIANTS; i++) {
        const bool monitors = i / VARIANTS % 2;
        struct town *town = open_town(i % VARIANTS, monitors);
        const unsigned first = i / VARIANTS / 2 ? subject : other;

        town->on_letter = check_source;
        town_say(town, first, MESSAGE_BYTES);
        town_run(town, TOWN_MS(7));
        town->party[subject].addr.ip[15] += 100;
        town_run(town, monitors ? TOWN_MS(900) : TOWN_MS(1900));
        wrong_sources = 0;
        town_say(town, first == subject ? other : subject, MESSAGE_BYTES);
        town_run(town, TOWN_MS(300));
        assert_open(town);
        ck_assert_uint_eq(wrong_sources, 0);
        ck_assert_uint_eq(town_stats(town, other).paths_changed, 1);
        ck_assert_uint_eq(town->party[other].moved, monitors);
        ck_assert_uint_eq(town->party[CLIENT].messages + town->party[SERVER].messages, 2);
        town_free(town);
    }
}
END_TEST

/* ---------- batches ---------- */

static bool lose_batches(struct town *town, const struct letter *letter)
{
    (void)town;
    return !letter->is_batched;
}

static bool drops_batches(const struct town *town)
{
    struct rdt_stats stats = {.size = sizeof stats};

    ck_assert_int_eq(rdt_conn_stats(town->party[subject].ep, town->party[subject].conn, &stats), 0);
    return stats.drops_batches;
}

static void transfer(struct town *town, uint64_t within_ns)
{
    const unsigned before = town->party[other].messages;

    for (int i = 0; i < 8; i++)
        town_say(town, subject, MESSAGE_BYTES);
    town_run(town, within_ns);
    ck_assert_uint_eq(town->party[other].messages, before + 8);
}

START_TEST(batches__stop_where_they_are_dropped_and_resume_where_they_pass)
{
    for (unsigned variant = 0; variant < VARIANTS; variant++) {
        struct town *town = open_town(variant, false);

        transfer(town, TOWN_MS(500));
        ck_assert(!drops_batches(town));
        town->on_letter = lose_batches;
        for (int i = 0; i < 8; i++)
            transfer(town, TOWN_MS(1000));
        ck_assert(drops_batches(town));
        ck_assert_uint_eq(town_stats(town, subject).batching_stops, 2); /* one trial has failed */
        town->on_letter = NULL;
        town_run(town, TOWN_MS(10000));
        transfer(town, TOWN_MS(500));
        ck_assert(!drops_batches(town));
        town_free(town);
    }
}
END_TEST

START_TEST(batches__go_on_through_loss_and_a_smaller_mtu)
{
    for (unsigned i = 0; i < 8; i++) {
        struct bulk *b = bulk_make();
        struct rdt_link_config link = {.delay_ns = SIM_MS(5), .loss = i % 2 ? 0.05 : 0, .burst = 4};

        b->config.seed = suite_seed(i);
        b->config.link[0] = b->config.link[1] = link;
        b->config.endpoint[0].datagram_max = b->config.endpoint[1].datagram_max = 1452;
        bulk_open(b);
        for (int m = 0; m < 40; m++) {
            link.mtu = m >= 20 && i % 2 == 0 ? 1300 : 0;
            set_links(b, &link);
            bulk_add(b, MESSAGE_BYTES);
            ck_assert(bulk_run(b, SIM_S(10)));
        }
        ck_assert_uint_gt(sim_stats(&b->sim, 0).lost, 0);
        ck_assert_uint_eq(sim_stats(&b->sim, 0).batching_stops, 0);
        bulk_free(b);
    }
}
END_TEST

/* ---------- outage_ns ---------- */

START_TEST(patience__lasts_for_outage_ns_idle_busy_or_closing)
{
    for (unsigned i = 0; i < 4 * VARIANTS; i++) {
        struct town *town = open_with_outage(i % VARIANTS, false, TOWN_MS(60000));
        const struct party *p = &town->party[subject];
        const bool sends = i / VARIANTS % 2 == 1;
        const bool closes = i >= 2 * VARIANTS;

        town->on_letter = lose_all;
        if (sends)
            town_say(town, subject, MESSAGE_BYTES);
        if (closes)
            ck_assert_int_eq(rdt_shutdown(p->ep, p->conn, town->now_ns), 0);
        town_run(town, TOWN_MS(58000));
        assert_open(town);
        town->on_letter = NULL;
        town_run(town, TOWN_MS(700));
        ck_assert_uint_eq(town->party[other].messages, sends);
        ck_assert_uint_lt(silence_ns(town, other), TOWN_MS(700));
        town->on_letter = lose_all;
        town_run(town, TOWN_MS(60010));
        ck_assert_int_eq(town->party[other].reason, closes ? RDT_CLOSED_PEER : RDT_CLOSED_DEAD);
        town_free(town);
    }
}
END_TEST

START_TEST(patience__ends_at_dead_ns_after_an_exit_or_a_restart)
{
    for (unsigned i = 0; i < 6 * VARIANTS; i++) {
        struct town *town = open_with_outage(i % VARIANTS, false, TOWN_MS(60000));

        if (i % 3 > 0)
            town_say(town, i % 3 == 1 ? subject : other, MESSAGE_BYTES);
        town_run(town, TOWN_MS(7));
        town_kill(town, subject);
        if (i < 3 * VARIANTS)
            town->on_letter = bounce_once;
        else
            town_start(town, subject);
        town_run(town, TOWN_MS(2510));
        ck_assert_int_eq(town->party[other].reason, RDT_CLOSED_EXITED);
        town_free(town);
    }
}
END_TEST

START_TEST(patience__returns_after_a_new_mapping)
{
    for (unsigned i = 0; i < 2 * VARIANTS; i++) {
        struct town *town = open_with_outage(i % VARIANTS, false, TOWN_MS(60000));

        town->on_letter = lose_all;
        town_run(town, i < VARIANTS ? 0 : TOWN_MS(30000));
        town->party[subject].addr.port++;
        town->on_letter = bounce_all;
        town_say(town, other, MESSAGE_BYTES);
        town_run(town, TOWN_MS(1800));
        town->on_letter = NULL;
        town_run(town, TOWN_MS(1500));
        ck_assert_uint_eq(town->party[subject].messages, 1);
        town->on_letter = lose_all;
        town_run(town, TOWN_MS(30000));
        assert_open(town);
        town_free(town);
    }
}
END_TEST

START_TEST(patience__leaves_the_keep_alives_as_they_are)
{
    struct town *plain = open_town(0, false);
    struct town *patient = open_with_outage(0, false, TOWN_MS(60000));

    town_run(plain, TOWN_MS(20000));
    town_run(patient, TOWN_MS(20000));
    for (unsigned i = CLIENT; i <= SERVER; i++)
        ck_assert_uint_eq(town_stats(patient, i).bytes_sent, town_stats(plain, i).bytes_sent);
    town_free(plain);
    town_free(patient);
}
END_TEST

START_TEST(outage__pings_can_be_rarer_but_still_keep_the_connection)
{
    struct town *town = open_town(0, true);
    uint64_t longest_ns = 0;

    set_dead(town, TOWN_MS(10000));
    for (struct party *p = &town->party[CLIENT]; p <= &town->party[SERVER]; p++) {
        const uint64_t now_ns = town->now_ns + p->clock_ns;

        ck_assert_int_eq(rdt_set_ping(p->ep, p->conn, 0, now_ns), RDT_EINVAL);
        ck_assert_int_eq(rdt_set_ping(p->ep, (struct rdt_conn){0}, 1, now_ns), RDT_ECONN);
        ck_assert_int_eq(rdt_set_ping(p->ep, p->conn, TOWN_MS(60000), now_ns), 0);
    }
    for (int i = 0; i < 300; i++) {
        town_run(town, TOWN_MS(100));
        if (silence_ns(town, SERVER) > longest_ns)
            longest_ns = silence_ns(town, SERVER);
    }
    assert_open(town);
    ck_assert_uint_ge(longest_ns, TOWN_MS(1700));
    ck_assert_uint_le(longest_ns, TOWN_MS(2200));
    town_free(town);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        outage__silence_is_measured_and_ends_at_the_dead_time,
        outage__a_short_dead_time_gets_more_keep_alives,
        outage__pings_can_be_rarer_but_still_keep_the_connection,
        outage__an_own_pause_is_not_the_peers_silence,
        outage__a_transfer_resumes_at_once_and_regains_its_rate,
        exit__is_noticed_within_half_a_second_busy_or_idle,
        exit__without_a_nat_is_noticed_at_the_next_packet,
        exit__is_a_death_without_monitor_peers,
        exit__stale_and_unrelated_errors_are_ignored,
        exit__a_peer_that_answers_overrules_the_error,
        move__a_nat_that_lost_its_mapping_is_no_exit,
        move__errors_after_an_outage_must_last,
        move__either_side_may_get_a_new_local_address,
        batches__stop_where_they_are_dropped_and_resume_where_they_pass,
        batches__go_on_through_loss_and_a_smaller_mtu,
        patience__lasts_for_outage_ns_idle_busy_or_closing,
        patience__ends_at_dead_ns_after_an_exit_or_a_restart,
        patience__returns_after_a_new_mapping,
        patience__leaves_the_keep_alives_as_they_are,
    };

    return SUITE_MAIN(argc, argv, "outage", tests);
}
