/* SPDX-License-Identifier: MIT */
#include <blocks/device_panels.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

enum { BUCKETS = 4096, CAPACITY_MIN = 4096, LARGE_TILES_MAX = 4 };

static const size_t compared_len = offsetof(struct device_panel_name, version);

struct device_panel {
    struct device_panel_name name;
    LIST_ENTRY(device_panel) by_name, by_owner; /* unless the owner is 0 */
    TAILQ_ENTRY(device_panel) idle;             /* while it has no users */
    struct device_memory *memory;
    void *notes;
    size_t capacity;
    uint32_t users;
    bool is_filled;
};

LIST_HEAD(bucket, device_panel);

struct device_panels {
    pthread_mutex_t lock;
    pthread_cond_t filled, large_ended;
    uint32_t large_count;
    uint32_t lent_count; /* including those that a thread waits for */
    struct nn_idle_user user;
    struct nn_lane *lane;
    /* Those without an owner come first, and then the one that has been unused for longest. */
    TAILQ_HEAD(, device_panel) idle;
    struct bucket by_name[BUCKETS], by_owner[BUCKETS];
};

static void drop_name(struct device_panel *panel)
{
    if (panel->name.owner == 0)
        return;
    LIST_REMOVE(panel, by_name);
    LIST_REMOVE(panel, by_owner);
    panel->name.owner = 0;
}

static void drop_notes(struct device_panel *panel)
{
    free(panel->notes);
    panel->notes = NULL;
}

/* Its users may go on. */
static void forget(struct device_panels *panels, struct device_panel *panel)
{
    drop_name(panel);
    if (panel->users > 0)
        return;
    drop_notes(panel);
    TAILQ_REMOVE(&panels->idle, panel, idle);
    TAILQ_INSERT_HEAD(&panels->idle, panel, idle);
}

static void release(struct device_panels *panels, struct device_panel *panel)
{
    nn_lane_release(panels->lane, panel->memory);
    free(panel->notes);
    free(panel);
}

static struct device_panel *take_idle(struct device_panels *panels, struct device_panel *panel)
{
    TAILQ_REMOVE(&panels->idle, panel, idle);
    drop_name(panel);
    drop_notes(panel);
    return panel;
}

/* None is lent. */
static void release_all(void *argument)
{
    struct device_panels *panels = argument;

    for (struct device_panel *panel = TAILQ_FIRST(&panels->idle), *next; panel; panel = next) {
        next = TAILQ_NEXT(panel, idle);
        release(panels, take_idle(panels, panel));
    }
}

/* Between these, no other thread touches the lists or the lane, not even through release_all. */
static void enter(struct device_panels *panels)
{
    pthread_mutex_lock(&panels->lock);
    if (panels->lent_count == 0)
        nn_idle_end(&panels->user);
}

static void leave(struct device_panels *panels)
{
    if (panels->lent_count == 0)
        nn_idle_begin(&panels->user);
    pthread_mutex_unlock(&panels->lock);
}

int device_panels_open(struct device_panels **out, struct nn_lane *lane)
{
    struct device_panels *panels = calloc(1, sizeof *panels);

    if (!panels) {
        nn_lane_free(lane);
        return NN_ENOMEM;
    }
    pthread_mutex_init(&panels->lock, NULL);
    pthread_cond_init(&panels->filled, NULL);
    pthread_cond_init(&panels->large_ended, NULL);
    panels->lane = lane;
    panels->user = (struct nn_idle_user){
        .device = nn_lane_device(lane), .give_up = release_all, .argument = panels};
    TAILQ_INIT(&panels->idle);
    *out = panels;
    return 0;
}

void device_panels_free(struct device_panels *panels)
{
    if (!panels)
        return;
    nn_idle_end(&panels->user);
    release_all(panels);
    nn_lane_free(panels->lane);
    pthread_cond_destroy(&panels->filled);
    pthread_cond_destroy(&panels->large_ended);
    pthread_mutex_destroy(&panels->lock);
    free(panels);
}

uint64_t device_panels_new_owner(void)
{
    static _Atomic uint64_t count;

    return 2 * ++count;
}

uint64_t device_panels_owner_of_key(uint64_t key)
{
    return 2 * key + 1;
}

static struct bucket *bucket_of(struct device_panels *panels, const struct device_panel_name *name)
{
    return &panels->by_name[nn_hash64(name, compared_len) % BUCKETS];
}

static struct device_panel *find(struct device_panels *panels, const struct device_panel_name *name)
{
    struct device_panel *panel = LIST_FIRST(bucket_of(panels, name));

    while (panel && memcmp(&panel->name, name, compared_len) != 0)
        panel = LIST_NEXT(panel, by_name);
    return panel;
}

static int allocate(struct device_panels *panels, size_t capacity, struct device_panel **out)
{
    struct device_panel *panel = calloc(1, sizeof *panel);
    const int err = panel ? nn_lane_allocate(panels->lane, capacity, &panel->memory) : NN_ENOMEM;

    if (err < 0) {
        free(panel);
        return err;
    }
    panel->capacity = capacity;
    *out = panel;
    return 0;
}

/* The result is in no list. */
static int find_memory(struct device_panels *panels, size_t capacity, struct device_panel **out)
{
    struct device_panel *panel = TAILQ_FIRST(&panels->idle);

    for (; panel && panel->name.owner == 0; panel = TAILQ_NEXT(panel, idle)) {
        if (panel->capacity == capacity) {
            *out = take_idle(panels, panel);
            return 0;
        }
    }
    int err = allocate(panels, capacity, out);
    panel = TAILQ_FIRST(&panels->idle);
    for (struct device_panel *next; err == NN_ENOMEM && panel; panel = next) {
        next = TAILQ_NEXT(panel, idle);
        take_idle(panels, panel);
        if (panel->capacity == capacity) {
            *out = panel;
            return 0;
        }
        release(panels, panel);
        err = allocate(panels, capacity, out);
    }
    return err;
}

static int add(struct device_panels *panels, const struct device_panel_name *name, size_t len,
               struct device_panel **out)
{
    size_t capacity = CAPACITY_MIN;

    while (capacity < len)
        capacity *= 2;
    const int err = find_memory(panels, capacity, out);
    if (err < 0)
        return err;
    struct device_panel *panel = *out;
    panel->name = *name;
    panel->users = 1;
    panel->is_filled = false;
    if (name->owner != 0) {
        LIST_INSERT_HEAD(bucket_of(panels, name), panel, by_name);
        LIST_INSERT_HEAD(&panels->by_owner[name->owner % BUCKETS], panel, by_owner);
    }
    return 0;
}

int device_panels_take(struct device_panels *panels, const struct device_panel_name *name,
                       size_t len, struct device_panel **out, bool *is_new, struct nn_error *error)
{
    struct device_panel *panel;
    int err = 0;

    enter(panels);
    panels->lent_count++;
    while ((panel = find(panels, name)) && !panel->is_filled)
        pthread_cond_wait(&panels->filled, &panels->lock);
    if (panel && panel->name.version != name->version) {
        forget(panels, panel);
        panel = NULL;
    }
    *is_new = !panel;
    if (!panel) {
        err = add(panels, name, len, out);
        if (err < 0) {
            *error = *nn_lane_error(panels->lane);
            panels->lent_count--;
        }
    } else {
        if (panel->users++ == 0)
            TAILQ_REMOVE(&panels->idle, panel, idle);
        *out = panel;
    }
    leave(panels);
    return err;
}

void device_panels_end_filling(struct device_panels *panels, struct device_panel *panel,
                               bool is_filled)
{
    enter(panels);
    panel->is_filled = is_filled;
    if (!is_filled)
        drop_name(panel);
    pthread_cond_broadcast(&panels->filled);
    leave(panels);
}

void device_panels_return(struct device_panels *panels, struct device_panel *panel)
{
    if (!panel)
        return;
    enter(panels);
    panels->lent_count--;
    if (--panel->users == 0)
        TAILQ_INSERT_TAIL(&panels->idle, panel, idle);
    if (panel->name.owner == 0)
        forget(panels, panel);
    leave(panels);
}

struct device_memory *device_panel_memory(const struct device_panel *panel)
{
    return panel->memory;
}

void *device_panel_notes(struct device_panel *panel, size_t len)
{
    if (!panel->notes)
        panel->notes = malloc(len);
    return panel->notes;
}

void device_panels_forget(struct device_panels *panels, uint64_t owner)
{
    if (!panels || owner == 0)
        return;
    enter(panels);
    struct device_panel *panel = LIST_FIRST(&panels->by_owner[owner % BUCKETS]);
    for (struct device_panel *next; panel; panel = next) {
        next = LIST_NEXT(panel, by_owner);
        if (panel->name.owner == owner)
            forget(panels, panel);
    }
    leave(panels);
}

void device_panels_begin_large(struct device_panels *panels)
{
    if (!panels)
        return;
    pthread_mutex_lock(&panels->lock);
    while (panels->large_count == LARGE_TILES_MAX)
        pthread_cond_wait(&panels->large_ended, &panels->lock);
    panels->large_count++;
    pthread_mutex_unlock(&panels->lock);
}

void device_panels_end_large(struct device_panels *panels)
{
    if (!panels)
        return;
    pthread_mutex_lock(&panels->lock);
    panels->large_count--;
    pthread_cond_signal(&panels->large_ended);
    pthread_mutex_unlock(&panels->lock);
}
