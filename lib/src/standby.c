/* SPDX-License-Identifier: MIT */
#include "standby.h"

#include "paths.h"
#include "stripe.h"

#include <cluster/util/clock.h>

#include <string.h>

enum {
    MEASURE_NS = 500000000, /* the kernel counts idle time in units of 10 ms */
    CONNECT_MS = 5000,
    CANCEL_CHECK_MS = 50,
    DEPARTURE_MS = 500
};

/* With the lock.  No new collective can succeed after a failure or a departure. */
static bool has_ended(const struct standby *standby)
{
    const struct links *links = &standby->first->member.links;

    return standby->is_cancelled || links->failure.code != 0 || links->relay.left_count > 0;
}

static struct growth_report *own_report(struct standby *standby)
{
    return &standby->growth.reports[standby->first->config.rank];
}

bool standby_observe(struct standby *standby)
{
    const struct member *member = &standby->first->member;
    struct growth *growth = &standby->growth;

    if (member->bootstrap.is_done && !standby->has_counted_paths) {
        standby->has_counted_paths = true;
        own_report(standby)->paths_count = paths_count(standby->first);
        growth->is_wanted = growth->is_wanted || own_report(standby)->paths_count > 1;
    }
    if (growth->is_wanted) {
        if (growth->has_news || has_ended(standby))
            rdt_thread_notify(standby->first->thread);
        growth->has_news = false;
    } else {
        const struct gradwire_request *oldest = member->sequencer.active.head;
        const uint64_t now_ns = member->links.peers.now_ns;
        /* Waiting for a rank that has not made the call says nothing about this thread. */
        const bool has_work = oldest && oldest->matched_count == member->links.size &&
                              call_parts_count(&oldest->call, GROWTH_THREADS_MAX) > 1;

        if (load_needs_sample(&standby->load, has_work, now_ns))
            growth->is_wanted = load_sample(&standby->load, has_work, now_ns, clock_thread_ns());
    }
    return growth->is_wanted && member->bootstrap.is_done && !has_ended(standby);
}

/* With the lock, as are the next three. */
static void report(struct standby *standby, enum growth_stage stage)
{
    own_report(standby)->stage = stage;
    rdt_thread_wake(standby->first->thread);
}

static enum growth_stage common_stage(const struct standby *standby)
{
    return has_ended(standby) ? GROWTH_DECLINED
                              : growth_common_stage(&standby->growth, standby->first->config.size);
}

static enum growth_stage await_stage(struct standby *standby, enum growth_stage stage,
                                     uint64_t until_ns)
{
    while (common_stage(standby) < stage && rdt_thread_wait(standby->first->thread, until_ns) == 0)
        continue;
    return common_stage(standby);
}

static bool reach_together(struct standby *standby, enum growth_stage stage)
{
    report(standby, stage);
    return await_stage(standby, stage, RDT_FOREVER) == stage;
}

static void measure_cores(struct standby *standby)
{
    struct rdt_thread *thread = standby->first->thread;
    const struct machine_load before = load_of_machine("");

    rdt_thread_lock(thread);
    await_stage(standby, GROWTH_MEASURED, rdt_thread_now(thread) + MEASURE_NS);
    rdt_thread_unlock(thread);
    const struct machine_load after = load_of_machine("");
    const struct cores cores = load_cores("", &before, &after);

    rdt_thread_lock(thread);
    if (own_report(standby)->stage == GROWTH_SILENT) /* tests report cores of their own */
        own_report(standby)->cores = cores;
    rdt_thread_unlock(thread);
}

static uint32_t agree_on_threads(struct standby *standby)
{
    struct rdt_thread *thread = standby->first->thread;
    const uint32_t size = standby->first->config.size;
    uint32_t count = 1;

    rdt_thread_lock(thread);
    const bool do_cores_decide = growth_paths_count(&standby->growth, size) <= 1;

    rdt_thread_unlock(thread);
    if (do_cores_decide)
        measure_cores(standby);
    rdt_thread_lock(thread);
    if (reach_together(standby, GROWTH_MEASURED))
        count = growth_threads_count(&standby->growth, size);
    rdt_thread_unlock(thread);
    return count;
}

static bool open_extras(struct standby *standby, struct sockets *sockets, uint32_t count)
{
    struct gradwire_group *first = standby->first;
    const size_t list_len = sizeof own_report(standby)->sockets;

    for (uint32_t i = 0; i < count; i++) {
        rdt_thread_lock(first->thread);
        const struct interface *interface = paths_interface(first, i + 1);

        rdt_thread_unlock(first->thread);
        if (stripe_open(&standby->extras[i], &first->config, sockets, i + 1, interface) < 0)
            return false;
        standby->extras_count++;
    }
    rdt_thread_lock(first->thread);
    memcpy(own_report(standby)->sockets, sockets->lists[first->config.rank], list_len);
    const bool have_all_opened = reach_together(standby, GROWTH_OPENED);

    for (uint32_t r = 0; r < first->config.size; r++)
        memcpy(sockets->lists[r], standby->growth.reports[r].sockets, list_len);
    rdt_thread_unlock(first->thread);
    return have_all_opened;
}

static bool is_declined(const struct standby *standby)
{
    rdt_thread_lock(standby->first->thread);
    const enum growth_stage stage = common_stage(standby);

    rdt_thread_unlock(standby->first->thread);
    return stage == GROWTH_DECLINED;
}

/* A stripe that rank 0 has to relay would slow the group down. */
static bool is_direct(struct gradwire_group *group)
{
    const struct peers *peers = &group->member.links.peers;
    bool has_all_links = true;

    rdt_thread_lock(group->thread);
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        has_all_links = has_all_links && peer->link;
    rdt_thread_unlock(group->thread);
    return has_all_links;
}

static bool connect_extra(struct standby *standby, const struct sockets *sockets, uint32_t idx)
{
    struct gradwire_group *group = standby->extras[idx];
    struct gradwire_request *request;
    int status = GRADWIRE_PENDING;

    group->config.timeout_ms = CONNECT_MS;
    if (stripe_connect(group, standby->first, sockets, idx + 1, &request) < 0)
        return false;
    while (status == GRADWIRE_PENDING && !is_declined(standby))
        status = gradwire_wait(request, CANCEL_CHECK_MS);
    gradwire_request_free(request);
    return status == 0 && is_direct(group);
}

bool standby_connect(struct standby *standby, struct sockets *sockets)
{
    const uint32_t count = agree_on_threads(standby) - 1;

    if (count == 0 || !open_extras(standby, sockets, count))
        return false;
    for (uint32_t i = 0; i < count; i++)
        if (!connect_extra(standby, sockets, i))
            return false;
    rdt_thread_lock(standby->first->thread);
    const bool have_all_connected = reach_together(standby, GROWTH_CONNECTED);

    rdt_thread_unlock(standby->first->thread);
    return have_all_connected;
}

void standby_pause(struct standby *standby, uint64_t calls_count)
{
    rdt_thread_lock(standby->first->thread);
    own_report(standby)->calls_count = calls_count;
    report(standby, GROWTH_PAUSED);
    rdt_thread_unlock(standby->first->thread);
}

bool standby_await_pauses(struct standby *standby, uint64_t *first_call)
{
    struct rdt_thread *thread = standby->first->thread;

    rdt_thread_lock(thread);
    const bool have_all_paused = await_stage(standby, GROWTH_PAUSED, RDT_FOREVER) == GROWTH_PAUSED;

    if (have_all_paused)
        *first_call = growth_first_call(&standby->growth, standby->first->config.size);
    rdt_thread_unlock(thread);
    return have_all_paused;
}

void standby_give_up(struct standby *standby)
{
    rdt_thread_lock(standby->first->thread);
    report(standby, GROWTH_DECLINED);
    rdt_thread_unlock(standby->first->thread);
    for (uint32_t i = 0; i < standby->extras_count; i++) {
        standby->extras[i]->config.timeout_ms = DEPARTURE_MS;
        group_leave(standby->extras[i]);
    }
    for (uint32_t i = 0; i < standby->extras_count; i++) {
        group_await_departure(standby->extras[i], GRADWIRE_FOREVER);
        group_free(standby->extras[i], false);
    }
    standby->extras_count = 0;
}

void standby_cancel(struct standby *standby)
{
    rdt_thread_lock(standby->first->thread);
    standby->is_cancelled = true;
    rdt_thread_notify(standby->first->thread);
    rdt_thread_unlock(standby->first->thread);
}
