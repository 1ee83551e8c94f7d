/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_LIVENESS_H
#define RDT_CORE_LIVENESS_H

/*
 * How long a peer has been silent, and when that means that it is dead or has exited.  Pure
 * arithmetic.  `valid_ns` is when its last valid packet came, so a packet costs nothing here.
 *
 * DESIGN: a running endpoint checks a silent connection at least every ping_ns.  A much longer gap
 * between two checks is a pause of this process, in which it asked nothing: that is not counted.
 *
 * An ICMP "port unreachable" alone proves no exit.  A NAT that has lost its mapping sends the same
 * error, and anyone who sees a packet can forge one.  But a live peer answers, or sends its own
 * keep-alive through a new mapping, so the error counts only if the peer then misses that
 * keep-alive.  After a longer silence the wait is longer: a router that has restarted sends errors
 * before the hosts behind it are back.  Without a NAT, one unanswered PING confirms the error.
 *
 * With rdt_config.outage_ns, the error only withdraws the extra patience: the peer keeps the time
 * that it would have had without that setting.  So neither a NAT nor a forger ends a connection
 * that would otherwise have lived, and nothing is assumed about the peer's keep-alives.
 */

#include <stdbool.h>
#include <stdint.h>

struct liveness {
    uint64_t dead_ns;
    uint64_t suspect_ns; /* with outage_ns, the silence allowed after an error; otherwise 0 */
    uint64_t ping_ns;
    uint64_t checked_ns; /* the latest liveness_check */
    uint64_t paused_ns;  /* of the silence that went on then */
    uint64_t bounced_ns; /* an ICMP error came */
    uint64_t exit_ns;    /* it counts an answer's time after this at the earliest; 0: none */
    bool is_watching;    /* errors count, and PINGs go beside probes */
    bool has_no_nat;     /* the peer's address is that of its socket */
    bool is_conclusive;  /* the error came from the peer's own host, and not after an outage */
};

/* Notes that this process runs.  Without these calls, pauses count as silence. */
void liveness_check(struct liveness *live, uint64_t valid_ns, uint64_t now_ns);

/* When the silence began, moved forward by the pauses that were found in it. */
static inline uint64_t liveness_silent_from(const struct liveness *live, uint64_t valid_ns)
{
    return live->checked_ns > valid_ns ? valid_ns + live->paused_ns : valid_ns;
}

/* A packet that the peer has not acknowledged caused "port unreachable".  false: an earlier error
 * is still pending. */
bool liveness_on_bounce(struct liveness *live, uint64_t valid_ns, uint64_t now_ns);

/* The peer has answered since, or is at a different address. */
static inline void liveness_forget_bounce(struct liveness *live)
{
    live->exit_ns = 0;
}

/* When the peer counts as exited, less the time that an answer takes; UINT64_MAX: nothing suggests
 * that it has. */
uint64_t liveness_exit_deadline(const struct liveness *live, uint64_t valid_ns);

/* When a peer with a pending error has used up suspect_ns; UINT64_MAX: no error is pending. */
uint64_t liveness_suspect_deadline(const struct liveness *live, uint64_t valid_ns);

#endif
