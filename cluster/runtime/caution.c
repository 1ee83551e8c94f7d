/* SPDX-License-Identifier: MIT */
#include <cluster/proto/token.h>
#include <cluster/runtime/caution.h>

#include <errno.h>
#include <string.h>

enum { REJECTIONS_BURST = 32 };
static const uint64_t rejection_interval_ns = 10000000000;

static unsigned long long kib(uint64_t bytes)
{
    return bytes / 1024;
}

static bool is_clamped(const struct caution_facts *facts)
{
    return facts->receive_bytes < facts->asked_bytes || facts->send_bytes < facts->asked_bytes;
}

static void say_clamped(const struct caution_facts *facts, struct event *event)
{
    const unsigned long long asked = facts->asked_bytes;

    event_format(event, EVENT_WARNING_TEXT,
                 "socket buffers are %llu KiB (receive) and %llu KiB (send), %llu KiB requested; "
                 "to avoid packet loss on fast networks, run sysctl -w net.core.rmem_max=%llu "
                 "net.core.wmem_max=%llu",
                 kib(facts->receive_bytes), kib(facts->send_bytes), kib(asked), asked, asked);
}

static void say_refusals(const struct caution_facts *facts, struct event *event)
{
    event_format(event, EVENT_WARNING_TEXT,
                 "cannot send datagrams: %s; retrying (check the firewall, routes and "
                 "network interface)",
                 strerror(facts->send_error));
}

static void say_epoll(const struct caution_facts *facts, struct event *event)
{
    if (facts->io_uring_refused == ENOPKG) {
        event_format(event, EVENT_WARNING_TEXT,
                     "this build has no io_uring; using epoll, which is slightly slower "
                     "(rebuild with liburing 2.3 or later)");
        return;
    }
    event_format(event, EVENT_WARNING_TEXT,
                 "io_uring is unavailable (%s); using epoll, which is slightly slower "
                 "(check the container's seccomp profile or sysctl kernel.io_uring_disabled)",
                 strerror(facts->io_uring_refused));
}

bool caution_next(struct caution *caution, const struct caution_facts *facts, struct event *event)
{
    if (is_clamped(facts) && !caution->clamped_said) {
        caution->clamped_said = true;
        say_clamped(facts, event);
        return true;
    }
    if (facts->send_error != 0 && !caution->refusals_said) {
        caution->refusals_said = true;
        say_refusals(facts, event);
        return true;
    }
    if (facts->io_uring_refused != 0 && !caution->epoll_said) {
        caution->epoll_said = true;
        say_epoll(facts, event);
        return true;
    }
    if (facts->memory_refusals > 0 && !caution->memory_said) {
        caution->memory_said = true;
        event_format(event, EVENT_WARNING_TEXT,
                     "refusing further connections, because ulimit -d or vm.overcommit_memory=2 "
                     "leaves no memory for them; raise that limit or lower --threads");
        return true;
    }
    return false;
}

bool caution_rejection(struct caution *caution, const struct rdt_rejection *rejection,
                       uint64_t now_ns, struct event *event)
{
    char addr[RDT_ADDR_TEXT_MAX];

    if (caution->rejections_paid_ns < now_ns)
        caution->rejections_paid_ns = now_ns;
    if (caution->rejections_paid_ns - now_ns >= REJECTIONS_BURST * rejection_interval_ns)
        return false;
    caution->rejections_paid_ns += rejection_interval_ns;
    rdt_addr_format(&rejection->peer, addr);
    event_format(event, EVENT_REFUSED, "node=%s reason=token detail=\"%s\"", addr,
                 token_problem(rejection->reason));
    return true;
}
