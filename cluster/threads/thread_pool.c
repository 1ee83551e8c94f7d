/* SPDX-License-Identifier: MIT */
#include <cluster/threads/thread_pool.h>

#include <cluster/threads/thread_system.h>

#include <assert.h>
#include <stdalign.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/*
 * DESIGN: there is no lock.  A loop has a counter of the parts that are left, and a bitmap lists
 * the idle threads.  A thread that takes a part, and sees that more are left, removes a few threads
 * from the bitmap and invites them to the loop.  Those invite more, so waking N threads takes a
 * time of log N.  The lowest numbers are invited first: they are probably still spinning, and the
 * threads that are not needed stay asleep.
 *
 * The owner of a loop waits only for parts that have been taken, and never for a thread to arrive.
 * A thread that has no CPU therefore delays nothing unless it holds a part, and a slow core simply
 * takes fewer parts.
 *
 * An invited thread may arrive after the loop has ended.  Loops are therefore stored in the pool,
 * and a thread reads nothing but the counter until it holds a part.  If the memory has meanwhile
 * been reused, the thread helps with the newer loop.
 */

enum {
    /* The next loop often follows at once, and a short spin is cheaper than a wake-up.  A long one
     * would take the CPU from threads that have work, and use up a cgroup's quota. */
    SPIN_NS = 50000,
    INVITATIONS_MAX = 4, /* that a thread sends before it runs its own part */
    DEPTH_MAX = 4,       /* a loop that is nested more deeply runs on its caller alone */
    CACHE_LINE = 64,
    WORD_THREADS = 16 /* that share one word of the bitmap, and so one cache line */
};

struct loop {
    alignas(CACHE_LINE) _Atomic int64_t untaken; /* 0 or less: no part is left */
    _Atomic int64_t unfinished;
    alignas(CACHE_LINE) _Atomic int64_t vacancies; /* threads that may still be invited */

    /* These are constant while any part is unfinished. */
    thread_part_fn *fn;
    void *arg;
    uint32_t parts;
    uint32_t threads; /* that were available when it began */
    struct pool_thread *owner;
    bool is_inner; /* it runs in a part of a different loop */
};

struct pool_thread {
    struct loop loops[DEPTH_MAX]; /* that it owns, the outermost first */
    _Atomic(struct loop *) invitation;
    struct thread_signal *signal; /* follows an invitation, and the end of a loop that it owns */
    struct thread_pool *pool;
    struct thread *thread; /* NULL for thread 0 */
    uint32_t idx;

    /* Only the thread itself uses these. */
    uint32_t last_word;   /* of the bitmap, in which it has found an idle thread */
    uint32_t depth;       /* the number of its loops that are running */
    struct loop *current; /* the loop of the innermost part that it runs, or NULL */
};

struct thread_pool {
    struct loop task;
    struct {
        alignas(CACHE_LINE) _Atomic uint64_t bits;
    } idle[THREAD_POOL_MAX / WORD_THREADS];
    alignas(CACHE_LINE) _Atomic uint32_t limit;
    _Atomic bool is_closing;
    void (*start)(void);
    uint32_t count;
    struct pool_thread threads[];
};

/* ---------- idle threads ---------- */

static void mark_idle(const struct pool_thread *self)
{
    atomic_fetch_or(&self->pool->idle[self->idx / WORD_THREADS].bits,
                    1ULL << self->idx % WORD_THREADS);
}

/* false: the thread was not idle. */
static bool unmark_idle(struct thread_pool *pool, uint32_t idx)
{
    const uint64_t bit = 1ULL << idx % WORD_THREADS;

    return (atomic_fetch_and(&pool->idle[idx / WORD_THREADS].bits, ~bit) & bit) != 0;
}

/* The bits in this word of the bitmap that belong to threads below the limit. */
static uint64_t bits_below(uint32_t limit, uint32_t word)
{
    const uint32_t count = limit - word * WORD_THREADS;

    return count >= WORD_THREADS ? UINT64_MAX : (1ULL << count) - 1;
}

static uint64_t lowest_set_bits(uint64_t bits, int64_t count)
{
    uint64_t higher = bits;

    for (; count > 0 && higher != 0; count--)
        higher &= higher - 1;
    return bits & ~higher;
}

/* The owners of inner loops each return to the threads that helped them last.  If they all searched
 * from the start, they would contend for one word. */
static uint32_t first_word(const struct pool_thread *self, const struct loop *loop)
{
    if (loop->owner != self)
        return self->idx / WORD_THREADS;
    return loop->is_inner ? self->last_word : 0;
}

/* Invites up to `wanted` idle threads, and returns their number. */
static int64_t invite(struct pool_thread *self, struct loop *loop, int64_t wanted)
{
    struct thread_pool *pool = self->pool;
    const uint32_t limit = pool->limit, words = (limit + WORD_THREADS - 1) / WORD_THREADS;
    const uint32_t first = first_word(self, loop);
    int64_t invited = 0;

    for (uint32_t searched = 0; invited < wanted && searched < words;) {
        const uint32_t word = (first + searched) % words;
        const uint64_t idle = atomic_load(&pool->idle[word].bits) & bits_below(limit, word);
        const uint64_t chosen = lowest_set_bits(idle, wanted - invited);

        if (chosen == 0) {
            searched++;
            continue;
        }
        self->last_word = word;
        /* Other threads may have chosen some of the same ones, and been faster. */
        for (uint64_t won = atomic_fetch_and(&pool->idle[word].bits, ~chosen) & chosen; won != 0;
             won &= won - 1) {
            struct pool_thread *other =
                &pool->threads[word * WORD_THREADS + (uint32_t)__builtin_ctzll(won)];

            atomic_store(&other->invitation, loop);
            thread_signal_notify(other->signal);
            invited++;
        }
    }
    return invited;
}

/* ---------- parts ---------- */

static int64_t smaller(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* The caller holds a part of the loop, beside which `untaken` are left.  Returns whether the loop
 * may want more threads later. */
static bool recruit(struct pool_thread *self, struct loop *loop, int64_t untaken)
{
    const int64_t wanted = smaller(untaken, INVITATIONS_MAX);

    if (wanted == 0 || atomic_load(&loop->vacancies) <= 0)
        return false;
    const int64_t vacancies = atomic_fetch_sub(&loop->vacancies, wanted);
    const int64_t invited = invite(self, loop, smaller(wanted, vacancies));

    if (invited < wanted)
        atomic_fetch_add(&loop->vacancies, wanted - invited);
    return vacancies > invited;
}

static void run_parts(struct pool_thread *self, struct loop *loop)
{
    struct loop *const outer = self->current;
    bool recruits = true;

    self->current = loop;
    for (int64_t untaken; (untaken = atomic_fetch_sub(&loop->untaken, 1)) > 0;) {
        struct pool_thread *const owner = loop->owner;

        recruits = recruits && recruit(self, loop, untaken - 1);
        loop->fn(loop->arg, (uint32_t)(loop->parts - untaken), self->idx);
        if (atomic_fetch_sub(&loop->unfinished, 1) == 1 && owner != self)
            thread_signal_notify(owner->signal);
    }
    self->current = outer;
}

/* Waits for an invitation.  NULL: the signal had a different reason. */
static struct loop *await_invitation(struct pool_thread *self)
{
    thread_signal_wait(self->signal, SPIN_NS);
    return atomic_exchange(&self->invitation, NULL);
}

/* The outermost loop may have begun while this thread was busy, and could not be invited. */
static void become_idle(struct pool_thread *self)
{
    struct thread_pool *pool = self->pool;
    struct loop *outermost = &pool->threads[0].loops[0];

    mark_idle(self);
    while (atomic_load(&outermost->untaken) > 0 && self->idx < pool->limit &&
           unmark_idle(pool, self->idx)) {
        run_parts(self, outermost);
        mark_idle(self);
    }
}

static void *thread_main(void *arg)
{
    struct pool_thread *self = arg;

    thread_set_context(self);
    if (self->pool->start)
        self->pool->start();
    while (!self->pool->is_closing) {
        struct loop *loop = await_invitation(self);

        if (loop) {
            run_parts(self, loop);
            become_idle(self);
        }
    }
    return NULL;
}

/* ---------- the pool ---------- */

static bool open_thread(struct thread_pool *pool, uint32_t idx)
{
    struct pool_thread *self = &pool->threads[idx];

    self->pool = pool;
    self->idx = idx;
    self->signal = thread_signal_new();
    if (!self->signal || idx == 0)
        return self->signal != NULL;
    mark_idle(self);
    self->thread = thread_start(thread_main, self);
    return self->thread != NULL;
}

int thread_pool_open(struct thread_pool **out, uint32_t threads, void (*start)(void))
{
    const size_t len = sizeof(struct thread_pool) + threads * sizeof(struct pool_thread);

    assert(threads >= 1);
    assert(threads <= THREAD_POOL_MAX);
    struct thread_pool *pool = aligned_alloc(alignof(struct thread_pool), len);

    if (!pool)
        return -1;
    memset(pool, 0, len);
    pool->start = start;
    pool->count = threads;
    pool->limit = threads;
    for (uint32_t i = 0; i < threads; i++) {
        if (!open_thread(pool, i)) {
            thread_pool_free(pool);
            return -1;
        }
    }
    *out = pool;
    return 0;
}

void thread_pool_free(struct thread_pool *pool)
{
    if (!pool)
        return;
    pool->is_closing = true;
    for (uint32_t i = 0; i < pool->count; i++)
        if (pool->threads[i].thread)
            thread_signal_notify(pool->threads[i].signal);
    for (uint32_t i = 0; i < pool->count; i++)
        if (pool->threads[i].thread)
            thread_join(pool->threads[i].thread);
    /* A thread can notify the owner of a loop after that loop has returned. */
    for (uint32_t i = 0; i < pool->count; i++)
        thread_signal_free(pool->threads[i].signal);
    free(pool);
}

void thread_pool_set_limit(struct thread_pool *pool, uint32_t threads)
{
    assert(threads >= 1);
    assert(threads <= pool->count);
    assert(pool->threads[0].depth == 0);
    pool->limit = threads;
}

/* The number of the calling thread.  Any thread from outside this pool is 0. */
static uint32_t own_idx(const struct thread_pool *pool)
{
    const struct pool_thread *self = thread_context();

    return self && self->pool == pool ? self->idx : 0;
}

uint32_t thread_pool_available(const struct thread_pool *pool)
{
    const struct pool_thread *self = &pool->threads[own_idx(pool)];
    struct loop *loop = self->current;

    if (!loop)
        return pool->limit;
    const int64_t unfinished = atomic_load(&loop->unfinished);

    assert(unfinished >= 1);
    return (uint32_t)((loop->threads + unfinished - 1) / unfinished);
}

/* ---------- loops ---------- */

/* The owner has set the loop's constant fields. */
static void publish(struct loop *loop)
{
    atomic_store(&loop->vacancies, smaller(loop->parts, loop->threads) - 1);
    atomic_store(&loop->unfinished, loop->parts);
    atomic_store(&loop->untaken, loop->parts);
}

static void await_end(struct pool_thread *self, struct loop *loop)
{
    while (atomic_load(&loop->unfinished) > 0)
        thread_signal_wait(self->signal, SPIN_NS);
}

/* The outside thread is in no part, so it can help with the loops that other threads' parts run. */
static void help_until_end(struct pool_thread *self, struct loop *loop)
{
    mark_idle(self);
    while (atomic_load(&loop->unfinished) > 0) {
        struct loop *inner = await_invitation(self);

        if (inner) {
            run_parts(self, inner);
            mark_idle(self);
        }
    }
    /* Only a thread that holds a part invites others, so no invitation is on its way. */
    unmark_idle(self->pool, self->idx);
    atomic_store(&self->invitation, NULL);
}

void thread_pool_run(struct thread_pool *pool, uint32_t parts, thread_part_fn *fn, void *arg)
{
    struct pool_thread *self = &pool->threads[own_idx(pool)];

    if (parts <= 1 || pool->limit == 1 || self->depth == DEPTH_MAX) {
        for (uint32_t part = 0; part < parts; part++)
            fn(arg, part, self->idx);
        return;
    }
    struct loop *loop = &self->loops[self->depth++];

    loop->fn = fn;
    loop->arg = arg;
    loop->parts = parts;
    loop->threads = thread_pool_available(pool);
    loop->owner = self;
    loop->is_inner = self->current != NULL;
    publish(loop);
    run_parts(self, loop);
    if (loop->is_inner)
        await_end(self, loop);
    else
        help_until_end(self, loop);
    self->depth--;
}

void thread_pool_start_task(struct thread_pool *pool, thread_part_fn *fn, void *arg)
{
    struct loop *task = &pool->task;

    assert(pool->threads[0].depth == 0);
    assert(task->unfinished == 0);
    task->fn = fn;
    task->arg = arg;
    task->parts = task->threads = 1;
    task->owner = &pool->threads[0];
    publish(task);
    invite(&pool->threads[0], task, 1);
}

void thread_pool_finish_task(struct thread_pool *pool)
{
    struct pool_thread *self = &pool->threads[0];

    assert(self->depth == 0);
    run_parts(self, &pool->task);
    await_end(self, &pool->task);
}
