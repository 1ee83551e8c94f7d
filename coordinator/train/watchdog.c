/* SPDX-License-Identifier: MIT */
#include <coordinator/train/watchdog.h>

#include <inttypes.h>

void watchdog_reset(struct watchdog *watchdog, uint64_t now_ns)
{
    watchdog->progress_ns = now_ns;
    watchdog->polled_ns = 0;
}

/* A segment is reported only at its end, so until then finished jobs show progress. */
static bool is_behind(const struct roster_node *node)
{
    return node->poll_answer.kind == 0 || (node->poll_answer.activity.is_computing != 0 &&
                                           node->poll_answer.activity.jobs_done == node->jobs_done);
}

static bool judge(struct watchdog *watchdog, struct roster *roster, uint64_t timeout_ns,
                  uint64_t step)
{
    bool any_behind = false, any_waiting = false;
    uint32_t messages = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (node->request != MSG_RUN) {
            any_waiting |= node->request == 0 && node->status.step >= step &&
                           node->status.wait_ns > 0 && !node->on_standby;
            continue;
        }
        any_behind |= is_behind(node);
        any_waiting |=
            !is_behind(node) && node->poll_answer.activity.peer_wait_ns >= timeout_ns / 2;
        messages += node->poll_answer.activity.messages_received +
                    (uint32_t)node->poll_answer.activity.jobs_done;
    }
    any_waiting &= !roster->waits_for_stragglers;
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (node->request != MSG_RUN)
            continue;
        if (is_behind(node) && any_waiting)
            watchdog_set_aside(roster, node, step);
        /* Waiting is no stall, unless all wait and nothing moves. */
        else if (!is_behind(node) && (any_behind || messages != watchdog->messages))
            member_moved(roster->members, node->member);
    }
    watchdog->messages = messages;
    return any_behind && any_waiting;
}

bool watchdog_check(struct watchdog *watchdog, struct roster *roster, uint64_t timeout_ns,
                    uint64_t step)
{
    const uint64_t now = roster->members->now;
    const bool polls =
        now - watchdog->progress_ns >= timeout_ns && now - watchdog->polled_ns >= timeout_ns / 2;

    watchdog->has_judged = polls && watchdog->polled_ns != 0;
    if (watchdog->has_judged && judge(watchdog, roster, timeout_ns, step))
        return true;
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (node->request != MSG_RUN)
            continue;
        if (node->member->moved_ns < watchdog->progress_ns)
            node->member->moved_ns = watchdog->progress_ns;
        if (polls) {
            node->poll_answer.kind = 0;
            node->jobs_done = node->poll_answer.activity.jobs_done;
            roster_send(roster, node, (struct message){.kind = MSG_POLL});
        }
    }
    if (polls)
        watchdog->polled_ns = now;
    return false;
}

void watchdog_set_aside(struct roster *roster, struct roster_node *node, uint64_t step)
{
    actions_event(roster->members->out, EVENT_STRAGGLER,
                  "node=%s step=%" PRIu64
                  " reason=\"the other nodes compute its share until it responds\"",
                  node->member->name, step);
    roster_note_outage(roster, node);
    roster_set_aside(roster, node, step);
}
