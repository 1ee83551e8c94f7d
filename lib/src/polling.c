/* SPDX-License-Identifier: MIT */
#include "polling.h"

#include <cluster/util/numbers.h>

#include <assert.h>
#include <fenv.h>

enum {
    ANSWER_NS = 50000,
    TOTAL_NS = 1000000, /* signals and other threads wait meanwhile; wake-ups add little to this */
    SKIP_COUNT_MAX = 255,
    STACK_LEN_MIN = 256 << 10 /* a step without a codec takes less than half of it */
};

/* A codec may need more stack than the caller has, and so may an earlier call that has one. */
bool polling_suits(const struct member *member, const struct call *call)
{
    const struct links *links = &member->links;

    return call->will_wait && call->kind < CALL_SEND && !call->codec[0] &&
           !member_has_collectives(member) && !member->submitted.head && links->failure.code == 0 &&
           links->neighbours.count > 0 && peers_all_share_memory(&links->peers) &&
           port_caller_stack_len() >= STACK_LEN_MIN;
}

static uint64_t step(struct member *member, uint64_t now_ns)
{
    member_set_clock(member, member->links.ep, now_ns);
    member_begin_step(member);
    return member_end_step(member);
}

/* false: the neighbours have not answered in time. */
static bool poll_neighbours(const struct port *port, struct member *member)
{
    const struct links *links = &member->links;
    const uint64_t start_ns = rdt_thread_now(port->thread);
    uint64_t now_ns = start_ns, progress_ns = start_ns;

    while (now_ns - progress_ns < ANSWER_NS) {
        const uint64_t chunk_ns = links->chunk_ns;

        step(member, now_ns);
        now_ns = rdt_thread_now(port->thread);
        if (!member_has_collectives(member) || rdt_has_output(links->ep) ||
            now_ns - start_ns >= TOTAL_NS)
            return true;
        if (links->chunk_ns != chunk_ns)
            progress_ns = now_ns;
    }
    return false;
}

static void poll_or_skip(struct polling *polling, const struct port *port, struct member *member)
{
    if (polling->skip_count > 0) {
        polling->skip_count--;
        return;
    }
    member->is_polled = true;
    const bool is_answered = poll_neighbours(port, member);

    member->is_polled = false;
    if (is_answered) {
        /* Slowly, because even on one core the later rank finds its answer waiting. */
        polling->next_skip_count -= polling->next_skip_count / 8;
        return;
    }
    polling->skip_count = polling->next_skip_count;
    polling->next_skip_count = min(2 * polling->next_skip_count + 1, SKIP_COUNT_MAX);
}

void polling_run(struct polling *polling, struct port *port, struct member *member)
{
    const struct links *links = &member->links;
    fenv_t callers_modes;

    assert(links->ep);
    const uint64_t deadline_ns = rdt_deadline(links->ep);

    fegetenv(&callers_modes);
    fesetenv(FE_DFL_ENV);
    poll_or_skip(polling, port, member);
    /* This step completes the call, or asks the neighbours to wake the I/O thread. */
    const uint64_t next_ns = step(member, rdt_thread_now(port->thread));

    fesetenv(&callers_modes);
    const bool has_network_work = rdt_has_output(links->ep) || rdt_has_events(links->ep) ||
                                  rdt_deadline(links->ep) < deadline_ns;

    if (next_ns < port->next_step_ns || has_network_work || links->failure.code != 0 ||
        member->flush_waiters > 0 || member->done.head)
        rdt_thread_wake(port->thread);
}
