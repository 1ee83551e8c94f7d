/* SPDX-License-Identifier: MIT */
/*
 * Silence, death and exit of a peer; see liveness.h.
 */
#include "liveness.h"

enum { PAUSE_PINGS = 2 }; /* a gap between checks counts as silence for so many intervals */

static const uint64_t exit_wait_max_ns = 5000000000;

void liveness_check(struct liveness *live, uint64_t valid_ns, uint64_t now_ns)
{
    if (live->checked_ns <= valid_ns) {
        live->checked_ns = valid_ns;
        live->paused_ns = 0;
    }
    if (now_ns <= live->checked_ns)
        return;
    if ((now_ns - live->checked_ns) / PAUSE_PINGS > live->ping_ns)
        live->paused_ns += now_ns - live->checked_ns - PAUSE_PINGS * live->ping_ns;
    live->checked_ns = now_ns;
}

/* The peer's last packets may be read just after the error.  Later ones show that it lives. */
static bool is_bounce_pending(const struct liveness *live, uint64_t valid_ns)
{
    return live->exit_ns > 0 && valid_ns <= live->bounced_ns + live->ping_ns / 2;
}

bool liveness_on_bounce(struct liveness *live, uint64_t valid_ns, uint64_t now_ns)
{
    const uint64_t silence_ns = now_ns - liveness_silent_from(live, valid_ns);
    const uint64_t wait_ns = silence_ns / 2;

    if (is_bounce_pending(live, valid_ns))
        return false;
    live->is_conclusive = live->has_no_nat && silence_ns / PAUSE_PINGS <= live->ping_ns;
    live->bounced_ns = now_ns;
    live->exit_ns = now_ns + (wait_ns < exit_wait_max_ns ? wait_ns : exit_wait_max_ns);
    return true;
}

uint64_t liveness_exit_deadline(const struct liveness *live, uint64_t valid_ns)
{
    uint64_t missed_ns;

    if (!is_bounce_pending(live, valid_ns))
        return UINT64_MAX;
    if (live->is_conclusive)
        return valid_ns > live->bounced_ns ? valid_ns : live->bounced_ns;
    missed_ns = liveness_silent_from(live, valid_ns) + live->ping_ns + live->ping_ns / 2;
    return missed_ns > live->exit_ns ? missed_ns : live->exit_ns;
}

uint64_t liveness_suspect_deadline(const struct liveness *live, uint64_t valid_ns)
{
    const bool has_limit = live->suspect_ns > 0 && live->suspect_ns < UINT64_MAX - valid_ns;

    if (!has_limit || !is_bounce_pending(live, valid_ns))
        return UINT64_MAX;
    const uint64_t end_ns = valid_ns + live->suspect_ns;

    /* An error that comes later follows an outage, and the peer may be on its way back. */
    return live->bounced_ns < end_ns ? end_ns : live->exit_ns;
}
