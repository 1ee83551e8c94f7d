/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/port_holder.h>

#include <cluster/runtime/interfaces.h>
#include <cluster/util/text.h>

#include <dirent.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { WORD_MAX = 64, ROW_MAX = 512, COMMAND_MAX = 4096, WORD_DIGITS = 8 };

struct holder {
    char link[WORD_MAX]; /* the target of a descriptor of its socket */
    uid_t uid;
    long pid;        /* 0: unknown */
    bool is_certain; /* otherwise it is merely that user's first coordinator */
};

/* The kernel prints an address as one or four 32-bit words, each in the machine's byte order. */
static bool overlaps(const char *digits, const struct rdt_addr *wanted)
{
    const size_t count = strlen(digits) / WORD_DIGITS;
    struct rdt_addr held = rdt_addr_v4(0, 0, 0, 0, wanted->port);
    char text[WORD_DIGITS + 1];

    for (size_t i = 0; i < count; i++) {
        text_format(text, sizeof text, "%s", digits + i * WORD_DIGITS);
        const uint32_t word = (uint32_t)strtoul(text, NULL, 16);

        memcpy(held.ip + sizeof held.ip - (count - i) * sizeof word, &word, sizeof word);
    }
    return interfaces_is_wildcard(&held) || interfaces_is_wildcard(wanted) ||
           memcmp(held.ip, wanted->ip, sizeof held.ip) == 0;
}

static bool find_socket(struct holder *holder, const char *table, const struct rdt_addr *addr)
{
    FILE *file = fopen(table, "re");
    char row[ROW_MAX], ip[WORD_MAX], port[WORD_MAX], uid[WORD_MAX], inode[WORD_MAX];
    bool is_found = false;

    if (!file)
        return false;
    while (!is_found && fgets(row, sizeof row, file)) {
        is_found = sscanf(row, "%*s %32[0-9A-F]:%4s %*s %*s %*s %*s %*s %20s %*s %20s", ip, port,
                          uid, inode) == 4 &&
                   strtoul(port, NULL, 16) == addr->port && overlaps(ip, addr);
    }
    fclose(file);
    if (is_found) {
        text_format(holder->link, sizeof holder->link, "socket:[%s]", inode);
        holder->uid = (uid_t)strtoul(uid, NULL, 10);
    }
    return is_found;
}

/* The text ends with a NUL, which the returned length does not count. */
static size_t read_process(long pid, const char *name, char *out, size_t cap)
{
    char path[WORD_MAX];

    text_format(path, sizeof path, "/proc/%ld/%s", pid, name);
    FILE *file = fopen(path, "re");
    const size_t len = file ? fread(out, 1, cap - 1, file) : 0;

    if (file)
        fclose(file);
    out[len] = '\0';
    return len;
}

static bool has_link(DIR *descriptors, const char *link)
{
    for (const struct dirent *entry; (entry = readdir(descriptors));) {
        char target[WORD_MAX] = "";

        if (readlinkat(dirfd(descriptors), entry->d_name, target, sizeof target - 1) > 0 &&
            strcmp(target, link) == 0)
            return true;
    }
    return false;
}

/* The descriptors of a different user's process are hidden, but its command usually is not. */
static void examine(struct holder *holder, long pid)
{
    char path[WORD_MAX], name[WORD_MAX];
    struct stat status;

    text_format(path, sizeof path, "/proc/%ld/fd", pid);
    DIR *descriptors = opendir(path);

    if (descriptors) {
        holder->is_certain = has_link(descriptors, holder->link);
        if (holder->is_certain)
            holder->pid = pid;
        closedir(descriptors);
    } else if (holder->pid == 0 && stat(path, &status) == 0 && status.st_uid == holder->uid) {
        read_process(pid, "comm", name, sizeof name);
        if (strcmp(name, "gradwire-coordi\n") == 0) /* the kernel keeps 15 characters */
            holder->pid = pid;
    }
}

static void find_process(struct holder *holder)
{
    DIR *processes = opendir("/proc");

    if (!processes)
        return;
    for (const struct dirent *entry; !holder->is_certain && (entry = readdir(processes));) {
        const long pid = strtol(entry->d_name, NULL, 10);

        if (pid > 0)
            examine(holder, pid);
    }
    closedir(processes);
}

static bool is_ours(const char *program)
{
    return strcmp(program, "gradwire") == 0 || strcmp(program, "gradwire-coordinator") == 0;
}

/* An interpreter may precede our program.  The arguments of other programs may be secret. */
static void append_command(long pid, char *why, size_t cap)
{
    char words[COMMAND_MAX];
    const char *end = words + read_process(pid, "cmdline", words, sizeof words), *word = words;

    while (strstr(basename(words), "python") && word < end && !is_ours(basename(word)))
        word += strlen(word) + 1;
    if (word >= end || !is_ours(basename(word))) {
        text_append(why, cap, " (%s); choose a different port with --listen", basename(words));
        return;
    }
    text_append(why, cap, "; wait for that job, or stop it: %s", basename(word));
    for (word += strlen(word) + 1; word < end; word += strlen(word) + 1)
        text_append_word(why, cap, word);
}

void port_holder_append(const struct rdt_addr *addr, char *why, size_t cap)
{
    struct holder holder = {.pid = 0};

    if (!find_socket(&holder, "/proc/net/udp6", addr) &&
        !find_socket(&holder, "/proc/net/udp", addr))
        return;
    find_process(&holder);
    if (holder.pid == 0)
        text_append(why, cap, ", by a process");
    else
        text_append(why, cap, ", %sby process %ld", holder.is_certain ? "" : "probably ",
                    holder.pid);
    const struct passwd *user = getpwuid(holder.uid);

    if (user)
        text_append(why, cap, " of user %s", user->pw_name);
    else
        text_append(why, cap, " of user %u", holder.uid);
    if (holder.pid != 0)
        append_command(holder.pid, why, cap);
}
