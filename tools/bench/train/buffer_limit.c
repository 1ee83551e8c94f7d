/* SPDX-License-Identifier: MIT */
/*
 * For LD_PRELOAD: limits one process's socket buffers as Linux's default net.core.rmem_max and
 * wmem_max do.  Those settings are shared by all network namespaces, so a benchmark that changed
 * them would change them for the whole machine.
 */
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static const int limit = 212992;

int setsockopt(int fd, int level, int optname, const void *optval, socklen_t optlen)
{
    if (level == SOL_SOCKET && (optname == SO_RCVBUF || optname == SO_SNDBUF) &&
        optlen >= sizeof limit && *(const unsigned *)optval > (unsigned)limit)
        return (int)syscall(SYS_setsockopt, fd, level, optname, &limit, sizeof limit);
    return (int)syscall(SYS_setsockopt, fd, level, optname, optval, optlen);
}
