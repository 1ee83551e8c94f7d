/* SPDX-License-Identifier: MIT */
/*
 * Messages that may arrive with bytes missing: never more than their sender allows, and the
 * receiver is told which.
 */
#include "rdt/core/util/prng.h"
#include "sim_pair.h"
#include "suite.h"

enum {
    LETTERS = 8,
    RUNS = 1000,
    LEN_MAX = 120000,
    DIRT = 0xCC,
    POOL_MESSAGE = 16384,
};

enum landing_kind {
    LAND_ANYWHERE, /* in the pool, or where an offer is answered */
    LAND_POSTED,   /* posted ahead */
    LAND_SEGMENTS, /* likewise, without a buffer */
    LAND_REFUSED,  /* if it is offered */
    LAND_NEVER,    /* offers are not answered */
};

struct letter {
    size_t len;
    size_t budget;
    uint64_t deadline_ns;
    enum rdt_kind kind;
    enum landing_kind landing;
    bool ordered;
    bool is_sent;
    bool is_taken_back; /* rdt_cancel */
    bool is_refused;
    bool is_delivered;
    bool is_cancelled; /* RDT_EV_CANCELLED came */
    unsigned released;
    int status;
    size_t missing;
    size_t told;      /* bytes, in segments */
    uint8_t *content; /* what it should be */
    uint8_t *body;    /* what was lent */
    uint8_t *landing_bytes;
    uint8_t *seen; /* a byte each: told as a segment */
};

struct post_office {
    struct sim_pair sim;
    uint64_t random;
    struct letter letters[LETTERS];
    unsigned last_ordered; /* tag + 1 of the last ordered one that was delivered */
};

/* What happened in all runs: a test of what never happens proves nothing. */
struct tally {
    unsigned whole, gapped, gapped_segments, all_gaps, absent, lost, refused, taken_back;
};

static uint64_t draw(struct post_office *o, uint64_t below)
{
    return prng_splitmix64(&o->random) % below;
}

/* One region for each side, used again and again: filled, so that an unwritten byte shows. */
struct region {
    void *memory;
    size_t size;
};

static void *dirty_alloc(void *ctx, size_t size)
{
    struct region *region = ctx;

    if (size > region->size) {
        free(region->memory);
        region->memory = aligned_alloc(64, (size + 63) / 64 * 64);
        region->size = size;
    }
    ck_assert_ptr_nonnull(region->memory);
    memset(region->memory, DIRT, size);
    return region->memory;
}

static void dirty_free(void *ctx, void *memory)
{
    const struct region *region = ctx;

    ck_assert_ptr_eq(region->memory, memory);
}

/* ---------- the receiver ---------- */

static bool is_all(const uint8_t *bytes, uint8_t value, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (bytes[i] != value)
            return false;
    }
    return true;
}

/* From `first` to `end` it is what was sent, or of segments all was told. */
static void expect_stretch(const struct letter *l, const uint8_t *bytes, size_t first, size_t end)
{
    if (bytes)
        ck_assert_mem_eq(bytes + first, l->content + first, end - first);
    else
        ck_assert(is_all(l->seen + first, 1, end - first));
}

/* Between gaps it is what was sent, in them zero; of segments exactly what is no gap was told. */
static void expect_exact(const struct letter *l, const struct rdt_event *event)
{
    size_t at = 0;
    size_t missing = 0;

    for (size_t i = 0; i <= event->gap_count; i++) {
        const bool is_last = i == event->gap_count;
        const size_t offset = is_last ? l->len : event->gaps[i].offset;
        const size_t len = is_last ? 0 : event->gaps[i].len;

        ck_assert(i == 0 || is_last ? offset >= at : offset > at); /* sorted, and none touch */
        ck_assert_uint_le(offset + len, l->len);
        ck_assert(is_last || len > 0);
        expect_stretch(l, event->bytes, at, offset);
        ck_assert(is_all((event->bytes ? event->bytes : l->seen) + offset, 0, len));
        at = offset + len;
        missing += len;
    }
    ck_assert_uint_eq(missing, event->missing);
    ck_assert_uint_le(missing, l->budget);
    ck_assert(l->len == 0 || missing < l->len);
    if (!event->bytes)
        ck_assert_uint_eq(l->told + missing, l->len);
}

static void on_message(struct post_office *o, const struct rdt_event *event)
{
    struct letter *l = &o->letters[event->tag];

    ck_assert(!l->is_delivered && !l->is_cancelled && !l->is_refused);
    ck_assert_uint_eq(event->len, l->len);
    ck_assert_int_eq(event->type, l->kind);
    ck_assert((event->gaps != NULL) == (event->gap_count > 0));
    if (l->ordered) {
        ck_assert_uint_ge(event->tag, o->last_ordered);
        o->last_ordered = (unsigned)event->tag + 1;
    }
    expect_exact(l, event);
    l->missing = event->missing;
    l->is_delivered = true;
    if (event->pooled)
        rdt_release(o->sim.ep[1], event->bytes, o->sim.now_ns);
    else
        ck_assert_ptr_eq(event->bytes, l->landing == LAND_SEGMENTS ? NULL : l->landing_bytes);
}

static void post(struct post_office *o, unsigned tag)
{
    struct letter *l = &o->letters[tag];
    const bool segments = l->landing == LAND_SEGMENTS;
    const struct rdt_landing landing = {.buf = segments ? NULL : l->landing_bytes,
                                        .cap = l->len,
                                        .tag = tag,
                                        .channel = 1,
                                        .segments = segments};

    ck_assert_int_eq(rdt_post(o->sim.ep[1], o->sim.conn[1], &landing, o->sim.now_ns), 0);
}

static void on_segment(struct letter *l, const struct rdt_event *event)
{
    ck_assert_mem_eq(event->segment, l->content + event->offset, event->len);
    ck_assert_msg(is_all(l->seen + event->offset, 0, event->len), "told twice");
    memset(l->seen + event->offset, 1, event->len);
    l->told += event->len;
}

static void on_receiver_event(struct post_office *o, const struct rdt_event *event)
{
    struct letter *l = &o->letters[event->tag < LETTERS ? event->tag : 0];

    if (event->kind == RDT_EV_MESSAGE) {
        on_message(o, event);
    } else if (event->kind == RDT_EV_SEGMENT) {
        on_segment(l, event);
    } else if (event->kind == RDT_EV_CANCELLED) {
        ck_assert(!l->is_delivered && !l->is_cancelled);
        l->is_cancelled = true;
    } else if (event->kind == RDT_EV_OFFER && l->landing == LAND_REFUSED) {
        ck_assert_int_eq(rdt_refuse(o->sim.ep[1], event->conn, 1, event->tag, o->sim.now_ns), 0);
        l->is_refused = true;
    } else if (event->kind == RDT_EV_OFFER && l->landing != LAND_NEVER) {
        post(o, (unsigned)event->tag);
    }
}

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    struct post_office *o = ctx;
    struct letter *l = event->user;

    (void)sim;
    if (side == 1) {
        on_receiver_event(o, event);
    } else if (event->kind == RDT_EV_RELEASED) {
        l->released++;
        l->status = event->status;
        memset(l->body, DIRT, l->len); /* it is ours again */
    }
}

/* ---------- the sender ---------- */

static void take_memory(struct post_office *o, struct letter *l)
{
    l->content = malloc(l->len + 1);
    l->body = malloc(l->len + 1);
    l->landing_bytes = malloc(l->len + 1);
    l->seen = calloc(l->len + 1, 1);
    ck_assert(l->content && l->body && l->landing_bytes && l->seen);
    sim_fill(l->content, l->len, o->random);
    memcpy(l->body, l->content, l->len);
    memset(l->landing_bytes, DIRT, l->len);
}

static void write_letter(struct post_office *o, struct letter *l)
{
    static const uint64_t deadlines_ms[] = {0, 0, 0, 0, 3, 15, 60, 300};

    l->len = draw(o, 8) == 0 ? draw(o, LEN_MAX) : draw(o, 20000);
    l->kind = draw(o, 6) == 0 ? RDT_DATA : RDT_UPDATE;
    l->landing = (enum landing_kind)draw(o, 4);
    l->ordered = draw(o, 3) == 0;
    if (l->kind == RDT_UPDATE && draw(o, 4) > 0) {
        const uint64_t share = draw(o, 4);

        l->budget = share == 0 ? l->len : (size_t)(l->len * draw(o, 1 + 10 * share) / 100);
        l->deadline_ns = SIM_MS(deadlines_ms[draw(o, 8)]);
    }
    take_memory(o, l);
}

static void send_letter(struct post_office *o, unsigned tag)
{
    struct letter *l = &o->letters[tag];
    const size_t head = l->len < 24 ? 0 : 24;
    const struct rdt_message message = {.head = l->content,
                                        .head_len = head,
                                        .body = l->body + head,
                                        .body_len = l->len - head,
                                        .channel = 1,
                                        .ordered = l->ordered,
                                        .kind = l->kind,
                                        .tag = tag,
                                        .user = l,
                                        .loss_budget = l->budget,
                                        .deadline_ns = l->deadline_ns};

    if (l->landing == LAND_POSTED || l->landing == LAND_SEGMENTS)
        post(o, tag);
    ck_assert_int_eq(rdt_send(o->sim.ep[0], o->sim.conn[0], &message, o->sim.now_ns), 0);
    l->is_sent = true;
}

static bool all_are_over(void *ctx)
{
    const struct post_office *o = ctx;

    for (unsigned i = 0; i < LETTERS; i++) {
        const struct letter *l = &o->letters[i];

        if (l->is_sent && l->released == 0)
            return false;
    }
    return true;
}

static bool both_are_closed(void *ctx)
{
    const struct post_office *o = ctx;

    return o->sim.is_closed[0] && o->sim.is_closed[1];
}

/* ---------- a run ---------- */

static struct rdt_link_config draw_link(struct post_office *o)
{
    return (struct rdt_link_config){.delay_ns = SIM_US(200 + draw(o, 20000)),
                                    .jitter_ns = SIM_US(draw(o, 2000)),
                                    .loss = (double)draw(o, 30) / 100,
                                    .duplicate = (double)draw(o, 10) / 100,
                                    .reorder = (double)draw(o, 10) / 100};
}

/* Without a link, both are drawn. */
static void office_open(struct post_office *o, uint64_t seed, const struct rdt_link_config *link,
                        enum rdt_cc cc)
{
    static struct region regions[2];
    struct sim_config config = {.seed = seed, .app = {.on_event = on_event, .ctx = o}};

    memset(o, 0, sizeof *o);
    o->random = seed;
    for (int side = 0; side < 2; side++) {
        config.endpoint[side] = (struct rdt_config){
            .cc = cc,
            .allocator = {.alloc = dirty_alloc, .free = dirty_free, .ctx = &regions[side]},
            .connections_max = 2,
            .messages_max = LETTERS,
            .incoming_max = LETTERS,
            .pool_message_max = POOL_MESSAGE,
            .pool_bytes = 16 * POOL_MESSAGE,
            .datagram_max = draw(o, 2) ? 1452 : 548};
        config.link[side] = link ? *link : draw_link(o);
    }
    sim_open(&o->sim, &config);
    sim_connected(&o->sim);
}

static void office_close(struct post_office *o)
{
    sim_close(&o->sim);
    for (unsigned i = 0; i < LETTERS; i++) {
        free(o->letters[i].content);
        free(o->letters[i].body);
        free(o->letters[i].landing_bytes);
        free(o->letters[i].seen);
    }
}

/* What must hold of a letter when its connection has ended in peace. */
static void expect_promises(const struct letter *l)
{
    ck_assert_uint_eq(l->released, 1);
    ck_assert(!l->is_delivered || !l->is_cancelled);
    switch (l->status) {
    case RDT_OK:
        ck_assert(l->is_delivered);
        break;
    case RDT_EREFUSED:
        ck_assert(l->is_refused);
        break;
    case RDT_ABORTED:
        ck_assert(l->is_taken_back);
        break;
    case RDT_ELOST:
        ck_assert(l->deadline_ns > 0 || l->budget == l->len);
        break;
    default:
        ck_abort_msg("status %d", l->status);
    }
}

static void count(const struct letter *l, struct tally *t)
{
    t->whole += l->is_delivered && l->missing == 0;
    t->gapped += l->is_delivered && l->missing > 0;
    t->gapped_segments += l->is_delivered && l->missing > 0 && l->landing == LAND_SEGMENTS;
    t->all_gaps += l->missing > 0 && l->missing == l->budget;
    t->absent += !l->is_delivered && l->status == RDT_ELOST;
    t->lost += l->status == RDT_ELOST;
    t->refused += l->status == RDT_EREFUSED;
    t->taken_back += l->is_taken_back;
}

static void expect_counters(const struct post_office *o)
{
    const struct rdt_stats here = sim_stats(&o->sim, 0);
    const struct rdt_stats there = sim_stats(&o->sim, 1);
    uint64_t missing = 0, gapped = 0, received = 0, sent = 0, lost = 0;

    for (unsigned i = 0; i < LETTERS; i++) {
        const struct letter *l = &o->letters[i];

        missing += l->missing;
        gapped += l->missing > 0;
        received += l->is_delivered;
        sent += l->status == RDT_OK;
        lost += l->status == RDT_ELOST;
    }
    ck_assert_uint_eq(there.payload_missing, missing);
    ck_assert_uint_eq(there.messages_gapped, gapped);
    ck_assert_uint_eq(there.messages_received, received);
    ck_assert_uint_eq(here.messages_sent, sent);
    ck_assert_uint_eq(here.messages_lost, lost);
}

static void run(uint64_t seed, struct tally *tally)
{
    static struct post_office o;
    unsigned back;

    office_open(&o, seed, NULL, RDT_CC_AUTO);
    for (unsigned i = 0; i < LETTERS; i++) {
        write_letter(&o, &o.letters[i]);
        send_letter(&o, i);
        sim_run(&o.sim, o.sim.now_ns + SIM_US(draw(&o, 5000)));
    }
    back = (unsigned)draw(&o, 2 * LETTERS);
    if (back < LETTERS &&
        rdt_cancel(o.sim.ep[0], o.sim.conn[0], &o.letters[back], o.sim.now_ns) == 0)
        o.letters[back].is_taken_back = true;
    if (draw(&o, 2)) /* else closing flushes them */
        ck_assert_msg(sim_run_until(&o.sim, o.sim.now_ns + SIM_S(60), all_are_over, &o),
                      "seed %llu", (unsigned long long)seed);
    ck_assert_int_eq(rdt_close(o.sim.ep[0], o.sim.conn[0], UINT64_MAX, o.sim.now_ns), 0);
    ck_assert_msg(sim_run_until(&o.sim, o.sim.now_ns + SIM_S(60), both_are_closed, &o), "seed %llu",
                  (unsigned long long)seed);
    for (unsigned i = 0; i < LETTERS; i++) {
        expect_promises(&o.letters[i]);
        count(&o.letters[i], tally);
    }
    expect_counters(&o);
    office_close(&o);
}

/* Whatever the link does: never more missing than allowed, and the gaps are exact. */
START_TEST(bounded__never_more_missing_than_allowed)
{
    struct tally t = {0};

    for (unsigned i = 0; i < RUNS; i++)
        run(suite_seed(i), &t);
    ck_assert_uint_gt(t.whole, RUNS);
    ck_assert_uint_gt(t.gapped, RUNS / 10);
    ck_assert_uint_gt(t.gapped_segments, RUNS / 50);
    ck_assert_uint_gt(t.absent, RUNS / 100);
    ck_assert_uint_gt(t.lost, t.absent);
    ck_assert_uint_gt(t.refused, 0);
    ck_assert_uint_gt(t.taken_back, RUNS / 100);
}
END_TEST

/* ---------- one message, one promise ---------- */

/* Both links with this loss and 10 ms of delay; no letter is written. */
static void quiet_office(struct post_office *o, uint64_t seed, double loss, enum rdt_cc cc)
{
    const struct rdt_link_config link = {.delay_ns = SIM_MS(10), .loss = loss};

    office_open(o, seed, &link, cc);
}

static struct letter *letter(struct post_office *o, unsigned tag, size_t len, size_t budget)
{
    struct letter *l = &o->letters[tag];

    *l = (struct letter){.len = len, .budget = budget, .kind = RDT_UPDATE, .landing = LAND_POSTED};
    take_memory(o, l);
    return l;
}

/* A message of which nothing is ever sent twice but a few last bytes. */
static void send_best_effort(enum rdt_cc cc, unsigned run, struct tally *t)
{
    static struct post_office o;
    struct letter *l;

    quiet_office(&o, suite_seed(run), 0.3, cc);
    l = letter(&o, 0, 5000, 5000);
    l->landing = run % 2 ? LAND_ANYWHERE : LAND_POSTED;
    send_letter(&o, 0);
    ck_assert(sim_run_until(&o.sim, o.sim.now_ns + SIM_S(10), all_are_over, &o));
    ck_assert(l->status == RDT_ELOST || (l->status == RDT_OK && l->is_delivered));
    ck_assert_uint_le(sim_stats(&o.sim, 0).payload_retransmitted, 8);
    count(l, t);
    office_close(&o);
}

/* Whole, or absent, or with exact gaps, whatever the congestion control. */
START_TEST(t11__best_effort_is_whole_absent_or_has_exact_gaps)
{
    enum { TRIES = 100 };
    struct tally all = {0};

    for (int cc = 0; cc <= RDT_CC_MAX; cc++) {
        const unsigned gapped = all.gapped;

        for (unsigned i = 0; i < TRIES && rdt_cc_name((enum rdt_cc)cc); i++)
            send_best_effort((enum rdt_cc)cc, (unsigned)cc * TRIES + i, &all);
        ck_assert_uint_gt(all.gapped, gapped + TRIES / 4);
    }
    ck_assert_uint_gt(all.whole, TRIES / 10);
    ck_assert_uint_gt(all.absent, 0);
}
END_TEST

START_TEST(bounded__without_loss_nothing_is_missing)
{
    static struct post_office o;
    const struct letter *l;

    quiet_office(&o, suite_seed(0), 0, RDT_CC_AUTO);
    l = letter(&o, 0, 100000, 100000);
    send_letter(&o, 0);
    ck_assert(sim_run_until(&o.sim, o.sim.now_ns + SIM_S(10), all_are_over, &o));
    ck_assert(l->is_delivered);
    ck_assert_uint_eq(l->missing, 0);
    ck_assert_int_eq(l->status, RDT_OK);
    office_close(&o);
}
END_TEST

/* The link is dead when the time is over: the body is ours at that moment, and when the link lives
 * again the peer's buffer comes back empty and the ordered message behind is delivered. */
START_TEST(deadline__is_kept_to_the_nanosecond)
{
    static struct post_office o;
    const struct rdt_link_config dead = {.delay_ns = SIM_MS(10), .loss = 1};
    const struct rdt_link_config alive = {.delay_ns = SIM_MS(10)};
    struct letter *late;
    struct letter *behind;
    uint64_t sent_ns;

    quiet_office(&o, suite_seed(0), 0, RDT_CC_AUTO);
    late = letter(&o, 0, 50000, 10000);
    late->ordered = true;
    late->deadline_ns = SIM_MS(35);
    behind = letter(&o, 1, 100, 0);
    behind->ordered = true;
    rdt_link_set(o.sim.link[0], &dead);
    sent_ns = o.sim.now_ns;
    send_letter(&o, 0);
    send_letter(&o, 1);
    sim_run(&o.sim, sent_ns + late->deadline_ns - 1);
    ck_assert_uint_eq(late->released, 0);
    sim_run(&o.sim, sent_ns + late->deadline_ns);
    ck_assert_uint_eq(late->released, 1);
    ck_assert_int_eq(late->status, RDT_ELOST);
    rdt_link_set(o.sim.link[0], &alive);
    ck_assert(sim_run_until(&o.sim, o.sim.now_ns + SIM_S(10), all_are_over, &o));
    sim_run(&o.sim, o.sim.now_ns + SIM_S(1)); /* the end of the first may be last to come through */
    ck_assert(behind->is_delivered);
    ck_assert(late->is_cancelled && !late->is_delivered);
    office_close(&o);
}
END_TEST

/* Nobody has said where it is to land when its time is over. */
START_TEST(deadline__of_an_offer_takes_it_back)
{
    static struct post_office o;
    struct letter *l;

    quiet_office(&o, suite_seed(0), 0, RDT_CC_AUTO);
    l = letter(&o, 0, 50000, 50000);
    l->landing = LAND_NEVER;
    l->deadline_ns = SIM_MS(60);
    send_letter(&o, 0);
    ck_assert(sim_run_until(&o.sim, o.sim.now_ns + SIM_S(1), all_are_over, &o));
    ck_assert_int_eq(l->status, RDT_ELOST);
    sim_run(&o.sim, o.sim.now_ns + SIM_MS(50));
    ck_assert(l->is_cancelled && !l->is_delivered);
    office_close(&o);
}
END_TEST

/* The deadline of a message that waits for the connection itself. */
START_TEST(deadline__counts_before_the_connection)
{
    static struct post_office o;
    const struct rdt_link_config dead = {.delay_ns = SIM_MS(10), .loss = 1};
    struct rdt_conn other;
    const struct rdt_addr nobody = rdt_addr_v4(10, 0, 0, 2, 7000);
    struct rdt_message message = {.body = "x", .body_len = 1, .kind = RDT_UPDATE};
    struct letter *l;
    uint64_t sent_ns;

    quiet_office(&o, suite_seed(0), 0, RDT_CC_AUTO);
    l = letter(&o, 0, 1, 1);
    rdt_link_set(o.sim.link[0], &dead);
    ck_assert_int_eq(rdt_connect(o.sim.ep[0], &nobody, o.sim.now_ns, &other), 0);
    message.user = l;
    message.deadline_ns = SIM_MS(70);
    sent_ns = o.sim.now_ns;
    ck_assert_int_eq(rdt_send(o.sim.ep[0], other, &message, sent_ns), 0);
    sim_run(&o.sim, sent_ns + SIM_MS(70) - 1);
    ck_assert_uint_eq(l->released, 0);
    sim_run(&o.sim, sent_ns + SIM_MS(70));
    ck_assert_int_eq(l->status, RDT_ELOST);
    office_close(&o);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        t11__best_effort_is_whole_absent_or_has_exact_gaps,
        bounded__without_loss_nothing_is_missing,
        deadline__is_kept_to_the_nanosecond,
        deadline__of_an_offer_takes_it_back,
        deadline__counts_before_the_connection,
        bounded__never_more_missing_than_allowed,
    };

    return SUITE_MAIN(argc, argv, "case_bounded", tests);
}
