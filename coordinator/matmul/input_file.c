/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/input_file.h>

#include <coordinator/matmul/records/id_repeats.h>
#include <coordinator/matmul/records/id_warnings.h>
#include <coordinator/matmul/records/shard_order.h>
#include <nn/internal/suspects.h>
#include <nn/shares.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
    ANNOUNCED_LEN = 1 << 30,      /* copying this much is a noticeable wait */
    DIGEST_PIECE_LEN = 128 << 10, /* saved digests depend on these two */
    DIGEST_STEP_PIECES = 32,
    STAMP_SAMPLES = 64,
    STAMP_SAMPLE_LEN = 4096,
    WATCHED_SHARDS_MAX = 1024 /* all programs of a user may have only 8,192 watches */
};

static bool is_same_version(const struct stat *a, const struct stat *b)
{
    return a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

/* As fstat.  SMB's client may report a time of its own even after a read, so only the server's
 * answer shows a change. */
static int read_status(int fd, const struct shard *shard, struct stat *now)
{
    if (fstat(fd, now) < 0)
        return -1;
#ifdef STATX_MTIME
    struct statx server;

    if (!is_same_version(now, &shard->opened) &&
        statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &server) == 0) {
        now->st_mtim = (struct timespec){server.stx_mtime.tv_sec, server.stx_mtime.tv_nsec};
        now->st_ctim = (struct timespec){server.stx_ctime.tv_sec, server.stx_ctime.tv_nsec};
    }
#endif
    return 0;
}

/* A descriptor for the caller to close, or -1. */
static int open_shard(const struct input_file *file, const struct shard *shard)
{
    return file->fd >= 0 ? fcntl(file->fd, F_DUPFD_CLOEXEC, 0)
                         : open(shard->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
}

/* The readers open the files by name, so a file that was replaced counts as changed here. */
static bool check_names(const struct input_file *file)
{
    const struct shard_list *list = &file->source.list;
    struct stat now;

    for (const struct shard *shard = list->shards; shard < list->shards + list->count; shard++) {
        nn_file_settle(shard->path);
        if (stat(shard->path, &now) < 0 || !is_same_version(&now, &shard->opened))
            return input_report_change(&file->source.request, shard->path);
    }
    return true;
}

bool input_file_open(struct input_file *file, const struct input_request *request)
{
    const struct record_source *source = &file->source;

    *file = (struct input_file){.path = request->path,
                                .failure = request->failure,
                                .source.request = *request,
                                .fd = -1,
                                .converted_fd = -1,
                                .watch_fd = -1};
    if (!record_source_open(&file->source))
        return false;
    file->layout = source->info.layout;
    file->is_table = source->info.format == NN_RECORDS_TABLE;
    file->is_integer = file->layout.kind != 'f';
    /* One column is a vector, as numpy.savetxt writes it. */
    if (file->is_table && file->layout.cols == 1 && source->info.ids == NN_IDS_NONE) {
        file->layout.cols = file->layout.rows;
        file->layout.rows = file->layout.rank = 1;
    }
    if (source->list.is_folder)
        return true;
    file->fd = open_shard(file, source->list.shards);
    if (file->fd < 0)
        return failure_set(file->failure, EXIT_USAGE, "%.400s: %s", file->path, strerror(errno));
    return check_names(file);
}

void input_file_close(struct input_file *file)
{
    if (!file->path)
        return;
    row_ids_close(file->ids);
    record_source_close(&file->source);
    if (file->fd >= 0)
        close(file->fd);
    if (file->converted_fd >= 0)
        close(file->converted_fd);
    if (file->watch_fd >= 0)
        close(file->watch_fd);
    free(file->samples);
    file->path = NULL;
}

const struct nn_matrix_table *input_file_table(const struct input_file *file)
{
    return file->source.file ? nn_records_table(file->source.file) : NULL;
}

bool input_file_is_npy(const struct input_file *file)
{
    return file->source.info.is_in_place && file->source.info.format == NN_RECORDS_NPY;
}

bool input_file_includes(const struct input_file *file, const char *path)
{
    const struct shard_list *list = &file->source.list;
    struct stat info;

    if (stat(path, &info) < 0)
        return false;
    for (size_t i = 0; i < list->count; i++)
        if (list->shards[i].opened.st_ino == info.st_ino &&
            list->shards[i].opened.st_dev == info.st_dev)
            return true;
    return false;
}

const char *input_file_locate(const struct input_file *file, uint64_t *row)
{
    const struct shard_list *list = &file->source.list;
    uint64_t first = 0;

    for (size_t i = 0; i < list->count; first += list->shards[i++].rows) {
        if (*row < first + list->shards[i].rows) {
            *row -= first;
            return list->shards[i].path;
        }
    }
    return file->path;
}

/* ---------- conversion ---------- */

uint64_t input_file_converted_len(const struct input_file *file)
{
    const struct record_source *source = &file->source;
    const uint64_t rows_with_ids = source->info.ids == NN_IDS_NONE ? 0 : file->layout.rows;
    const uint64_t ids_len =
        rows_with_ids * sizeof(uint64_t) + id_repeats_scratch_len(rows_with_ids);

    return ids_len +
           (source->info.is_in_place ? 0 : record_source_len(source) + source->staged_len);
}

/* Returns 0 or an errno. */
static int create_copies(struct input_file *file, const struct product_dir *dir,
                         enum block_side side)
{
    if (!file->source.info.is_in_place) {
        file->converted_fd =
            product_dir_private_file(dir, side == BLOCK_A ? PRODUCT_TABLE_A : PRODUCT_TABLE_B);
        if (file->converted_fd < 0)
            return errno;
    }
    if (file->source.info.ids == NN_IDS_NONE)
        return 0;
    const int fd = product_dir_private_file(dir, side == BLOCK_A ? PRODUCT_IDS_A : PRODUCT_IDS_B);
    if (fd < 0)
        return errno;
    file->ids = row_ids_open(fd, file->layout.rows);
    return file->ids ? 0 : ENOMEM;
}

bool input_file_convert(struct input_file *file, const struct product_dir *dir,
                        enum block_side side)
{
    struct record_source *source = &file->source;
    const bool reads_by_name = !source->file;
    const int err = create_copies(file, dir, side);
    void *buffer = malloc(RECORD_COPY_BUFFER_LEN);
    struct record_copy copy = {file->failure, dir->path, file->converted_fd, .ids = file->ids,
                               .buffer = buffer};

    if (input_file_converted_len(file) >= ANNOUNCED_LEN)
        input_say(&source->request, false, "copying %.1f GB into %.400s",
                  (double)input_file_converted_len(file) * 1e-9, dir->path);
    const bool is_copied =
        record_copy_check(&copy, buffer ? err : ENOMEM) && record_source_copy(source, &copy);
    free(buffer);
    if (!is_copied)
        return false;
    if (file->is_table)
        file->is_integer = !source->has_fractions;
    if (file->ids && (file->is_table || source->info.format == NN_RECORDS_LISTS))
        id_warnings_check_escapes(file->ids, &source->request);
    if (file->ids &&
        !record_copy_check(&copy, id_warnings_check_input(file->ids, &source->request, dir)))
        return false;
    return reads_by_name ? check_names(file) : input_file_check_unchanged(file);
}

/* ---------- changes ---------- */

/* No program can set the status change time back.  The device is left out, because its number may
 * differ after a reboot. */
static uint64_t identity_of(const struct stat *info)
{
    const int64_t facts[] = {(int64_t)info->st_ino, info->st_size,        info->st_mtim.tv_sec,
                             info->st_mtim.tv_nsec, info->st_ctim.tv_sec, info->st_ctim.tv_nsec};

    return nn_hash64(facts, sizeof facts);
}

static uint64_t chain(uint64_t hash, uint64_t value)
{
    const uint64_t pair[] = {hash, value};

    return nn_hash64(pair, sizeof pair);
}

uint64_t input_file_identity(const struct input_file *file)
{
    const struct shard_list *list = &file->source.list;
    uint64_t hash = identity_of(&list->shards[0].opened);

    for (size_t i = 1; i < list->count; i++)
        hash = chain(hash, identity_of(&list->shards[i].opened));
    return hash;
}

/* This ignores the status change time, so that chmod or a backup's hard link does not end a run.
 * A folder was checked when it was copied, and is not read again. */
bool input_file_check_unchanged(const struct input_file *file)
{
    const struct shard *shard = file->source.list.shards;
    struct stat now;

    if (file->source.list.is_folder)
        return true;
    if (read_status(file->fd, shard, &now) < 0)
        return failure_set(file->failure, EXIT_OTHER, "%.400s: %s", file->path, strerror(errno));
    return is_same_version(&now, &shard->opened) ||
           input_report_change(&file->source.request, file->path);
}

static uint64_t nanoseconds(struct timespec time)
{
    return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

/* It also covers the name, size and modification time.  0: it cannot be read. */
static uint64_t hash_samples(const struct input_file *file, const struct shard *shard)
{
    const char *name = shard_name(shard);
    const struct stat *info = &shard->opened;
    const off_t last = info->st_size > STAMP_SAMPLE_LEN ? info->st_size - STAMP_SAMPLE_LEN : 0;
    const int count = (int)((STAMP_SAMPLES - 1) / file->source.list.count + 1);
    uint64_t samples[STAMP_SAMPLES] = {0};
    uint8_t bytes[STAMP_SAMPLE_LEN];
    const int fd = open_shard(file, shard);
    ssize_t len = 0;

    if (fd < 0)
        return 0;
    for (int i = 0; i < count && len >= 0; i++) {
        len = pread(fd, bytes, sizeof bytes, last - last / count * i);
        samples[i] = len < 0 ? 0 : nn_hash64(bytes, (size_t)len);
    }
    close(fd);
    const uint64_t facts[] = {nn_hash64(name, strlen(name)), (uint64_t)info->st_size,
                              nanoseconds(info->st_mtim), nn_hash64(samples, sizeof samples)};
    return len < 0 ? 0 : nn_hash64(facts, sizeof facts);
}

bool input_file_sample(struct input_file *file)
{
    const struct shard_list *list = &file->source.list;

    file->samples = calloc(list->count, sizeof *file->samples);
    if (!file->samples)
        return failure_set(file->failure, EXIT_OTHER, "%.400s: not enough memory", file->path);
    for (size_t i = 0; i < list->count; i++)
        file->samples[i] = hash_samples(file, &list->shards[i]);
    return true;
}

static uint64_t permissions_of(const struct stat *info)
{
    const uint64_t facts[] = {info->st_mode, info->st_uid, info->st_gid};

    return nn_hash64(facts, sizeof facts);
}

/* A watch says nothing about the time before it, so the shard must be as it was when opened. */
static bool watch_shard(int watch_fd, const struct shard *shard)
{
    struct stat now;

    /* A write through a mapping causes only the second event. */
    return inotify_add_watch(watch_fd, shard->path, IN_MODIFY | IN_CLOSE_WRITE) >= 0 &&
           stat(shard->path, &now) == 0 && identity_of(&now) == identity_of(&shard->opened);
}

void input_file_watch(struct input_file *file)
{
    const struct shard_list *list = &file->source.list;
    const size_t count = list->count < WATCHED_SHARDS_MAX ? list->count : WATCHED_SHARDS_MAX;

    if (file->watch_fd >= 0)
        return;
    file->watch_fd = inotify_init1(IN_CLOEXEC);
    while (file->watch_fd >= 0 && file->watched < count &&
           watch_shard(file->watch_fd, &list->shards[file->watched]))
        file->watched++;
}

/* The events are never taken from the queue. */
static bool has_heard_writes(const struct input_file *file)
{
    int queued_len = 0;

    return file->watch_fd >= 0 && ioctl(file->watch_fd, FIONREAD, &queued_len) == 0 &&
           queued_len > 0;
}

/* 0 or an errno.  A new status change time alone may come from chown or chmod, which Kubernetes
 * runs whenever a pod starts, or from a write after which the modification time was restored.
 * Samples miss most small edits, so a new owner or mode, or a silent watch, must explain it. */
static int check_unwritten(const struct input_file *file, const struct shard *shard, int fd,
                           struct stat *now)
{
    const size_t idx = (size_t)(shard - file->source.list.shards);

    if (read_status(fd, shard, now) < 0)
        return errno;
    if (identity_of(now) == identity_of(&shard->opened))
        return 0;
    const bool is_explained =
        idx < file->watched || permissions_of(now) != permissions_of(&shard->opened);
    const bool is_unwritten = is_explained && is_same_version(now, &shard->opened) &&
                              !has_heard_writes(file) &&
                              hash_samples(file, shard) == file->samples[idx];
    return is_unwritten ? 0 : ESTALE;
}

/* A step ends with its shard at the latest. */
static int hash_step(int fd, const struct shard *shard, struct input_digest *digest)
{
    const uint64_t end = shard->start + (uint64_t)shard->opened.st_size;
    uint8_t piece[DIGEST_PIECE_LEN];

    for (size_t i = 0; i < DIGEST_STEP_PIECES && digest->len < end; i++) {
        const size_t len = end - digest->len < sizeof piece ? end - digest->len : sizeof piece;
        const int err =
            matrix_file_read_bytes(fd, piece, len, (int64_t)(digest->len - shard->start));

        if (err)
            return err == ENODATA ? ESTALE : err;
        digest->hash = chain(digest->hash, nn_hash64(piece, len));
        digest->len += len;
    }
    return 0;
}

int input_file_extend_digest(const struct input_file *file, struct input_digest *digest)
{
    const struct shard *shard = shard_list_at(&file->source.list, digest->len);
    struct input_digest extended = *digest;
    struct stat now;

    if (input_digest_is_complete(digest))
        return 0;
    const int fd = open_shard(file, shard);
    if (fd < 0)
        return errno;
    int err = hash_step(fd, shard, &extended);
    /* The digest must describe the bytes from which the earlier tiles were computed. */
    if (!err)
        err = check_unwritten(file, shard, fd, &now);
    close(fd);
    if (!err)
        *digest = extended;
    return err;
}

/* The time of a folder is the sum over its shards. */
struct input_stamp input_file_stamp(const struct input_file *file, struct input_access *access)
{
    const struct shard_list *list = &file->source.list;
    struct input_stamp stamp = {0, 0};

    *access = (struct input_access){0, 0};
    for (size_t i = 0; i < list->count; i++) {
        const int fd = open_shard(file, &list->shards[i]);
        struct stat now;

        if (fd < 0)
            return (struct input_stamp){0, 0};
        const int err = check_unwritten(file, &list->shards[i], fd, &now);
        close(fd);
        if (err || file->samples[i] == 0)
            return (struct input_stamp){0, 0};
        stamp.hash = i == 0 ? file->samples[i] : chain(stamp.hash, file->samples[i]);
        stamp.status_change_ns += nanoseconds(now.st_ctim);
        access->inodes = chain(access->inodes, now.st_ino);
        access->permissions = chain(access->permissions, permissions_of(&now));
    }
    return stamp;
}

/* A disk that stores no status change time reports the modification time for it after a mount.
 * Elsewhere the two differ once a program has set the latter back. */
bool input_file_has_stamp(const struct input_file *file, struct input_stamp stamp)
{
    struct input_access access;
    const struct input_stamp own = input_file_stamp(file, &access);
    uint64_t modified_ns = 0;

    for (size_t i = 0; i < file->source.list.count; i++)
        modified_ns += nanoseconds(file->source.list.shards[i].opened.st_mtim);
    return own.hash != 0 && own.hash == stamp.hash &&
           (own.status_change_ns == stamp.status_change_ns || own.status_change_ns == modified_ns);
}

bool input_file_has_new_permissions(const struct input_file *file, struct input_stamp stamp,
                                    struct input_access access)
{
    struct input_access own_access;
    const struct input_stamp own = input_file_stamp(file, &own_access);

    return own.hash != 0 && own.hash == stamp.hash && own_access.inodes == access.inodes &&
           own_access.permissions != access.permissions;
}

bool input_file_open_former(struct input_file *former, const struct input_file *file)
{
    const struct shard_list *list = &file->source.list;
    struct shard *shards = calloc(list->count, sizeof *shards);
    bool differs = false;

    *former = (struct input_file){.path = file->path,
                                  .failure = file->failure,
                                  .source.list = {.shards = shards, .count = list->count},
                                  .fd = -1,
                                  .watch_fd = -1};
    if (!shards)
        return input_lack_memory(&file->source.request);
    memcpy(shards, list->shards, list->count * sizeof *shards);
    shard_order_sort_former(shards, list->count);
    for (size_t i = 0; i < list->count; i++) {
        differs |= shards[i].path != list->shards[i].path;
        shards[i].start = former->source.list.len;
        former->source.list.len += (uint64_t)shards[i].opened.st_size;
    }
    return differs && input_file_sample(former);
}

void input_file_close_former(struct input_file *former)
{
    free(former->source.list.shards);
    free(former->samples);
}

/* ---------- views ---------- */

struct input_view input_view_of(const struct input_file *file)
{
    const size_t rows = file->layout.rows, cols = file->layout.cols;

    if (file->layout.fortran)
        return (struct input_view){file, {rows, cols}, {1, rows}, false};
    return (struct input_view){file, {rows, cols}, {cols, 1}, false};
}

void input_view_transpose(struct input_view *view)
{
    *view = (struct input_view){view->file,
                                {view->shape[1], view->shape[0]},
                                {view->steps[1], view->steps[0]},
                                !view->is_transposed};
}

static struct matrix_file array_of(const struct input_view *view)
{
    const struct input_file *file = view->file;
    const size_t item = file->layout.item;

    return (struct matrix_file){
        .fd = file->source.info.is_in_place ? file->fd : file->converted_fd,
        .kind = file->layout.kind,
        .item = (uint8_t)item,
        .swapped = file->layout.big_endian,
        .offset = file->layout.offset,
        .rank = 2,
        .shape = {view->shape[0], view->shape[1]},
        .strides = {(int64_t)(view->steps[0] * item), (int64_t)(view->steps[1] * item)}};
}

/* The index in the file of the view's idx-th element in row-major order. */
static size_t stored_idx(const struct input_view *view, size_t idx)
{
    return idx / view->shape[1] * view->steps[0] + idx % view->shape[1] * view->steps[1];
}

/* Reads a panel of floats again as doubles, to name the element that did not fit. */
static void name_overflow(const struct input_view *view, const struct panel *panel)
{
    const struct nn_npy_layout *layout = &view->file->layout;
    const struct matrix_file array = array_of(view);
    const struct panel wide = {2 * panel->offset, panel->rows, 2 * panel->row_len,
                               2 * panel->stride};
    const size_t cols = panel->row_len / sizeof(float);
    double *values = malloc(panel_len(&wide));
    const bool is_read = values && matrix_file_read(&array, true, &wide, values) == 0;

    for (size_t i = 0; is_read && i < panel->rows * cols; i++) {
        if (!isfinite(values[i]) || isfinite((float)values[i]))
            continue;
        const size_t row_start = (panel->offset + i / cols * panel->stride) / sizeof(float);
        const size_t at = stored_idx(view, row_start + i % cols);
        const bool by_columns = layout->fortran;

        failure_set(
            view->file->failure, EXIT_USAGE,
            "%.400s: element (%zu, %zu) = %g is outside the float32 range; use --dtype float64",
            view->file->path, by_columns ? at % layout->rows : at / layout->cols,
            by_columns ? at / layout->rows : at % layout->cols, values[i]);
        break;
    }
    free(values);
}

bool input_view_read(const struct input_view *view, const struct block *block, enum block_side side,
                     const struct panel *panel, void *out)
{
    const struct input_file *file = view->file;
    const struct matrix_file array = array_of(view);
    const int err = matrix_file_read_operand(&array, block, side, panel, out);

    if (!input_file_check_unchanged(file))
        return false;
    if (err == 0)
        return true;
    if (err != ERANGE)
        return failure_set(file->failure, EXIT_OTHER, "%.400s: cannot be read: %s", file->path,
                           strerror(err));
    file->failure->blames_input = true;
    if (!block->f64)
        name_overflow(view, panel);
    return failure_set(file->failure, EXIT_USAGE, "%.400s: an element is outside the float%d range",
                       file->path, block->f64 ? 64 : 32);
}

bool input_file_check_id_column(const struct input_file *file)
{
    enum { COLS_MAX = 1 << 16 }; /* Among more, one column changes little. */
    const struct input_request *request = &file->source.request;
    const struct nn_records_info *info = &file->source.info;
    const struct input_view view = input_view_of(file);
    const struct matrix_file array = array_of(&view);
    const size_t rows = view.shape[0] < NN_SUSPECTS_ROWS ? view.shape[0] : NN_SUSPECTS_ROWS;
    const size_t cols = view.shape[1], row_len = cols * sizeof(double);
    const bool has_chosen_columns = file->is_table || info->names != 0;
    const bool declines_ids = request->options.id && strcmp(request->options.id, "none") == 0;
    const bool has_own_ids = info->ids != NN_IDS_NONE && !file->source.has_name_ids;

    if (has_chosen_columns || declines_ids || has_own_ids || cols > COLS_MAX)
        return true;
    double *values = malloc(rows * row_len);
    char *suspects = calloc(cols + 1, 1);
    const bool has_memory = values && suspects;

    /* The search itself reports a file that cannot be read. */
    if (has_memory &&
        matrix_file_read(&array, true, &(struct panel){0, rows, row_len, row_len}, values) == 0)
        nn_suspects_find(values, rows, cols, NULL, suspects);
    const char *suspect = has_memory ? strchr(suspects, NN_SUSPECT_IDS) : NULL;
    if (suspect) {
        failure_doubt(
            file->failure,
            "%.400s: column %zu of the vectors, counting from 0, has integers that look "
            "like ids or labels; save the vectors without it, or if it is a feature, add %s none",
            file->path, (size_t)(suspect - suspects), request->options.id_option);
    }
    free(values);
    free(suspects);
    return has_memory || input_lack_memory(request);
}
