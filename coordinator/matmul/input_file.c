/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/input_file.h>

#include <cluster/runtime/process.h>
#include <nn/shares.h>

#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
    CONVERTED_AT_ONCE = 8192,     /* elements */
    DIGEST_PIECE_LEN = 128 << 10, /* saved digests depend on these two */
    DIGEST_STEP_PIECES = 32,
    STAMP_SAMPLES = 64,
    STAMP_SAMPLE_LEN = 4096,
    READ_AHEAD_LEN = 64 << 10,
    READ_AHEAD_LINES_MAX = 16384
};

static bool refuse(const struct input_file *file, int err, const struct nn_error *error)
{
    return failure_set(file->failure, err == NN_ENOMEM ? EXIT_OTHER : EXIT_USAGE, "%s",
                       error->text);
}

/* One column is a vector, as numpy.savetxt writes it. */
static struct nn_npy_layout table_layout(const struct nn_matrix_table *table, bool f64)
{
    const size_t rows = nn_matrix_table_rows(table), cols = nn_matrix_table_cols(table);
    const bool is_vector = cols == 1;

    return (struct nn_npy_layout){.rows = is_vector ? 1 : rows,
                                  .cols = is_vector ? rows : cols,
                                  .rank = is_vector ? 1 : 2,
                                  .kind = 'f',
                                  .item = f64 ? sizeof(double) : sizeof(float)};
}

static bool is_same_version(const struct stat *a, const struct stat *b)
{
    return a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

/* As fstat.  SMB's client may report a time of its own even after a read, so only the server's
 * answer shows a change. */
static int read_status(const struct input_file *file, struct stat *now)
{
    if (fstat(file->fd, now) < 0)
        return -1;
#ifdef STATX_MTIME
    struct statx server;

    if (!is_same_version(now, &file->opened) &&
        statx(file->fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &server) == 0) {
        now->st_mtim = (struct timespec){server.stx_mtime.tv_sec, server.stx_mtime.tv_nsec};
        now->st_ctim = (struct timespec){server.stx_ctime.tv_sec, server.stx_ctime.tv_nsec};
    }
#endif
    return 0;
}

static bool report_change(const struct input_file *file)
{
    return failure_set(file->failure, EXIT_USAGE, "%.400s: changed while it was being read",
                       file->path);
}

bool input_file_open(struct input_file *file, const char *path,
                     const struct nn_matrix_options *options, struct nn_notes *notes,
                     struct failure *failure)
{
    struct nn_error error = {.key = ""};
    struct stat parsed;

    *file = (struct input_file){.path = path, .failure = failure, .converted_fd = -1};
    file->fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (file->fd >= 0)
        nn_file_settle(path);
    if (file->fd < 0 || fstat(file->fd, &file->opened) < 0)
        return failure_set(failure, EXIT_USAGE, "%.400s: %s", path, strerror(errno));

    file->is_table = nn_matrix_is_table(path);
    const int err = file->is_table
                        ? nn_matrix_table_open(&file->table, path, options, notes, &error)
                        : nn_npy_read_layout(&file->layout, path, &error);
    if (err)
        return refuse(file, err, &error);
    nn_file_settle(path);
    if (stat(path, &parsed) < 0 || !is_same_version(&parsed, &file->opened))
        return report_change(file);
    if (file->is_table)
        file->layout = table_layout(file->table, options->f64);
    file->is_integer = file->layout.kind != 'f';
    return true;
}

void input_file_close(struct input_file *file)
{
    if (!file->path)
        return;
    nn_matrix_table_free(file->table);
    if (file->fd >= 0)
        close(file->fd);
    if (file->converted_fd >= 0)
        close(file->converted_fd);
    file->path = NULL;
}

/* ---------- tables ---------- */

uint64_t input_file_converted_len(const struct input_file *file)
{
    return file->is_table ? file->layout.rows * file->layout.cols * file->layout.item : 0;
}

bool input_file_convert(struct input_file *file, const struct product_dir *dir, const char *name)
{
    const size_t count = file->layout.rows * file->layout.cols, item = file->layout.item;
    double values[CONVERTED_AT_ONCE];
    struct nn_error error = {.key = ""};

    if (!file->is_table)
        return true;
    file->converted_fd = product_dir_file(dir, name, O_CREAT | O_TRUNC);
    int err = file->converted_fd < 0 ? errno : 0;
    const struct matrix_file converted =
        matrix_file_flat(file->converted_fd, item == sizeof(double), count);

    for (size_t done = 0; !err && done < count; done += CONVERTED_AT_ONCE) {
        const size_t part = count - done < CONVERTED_AT_ONCE ? count - done : CONVERTED_AT_ONCE;
        const struct panel panel = {done * item, 1, part * item, part * item};

        if (process_stop_requested())
            return failure_set(file->failure, EXIT_STOPPED, "stopped by the user");
        if (nn_matrix_table_read(file->table, values, part, &error) < 0)
            return refuse(file, NN_EFORMAT, &error);
        err = matrix_file_write(&converted, &panel, values);
    }
    if (err)
        return failure_set(file->failure, EXIT_OTHER, "%.400s: cannot be written: %s", dir->path,
                           strerror(err));
    file->is_integer = nn_matrix_table_is_integer(file->table);
    nn_matrix_table_free(file->table);
    file->table = NULL;
    return input_file_check_unchanged(file);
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

uint64_t input_file_identity(const struct input_file *file)
{
    return identity_of(&file->opened);
}

/* This ignores the status change time, so that chmod or a backup's hard link does not end a run. */
bool input_file_check_unchanged(const struct input_file *file)
{
    struct stat now;

    if (read_status(file, &now) < 0)
        return failure_set(file->failure, EXIT_OTHER, "%.400s: %s", file->path, strerror(errno));
    return is_same_version(&now, &file->opened) || report_change(file);
}

static int hash_piece(int fd, struct input_digest *digest)
{
    uint8_t piece[DIGEST_PIECE_LEN];
    const uint64_t left = digest->file_len - digest->len;
    const size_t len = left < sizeof piece ? left : sizeof piece;

    for (size_t done = 0; done < len;) {
        const ssize_t got = pread(fd, piece + done, len - done, (off_t)(digest->len + done));

        if (got > 0)
            done += (size_t)got;
        else if (got == 0)
            return ESTALE;
        else if (errno != EINTR)
            return errno;
    }
    const uint64_t chained[] = {digest->hash, nn_hash64(piece, len)};
    digest->hash = nn_hash64(chained, sizeof chained);
    digest->len += len;
    return 0;
}

int input_file_extend_digest(const struct input_file *file, struct input_digest *digest)
{
    struct input_digest extended = *digest;
    struct stat now;

    if (input_digest_is_complete(digest))
        return 0;
    for (size_t i = 0; i < DIGEST_STEP_PIECES && !input_digest_is_complete(&extended); i++) {
        const int err = hash_piece(file->fd, &extended);

        if (err)
            return err;
    }
    /* The digest must describe the bytes from which the earlier tiles were computed. */
    if (read_status(file, &now) < 0)
        return errno;
    if (identity_of(&now) != input_file_identity(file))
        return ESTALE;
    *digest = extended;
    return 0;
}

static uint64_t nanoseconds(struct timespec time)
{
    return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

struct input_stamp input_file_stamp(const struct input_file *file)
{
    const char *slash = strrchr(file->path, '/'), *name = slash ? slash + 1 : file->path;
    const struct stat *info = &file->opened;
    const off_t last = info->st_size > STAMP_SAMPLE_LEN ? info->st_size - STAMP_SAMPLE_LEN : 0;
    uint64_t samples[STAMP_SAMPLES];
    uint8_t bytes[STAMP_SAMPLE_LEN];

    for (int i = 0; i < STAMP_SAMPLES; i++) {
        const ssize_t len = pread(file->fd, bytes, sizeof bytes, last - last / STAMP_SAMPLES * i);

        if (len < 0)
            return (struct input_stamp){0, 0};
        samples[i] = nn_hash64(bytes, (size_t)len);
    }
    const uint64_t facts[] = {nn_hash64(name, strlen(name)), (uint64_t)info->st_size,
                              nanoseconds(info->st_mtim), nn_hash64(samples, sizeof samples)};
    return (struct input_stamp){nn_hash64(facts, sizeof facts), nanoseconds(info->st_ctim)};
}

/* A disk that stores no status change time reports the modification time for it after a mount.
 * Elsewhere the two differ once a program has set the latter back. */
bool input_file_has_stamp(const struct input_file *file, struct input_stamp stamp)
{
    const struct input_stamp own = input_file_stamp(file);

    return own.hash != 0 && own.hash == stamp.hash &&
           (own.status_change_ns == stamp.status_change_ns ||
            own.status_change_ns == nanoseconds(file->opened.st_mtim));
}

/* ---------- views ---------- */

struct input_view input_view_of(const struct input_file *file)
{
    const size_t rows = file->layout.rows, cols = file->layout.cols;

    if (file->layout.fortran)
        return (struct input_view){file, {rows, cols}, {1, rows}};
    return (struct input_view){file, {rows, cols}, {cols, 1}};
}

void input_view_transpose(struct input_view *view)
{
    *view = (struct input_view){
        view->file, {view->shape[1], view->shape[0]}, {view->steps[1], view->steps[0]}};
}

static struct matrix_file array_of(const struct input_view *view)
{
    const struct input_file *file = view->file;
    const size_t item = file->layout.item;

    return (struct matrix_file){
        .fd = file->is_table ? file->converted_fd : file->fd,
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

static bool needs_disk(int fd, size_t at)
{
    uint8_t byte;
    const struct iovec probe = {&byte, 1};

    return preadv2(fd, &probe, 1, (off_t)at, RWF_NOWAIT) < 0 && errno == EAGAIN;
}

/* A panel of a wide matrix lies in many short lines of the file, which the kernel does not take for
 * sequential reading.  Requesting them all at once fills the disk's queue, and extending each one
 * fetches the neighbouring panels without further seeks. */
static void read_ahead(const struct input_view *view, int fd, size_t item,
                       const struct panel *panel)
{
    const struct nn_npy_layout *layout = &view->file->layout;
    const size_t shape[] = {panel->rows, panel->row_len / item};
    const int across = view->steps[1] > view->steps[0];
    const size_t lines = shape[across], line_len = shape[!across] * layout->item;
    const size_t stride = view->steps[across] * layout->item;
    const size_t start = layout->offset + stored_idx(view, panel->offset / item) * layout->item;

    if (panel->rows == 1 || stride <= line_len || lines > READ_AHEAD_LINES_MAX)
        return;
    if (!needs_disk(fd, start + lines / 2 * stride + line_len - 1))
        return;
    const size_t len = stride < READ_AHEAD_LEN ? stride : READ_AHEAD_LEN;
    for (size_t i = 0; i < lines; i++)
        posix_fadvise(fd, (off_t)(start + i * stride), (off_t)len, POSIX_FADV_WILLNEED);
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

    read_ahead(view, array.fd, block_stored_item(block, side), panel);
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
