/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/match_files.h>

#include <cluster/runtime/process.h>
#include <coordinator/matmul/output_file.h>

#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <unistd.h>

/* No disk holds this many, and their bytes still fit 64 bits. */
static const double matches_max = 0x1p55;

static enum id_form id_form_of(const struct product_dir *dir)
{
    return output_file_is_parquet(dir) ? IDS_FOR_PARQUET : IDS_FOR_NUMPY;
}

uint64_t match_files_len(const struct match_files *files, const struct product_dir *dir,
                         const struct block *block, double matches)
{
    const uint64_t count = (uint64_t)fmin(matches, matches_max);
    uint64_t csv_len = match_formats_csv_len(block, count),
             npz_len = match_formats_npz_len(block, count);

    for (size_t i = 0; i < 2; i++) {
        if (!files->ids[i])
            continue;
        csv_len += (uint64_t)fmin(matches * (double)row_ids_cell_len(files->ids[i]), matches_max);
        npz_len += row_ids_arrays_len(files->ids[i], id_form_of(dir));
    }
    /* Parquet is made from the .npz file, and is smaller than CSV. */
    const uint64_t parquet_len = output_file_is_parquet(dir) ? csv_len : 0;
    return match_store_disk_len(block, count) + parquet_len +
           (output_file_is_csv(dir) ? csv_len : npz_len);
}

bool match_files_are_checked(const struct product_dir *dir)
{
    return faccessat(dir->fd, PRODUCT_CHECKED, F_OK, 0) == 0;
}

/* The mark must be gone from the disk before the first unchecked match can reach it. */
static int set_checked(const struct product_dir *dir, bool checks)
{
    if (checks) {
        const int fd = product_dir_file(dir, PRODUCT_CHECKED, O_CREAT);

        return fd < 0 || close(fd) < 0 ? errno : 0;
    }
    if (unlinkat(dir->fd, PRODUCT_CHECKED, 0) < 0)
        return errno == ENOENT ? 0 : errno;
    return product_dir_sync(dir) ? 0 : errno;
}

static bool is_stopped(void *context)
{
    (void)context;
    return process_stop_requested();
}

static int open_store(struct match_files *files, const struct tile_plan *plan)
{
    const struct match_store_config config = {.block = files->search->block,
                                              .distinct = files->search,
                                              .form = files->form,
                                              .fd = files->fd,
                                              .scratch_fd = files->scratch_fd,
                                              .tiling = plan->tiling,
                                              .salt = plan->salt,
                                              .is_cancelled = is_stopped};

    return match_store_open(&files->store, &config);
}

int match_files_open(struct match_files *files, const struct product_dir *dir,
                     const struct tile_plan *plan, bool checks)
{
    files->dir = dir;
    files->fd = files->scratch_fd = -1;
    const int err = set_checked(dir, checks);
    if (err)
        return err;
    files->fd = product_dir_file(dir, PRODUCT_MATCHES, O_CREAT);
    if (files->fd < 0)
        return errno;
    files->scratch_fd = product_dir_file(dir, PRODUCT_SORTED, O_CREAT | O_TRUNC);
    return files->scratch_fd < 0 ? errno : open_store(files, plan);
}

void match_files_close(struct match_files *files)
{
    if (!files->dir)
        return;
    match_store_close(files->store);
    if (files->scratch_fd >= 0)
        close(files->scratch_fd);
    if (files->fd >= 0)
        close(files->fd);
    files->dir = NULL;
}

int match_files_replan(struct match_files *files, const struct tile_plan *plan)
{
    match_store_close(files->store);
    files->store = NULL;
    return ftruncate(files->fd, 0) < 0 ? errno : open_store(files, plan);
}

static int print(void *context, FILE *stream)
{
    struct match_files *files = context;

    return output_file_is_csv(files->dir) ? match_formats_write_csv(&files->result, stream)
                                          : match_formats_write_npz(&files->result, stream);
}

int match_files_publish(struct match_files *files, const struct input_request *output)
{
    files->result = (struct match_result){.block = &files->search->whole,
                                          .form = files->form,
                                          .store = files->store,
                                          .ids = {files->ids[BLOCK_A], files->ids[BLOCK_B]},
                                          .id_form = id_form_of(files->dir)};
    const int err = match_store_finish(files->store, &files->result.count);

    if (!err && output_file_is_parquet(files->dir))
        return output_file_print_parquet(files->dir, output, print, files);
    return err ? err : output_file_print(files->dir, print, files);
}
