/* SPDX-License-Identifier: MIT */
#include <coordinator/store/product_dir.h>

#include <cluster/util/text.h>
#include <coordinator/store/file_system.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/text_file.h>
#include <coordinator/store/tile_journal.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    LINKS_MAX = 40, /* in a row, as many as the kernel follows */
    SHORTENED_NAME_LEN = 200,
    LOCK_TRIES = 25, /* a process that was just stopped or killed may still be exiting */
    LOCK_PAUSE_MS = 20
};

static const char suffix[] = ".partial";
static const char *const data_files[] = {PRODUCT_RESULT,  PRODUCT_SUMS,      PRODUCT_DIGESTS,
                                         PRODUCT_MATCHES, PRODUCT_CHECKED,   PRODUCT_PACKED,
                                         PRODUCT_PLAN,    PRODUCT_SUSPECT,   RUNDIR_KEY_NAME,
                                         "status.json",   "status.json.tmp", NULL};
static const char *const temporary_files[] = {
    PRODUCT_SCRATCH, PRODUCT_SORTED, PRODUCT_TABLE_A, PRODUCT_TABLE_B,
    PRODUCT_IDS_A,   PRODUCT_IDS_B,  PRODUCT_PARQUET, NULL};

static size_t parent_len(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash ? (size_t)(slash + 1 - path) : 0;
}

static bool follow_links(char out[NN_PATH_MAX], const char *path)
{
    char target[NN_PATH_MAX];

    snprintf(out, NN_PATH_MAX, "%s", path);
    for (int links = 0; links < LINKS_MAX; links++) {
        const ssize_t len = readlink(out, target, sizeof target);

        if (len < 0)
            return true;
        const size_t kept = target[0] == '/' ? 0 : parent_len(out);
        if (kept + (size_t)len >= NN_PATH_MAX) {
            errno = ENAMETOOLONG;
            return false;
        }
        memcpy(out + kept, target, (size_t)len);
        out[kept + (size_t)len] = '\0';
    }
    errno = ELOOP;
    return false;
}

bool product_dir_locate(struct product_dir *dir, const char *output)
{
    char target[NN_PATH_MAX];

    if (!follow_links(target, output))
        return false;
    const char *name = target + parent_len(target);
    snprintf(dir->output, sizeof dir->output, "%s", target);
    if (strlen(name) + strlen(suffix) <= NAME_MAX) {
        snprintf(dir->path, sizeof dir->path, "%s%s", target, suffix);
    } else {
        const int kept = (int)parent_len(target) + SHORTENED_NAME_LEN;

        snprintf(dir->path, sizeof dir->path, "%.*s-%016" PRIx64 "%s", kept, target,
                 nn_hash64(name, strlen(name)), suffix);
    }
    const int stem_len = (int)(strlen(dir->path) - strlen(suffix));
    text_format(dir->earlier, sizeof dir->earlier, "%.*s.earlier", stem_len, dir->path);
    return true;
}

uint64_t product_dir_output_inode(const char *name)
{
    char output[NN_PATH_MAX];
    struct stat info;
    size_t len = strlen(name);

    if (stat(name, &info) == 0 && S_ISREG(info.st_mode))
        return info.st_ino;
    while (len > 0 && name[len - 1] == '/')
        len--;
    if (len < strlen(suffix) || strncmp(name + len - strlen(suffix), suffix, strlen(suffix)) != 0)
        return 0;
    snprintf(output, sizeof output, "%.*s", (int)(len - strlen(suffix)), name);
    return stat(output, &info) == 0 ? info.st_ino : 0;
}

bool product_dir_has_search(int fd)
{
    return faccessat(fd, PRODUCT_MATCHES, F_OK, 0) == 0;
}

static bool has_newer_file(int fd, const char *name)
{
    FILE *file = text_file_open(fd, name);

    if (!file)
        return false;
    const bool is_newer = tile_journal_is_newer(file);
    fclose(file);
    return is_newer;
}

/* A migration replaces the plan before the journal's head. */
bool product_dir_is_newer(int fd)
{
    return has_newer_file(fd, PRODUCT_JOURNAL) || has_newer_file(fd, PRODUCT_PLAN);
}

/* In a place like /tmp, a different user could have prepared the tiles. */
static bool is_trusted(int fd)
{
    struct stat own, parent;

    if (fstat(fd, &own) < 0 || fstatat(fd, "..", &parent, 0) < 0)
        return false;
    return own.st_uid == geteuid() || !(parent.st_mode & S_ISVTX);
}

/* The next three return 0 or an errno. */
static int lock_journal(const struct product_dir *dir)
{
    struct stat locked, named;

    /* A file system without locks is still usable. */
    if (file_system_lock(dir->journal, LOCK_KIND_EXCLUSIVE) == EWOULDBLOCK)
        return EBUSY;
    if (fstat(dir->journal, &locked) < 0 || !S_ISREG(locked.st_mode))
        return EEXIST;
    /* The previous owner may have removed the file since it was opened here. */
    if (fstatat(dir->fd, PRODUCT_JOURNAL, &named, 0) < 0 || named.st_ino != locked.st_ino)
        return EBUSY;
    return 0;
}

static int take_journal(struct product_dir *dir, bool is_new)
{
    if (!is_new && !is_trusted(dir->fd))
        return EEXIST;
    if (!is_new && product_dir_is_newer(dir->fd))
        return EPROTO;
    const bool is_ours = is_new || faccessat(dir->fd, PRODUCT_PLAN, F_OK, 0) == 0;
    dir->journal = product_dir_file(dir, PRODUCT_JOURNAL, is_ours ? O_CREAT : 0);
    if (dir->journal < 0) {
        const int err = errno;

        /* Without a journal or plan, only an empty directory can be ours.  The next try creates it
         * anew. */
        const bool is_gone = rmdir(dir->path) == 0 || errno == ENOENT;
        if (err != ENOENT)
            return err;
        return is_gone ? EBUSY : EEXIST;
    }
    const int err = lock_journal(dir);
    if (err)
        close(dir->journal);
    return err;
}

static int try_to_open(struct product_dir *dir)
{
    const bool is_new = mkdir(dir->path, 0777) == 0;

    if (!is_new && errno != EEXIST)
        return errno;
    dir->fd = open(dir->path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (dir->fd < 0 && errno == ENOENT)
        return EBUSY;
    if (dir->fd < 0)
        return errno == ENOTDIR ? EEXIST : errno;
    const int err = take_journal(dir, is_new);
    if (err)
        close(dir->fd);
    return err;
}

bool product_dir_open(struct product_dir *dir)
{
    int err = try_to_open(dir);

    for (int tries = 1; err == EBUSY && tries < LOCK_TRIES; tries++) {
        poll(NULL, 0, LOCK_PAUSE_MS);
        err = try_to_open(dir);
    }
    dir->is_open = err == 0;
    errno = err;
    return dir->is_open;
}

static void remove_files(const struct product_dir *dir, const char *const *names)
{
    for (const char *const *name = names; *name; name++)
        unlinkat(dir->fd, *name, 0);
}

void product_dir_close(struct product_dir *dir)
{
    if (!dir->is_open)
        return;
    const bool is_empty = lseek(dir->journal, 0, SEEK_END) == 0;
    remove_files(dir, temporary_files);
    if (is_empty) {
        remove_files(dir, data_files);
        unlinkat(dir->fd, "control.sock", 0);
        unlinkat(dir->fd, PRODUCT_JOURNAL, 0);
    }
    close(dir->journal); /* first, because NFS keeps a name for an open file */
    close(dir->fd);
    if (is_empty)
        rmdir(dir->path);
    dir->is_open = false;
}

int product_dir_file(const struct product_dir *dir, const char *name, int flags)
{
    return openat(dir->fd, name, O_RDWR | O_NOFOLLOW | O_CLOEXEC | flags, 0666);
}

int product_dir_private_file(const struct product_dir *dir, const char *name)
{
    unlinkat(dir->fd, name, 0); /* What a killed command has left may have a different mode. */
    return openat(dir->fd, name, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
}

static uint64_t bytes_of(const struct product_dir *dir, const char *const *names)
{
    uint64_t bytes = 0;
    struct stat info;

    for (const char *const *name = names; *name; name++)
        if (fstatat(dir->fd, *name, &info, AT_SYMLINK_NOFOLLOW) == 0)
            bytes += (uint64_t)info.st_blocks * S_BLKSIZE;
    return bytes;
}

uint64_t product_dir_bytes(const struct product_dir *dir)
{
    return bytes_of(dir, data_files) + bytes_of(dir, temporary_files);
}

bool product_dir_clear(const struct product_dir *dir)
{
    /* After a power loss, old records must not describe new data. */
    const bool is_empty = lseek(dir->journal, 0, SEEK_END) == 0;

    if (!is_empty && (ftruncate(dir->journal, 0) < 0 || fdatasync(dir->journal) < 0))
        return false;
    remove_files(dir, data_files);
    return true;
}

/* Some file systems cannot sync a directory. */
static bool sync_directory(int fd)
{
    return fsync(fd) == 0 || errno == EINVAL;
}

bool product_dir_sync(const struct product_dir *dir)
{
    const int parent = openat(dir->fd, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (parent < 0)
        return false;
    const bool is_synced = sync_directory(dir->fd) && sync_directory(parent);
    close(parent);
    return is_synced;
}

/* ---------- earlier work ---------- */

static DIR *open_earlier(const struct product_dir *dir)
{
    const int fd = open(dir->earlier, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (fd < 0)
        return NULL;
    errno = EEXIST;
    DIR *entries = is_trusted(fd) ? fdopendir(fd) : NULL;
    if (!entries)
        close(fd);
    return entries;
}

static uint32_t highest_number(DIR *entries, uint32_t limit)
{
    uint32_t highest = 0;

    for (const struct dirent *entry; (entry = readdir(entries));) {
        char *end;
        const unsigned long number = strtoul(entry->d_name, &end, 10);

        if (*end == '\0' && number > highest && number < limit)
            highest = (uint32_t)number;
    }
    return highest;
}

uint32_t product_dir_find_earlier(const struct product_dir *dir, uint32_t limit)
{
    DIR *entries = open_earlier(dir);

    if (!entries)
        return 0;
    const uint32_t number = highest_number(entries, limit);
    closedir(entries);
    return number;
}

struct product_dir product_dir_earlier(const struct product_dir *dir, uint32_t number)
{
    struct product_dir earlier = {.is_open = false};

    snprintf(earlier.path, sizeof earlier.path, "%s/%" PRIu32, dir->earlier, number);
    return earlier;
}

/* Returns the directory's new number, or 0. */
static uint32_t move_aside(struct product_dir *dir)
{
    DIR *entries = mkdir(dir->earlier, 0777) == 0 || errno == EEXIST ? open_earlier(dir) : NULL;

    if (!entries)
        return 0;
    const uint32_t number = highest_number(entries, UINT32_MAX) + 1;
    const struct product_dir earlier = product_dir_earlier(dir, number);
    closedir(entries);

    /* The lock keeps a different process from taking the directory meanwhile.  SMB renames no
     * directory with an open file, which has the same effect. */
    const int err = rename(dir->path, earlier.path) < 0 ? errno : 0;
    product_dir_close(dir);
    errno = err;
    return !err || (err == EACCES && rename(dir->path, earlier.path) == 0) ? number : 0;
}

bool product_dir_set_aside(struct product_dir *dir, uint32_t *number)
{
    *number = move_aside(dir);
    return *number > 0 && product_dir_open(dir);
}

bool product_dir_take_back(struct product_dir *dir, uint32_t number)
{
    const struct product_dir earlier = product_dir_earlier(dir, number);

    if (!product_dir_clear(dir))
        return false;
    product_dir_close(dir);
    if (rename(earlier.path, dir->path) < 0)
        return false;
    rmdir(dir->earlier); /* if that was the last */
    return product_dir_open(dir);
}
