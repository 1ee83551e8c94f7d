/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/journal_writer.h>

#include <blocks/matrix_file.h>
#include <cluster/runtime/background.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { PAUSE_S = 1 };

struct journal_writer {
    const struct product_dir *dir;
    struct tile_journal_head head;
    int tiles_fd;
    pthread_t thread;
    off_t start;       /* of its first record in the file */
    uint64_t recorded; /* the thread's own */

    pthread_mutex_t mutex; /* for the rest */
    pthread_cond_t closing;
    bool is_closing;
    int err;
    uint64_t added;
    struct tile_record records[]; /* (head.tiles); those below `added` no longer change */
};

/* It is not synced, because the same release finds the plan again from the head's hashes. */
static int write_plan(const struct product_dir *dir, struct tile_plan plan)
{
    const int fd = product_dir_file(dir, PRODUCT_PLAN, O_CREAT);

    if (fd < 0)
        return errno;
    tile_journal_seal_plan(&plan);
    const int err = matrix_file_write_bytes(fd, &plan, sizeof plan, 0);
    return close(fd) < 0 && !err ? errno : err;
}

/* The journal is also the lock, so it is overwritten instead of replaced.  A crash meanwhile leaves
 * a mixture of old and new records, which are all verified again. */
static int replace_records(int journal, const struct tile_journal_head *head,
                           const struct stored_tiles *stored)
{
    struct tile_record *records = calloc(head->tiles, sizeof *records);
    size_t count = 0;

    if (!records)
        return ENOMEM;
    for (uint64_t idx = 0; idx < head->tiles; idx++)
        if (stored->is_stored[idx])
            records[count++] = tile_journal_record(head, idx, stored->flags[idx]);
    const size_t len = count * sizeof *records;
    const int err = matrix_file_write_bytes(journal, records, len, sizeof *head);
    free(records);
    if (err)
        return err;
    /* The part that is cut off may have the only records that are on the disk so far. */
    if (fdatasync(journal) < 0 || ftruncate(journal, (off_t)(sizeof *head + len)) < 0)
        return errno;
    return fdatasync(journal) < 0 ? errno : 0;
}

int journal_writer_reset(const struct product_dir *dir, const struct tile_plan *plan,
                         const struct stored_tiles *stored)
{
    const bool is_new = lseek(dir->journal, 0, SEEK_END) == 0;
    int err = matrix_file_write_bytes(dir->journal, &plan->head, sizeof plan->head, 0);

    if (!err && !is_new)
        err = replace_records(dir->journal, &plan->head, stored);
    return err ? err : write_plan(dir, *plan);
}

static int record_until(struct journal_writer *writer, uint64_t end)
{
    const uint64_t first = writer->recorded;

    if (first == end)
        return 0;
    if (fdatasync(writer->tiles_fd) < 0 || (first == 0 && !product_dir_sync(writer->dir)))
        return errno;
    const int err = matrix_file_write_bytes(
        writer->dir->journal, &writer->records[first], (end - first) * sizeof *writer->records,
        writer->start + (off_t)(first * sizeof *writer->records));
    if (err)
        return err;
    writer->recorded = end;
    return fdatasync(writer->dir->journal) < 0 ? errno : 0;
}

static void *run(void *arg)
{
    struct journal_writer *writer = arg;
    struct timespec until;

    pthread_mutex_lock(&writer->mutex);
    for (bool is_last = false; !is_last && writer->err == 0;) {
        clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_sec += PAUSE_S;
        if (!writer->is_closing)
            pthread_cond_timedwait(&writer->closing, &writer->mutex, &until);
        is_last = writer->is_closing;
        const uint64_t end = writer->added;

        pthread_mutex_unlock(&writer->mutex);
        const int err = record_until(writer, end);
        pthread_mutex_lock(&writer->mutex);
        writer->err = err;
    }
    pthread_mutex_unlock(&writer->mutex);
    return NULL;
}

static void destroy(struct journal_writer *writer)
{
    pthread_cond_destroy(&writer->closing);
    pthread_mutex_destroy(&writer->mutex);
    free(writer);
}

int journal_writer_open(struct journal_writer **out, const struct product_dir *dir,
                        const struct tile_journal_head *head, int tiles_fd)
{
    struct journal_writer *writer =
        calloc(1, sizeof *writer + head->tiles * sizeof *writer->records);

    if (!writer)
        return ENOMEM;
    writer->dir = dir;
    writer->head = *head;
    writer->tiles_fd = tiles_fd;
    pthread_mutex_init(&writer->mutex, NULL);
    background_cond_init(&writer->closing);

    writer->start = lseek(dir->journal, 0, SEEK_END);
    int err = writer->start < 0 ? errno : 0;
    if (!err)
        err = pthread_create(&writer->thread, NULL, run, writer);
    if (err)
        destroy(writer);
    else
        *out = writer;
    return err;
}

void journal_writer_set_head(struct journal_writer *writer, const struct tile_journal_head *head)
{
    pthread_mutex_lock(&writer->mutex);
    assert(writer->added == 0);
    assert(head->tiles <= writer->head.tiles);
    writer->head = *head;
    pthread_mutex_unlock(&writer->mutex);
}

int journal_writer_add(struct journal_writer *writer, uint64_t idx, uint64_t flags)
{
    pthread_mutex_lock(&writer->mutex);
    assert(writer->added < writer->head.tiles);
    writer->records[writer->added++] = tile_journal_record(&writer->head, idx, flags);
    const int err = writer->err;
    pthread_mutex_unlock(&writer->mutex);
    return err;
}

void journal_writer_finish(struct journal_writer *writer)
{
    pthread_mutex_lock(&writer->mutex);
    writer->is_closing = true;
    pthread_cond_signal(&writer->closing);
    pthread_mutex_unlock(&writer->mutex);
}

int journal_writer_close(struct journal_writer *writer, uint64_t *recorded)
{
    journal_writer_finish(writer);
    pthread_join(writer->thread, NULL);

    const int err = writer->err;
    *recorded += writer->recorded;
    destroy(writer);
    return err;
}
