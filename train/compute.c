/* SPDX-License-Identifier: MIT */
#define _POSIX_C_SOURCE 200809L /* clock_gettime */

#include <train/compute.h>

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <time.h>

enum { SPIN_NS = 30000 /* before a thread sleeps */ };

struct hand {
    struct crew *crew;
    pthread_t thread;
    uint32_t idx;
};

/* A call of crew_share.  It is in the crew's list while it has parts to hand out. */
struct loop {
    void (*fn)(void *arg, uint32_t part, uint32_t hand);
    void *arg;
    uint32_t parts, taken;
    uint32_t unfinished;
    struct loop *next;
};

static _Thread_local uint32_t this_hand;

struct crew {
    pthread_mutex_t lock; /* rounds, busy, quit, work, loops */
    pthread_cond_t start, done, changed;
    struct loop *loops;
    _Atomic uint64_t changes;          /* a loop was posted or finished, or all threads help */
    _Atomic uint32_t arrived, helping; /* threads in this round */
    _Atomic uint64_t rounds;           /* calls of crew_run so far */
    _Atomic uint32_t busy;             /* hands other than 0 still at work */
    bool quit;
    void (*first)(void);
    void (*work)(void *arg, uint32_t hand);
    void *arg;
    uint32_t count;   /* hands, hand 0 included */
    uint32_t started; /* threads made */
    struct hand hands[CREW_MAX];
};

static uint64_t now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

/*
 * Threads finish at about the same time and the next round often follows at once, so a short spin
 * is cheaper than a wakeup.  It must not yield: on a busy machine each yield costs a time slice.
 */
static void look_for_round(const struct crew *crew, uint64_t seen)
{
    const uint64_t until_ns = now_ns() + SPIN_NS;

    while (atomic_load(&crew->rounds) == seen && now_ns() < until_ns)
        continue;
}

static void look_for_end(const struct crew *crew)
{
    const uint64_t until_ns = now_ns() + SPIN_NS;

    while (atomic_load(&crew->busy) > 0 && now_ns() < until_ns)
        continue;
}

static void *hand_main(void *arg)
{
    struct hand *hand = arg;
    struct crew *crew = hand->crew;
    uint64_t seen = 0;

    this_hand = hand->idx;
    if (crew->first)
        crew->first();
    pthread_mutex_lock(&crew->lock);
    for (;;) {
        while (crew->rounds == seen && !crew->quit)
            pthread_cond_wait(&crew->start, &crew->lock);
        if (crew->quit)
            break;
        seen = crew->rounds;
        crew->arrived++;
        pthread_mutex_unlock(&crew->lock);
        crew->work(crew->arg, hand->idx);
        pthread_mutex_lock(&crew->lock);
        crew->busy--;
        if (crew->busy == 0)
            pthread_cond_signal(&crew->done);
        pthread_mutex_unlock(&crew->lock);
        look_for_round(crew, seen);
        pthread_mutex_lock(&crew->lock);
    }
    pthread_mutex_unlock(&crew->lock);
    return NULL;
}

int crew_open(struct crew **out, uint32_t hands, void (*start)(void))
{
    struct crew *crew = calloc(1, sizeof *crew);

    assert(hands >= 1);
    assert(hands <= CREW_MAX);
    if (!crew)
        return -1;
    pthread_mutex_init(&crew->lock, NULL);
    pthread_cond_init(&crew->start, NULL);
    pthread_cond_init(&crew->done, NULL);
    pthread_cond_init(&crew->changed, NULL);
    crew->first = start;
    crew->count = hands;
    for (uint32_t i = 1; i < hands; i++) {
        crew->hands[i] = (struct hand){.crew = crew, .idx = i};
        if (pthread_create(&crew->hands[i].thread, NULL, hand_main, &crew->hands[i]) != 0) {
            crew_free(crew);
            return -1;
        }
        crew->started = i;
    }
    *out = crew;
    return 0;
}

void crew_free(struct crew *crew)
{
    if (!crew)
        return;
    pthread_mutex_lock(&crew->lock);
    assert(crew->busy == 0);
    crew->quit = true;
    pthread_cond_broadcast(&crew->start);
    pthread_mutex_unlock(&crew->lock);
    for (uint32_t i = 1; i <= crew->started; i++)
        pthread_join(crew->hands[i].thread, NULL);
    pthread_cond_destroy(&crew->start);
    pthread_cond_destroy(&crew->done);
    pthread_cond_destroy(&crew->changed);
    pthread_mutex_destroy(&crew->lock);
    free(crew);
}

void crew_run(struct crew *crew, void (*work)(void *arg, uint32_t hand), void *arg)
{
    pthread_mutex_lock(&crew->lock);
    assert(crew->busy == 0);
    crew->work = work;
    crew->arg = arg;
    crew->busy = crew->count - 1;
    crew->arrived = 1;
    crew->helping = 0;
    crew->rounds++;
    pthread_cond_broadcast(&crew->start);
    pthread_mutex_unlock(&crew->lock);

    work(arg, 0);

    look_for_end(crew);
    pthread_mutex_lock(&crew->lock);
    while (crew->busy > 0)
        pthread_cond_wait(&crew->done, &crew->lock);
    pthread_mutex_unlock(&crew->lock);
}

/* This and the next two are called with the lock held. */
static void announce(struct crew *crew)
{
    crew->changes++;
    pthread_cond_broadcast(&crew->changed);
}

static void await_change(struct crew *crew)
{
    const uint64_t seen = crew->changes, until_ns = now_ns() + SPIN_NS;

    pthread_mutex_unlock(&crew->lock);
    while (crew->changes == seen && now_ns() < until_ns)
        continue;
    pthread_mutex_lock(&crew->lock);
    while (crew->changes == seen)
        pthread_cond_wait(&crew->changed, &crew->lock);
}

static void run_part(struct crew *crew, struct loop *loop)
{
    const uint32_t part = loop->taken++;
    struct loop **link = &crew->loops;

    if (loop->taken == loop->parts) {
        while (*link != loop)
            link = &(*link)->next;
        *link = loop->next;
    }
    pthread_mutex_unlock(&crew->lock);
    loop->fn(loop->arg, part, this_hand);
    pthread_mutex_lock(&crew->lock);
    if (--loop->unfinished == 0)
        announce(crew);
}

void crew_help(struct crew *crew)
{
    pthread_mutex_lock(&crew->lock);
    if (++crew->helping == crew->count)
        announce(crew);
    while (crew->helping < crew->count) {
        if (crew->loops != NULL)
            run_part(crew, crew->loops);
        else
            await_change(crew);
    }
    pthread_mutex_unlock(&crew->lock);
}

uint32_t crew_available(const struct crew *crew)
{
    const uint32_t helping = crew->helping; /* read first: it never exceeds `arrived` */
    const uint32_t working = crew->arrived - helping;

    return working == 0 ? 1 : (crew->count + working - 1) / working;
}

void crew_share(struct crew *crew, uint32_t parts,
                void (*fn)(void *arg, uint32_t part, uint32_t hand), void *arg)
{
    struct loop loop = {.fn = fn, .arg = arg, .parts = parts, .unfinished = parts};

    assert(parts >= 1);
    pthread_mutex_lock(&crew->lock);
    loop.next = crew->loops;
    crew->loops = &loop;
    announce(crew);
    while (loop.taken < parts)
        run_part(crew, &loop);
    while (loop.unfinished > 0)
        await_change(crew);
    assert(crew->loops != &loop);
    pthread_mutex_unlock(&crew->lock);
}
