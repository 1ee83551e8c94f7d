/* SPDX-License-Identifier: MIT */

/*
 * The simulated link.
 *
 * DESIGN: a datagram's fate is drawn when it is put, always from the same number of draws, so it
 * depends on how many were put before and on nothing else; only the bottleneck and the model look
 * at the time.  What survives waits in a heap ordered by (due, arrival).
 *
 * CoDel decides on departure, so its datagrams first wait in a list.  Every call that is given the
 * time lets those depart whose turn has come, each at its own time.  The calls that only ask about
 * the future run the same departures on a copy of the link, as if nothing more arrived.
 */

#include <rdt/link.h>

#include "../util/prng.h"
#include "link_model.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    IN_FLIGHT_DEFAULT = 65536,
    HEAP_FIRST = 64,
    IP_UDP_BYTES = 28,
    CE = 3, /* ECN: congestion experienced */
    CORRUPT_BITS_MAX = 4,
    IDLE_BUNCHES_MAX = 1000, /* a longer idle time is skipped, not drawn */
};

static const uint64_t reorder_default_ns = 1000000;

struct parcel {
    uint64_t due_ns;
    uint64_t order;
    uint64_t leaves_ns; /* the queue */
    bool is_held_back;
    bool is_duplicate;           /* of the parcel before it in `order` */
    struct rdt_arrival datagram; /* bytes: malloc'ed, ours */
};

/* What chance says about one datagram: every draw there is, whether it matters or not. */
struct fate {
    bool lost;
    bool held_back;
    bool twice;
    bool corrupt;
    uint64_t corrupt_seed;
    double jitter; /* 0..1 */
};

/* An admitted datagram, with all that the settings said about it when it was put. */
struct admitted {
    struct admitted *next; /* in CoDel's list */
    struct parcel parcel;  /* its times are set when it departs */
    struct fate fate;
    struct bottleneck_entry entry;
    uint64_t delay_ns; /* the steady delay and its jitter */
    uint64_t reorder_ns;
};

struct rdt_link {
    struct rdt_link_config config;
    struct rdt_link_stats stats;
    struct parcel *heap;
    size_t count;
    size_t cap;
    struct admitted *held_head, *held_tail; /* each is one allocation with its bytes */
    size_t held_count;
    size_t in_flight_max; /* in the heap and held */
    void *lent;           /* bytes of the last rdt_link_next */
    uint64_t random;
    uint64_t orders;
    uint64_t last_due_ns; /* nothing that is not held back overtakes this */
    bool in_burst;
    struct bottleneck bottleneck;
    struct rdt_link_model *model;  /* NULL, or a reference of ours */
    struct timelines generated;    /* from the model's profile */
    const struct timelines *trace; /* for delay and loss; NULL: neither varies */
    struct bunching bunching;
    uint64_t bunch_ns; /* when the latest bunch leaves */
    uint64_t bunch_random;
};

/* ---------- chance ---------- */

static double draw(struct rdt_link *link)
{
    return (double)(prng_splitmix64(&link->random) >> 11) * 0x1p-53;
}

static double loss_at(const struct rdt_link *link, uint64_t now_ns)
{
    if (!link->trace)
        return link->config.loss;
    const uint64_t link_ns = bottleneck_link_time(&link->bottleneck, now_ns);

    return link->config.loss +
           (1 - link->config.loss) * timeline_value(&link->trace->loss, link_ns);
}

/* Gilbert's model: in a burst everything is lost; entering makes the long-run rate come out. */
static bool draw_loss(struct rdt_link *link, double loss)
{
    const struct rdt_link_config *c = &link->config;
    const double u = draw(link);
    double leave;

    if (c->burst <= 1 || loss >= 1) {
        link->in_burst = false;
        return u < loss;
    }
    leave = 1 / c->burst;
    if (link->in_burst)
        link->in_burst = u >= leave;
    else
        link->in_burst = u < loss * leave / (1 - loss);
    return link->in_burst;
}

static struct fate draw_fate(struct rdt_link *link, uint64_t now_ns)
{
    struct fate fate;

    fate.lost = draw_loss(link, loss_at(link, now_ns));
    fate.held_back = draw(link) < link->config.reorder;
    fate.twice = draw(link) < link->config.duplicate;
    fate.corrupt = draw(link) < link->config.corrupt;
    fate.corrupt_seed = prng_splitmix64(&link->random);
    fate.jitter = draw(link);
    return fate;
}

/* Flips one to four bits, all different. */
static void corrupt(uint8_t *bytes, size_t len, uint64_t seed)
{
    const uint64_t bits = (uint64_t)len * 8;
    uint64_t flipped[CORRUPT_BITS_MAX];
    uint64_t count = 1 + prng_splitmix64(&seed) % CORRUPT_BITS_MAX;

    if (count > bits)
        count = bits;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t bit = prng_splitmix64(&seed) % bits;

        for (uint64_t j = 0; j < i; j++) {
            if (flipped[j] == bit) {
                bit = (bit + 1) % bits;
                j = UINT64_MAX; /* compare with all again */
            }
        }
        flipped[i] = bit;
        bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
}

/* ---------- the heap ---------- */

static bool is_before(const struct parcel *a, const struct parcel *b)
{
    return a->due_ns != b->due_ns ? a->due_ns < b->due_ns : a->order < b->order;
}

static bool heap_reserve(struct rdt_link *link)
{
    const size_t cap = link->cap > 0 ? link->cap * 2 : HEAP_FIRST;
    struct parcel *heap;

    if (link->count < link->cap)
        return true;
    heap = realloc(link->heap, cap * sizeof *heap);
    if (!heap)
        return false;
    link->heap = heap;
    link->cap = cap;
    return true;
}

static void heap_push(struct rdt_link *link, const struct parcel *parcel)
{
    size_t at = link->count++;

    while (at > 0 && is_before(parcel, &link->heap[(at - 1) / 2])) {
        link->heap[at] = link->heap[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    link->heap[at] = *parcel;
}

static struct parcel heap_pop(struct rdt_link *link)
{
    const struct parcel top = link->heap[0];
    const struct parcel last = link->heap[--link->count];
    size_t at = 0;

    for (;;) {
        size_t child = 2 * at + 1;

        if (child >= link->count)
            break;
        if (child + 1 < link->count && is_before(&link->heap[child + 1], &link->heap[child]))
            child++;
        if (!is_before(&link->heap[child], &last))
            break;
        link->heap[at] = link->heap[child];
        at = child;
    }
    if (link->count > 0)
        link->heap[at] = last;
    return top;
}

/* Restores the heap, in place, after due times have changed. */
static void heap_rebuild(struct rdt_link *link)
{
    const size_t count = link->count;

    link->count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct parcel parcel = link->heap[i];

        heap_push(link, &parcel);
    }
}

/* ---------- leaving the queue ---------- */

/* When the first bunch from `ready_ns` on leaves. */
static uint64_t next_bunch(struct rdt_link *link, uint64_t ready_ns)
{
    const uint64_t min_ns = link->bunching.min_ns;
    const uint64_t max_ns = link->bunching.max_ns;

    if (max_ns == 0)
        return ready_ns;
    if (ready_ns > link->bunch_ns + IDLE_BUNCHES_MAX * max_ns)
        link->bunch_ns += (ready_ns - link->bunch_ns) / max_ns * max_ns;
    while (link->bunch_ns < ready_ns)
        link->bunch_ns += min_ns + prng_splitmix64(&link->bunch_random) % (max_ns - min_ns + 1);
    return link->bunch_ns;
}

static uint64_t traced_delay_at(const struct rdt_link *link, uint64_t time_ns)
{
    if (!link->trace)
        return 0;
    const uint64_t link_ns = bottleneck_link_time(&link->bottleneck, time_ns);
    const double traced_ns = timeline_value(&link->trace->delay_ns, link_ns) +
                             timeline_value(&link->model->delays.delay_ns, link_ns);

    return (uint64_t)(traced_ns + 0.5);
}

static bool is_full(const struct rdt_link *link)
{
    return link->count + link->held_count >= link->in_flight_max;
}

/* Copies a parcel and its bytes into the heap.  false: no memory, or too much in flight. */
static bool store(struct rdt_link *link, const struct parcel *original, const struct fate *fate)
{
    const struct rdt_arrival *datagram = &original->datagram;
    struct parcel parcel = *original;

    if (is_full(link) || !heap_reserve(link))
        return false;
    parcel.datagram.bytes = malloc(datagram->len > 0 ? datagram->len : 1);
    if (!parcel.datagram.bytes)
        return false;
    if (datagram->len > 0)
        memcpy(parcel.datagram.bytes, datagram->bytes, datagram->len);
    if (fate->corrupt && datagram->len > 0)
        corrupt(parcel.datagram.bytes, datagram->len, fate->corrupt_seed);
    parcel.order = link->orders++;
    heap_push(link, &parcel);
    return true;
}

/* Sends a datagram through the bottleneck, and sets the times of its parcel. */
static void schedule(struct rdt_link *link, struct admitted *admitted)
{
    struct parcel *parcel = &admitted->parcel;
    uint64_t due_ns;

    parcel->leaves_ns = bottleneck_transmit(&link->bottleneck, &admitted->entry);
    due_ns = next_bunch(link, parcel->leaves_ns);
    due_ns += traced_delay_at(link, due_ns) + admitted->delay_ns;
    if (due_ns < link->last_due_ns)
        due_ns = link->last_due_ns;
    if (parcel->is_held_back)
        due_ns += admitted->reorder_ns;
    else
        link->last_due_ns = due_ns;
    parcel->due_ns = due_ns;
}

/* Stores a scheduled datagram and its duplicate, and counts their faults. */
static void launch(struct rdt_link *link, const struct admitted *admitted)
{
    const struct fate *fate = &admitted->fate;
    struct parcel parcel = admitted->parcel;

    if (!store(link, &parcel, fate)) {
        link->stats.queue_dropped++;
        return;
    }
    link->stats.corrupted += fate->corrupt && parcel.datagram.len > 0;
    link->stats.reordered += fate->held_back;
    parcel.is_duplicate = true;
    if (fate->twice && store(link, &parcel, fate))
        link->stats.duplicated++;
}

/* Whether the head of CoDel's list departs by that time. */
static bool has_departure(const struct rdt_link *link, uint64_t until_ns)
{
    return link->held_head &&
           bottleneck_dequeue_time(&link->bottleneck, &link->held_head->entry) <= until_ns;
}

/* Moves the head of CoDel's list to `out` and schedules it.  false: it is dropped.  This writes
 * nothing that `link` points to, so it may be given a shallow copy. */
static bool dequeue(struct rdt_link *link, struct admitted *out)
{
    struct rdt_arrival *datagram = &out->parcel.datagram;

    *out = *link->held_head;
    link->held_head = out->next;
    link->held_count--;
    switch (bottleneck_dequeue(&link->bottleneck, &out->entry, datagram->ecn != 0)) {
    case CODEL_DROP:
        link->stats.codel_dropped++;
        link->stats.queue_dropped++;
        return false;
    case CODEL_MARK:
        link->stats.marked += datagram->ecn != CE;
        datagram->ecn = CE;
        break;
    case CODEL_PASS:
        break;
    }
    schedule(link, out);
    return true;
}

static void release_held(struct rdt_link *link, uint64_t until_ns)
{
    while (has_departure(link, until_ns)) {
        struct admitted *head = link->held_head;
        struct admitted departed;

        if (dequeue(link, &departed))
            launch(link, &departed);
        free(head);
    }
}

/* ---------- opening ---------- */

static bool is_share(double value)
{
    return value >= 0 && value <= 1; /* false for a NaN */
}

static bool is_valid(const struct rdt_link_config *c)
{
    return is_share(c->loss) && is_share(c->reorder) && is_share(c->duplicate) &&
           is_share(c->corrupt) && c->burst >= 0;
}

int rdt_link_open(struct rdt_link **out, const struct rdt_link_config *config,
                  uint32_t in_flight_max)
{
    struct rdt_link *link;

    assert(out);
    assert(config);
    if (!is_valid(config))
        return RDT_EINVAL;
    link = calloc(1, sizeof *link);
    if (!link)
        return RDT_ENOMEM;
    link->config = *config;
    link->bottleneck.steady = &link->config;
    link->random = config->seed;
    link->in_flight_max = in_flight_max > 0 ? in_flight_max : IN_FLIGHT_DEFAULT;
    *out = link;
    return RDT_OK;
}

void rdt_link_free(struct rdt_link *link)
{
    if (!link)
        return;
    for (size_t i = 0; i < link->count; i++)
        free(link->heap[i].datagram.bytes);
    while (link->held_head) {
        struct admitted *head = link->held_head;

        link->held_head = head->next;
        free(head);
    }
    free(link->heap);
    free(link->lent);
    timelines_free(&link->generated);
    rdt_link_model_free(link->model);
    free(link);
}

void rdt_link_set(struct rdt_link *link, const struct rdt_link_config *config)
{
    assert(is_valid(config));
    link->config = *config;
}

/* The time in which the queued datagrams arrive, and its length at the old and the new rate. */
struct backlog {
    uint64_t start_ns;
    uint64_t old_ns, new_ns;
};

/* The result never decreases with `due_ns`, so datagrams stay in order. */
static uint64_t rescheduled(const struct backlog *backlog, uint64_t due_ns)
{
    if (due_ns <= backlog->start_ns)
        return due_ns;
    if (due_ns - backlog->start_ns >= backlog->old_ns)
        return due_ns - backlog->old_ns + backlog->new_ns;
    const double position = (double)(due_ns - backlog->start_ns) / (double)backlog->old_ns;

    return backlog->start_ns + (uint64_t)(position * (double)backlog->new_ns);
}

static void reschedule_queue(struct rdt_link *link, uint64_t rate_bps, uint64_t now_ns)
{
    const double slowdown = rate_bps > 0 ? (double)link->config.rate_bps / (double)rate_bps : 0;
    const uint64_t old_ns = link->bottleneck.free_ns - now_ns;
    const struct backlog backlog = {.start_ns = now_ns + link->config.delay_ns,
                                    .old_ns = old_ns,
                                    .new_ns = (uint64_t)((double)old_ns * slowdown)};
    const struct backlog queue = {.start_ns = now_ns, .old_ns = old_ns, .new_ns = backlog.new_ns};

    for (size_t i = 0; i < link->count; i++) {
        link->heap[i].due_ns = rescheduled(&backlog, link->heap[i].due_ns);
        link->heap[i].leaves_ns = rescheduled(&queue, link->heap[i].leaves_ns);
    }
    heap_rebuild(link); /* due times may have become equal */
    link->last_due_ns = rescheduled(&backlog, link->last_due_ns);
    link->bottleneck.free_ns = now_ns + backlog.new_ns;
}

static int compare_order(const void *a, const void *b)
{
    const uint64_t first = ((const struct parcel *)a)->order;
    const uint64_t second = ((const struct parcel *)b)->order;

    return (first > second) - (first < second);
}

/* Where the capacity varies, the queue's times cannot be scaled, so its datagrams pass the
 * bottleneck again.  None is dropped, and each keeps the delay that follows the queue. */
static void requeue(struct rdt_link *link, uint64_t now_ns)
{
    uint64_t leaves_ns = now_ns;

    link->bottleneck.free_ns = now_ns;
    link->bottleneck.used_bytes = 0;
    link->bunch_ns = now_ns;
    link->last_due_ns = 0;
    if (link->count > 0)
        qsort(link->heap, link->count, sizeof *link->heap, compare_order);
    for (size_t i = 0; i < link->count; i++) {
        struct parcel *parcel = &link->heap[i];

        if (parcel->leaves_ns > now_ns) {
            const struct bottleneck_entry entry =
                bottleneck_entry_of(&link->bottleneck, &parcel->datagram, now_ns);

            if (!parcel->is_duplicate)
                leaves_ns = bottleneck_transmit(&link->bottleneck, &entry);
            parcel->due_ns = leaves_ns + (parcel->due_ns - parcel->leaves_ns);
            parcel->leaves_ns = leaves_ns;
        }
        if (parcel->due_ns < link->last_due_ns)
            parcel->due_ns = link->last_due_ns;
        if (!parcel->is_held_back)
            link->last_due_ns = parcel->due_ns;
    }
    heap_rebuild(link);
}

void rdt_link_change(struct rdt_link *link, const struct rdt_link_config *config, uint64_t now_ns)
{
    release_held(link, now_ns);
    for (struct admitted *held = link->held_head; held; held = held->next)
        held->entry.bits_per_s = config->rate_bps;
    const bool moves_queue = config->rate_bps != link->config.rate_bps &&
                             !link->bottleneck.capacity && link->bottleneck.free_ns > now_ns;
    const bool can_scale = bottleneck_is_steady(&link->bottleneck) && link->bunching.max_ns == 0;

    if (moves_queue && can_scale)
        reschedule_queue(link, config->rate_bps, now_ns);
    if (config->seed != link->config.seed) {
        link->random = config->seed;
        link->in_burst = false;
    }
    rdt_link_set(link, config);
    if (moves_queue && !can_scale)
        requeue(link, now_ns);
}

/* Starts link->model, with a full bucket and CoDel at rest. */
static void start_model(struct rdt_link *link, unsigned flags, uint64_t now_ns)
{
    const struct rdt_link_model *model = link->model;

    link->bottleneck = (struct bottleneck){.steady = &link->config,
                                           .free_ns = link->bottleneck.free_ns,
                                           .held_bytes = link->bottleneck.held_bytes,
                                           .largest_bytes = link->bottleneck.largest_bytes};
    link->trace = NULL;
    link->bunching = (struct bunching){0};
    if (!model)
        return;
    const struct timelines *trace = model->profile ? &link->generated : &model->trace;

    link->bottleneck.config = model->bottleneck;
    link->bottleneck.start_ns = now_ns;
    link->bottleneck.capacity = trace->capacity.period_bytes > 0 ? &trace->capacity : NULL;
    if (flags & RDT_LINK_QUEUE_ONLY) {
        link->bottleneck.config.police_bits_per_s = 0;
        return;
    }
    link->trace = trace;
    link->bunching = model->bunching;
    link->bunch_ns = now_ns;
    link->bunch_random = ~link->config.seed;
}

int rdt_link_follow(struct rdt_link *link, const struct rdt_link_config *config,
                    struct rdt_link_model *model, unsigned flags, uint64_t now_ns)
{
    const bool was_steady = bottleneck_is_steady(&link->bottleneck);
    struct timelines generated = {0};

    if (!is_valid(config) || (flags & ~(unsigned)RDT_LINK_QUEUE_ONLY))
        return RDT_EINVAL;
    if (model && model->profile && !link_profile_generate(model->profile, config, &generated)) {
        timelines_free(&generated);
        return RDT_ENOMEM;
    }
    rdt_link_change(link, config, now_ns);
    link_model_retain(model);
    rdt_link_model_free(link->model);
    timelines_free(&link->generated);
    link->model = model;
    link->generated = generated;
    start_model(link, flags, now_ns);
    if (!was_steady || !bottleneck_is_steady(&link->bottleneck))
        requeue(link, now_ns);
    if (link->bottleneck.config.codel.target_ns == 0)
        release_held(link, UINT64_MAX);
    return RDT_OK;
}

uint64_t rdt_link_capacity(const struct rdt_link *link, uint64_t from_ns, uint64_t until_ns)
{
    return bottleneck_capacity(&link->bottleneck, from_ns, until_ns);
}

uint64_t rdt_link_queue_delay(const struct rdt_link *link, uint64_t now_ns)
{
    struct rdt_link future = *link;
    struct admitted departed;

    while (future.held_head)
        dequeue(&future, &departed);
    return future.bottleneck.free_ns > now_ns ? future.bottleneck.free_ns - now_ns : 0;
}

/* ---------- in ---------- */

/* Counts the bottleneck's decision, and marks the datagram.  false: it is dropped. */
static bool admit(struct rdt_link *link, struct rdt_arrival *datagram, uint64_t now_ns)
{
    switch (bottleneck_admit(&link->bottleneck, datagram, now_ns)) {
    case ADMISSION_PASS:
        return true;
    case ADMISSION_MARK:
        datagram->ecn = CE;
        link->stats.marked++;
        return true;
    case ADMISSION_POLICED:
        link->stats.policed++;
        break;
    case ADMISSION_FULL:
        break;
    }
    link->stats.queue_dropped++;
    return false;
}

/* Copies a datagram to the end of CoDel's list.  false: no memory, or too much in flight. */
static bool hold(struct rdt_link *link, const struct admitted *admitted)
{
    const struct rdt_arrival *datagram = &admitted->parcel.datagram;
    struct admitted *held = is_full(link) ? NULL : malloc(sizeof *held + datagram->len);

    if (!held)
        return false;
    *held = *admitted;
    held->parcel.datagram.bytes = held + 1;
    if (datagram->len > 0)
        memcpy(held + 1, datagram->bytes, datagram->len);
    if (link->held_head)
        link->held_tail->next = held;
    else
        link->held_head = held;
    link->held_tail = held;
    link->held_count++;
    link->bottleneck.held_bytes += held->entry.bytes;
    return true;
}

void rdt_link_put(struct rdt_link *link, const struct rdt_arrival *datagram, uint64_t now_ns)
{
    const struct rdt_link_config *c = &link->config;
    const struct fate fate = draw_fate(link, now_ns);
    struct rdt_link_stats *stats = &link->stats;

    release_held(link, now_ns);
    stats->put++;
    stats->bytes_put += datagram->len;
    if (c->mtu > 0 && datagram->len + IP_UDP_BYTES > c->mtu) {
        stats->too_big++;
        return;
    }
    if (fate.lost) {
        stats->lost++;
        return;
    }
    struct admitted admitted = {
        .parcel = {.datagram = *datagram, .is_held_back = fate.held_back},
        .fate = fate,
        .entry = bottleneck_entry_of(&link->bottleneck, datagram, now_ns),
        .delay_ns = c->delay_ns + (uint64_t)(fate.jitter * (double)c->jitter_ns),
        .reorder_ns = c->reorder_ns > 0 ? c->reorder_ns : reorder_default_ns};

    if (!admit(link, &admitted.parcel.datagram, now_ns))
        return;
    if (link->bottleneck.config.codel.target_ns == 0) {
        schedule(link, &admitted);
        launch(link, &admitted);
    } else if (!hold(link, &admitted)) {
        stats->queue_dropped++;
    }
}

/* ---------- out ---------- */

bool rdt_link_next(struct rdt_link *link, uint64_t now_ns, struct rdt_arrival *out)
{
    free(link->lent);
    link->lent = NULL;
    release_held(link, now_ns);
    if (link->count == 0 || link->heap[0].due_ns > now_ns)
        return false;
    *out = heap_pop(link).datagram;
    link->lent = out->bytes;
    link->stats.delivered++;
    link->stats.bytes_delivered += out->len;
    return true;
}

uint64_t rdt_link_deadline(const struct rdt_link *link)
{
    uint64_t due_ns = link->count > 0 ? link->heap[0].due_ns : UINT64_MAX;

    if (!has_departure(link, due_ns))
        return due_ns;
    struct rdt_link future = *link;
    struct admitted departed;

    while (has_departure(&future, due_ns)) {
        if (!dequeue(&future, &departed))
            continue;
        if (departed.parcel.due_ns < due_ns)
            due_ns = departed.parcel.due_ns;
        if (!departed.parcel.is_held_back) /* Nothing overtakes it. */
            break;
    }
    return due_ns;
}

void rdt_link_stats(const struct rdt_link *link, struct rdt_link_stats *out)
{
    const size_t size = out->size < sizeof link->stats ? out->size : sizeof link->stats;
    const size_t said = out->size;

    memcpy(out, &link->stats, size);
    out->size = said;
}
