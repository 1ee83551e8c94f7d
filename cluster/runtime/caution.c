/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/caution.h>
#include <cluster/util/text.h>

#include <string.h>

static unsigned long long kib(uint64_t bytes)
{
    return bytes / 1024;
}

static bool is_clamped(const struct caution_facts *facts)
{
    return facts->receive_bytes < facts->asked_bytes || facts->send_bytes < facts->asked_bytes;
}

static void say_clamped(const struct caution_facts *facts, char *text, size_t cap)
{
    const unsigned long long asked = facts->asked_bytes;

    text_format(text, cap,
                "warning: socket buffers of %llu KiB to receive and %llu to send, %llu wanted: a "
                "fast network may lose datagrams; sysctl -w net.core.rmem_max=%llu "
                "net.core.wmem_max=%llu",
                kib(facts->receive_bytes), kib(facts->send_bytes), kib(asked), asked, asked);
}

static void say_refusals(const struct caution_facts *facts, char *text, size_t cap)
{
    text_format(text, cap,
                "warning: this machine does not let datagrams leave: %s (a firewall, a missing "
                "route, an interface that is down?); they are sent again",
                strerror(facts->send_error));
}

static void say_epoll(const struct caution_facts *facts, char *text, size_t cap)
{
    text_format(text, cap,
                "warning: this system refuses io_uring (%s: a container, or sysctl "
                "kernel.io_uring_disabled?); epoll does the same and takes a little longer",
                strerror(facts->io_uring_refused));
}

bool caution_next(struct caution *caution, const struct caution_facts *facts, char *text,
                  size_t cap)
{
    if (is_clamped(facts) && !caution->clamped_said) {
        caution->clamped_said = true;
        say_clamped(facts, text, cap);
        return true;
    }
    if (facts->send_error != 0 && !caution->refusals_said) {
        caution->refusals_said = true;
        say_refusals(facts, text, cap);
        return true;
    }
    if (facts->io_uring_refused != 0 && !caution->epoll_said) {
        caution->epoll_said = true;
        say_epoll(facts, text, cap);
        return true;
    }
    return false;
}
