/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "stripes.h"

#include "assembly.h"
#include "balance.h"
#include "interruptible.h"
#include "standby.h"
#include "stripe.h"

#include <cluster/runtime/background.h>

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { JOINING_NS = 1000000000, ENDING_FLUSH_MS = 2000 };

/* What happens to a new collective. */
enum mode {
    MODE_PLAIN,  /* it goes to the first stripe as it is */
    MODE_PAUSED, /* it is held until the ranks agree on `first_striped_call`, or on its shares */
    MODE_STRIPED /* it is split into parts */
};

/* Locks are taken in this order: `submit_lock`, that of one I/O thread, `lock`. */
struct stripes {
    struct gradwire_group *groups[GRADWIRE_IO_THREADS_MAX];
    _Atomic uint32_t open_count;
    _Atomic uint32_t count; /* that all ranks use; 0 while an explicit number of them connects */
    struct standby standby; /* its `first` is NULL with an explicit number */
    struct sockets sockets; /* under the lock of the first stripe's thread */
    _Atomic uint64_t progress_ns; /* the latest of any stripe's collectives */
    pthread_t supervisor;
    bool has_supervisor, has_tried_growth; /* under the lock of the first stripe's thread */
    /* Gives all stripes the same order of calls, and guards the next four.  Changing the first
     * stripe's held calls takes both this and the lock of its thread. */
    pthread_mutex_t submit_lock;
    enum mode mode;
    uint64_t calls_count, first_striped_call;
    struct balance balance;
    pthread_mutex_t lock;   /* guards the rest */
    pthread_cond_t changed; /* for the supervisor, and for a close while it `is_growing` */
    struct assembly assembly;
    struct gradwire_request *connecting; /* its parts belong to the supervisor */
    struct gradwire_request *joining;    /* a connect that waits for the stripes of further paths */
    uint64_t joining_until_ns;           /* 0 until the first stripe has connected */
    const struct gradwire_request *awaited_review; /* by the held calls; NULL: none */
    struct meter meters[GRADWIRE_IO_THREADS_MAX];
    bool has_spread_failure, is_growing, is_stopping;
};

/* ---------- failures and progress ---------- */

/* With the lock, as is the next. */
static bool has_review_ended(const struct stripes *stripes)
{
    const struct gradwire_request *review = stripes->awaited_review;

    return review && request_is_done(review);
}

static void sample_meter(struct stripes *stripes, const struct member *member)
{
    for (uint32_t i = 0; stripes->count > 1 && i < stripes->count; i++)
        if (member == &stripes->groups[i]->member)
            meter_sample(&stripes->meters[i], member);
}

/* With the lock of the member's thread, before and after each step.  So a failure reaches all
 * stripes before other ranks can send it back, with a different code. */
static void synchronize(void *context, struct member *member)
{
    struct stripes *stripes = context;
    struct links *links = &member->links;
    const uint64_t progress_ns = stripes->progress_ns;

    /* A call must not time out on one stripe while a rank is still busy on another. */
    if (links->chunk_ns > progress_ns)
        stripes->progress_ns = links->chunk_ns;
    else
        links->chunk_ns = progress_ns < links->peers.now_ns ? progress_ns : links->peers.now_ns;
    pthread_mutex_lock(&stripes->lock);
    if (stripes->assembly.failure.code == 0 && links->failure.code != 0)
        stripes->assembly.failure = links->failure;
    else if (stripes->assembly.failure.code != 0)
        member_fail(member, &stripes->assembly.failure);
    assembly_collect(&stripes->assembly);
    sample_meter(stripes, member);
    if (stripes->connecting || stripes->assembly.failure.code != 0 || has_review_ended(stripes))
        pthread_cond_signal(&stripes->changed);
    pthread_mutex_unlock(&stripes->lock);
}

static void watch(struct stripes *stripes, struct gradwire_group *group)
{
    rdt_thread_lock(group->thread);
    group->member.synchronize = synchronize;
    group->member.context = stripes;
    rdt_thread_unlock(group->thread);
}

/* Without a lock.  If a stripe has failed, fails all with its message, and returns true. */
static bool spread_failure(struct stripes *stripes)
{
    pthread_mutex_lock(&stripes->lock);
    const bool has_failed = stripes->assembly.failure.code != 0;

    pthread_mutex_unlock(&stripes->lock);
    if (!has_failed)
        return false;
    for (uint32_t i = 0; i < stripes->open_count; i++) {
        struct gradwire_group *group = stripes->groups[i];

        rdt_thread_lock(group->thread);
        synchronize(stripes, &group->member);
        rdt_thread_wake(group->thread);
        rdt_thread_unlock(group->thread);
    }
    return true;
}

/* With no lock other than `submit_lock`. */
static void fail(struct stripes *stripes, int code, const char *why)
{
    pthread_mutex_lock(&stripes->lock);
    failure_set(&stripes->assembly.failure, code, "%s", why);
    pthread_mutex_unlock(&stripes->lock);
    spread_failure(stripes);
}

/* ---------- parts ---------- */

/* With `submit_lock`, as are the next four. */
static void start_balance(struct stripes *stripes, uint32_t count)
{
    const uint32_t size = stripes->groups[0]->config.size;

    balance_init(&stripes->balance, count,
                 count > 1 && sockets_have_interfaces(&stripes->sockets, size));
}

static int start_review(struct stripes *stripes)
{
    struct work own[GRADWIRE_IO_THREADS_MAX];

    pthread_mutex_lock(&stripes->lock);
    for (uint32_t i = 0; i < GRADWIRE_IO_THREADS_MAX; i++) {
        own[i] = stripes->meters[i].finished;
        stripes->meters[i].finished = (struct work){0};
    }
    pthread_mutex_unlock(&stripes->lock);
    return balance_review(&stripes->balance, stripes->groups[1], own);
}

/* true: the call's shares depend on a review in flight, at whose end the supervisor resumes. */
static bool pause_for_review(struct stripes *stripes, const struct gradwire_request *whole)
{
    if (!balance_is_due(&stripes->balance, &whole->call) || balance_may_review(&stripes->balance))
        return false;
    stripes->mode = MODE_PAUSED;
    pthread_mutex_lock(&stripes->lock);
    stripes->awaited_review = stripes->balance.review;
    pthread_cond_signal(&stripes->changed);
    pthread_mutex_unlock(&stripes->lock);
    return true;
}

static int split(struct stripes *stripes, struct gradwire_request *whole)
{
    struct shares shares;

    if (stripes->calls_count < stripes->first_striped_call) {
        shares_init(&shares, 1);
        return assembly_split(whole, &shares);
    }
    const int err = balance_is_due(&stripes->balance, &whole->call) ? start_review(stripes) : 0;

    shares = balance_next_shares(&stripes->balance, &whole->call);
    return err < 0 ? err : assembly_split(whole, &shares);
}

static int submit_parts(struct stripes *stripes, struct gradwire_request *whole)
{
    int err = split(stripes, whole);

    if (err < 0) { /* The shares have counted the call, so it cannot be repeated. */
        fail(stripes, err, gradwire_last_error());
        return err;
    }
    for (struct gradwire_request *part = whole->next_part; part; part = part->next_part) {
        err = group_submit(stripes->groups[part->call.part_idx], part, NULL);
        assert(err == 0); /* every stripe has connected or failed */
    }
    stripes->calls_count++;
    pthread_mutex_lock(&stripes->lock);
    assembly_add(&stripes->assembly, whole);
    pthread_mutex_unlock(&stripes->lock);
    return 0;
}

/* ---------- held calls ---------- */

/* With `submit_lock`, as are the next three.  NULL: there is none. */
static struct gradwire_request *oldest_held(const struct stripes *stripes)
{
    return stripes->groups[0]->member.held.head;
}

static void hold(struct stripes *stripes, struct gradwire_request *whole)
{
    struct gradwire_group *first = stripes->groups[0];

    atomic_fetch_add(&whole->references, 1);
    rdt_thread_lock(first->thread);
    whole->timed_ns = rdt_thread_now(first->thread);
    requests_push(&first->member.held, whole);
    rdt_thread_wake(first->thread);
    rdt_thread_unlock(first->thread);
}

static struct gradwire_request *take_held(struct stripes *stripes)
{
    struct gradwire_group *first = stripes->groups[0];

    rdt_thread_lock(first->thread);
    struct gradwire_request *whole = requests_pop(&first->member.held);

    rdt_thread_unlock(first->thread);
    return whole;
}

static void resume(struct stripes *stripes)
{
    struct requests unstarted = {0};
    struct failure failure = {0};

    stripes->mode = MODE_STRIPED;
    while (oldest_held(stripes) && !pause_for_review(stripes, oldest_held(stripes))) {
        struct gradwire_request *whole = take_held(stripes);
        const int err = submit_parts(stripes, whole);

        if (err == 0) {
            gradwire_request_free(whole);
            continue;
        }
        failure_set(&failure, err, "%s", gradwire_last_error());
        requests_push(&unstarted, whole);
    }
    requests_complete(&unstarted, &failure);
}

/* ---------- adding stripes to a running group ---------- */

/* Ranks may have started different numbers of calls, and must split each one alike.  So all hold
 * new calls back for one trip across the network, and stripe those that none had started. */
static bool adopt_standby(struct stripes *stripes)
{
    struct standby *standby = &stripes->standby;
    uint64_t first_call = 0;

    pthread_mutex_lock(&stripes->submit_lock);
    stripes->mode = MODE_PAUSED;
    standby_pause(standby, stripes->calls_count);
    pthread_mutex_unlock(&stripes->submit_lock);
    const bool is_agreed = standby_await_pauses(standby, &first_call);

    pthread_mutex_lock(&stripes->submit_lock);
    for (uint32_t i = 0; is_agreed && i < standby->extras_count; i++) {
        stripes->groups[i + 1] = standby->extras[i];
        watch(stripes, standby->extras[i]);
        stripes->count = ++stripes->open_count;
    }
    stripes->first_striped_call = first_call;
    start_balance(stripes, stripes->count);
    resume(stripes);
    pthread_mutex_unlock(&stripes->submit_lock);
    return is_agreed;
}

/* With the lock.  The first stripe has connected or failed. */
static void end_joining(struct stripes *stripes)
{
    if (!stripes->joining)
        return;
    assembly_add(&stripes->assembly, stripes->joining);
    gradwire_request_free(stripes->joining);
    stripes->joining = NULL;
}

/* A connect waits for the stripes of further paths, so that the very first call uses them.  Behind
 * a firewall, or if a rank has an explicit number of threads, it soon stops waiting. */
static void review_joining(struct stripes *stripes, uint64_t now_ns)
{
    pthread_mutex_lock(&stripes->lock);
    if (stripes->joining && assembly_are_parts_done(stripes->joining)) {
        if (stripes->joining_until_ns == 0)
            stripes->joining_until_ns = now_ns + JOINING_NS;
        if (!stripes->is_growing || now_ns >= stripes->joining_until_ns)
            end_joining(stripes);
    }
    pthread_mutex_unlock(&stripes->lock);
}

static bool grow(struct stripes *stripes)
{
    const bool has_grown =
        standby_connect(&stripes->standby, &stripes->sockets) && adopt_standby(stripes);

    if (!has_grown)
        standby_give_up(&stripes->standby);
    pthread_mutex_lock(&stripes->lock);
    stripes->is_growing = false;
    end_joining(stripes);
    pthread_cond_broadcast(&stripes->changed);
    pthread_mutex_unlock(&stripes->lock);
    return has_grown;
}

/* ---------- the supervisor ---------- */

/* With the lock, which it releases meanwhile. */
static void await_change(struct stripes *stripes)
{
    if (stripes->assembly.failure.code == 0 || stripes->has_spread_failure) {
        pthread_cond_wait(&stripes->changed, &stripes->lock);
        return;
    }
    stripes->has_spread_failure = true;
    pthread_mutex_unlock(&stripes->lock);
    spread_failure(stripes);
    pthread_mutex_lock(&stripes->lock);
}

static void await_parts(struct stripes *stripes, const struct gradwire_request *whole)
{
    pthread_mutex_lock(&stripes->lock);
    while (!assembly_are_parts_done(whole))
        await_change(stripes);
    pthread_mutex_unlock(&stripes->lock);
}

/* Continues a connect whose only part is that of the first stripe. */
static void connect_all(struct stripes *stripes, struct gradwire_request *whole)
{
    struct gradwire_group *first = stripes->groups[0];
    struct gradwire_request *last = whole->next_part;
    uint32_t count = 1;
    int err = 0;

    await_parts(stripes, whole);
    rdt_thread_lock(first->thread);
    if (last->failure.code == 0)
        count += sockets_common_count(&stripes->sockets, first->config.size);
    rdt_thread_unlock(first->thread);
    for (uint32_t i = 1; err == 0 && i < count; i++, last = last->next_part) {
        stripes->groups[i]->config.timeout_ms = first->config.timeout_ms;
        watch(stripes, stripes->groups[i]);
        err = stripe_connect(stripes->groups[i], first, &stripes->sockets, i, &last->next_part);
    }
    if (err < 0) {
        pthread_mutex_lock(&stripes->lock);
        failure_set(&stripes->assembly.failure, err, "%s", gradwire_last_error());
        stripes->assembly.has_failed_call = true;
        pthread_mutex_unlock(&stripes->lock);
    }
    await_parts(stripes, whole);

    rdt_thread_lock(first->thread);
    stripes->sockets.are_connected = true;
    rdt_thread_wake(first->thread);
    rdt_thread_unlock(first->thread);

    pthread_mutex_lock(&stripes->submit_lock);
    stripes->mode = count > 1 ? MODE_STRIPED : MODE_PLAIN;
    start_balance(stripes, count);
    pthread_mutex_unlock(&stripes->submit_lock);

    pthread_mutex_lock(&stripes->lock);
    stripes->connecting = NULL;
    stripes->count = count;
    assembly_add(&stripes->assembly, whole);
    pthread_mutex_unlock(&stripes->lock);
    gradwire_request_free(whole);
}

/* With the lock, which it releases meanwhile. */
static void resume_after_review(struct stripes *stripes)
{
    stripes->awaited_review = NULL;
    pthread_mutex_unlock(&stripes->lock);
    pthread_mutex_lock(&stripes->submit_lock);
    resume(stripes);
    pthread_mutex_unlock(&stripes->submit_lock);
    pthread_mutex_lock(&stripes->lock);
}

static void *supervise(void *context)
{
    struct stripes *stripes = context;

    pthread_setname_np(pthread_self(), "gradwire");
    if (stripes->standby.first && !grow(stripes))
        return NULL;
    pthread_mutex_lock(&stripes->lock);
    while (stripes->connecting || stripes->awaited_review || !stripes->is_stopping) {
        struct gradwire_request *whole = stripes->connecting;

        if (has_review_ended(stripes)) {
            resume_after_review(stripes);
            continue;
        }
        if (!whole) {
            await_change(stripes);
            continue;
        }
        pthread_mutex_unlock(&stripes->lock);
        connect_all(stripes, whole);
        pthread_mutex_lock(&stripes->lock);
    }
    pthread_mutex_unlock(&stripes->lock);
    return NULL;
}

static int start_supervisor(struct stripes *stripes)
{
    const int error = background_start(&stripes->supervisor, 0, supervise, stripes);

    stripes->has_supervisor = error == 0;
    return error ? error_set(GRADWIRE_ESYS, "cannot start a thread: %s", strerror(error)) : 0;
}

static void stop_supervisor(struct stripes *stripes)
{
    pthread_mutex_lock(&stripes->lock);
    stripes->is_stopping = true;
    pthread_cond_signal(&stripes->changed);
    pthread_mutex_unlock(&stripes->lock);
    if (stripes->has_supervisor)
        pthread_join(stripes->supervisor, NULL);
}

/* In place of `synchronize`, on the first stripe of a group that may grow. */
static void observe(void *context, struct member *member)
{
    struct stripes *stripes = context;

    if (stripes->has_supervisor)
        synchronize(stripes, member);
    if (standby_observe(&stripes->standby) && !stripes->has_tried_growth) {
        stripes->has_tried_growth = true;
        pthread_mutex_lock(&stripes->lock);
        stripes->is_growing = start_supervisor(stripes) == 0;
        pthread_mutex_unlock(&stripes->lock);
    }
    if (stripes->standby.first->config.interfaces.count > 1)
        review_joining(stripes, member->links.peers.now_ns);
}

/* ---------- opening ---------- */

static int check_ports(const struct group_config *config)
{
    uint32_t port = config->port.bind.port;

    for (uint32_t i = 0; i < config->own.count; i++)
        port = config->own.list[i].port > port ? config->own.list[i].port : port;
    if (config->port.is_shared && port + config->io_threads - 1 > UINT16_MAX)
        return error_set(GRADWIRE_EINVAL, "%u I/O threads need ports %u to %u; the maximum is %d",
                         config->io_threads, port, port + config->io_threads - 1, UINT16_MAX);
    return 0;
}

static void free_stripes(struct stripes *stripes, bool is_hurried)
{
    for (uint32_t i = 0; i < stripes->open_count; i++)
        if (stripes->groups[i])
            group_free(stripes->groups[i], is_hurried);
    end_joining(stripes);
    assembly_collect(&stripes->assembly);
    assert(!stripes->assembly.pending.head);
    balance_close(&stripes->balance);
    pthread_cond_destroy(&stripes->changed);
    pthread_mutex_destroy(&stripes->lock);
    pthread_mutex_destroy(&stripes->submit_lock);
    free(stripes);
}

static int open_automatic(struct stripes *stripes, const struct group_config *config)
{
    const int err = group_open(&stripes->groups[0], config, NULL);
    struct gradwire_group *first = stripes->groups[0];

    if (err < 0)
        return err;
    stripes->open_count = 1;
    stripes->count = 1;
    stripes->standby.first = first;
    rdt_thread_lock(first->thread);
    first->member.growth = &stripes->standby.growth;
    first->member.synchronize = observe;
    first->member.context = stripes;
    rdt_thread_unlock(first->thread);
    return 0;
}

static int open_explicit(struct stripes *stripes, const struct group_config *config)
{
    int err = check_ports(config);

    stripes->open_count = config->io_threads;
    stripes->sockets.counts[config->rank] = config->io_threads - 1;
    /* The first comes last, because it may report the others as soon as it is open. */
    for (uint32_t i = 1; err == 0 && i < config->io_threads; i++)
        err = stripe_open(&stripes->groups[i], config, &stripes->sockets, i, NULL);
    if (err == 0)
        err = group_open(&stripes->groups[0], config, &stripes->sockets);
    if (err == 0)
        err = start_supervisor(stripes);
    if (err == 0)
        watch(stripes, stripes->groups[0]);
    return err;
}

int stripes_open(struct gradwire_group **out, const struct group_config *config)
{
    if (config->io_threads == 1 || config->size == 1)
        return group_open(out, config, NULL);
    struct stripes *stripes = calloc(1, sizeof *stripes);

    if (!stripes)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a group");
    pthread_mutex_init(&stripes->submit_lock, NULL);
    pthread_mutex_init(&stripes->lock, NULL);
    pthread_cond_init(&stripes->changed, NULL);
    const int err =
        config->io_threads == 0 ? open_automatic(stripes, config) : open_explicit(stripes, config);

    if (err < 0) {
        for (uint32_t i = 0; i < stripes->open_count; i++)
            if (stripes->groups[i])
                group_leave(stripes->groups[i]);
        free_stripes(stripes, false);
        return err;
    }
    stripes->groups[0]->stripes = stripes;
    *out = stripes->groups[0];
    return 0;
}

/* ---------- calls ---------- */

int stripes_connect(struct gradwire_group *group, const struct rank_address *addresses,
                    struct gradwire_request **out)
{
    struct stripes *stripes = group->stripes;

    if (!stripes || (stripes->standby.first && group->config.interfaces.count < 2))
        return group_connect(group, addresses, out);
    struct gradwire_request *whole =
        request_new(CALL_CONNECT, group->config.rank, group->config.size);

    if (!whole)
        return GRADWIRE_ENOMEM;
    const int err = group_connect(group, addresses, &whole->next_part);

    if (err == 0) {
        atomic_fetch_add(&whole->references, 1);
        pthread_mutex_lock(&stripes->lock);
        *(stripes->standby.first ? &stripes->joining : &stripes->connecting) = whole;
        pthread_cond_signal(&stripes->changed);
        pthread_mutex_unlock(&stripes->lock);
        /* The first stripe may have finished already, and only its next step notices. */
        rdt_thread_lock(group->thread);
        rdt_thread_wake(group->thread);
        rdt_thread_unlock(group->thread);
    }
    return request_hand_out_or_wait(whole, err, out);
}

/* With `submit_lock`, as is the next.  A group that has never paused needs no parts. */
static int start_plain(struct stripes *stripes, enum call_kind kind,
                       const struct gradwire_args *args, struct gradwire_request **out)
{
    const int err = group_call(stripes->groups[0], kind, args, out);

    stripes->calls_count += err == 0;
    return err;
}

/* The caller owns `*out` even after an error. */
static int start_whole(struct stripes *stripes, enum call_kind kind,
                       const struct gradwire_args *args, struct gradwire_request **out)
{
    const struct group_config *config = &stripes->groups[0]->config;
    struct gradwire_request *whole = request_new(kind, config->rank, config->size);

    if (!whole)
        return GRADWIRE_ENOMEM;
    *out = whole;
    whole->timeout_ms = args->timeout_ms ? args->timeout_ms : config->timeout_ms;
    const int err = call_open(&whole->call, args);

    if (err < 0)
        return err;
    if (stripes->mode == MODE_STRIPED && !pause_for_review(stripes, whole))
        return submit_parts(stripes, whole);
    hold(stripes, whole);
    return 0;
}

int stripes_call(struct gradwire_group *group, enum call_kind kind,
                 const struct gradwire_args *args, struct gradwire_request **out)
{
    struct stripes *stripes = group->stripes;

    if (!stripes || group->pid != getpid())
        return group_call(group, kind, args, out);
    const bool is_connecting = stripes->count == 0;
    struct gradwire_request *request = NULL;

    if (spread_failure(stripes) || (!is_connecting && kind >= CALL_SEND))
        return group_call(group, kind, args, out);
    if (is_connecting)
        return group_refuse_unconnected(kind);
    pthread_mutex_lock(&stripes->submit_lock);
    const int err = stripes->mode == MODE_PLAIN ? start_plain(stripes, kind, args, &request)
                                                : start_whole(stripes, kind, args, &request);

    pthread_mutex_unlock(&stripes->submit_lock);
    return request_hand_out_or_wait(request, err, out);
}

/* ---------- ending ---------- */

/* A failure of the group must not overtake the data of calls that have completed on this rank. */
int gradwire_await_delivery(struct gradwire_group *group, int64_t wait_ms)
{
    const struct stripes *stripes = group->stripes;
    int status = port_flush(group->port, &group->member, ENDING_FLUSH_MS, wait_ms);

    for (uint32_t i = 1; stripes && i < stripes->count && status != GRADWIRE_PENDING; i++) {
        struct gradwire_group *stripe = stripes->groups[i];

        status = port_flush(stripe->port, &stripe->member, ENDING_FLUSH_MS, wait_ms);
    }
    return status == GRADWIRE_PENDING ? status : GRADWIRE_OK;
}

void gradwire_abort(struct gradwire_group *group)
{
    if (!group || group->pid != getpid())
        return;
    gradwire_await_delivery(group, GRADWIRE_FOREVER);
    gradwire_abort_now(group);
}

void gradwire_abort_now(struct gradwire_group *group)
{
    rdt_thread_lock(group->thread);
    member_abort(&group->member, GRADWIRE_EABORTED, "aborted the group");
    if (group->stripes)
        synchronize(group->stripes, &group->member);
    rdt_thread_wake(group->thread);
    rdt_thread_unlock(group->thread);
    if (group->stripes)
        spread_failure(group->stripes);
}

/* Afterwards the number of stripes is final. */
static void stop_growing(struct stripes *stripes)
{
    standby_cancel(&stripes->standby);
    pthread_mutex_lock(&stripes->lock);
    while (stripes->is_growing)
        pthread_cond_wait(&stripes->changed, &stripes->lock);
    pthread_mutex_unlock(&stripes->lock);
}

/* All leave at once, because other ranks may need each of them as a relay. */
static void leave_stripes(struct stripes *stripes)
{
    pthread_mutex_lock(&stripes->submit_lock);
    pthread_mutex_lock(&stripes->lock);
    if (stripes->count == 0 || oldest_held(stripes))
        failure_set(&stripes->assembly.failure, GRADWIRE_EABORTED,
                    "rank %u closed the group while a call was pending",
                    stripes->groups[0]->config.rank);
    pthread_mutex_unlock(&stripes->lock);
    pthread_mutex_unlock(&stripes->submit_lock);
    spread_failure(stripes);
    if (stripes->standby.first)
        stop_growing(stripes);
    for (uint32_t i = 0; i < stripes->open_count; i++)
        group_leave(stripes->groups[i]);
    for (uint32_t i = 1; i < stripes->open_count; i++)
        stripes->groups[i]->departure_ns = stripes->groups[0]->departure_ns;
}

int gradwire_await_departure(struct gradwire_group *group, int64_t wait_ms)
{
    struct stripes *stripes = group->stripes;

    if (group->departure_ns == 0 && stripes)
        leave_stripes(stripes);
    else if (group->departure_ns == 0)
        group_leave(group);
    int status = group_await_departure(group, wait_ms);

    for (uint32_t i = 1; stripes && i < stripes->open_count && status == GRADWIRE_OK; i++)
        status = group_await_departure(stripes->groups[i], wait_ms);
    return status;
}

void gradwire_close_now(struct gradwire_group *group)
{
    const bool is_hurried = gradwire_await_departure(group, 0) == GRADWIRE_PENDING;

    if (group->stripes) {
        stop_supervisor(group->stripes);
        free_stripes(group->stripes, is_hurried);
    } else {
        group_free(group, is_hurried);
    }
}

void gradwire_close(struct gradwire_group *group)
{
    if (!group || group->pid != getpid())
        return;
    gradwire_await_delivery(group, GRADWIRE_FOREVER);
    gradwire_await_departure(group, GRADWIRE_FOREVER);
    gradwire_close_now(group);
}
