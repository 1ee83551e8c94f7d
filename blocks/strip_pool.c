/* SPDX-License-Identifier: MIT */
#include <blocks/strip_pool.h>

#include <cluster/util/numbers.h>

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum {
    LONG_SPAN_LEN = 16 << 10, /* a panel with such a span is read alone */
    PANELS_MAX = 64,          /* in a strip; each has a bit */
    STALE_READS = 128, /* for each strip of the pool: so many reads outdate one that none used */
    IDLE_STRIPS = 4    /* keep their memory, so that a solver's next product needs no new pages */
};

struct strip {
    uint8_t *bytes; /* (STRIP_LEN_MAX), or NULL before the first use */
    uint64_t key;
    const void *owner;
    struct panel panel;
    size_t part_len;  /* the span of its first panel */
    uint64_t untaken; /* a bit for each panel; 0: the strip is not offered to readers */
    uint64_t used_at; /* the pool's `reads` at its latest use */
    uint32_t users;   /* threads that fill it or have borrowed it */
    bool is_filled;
};

struct strip_pool {
    pthread_mutex_t mutex; /* for all but the strips' bytes */
    pthread_cond_t filled;
    uint64_t reads;
    uint32_t count;
    struct strip strips[];
};

struct strip_span strip_span_of(const struct panel *panel, bool is_by_columns)
{
    if (is_by_columns)
        return (struct strip_span){panel->offset / panel->stride, panel->rows};
    return (struct strip_span){panel->offset % panel->stride, panel->row_len};
}

struct strip_pool *strip_pool_open(uint32_t count)
{
    struct strip_pool *pool = calloc(1, sizeof *pool + count * sizeof *pool->strips);

    if (!pool)
        return NULL;
    pthread_mutex_init(&pool->mutex, NULL);
    pthread_cond_init(&pool->filled, NULL);
    pool->count = count;
    return pool;
}

void strip_pool_free(struct strip_pool *pool)
{
    if (!pool)
        return;
    for (uint32_t i = 0; i < pool->count; i++)
        free(pool->strips[i].bytes);
    pthread_cond_destroy(&pool->filled);
    pthread_mutex_destroy(&pool->mutex);
    free(pool);
}

static bool contains(const struct panel *outer, const struct panel *inner)
{
    for (int is_by_columns = 0; is_by_columns <= 1; is_by_columns++) {
        const struct strip_span all = strip_span_of(outer, is_by_columns);
        const struct strip_span part = strip_span_of(inner, is_by_columns);

        if (part.begin < all.begin || part.begin + part.len > all.begin + all.len)
            return false;
    }
    return outer->stride == inner->stride;
}

static struct strip *find(struct strip_pool *pool, uint64_t key, const struct panel *panel)
{
    for (struct strip *strip = pool->strips; strip < pool->strips + pool->count; strip++)
        if (strip->untaken != 0 && strip->key == key && contains(&strip->panel, panel))
            return strip;
    return NULL;
}

/* It takes the first that it can, so that few strips need memory and those stay in the caches. */
static struct strip *find_unused(struct strip_pool *pool)
{
    for (struct strip *strip = pool->strips; strip < pool->strips + pool->count; strip++) {
        const bool is_stale = pool->reads - strip->used_at > (uint64_t)STALE_READS * pool->count;

        if (strip->users == 0 && (strip->untaken == 0 || is_stale))
            return strip;
    }
    return NULL;
}

/* An unfilled strip that begins with the panel.  NULL: the panel is to be read alone. */
static struct strip *add(struct strip_pool *pool, const struct strip_source *source,
                         const struct panel *panel, size_t end)
{
    const struct strip_span span = strip_span_of(panel, source->is_by_columns);
    const size_t fitting = min(STRIP_LEN_MAX / panel_len(panel), PANELS_MAX);
    const size_t len = min(end - span.begin, fitting * span.len);
    struct strip *strip = len > span.len ? find_unused(pool) : NULL;

    if (strip && !strip->bytes)
        strip->bytes = malloc(STRIP_LEN_MAX);
    if (!strip || !strip->bytes)
        return NULL;
    const size_t panels = (len + span.len - 1) / span.len;
    *strip = (struct strip){.bytes = strip->bytes,
                            .key = source->key,
                            .owner = source->owner,
                            .panel = *panel,
                            .part_len = span.len,
                            .untaken = UINT64_MAX >> (PANELS_MAX - panels)};
    *(source->is_by_columns ? &strip->panel.rows : &strip->panel.row_len) = len;
    return strip;
}

/* The caller becomes a user of the result, and must fill it if it is not filled yet. */
static struct strip *acquire(struct strip_pool *pool, const struct strip_source *source,
                             const struct panel *panel, size_t end)
{
    pthread_mutex_lock(&pool->mutex);
    struct strip *strip = find(pool, source->key, panel);
    while (strip && !strip->is_filled) {
        pthread_cond_wait(&pool->filled, &pool->mutex);
        strip = find(pool, source->key, panel);
    }
    if (!strip)
        strip = add(pool, source, panel, end);
    pool->reads++;
    if (strip) {
        const size_t begin = strip_span_of(&strip->panel, source->is_by_columns).begin;
        const size_t idx =
            (strip_span_of(panel, source->is_by_columns).begin - begin) / strip->part_len;

        strip->untaken &= ~(UINT64_C(1) << idx);
        strip->used_at = pool->reads;
        strip->users++;
    }
    pthread_mutex_unlock(&pool->mutex);
    return strip;
}

static const char *fill(struct strip_pool *pool, struct strip *strip,
                        const struct strip_source *source)
{
    const char *error = source->read(source->context, &strip->panel, strip->bytes);

    pthread_mutex_lock(&pool->mutex);
    strip->is_filled = !error;
    if (error)
        strip->untaken = 0;
    pthread_cond_broadcast(&pool->filled);
    pthread_mutex_unlock(&pool->mutex);
    return error;
}

const char *strip_pool_borrow(struct strip_pool *pool, const struct strip_source *source,
                              const struct panel *panel, size_t end, struct strip_loan *loan)
{
    const struct strip_span span = strip_span_of(panel, source->is_by_columns);
    const bool has_gaps = source->is_by_columns || (panel->rows > 1 && span.len < panel->stride);
    const bool may_gain = pool && has_gaps && span.len < LONG_SPAN_LEN;
    struct strip *strip = may_gain ? acquire(pool, source, panel, end) : NULL;

    *loan = (struct strip_loan){.strip = strip};
    if (!strip)
        return NULL;
    const size_t skipped = panel->offset - strip->panel.offset;
    const size_t top = skipped / panel->stride, left = skipped % panel->stride;

    loan->stride = strip->panel.row_len;
    loan->bytes = strip->bytes + top * loan->stride + left;
    return strip->is_filled ? NULL : fill(pool, strip, source);
}

void strip_pool_return(struct strip_pool *pool, struct strip_loan *loan)
{
    if (!loan->strip)
        return;
    pthread_mutex_lock(&pool->mutex);
    loan->strip->users--;
    pthread_mutex_unlock(&pool->mutex);
    loan->strip = NULL;
}

const char *strip_pool_read(struct strip_pool *pool, const struct strip_source *source,
                            const struct panel *panel, size_t end, void *out)
{
    struct strip_loan loan;
    const char *error = strip_pool_borrow(pool, source, panel, end, &loan);

    if (!loan.strip)
        return source->read(source->context, panel, out);
    for (size_t row = 0; row < panel->rows && !error; row++) {
        memcpy((uint8_t *)out + row * panel->row_len, loan.bytes + row * loan.stride,
               panel->row_len);
    }
    strip_pool_return(pool, &loan);
    return error;
}

void strip_pool_drop(struct strip_pool *pool, const void *owner)
{
    if (!pool)
        return;
    pthread_mutex_lock(&pool->mutex);
    for (uint32_t i = 0; i < pool->count; i++)
        if (pool->strips[i].owner == owner)
            pool->strips[i].untaken = 0;
    pthread_mutex_unlock(&pool->mutex);
}

void strip_pool_clear(struct strip_pool *pool)
{
    for (uint32_t i = 0; pool && i < pool->count; i++) {
        struct strip *strip = &pool->strips[i];

        assert(strip->users == 0);
        strip->untaken = 0;
        if (i >= IDLE_STRIPS) {
            free(strip->bytes);
            strip->bytes = NULL;
        }
    }
}
