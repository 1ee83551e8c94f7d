/* SPDX-License-Identifier: MIT */
#include <cluster/access/ticket_file.h>

#include <cluster/access/key_directory.h>
#include <cluster/util/text.h>
#include <rdt/key.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

#define FOLDER "tickets/"

enum { JOBS_AT_A_PORT_MAX = 4096 };

/* Locks on SMB are mandatory, so this one covers a byte far beyond the end. */
static const struct flock far_byte = {.l_type = F_WRLCK, .l_start = (off_t)1 << 62, .l_len = 1};

static bool write_locked(int fd, const char *word)
{
    struct stat status;

    fcntl(fd, F_OFD_SETLK,
          &far_byte); /* where there are no locks, readers cannot test one either */
    errno = EPERM;    /* for a file system that ignores the mode */
    return fstat(fd, &status) == 0 && !(status.st_mode & S_IROTH) &&
           dprintf(fd, "%s\n", word) > 0 && fdatasync(fd) == 0;
}

static bool is_in_use(const char *path)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct flock holder = far_byte;

    if (fd < 0)
        return false;
    const bool is_locked = fcntl(fd, F_OFD_GETLK, &holder) == 0 && holder.l_type != F_UNLCK;

    close(fd);
    return is_locked;
}

bool ticket_file_open(struct ticket_file *file, const char *word, uint16_t port, char *why,
                      size_t cap)
{
    struct utsname system = {.nodename = ""};

    if (!key_directory_path(FOLDER, file->path, why, cap))
        return false;
    mkdir(file->path, S_IRWXU);
    uname(&system);
    text_append(file->path, sizeof file->path, "%s", system.nodename);
    char *ending = file->path + strlen(file->path);
    const size_t room = sizeof file->path - strlen(file->path);

    text_format(ending, room, "-%u", port);
    for (unsigned number = 2; number <= JOBS_AT_A_PORT_MAX && is_in_use(file->path); number++)
        text_format(ending, room, ".%u-%u", number, port);
    unlink(file->path);
    const int fd = open(file->path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);

    file->stream = fd < 0 ? NULL : fdopen(fd, "w");
    if (file->stream && write_locked(fd, word))
        return true;
    text_format(why, cap, "%s: %s", file->path, strerror(errno));
    ticket_file_close(file);
    return false;
}

bool ticket_file_can_be_stored(void)
{
    char path[PATH_MAX];

    if (!ticket_file_folder(path))
        return false;
    mkdir(path, S_IRWXU);
    text_append(path, sizeof path, "probeXXXXXX");
    const int fd = mkostemp(path, O_CLOEXEC);

    if (fd < 0)
        return false;
    const bool is_written = write(fd, "\n", 1) == 1;
    const bool is_closed = close(fd) == 0; /* NFS reports a full disk only here */

    unlink(path);
    return is_written && is_closed;
}

void ticket_file_close(struct ticket_file *file)
{
    if (!file->stream)
        return;
    unlink(file->path);
    fclose(file->stream);
    file->stream = NULL;
}

bool ticket_file_folder(char out[PATH_MAX])
{
    char why[PATH_MAX];

    return key_directory_path(FOLDER, out, why, sizeof why);
}

static bool read_file(DIR *folder, const char *name, struct ticket *out, bool *is_locked)
{
    const int fd = openat(dirfd(folder), name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    char word[TICKET_WORD_MAX + 1] = "";
    struct flock holder = far_byte;

    if (fd < 0)
        return false;
    *is_locked = fcntl(fd, F_OFD_GETLK, &holder) < 0 || holder.l_type != F_UNLCK;
    const bool is_read = read(fd, word, TICKET_WORD_MAX) > 0 && !ticket_decode(out, word);

    close(fd);
    rdt_wipe(word, sizeof word);
    return is_read;
}

static bool is_of_this_machine(const char *name)
{
    struct utsname system = {.nodename = ""};

    uname(&system);
    const size_t len = strlen(system.nodename);

    if (strncmp(name, system.nodename, len) != 0)
        return false;
    const char *rest = name + len;

    if (*rest == '.')
        rest += strspn(rest, ".0123456789");
    return rest == strrchr(name, '-');
}

/* `name` is that of the ticket's file. */
static bool leads_to(const struct ticket *ticket, const char *name, const char *address)
{
    struct utsname system = {.nodename = ""};
    const bool is_local = strncmp(address, "127.", 4) == 0 || strncmp(address, "[::1]", 5) == 0 ||
                          strncmp(address, "localhost:", 10) == 0;

    for (size_t i = 0; !is_local && i < ticket->count; i++)
        if (strcmp(ticket->addresses[i], address) == 0)
            return true;
    uname(&system);
    const char *host = is_local ? system.nodename : address;
    const size_t len = strcspn(host, ".:");

    return strncmp(name, host, len) == 0 && (name[len] == '.' || name + len == strrchr(name, '-'));
}

/* How well a file fits an address with the same port.  The later values are better. */
enum fit { FIT_NONE, FIT_PORT, FIT_WITHOUT_LOCK, FIT_CERTAIN };

static enum fit fit_of(const struct ticket *ticket, const char *name, bool is_locked,
                       const char *address)
{
    if (!leads_to(ticket, name, address)) {
        /* The address may have a name that the ticket's machine does not know. */
        const bool is_local = ticket_is_local(ticket, &(struct rdt_addr){.port = 0});

        return is_locked && !is_local ? FIT_PORT : FIT_NONE;
    }
    if (is_locked)
        return FIT_CERTAIN;
    /* Some shared file systems show a lock only on the machine that holds it. */
    return is_of_this_machine(name) ? FIT_NONE : FIT_WITHOUT_LOCK;
}

bool ticket_file_find(struct ticket *out, const char *folder, const char *address)
{
    const char *port = strrchr(address, ':') + 1;
    DIR *files = opendir(folder);
    enum fit best = FIT_NONE;
    struct ticket ticket;
    bool is_locked;

    if (!files)
        return false;
    for (const struct dirent *entry; (entry = readdir(files));) {
        const char *dash = strrchr(entry->d_name, '-');

        if (!dash || strcmp(dash + 1, port) != 0 ||
            !read_file(files, entry->d_name, &ticket, &is_locked))
            continue;
        const enum fit fit = fit_of(&ticket, entry->d_name, is_locked, address);

        if (fit > best) {
            *out = ticket;
            best = fit;
        }
    }
    closedir(files);
    rdt_wipe(&ticket, sizeof ticket);
    return best != FIT_NONE;
}

bool ticket_file_next_key(uint8_t key[RDT_KEY_BYTES], const char *folder)
{
    DIR *files = opendir(folder);
    uint8_t previous[RDT_KEY_BYTES];
    bool is_found = false, is_locked;
    struct ticket ticket;

    if (!files)
        return false;
    memcpy(previous, key, sizeof previous);
    for (const struct dirent *entry; (entry = readdir(files));) {
        if (!read_file(files, entry->d_name, &ticket, &is_locked) || !is_locked ||
            memcmp(ticket.key, previous, sizeof previous) <= 0)
            continue;
        if (!is_found || memcmp(ticket.key, key, RDT_KEY_BYTES) < 0)
            memcpy(key, ticket.key, RDT_KEY_BYTES);
        is_found = true;
    }
    closedir(files);
    rdt_wipe(&ticket, sizeof ticket);
    rdt_wipe(previous, sizeof previous);
    return is_found;
}
