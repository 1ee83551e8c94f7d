/* SPDX-License-Identifier: MIT */
#include "invite.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

enum { HOST_MAX = 256, PID_TEXT_MAX = 16, V4_OFFSET = 12 };

static const uint32_t cifs_magic = 0xff534d42, smb2_magic = 0xfe534d42;

/* A pipe may lead to any log, and the modes on an SMB mount are made up by its client. */
static bool is_private(int fd)
{
    struct stat status;
    struct statfs mount;

    if (fstat(fd, &status) < 0 || !S_ISREG(status.st_mode))
        return isatty(fd);
    if (fstatfs(fd, &mount) < 0 || (uint32_t)mount.f_type == cifs_magic ||
        (uint32_t)mount.f_type == smb2_magic)
        return false;
    return status.st_uid == geteuid() && !(status.st_mode & (S_IRGRP | S_IROTH));
}

static bool is_any_address(const struct rdt_addr *addr)
{
    static const uint8_t zeros[sizeof addr->ip];
    const size_t start = rdt_addr_is_v4(addr) ? V4_OFFSET : 0;

    return memcmp(addr->ip + start, zeros, sizeof addr->ip - start) == 0;
}

/* The first IPv4 address that a different machine may reach, or else this machine's name. */
static void name_this_machine(char host[HOST_MAX])
{
    struct ifaddrs *all;

    gethostname(host, HOST_MAX);
    if (getifaddrs(&all) < 0)
        return;
    for (const struct ifaddrs *at = all; at; at = at->ifa_next) {
        const bool is_usable = (at->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) == IFF_RUNNING;
        struct sockaddr_in v4;

        if (is_usable && at->ifa_addr && at->ifa_addr->sa_family == AF_INET) {
            memcpy(&v4, at->ifa_addr, sizeof v4);
            inet_ntop(AF_INET, &v4.sin_addr, host, HOST_MAX);
            break;
        }
    }
    freeifaddrs(all);
}

static int write_command(int fd, const struct invitation *invitation)
{
    const struct rdt_addr *local = &invitation->local;
    const char *services = invitation->services ? invitation->services : "";
    char digits[2 * RDT_KEY_BYTES + 1], host[HOST_MAX] = "", address[HOST_MAX + sizeof ":65535"];

    for (size_t i = 0; i < RDT_KEY_BYTES; i++)
        snprintf(digits + 2 * i, sizeof digits - 2 * i, "%02x", invitation->key[i]);
    rdt_addr_format(local, address);
    if (is_any_address(local)) {
        name_this_machine(host);
        snprintf(address, sizeof address, "%s:%u", host, local->port);
    }
    const char *quote = address[0] == '[' ? "'" : ""; /* a shell would expand the brackets */
    const int len = dprintf(fd, INVITE_VARIABLE "=%s rdt-cat %s%s%s%s%s\n", digits,
                            invitation->tcp ? "--tcp " : "", quote, address, quote, services);

    return len < 0 ? RDT_ESYS : 0;
}

int invite_print(const struct invitation *invitation)
{
    char pid[PID_TEXT_MAX] = ""; /* /proc may number the processes of an outer namespace */

    if (is_private(STDERR_FILENO)) {
        fputs("on the other side, run: ", stderr);
        return write_command(STDERR_FILENO, invitation);
    }
    const int fd = memfd_create("rdt-cat", MFD_CLOEXEC);

    if (fd < 0)
        return RDT_ESYS;
    if (readlink("/proc/self", pid, sizeof pid - 1) < 0 || write_command(fd, invitation)) {
        close(fd);
        return RDT_ESYS;
    }
    fprintf(stderr, "to see the command for the other side, run here: cat /proc/%s/fd/%d\n", pid,
            fd);
    return 0;
}
