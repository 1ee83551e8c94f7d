/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/output_file.h>

#include <cluster/config/config.h>
#include <coordinator/matmul/records/record_child.h>
#include <nn/shares.h>

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool output_file_has_suffix(const char *path, const char *suffix)
{
    const char *found = strrchr(path, '.');

    return found && strcasecmp(found, suffix) == 0;
}

bool output_file_is_csv(const struct product_dir *dir)
{
    return output_file_has_suffix(dir->output, ".csv");
}

bool output_file_is_parquet(const struct product_dir *dir)
{
    return output_file_has_suffix(dir->output, ".parquet");
}

static bool names_a_format(const char *path)
{
    static const char suffixes[] =
        ".npy .npz .safetensors .pt .pth .ckpt .onnx .gguf .pkl .pickle .h5 .hdf5 .mat .mtx .rds "
        ".fvecs .bvecs .ivecs .fbin .f16bin .u8bin .i8bin .ibin .pq .arrow .arrows .feather .ipc "
        ".orc .avro .db .sqlite .xls .xlsx .xlsm .xlsb .ods .tsv .tab .txt .vec .json .jsonl "
        ".ndjson .yaml .yml .toml .xml .html .md .py .gz .bz2 .xz .zst .lz4 .zip .tar .tgz";
    const char *found = strrchr(path, '.');
    char suffix[sizeof ".safetensors+"] = "";

    for (size_t i = 0; found && found[i] && i + 1 < sizeof suffix; i++)
        suffix[i] = (char)tolower((unsigned char)found[i]);
    return found && config_choice(suffixes, suffix) >= 0;
}

static bool holds_other_format(const char *path, const char *binary_suffix)
{
    const char *magic = strcmp(binary_suffix, ".npy") == 0 ? "\x93NUM" : "PK\3\4";
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    char start[4] = "";

    if (fd < 0)
        return false;
    const ssize_t len = read(fd, start, sizeof start);
    close(fd);
    return len > 0 && memcmp(start, magic, sizeof start) != 0;
}

void output_file_check_name(const char *path, const char *binary_suffix, struct failure *failure)
{
    if (output_file_has_suffix(path, binary_suffix) || output_file_has_suffix(path, ".csv") ||
        output_file_has_suffix(path, ".parquet"))
        return;
    if (names_a_format(path)) {
        failure_doubt(failure,
                      "-o %.400s: cannot write that format (allowed: %s, .csv or .parquet)", path,
                      binary_suffix);
    } else if (holds_other_format(path, binary_suffix)) {
        failure_doubt(
            failure, "-o %.400s: exists, and is not a %s file; delete it, or choose a different -o",
            path, binary_suffix);
    }
}

int output_file_move(const struct product_dir *dir, const char *name)
{
    char path[PATH_MAX];
    struct stat own, named;

    /* If the directory was deleted, a different command may have an unfinished file at its path. */
    if (fstat(dir->fd, &own) < 0 || stat(dir->path, &named) < 0)
        return errno;
    if (own.st_ino != named.st_ino)
        return ENOENT;
    snprintf(path, sizeof path, "%s/%s", dir->path, name);
    return nn_file_move(path, dir->output) < 0 || !product_dir_sync(dir) ? errno : 0;
}

static int print_scratch(const struct product_dir *dir, int (*print)(void *context, FILE *stream),
                         void *context)
{
    const int fd = product_dir_file(dir, PRODUCT_SCRATCH, O_CREAT | O_TRUNC);

    if (fd < 0)
        return errno;
    FILE *stream = fdopen(fd, "w");
    if (!stream) {
        close(fd);
        return ENOMEM;
    }
    char buffer[128 << 10]; /* A system call for every block would cost more than printing. */

    setvbuf(stream, buffer, _IOFBF, sizeof buffer);
    int err = print(context, stream);
    if (!err && (fflush(stream) != 0 || fsync(fd) < 0))
        err = errno;
    if (fclose(stream) != 0 && !err)
        err = errno;
    return err;
}

int output_file_print(const struct product_dir *dir, int (*print)(void *context, FILE *stream),
                      void *context)
{
    int err = print_scratch(dir, print, context);

    if (!err)
        err = output_file_move(dir, PRODUCT_SCRATCH);
    unlinkat(dir->fd, PRODUCT_SCRATCH, 0);
    return err;
}

int output_file_print_parquet(const struct product_dir *dir, const struct input_request *output,
                              int (*print)(void *context, FILE *stream), void *context)
{
    char npz[PATH_MAX], parquet[PATH_MAX];
    int err = print_scratch(dir, print, context);

    if (err)
        return err;
    snprintf(npz, sizeof npz, "%s/" PRODUCT_SCRATCH, dir->path);
    snprintf(parquet, sizeof parquet, "%s/" PRODUCT_PARQUET, dir->path);
    unlinkat(dir->fd, PRODUCT_PARQUET, 0);
    if (!record_child_write_parquet(output, npz, parquet))
        return ECANCELED;
    const int fd = product_dir_file(dir, PRODUCT_PARQUET, 0);
    if (fd < 0)
        return errno;
    err = fsync(fd) < 0 ? errno : 0;
    close(fd);
    return err ? err : output_file_move(dir, PRODUCT_PARQUET);
}

bool output_file_check(const struct product_dir *dir, struct failure *failure, int err)
{
    if (err == ECANCELED)
        return failure_set(failure, EXIT_STOPPED, "stopped by the user");
    if (err == EBADMSG)
        return failure_set(failure, EXIT_OTHER, "%.400s: its unfinished work was damaged on disk",
                           dir->output);
    return err == 0 || failure_set(failure, EXIT_OTHER, "%.400s: cannot be written: %s",
                                   dir->output, strerror(err));
}
