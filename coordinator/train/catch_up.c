/* SPDX-License-Identifier: MIT */
#include <coordinator/train/catch_up.h>

#include <math.h>

static const double pause_min_ns = 2.5e8; /* however short the steps are */
static const double assumed_bps = 12.5e6;
static const double window_steps = 1.0 / 16; /* what the window holds beyond two round trips */
static const uint64_t retry_ns = 30000000000;

enum { WINDOW_MIN = 4, PIECE_FLOATS_MIN = 256, RETRY_DOUBLINGS = 5 };

double catch_up_pause_ns(const struct group *group)
{
    return fmax(group->step_ns, pause_min_ns);
}

/* Rank 0 reports the steps, and is the root of a star. */
struct roster_node *catch_up_donor(const struct group *group)
{
    return group_rank(group, group->plan.size - 1);
}

/* Any other HALT gives the node a new view, and so ends its part. */
static bool follows(const struct roster_node *node)
{
    return node->request == MSG_HALT && node->view == node->following.view;
}

static struct roster_node *next_follower(const struct catch_up *catch_up, struct roster_node *node)
{
    do
        node = roster_next(catch_up->group->roster, node);
    while (node && !follows(node));
    return node;
}

static void send_feed(const struct catch_up *catch_up, uint32_t piece_floats)
{
    struct roster *roster = catch_up->group->roster;
    const struct roster_node *donor = roster_by_id(roster, catch_up->donor_id);

    if (!donor)
        return;
    roster_send(roster, donor,
                (struct message){.kind = MSG_FEED,
                                 .count = piece_floats,
                                 .aux = catch_up->allowed,
                                 .feed = catch_up->feed});
}

static double rate_of(const struct roster_node *node)
{
    return node->measured.uplink_bps > 0 ? node->measured.uplink_bps : assumed_bps;
}

void catch_up_start(struct catch_up *catch_up, uint64_t step)
{
    const struct group *group = catch_up->group;
    const struct roster_node *donor = catch_up_donor(group);
    double rate_bps = 0, rtt_ns = 0;

    catch_up->deadline_ns = 0;
    if (catch_up->feed != 0)
        return;
    for (struct roster_node *node = NULL; (node = roster_next(group->roster, node));) {
        if (node->hold != HOLD_CATCH_UP || node->request != 0)
            continue;
        roster_halt_in_background(group->roster, node, step, HALT_CATCH_UP);
        node->following.view = catch_up->feed = node->view;
        node->following.pieces = node->following.step = 0;
        rate_bps = fmax(rate_bps, fmin(rate_of(node), rate_of(donor)));
        rtt_ns = fmax(rtt_ns, group_uplink_rtt_ns(group, node) + group_uplink_rtt_ns(group, donor));
    }
    if (catch_up->feed == 0)
        return;
    const double window_ns = 2 * rtt_ns + window_steps * catch_up_pause_ns(group);
    const double floats = rate_bps * window_ns / 1e9 / sizeof(float);
    const double piece = fmin(fmax(floats / WINDOW_MIN, PIECE_FLOATS_MIN), TRAINING_STATE_FLOATS);

    catch_up->donor_id = donor->member->id;
    catch_up->window = (uint32_t)fmin(fmax(floats / piece, WINDOW_MIN), TRAINING_PIECES_MAX);
    catch_up->forwarded = 0;
    catch_up->allowed = catch_up->window;
    send_feed(catch_up, (uint32_t)piece);
}

/* The followers report the state that they have reached. */
static void end(struct catch_up *catch_up, uint64_t step, bool in_background)
{
    struct roster *roster = catch_up->group->roster;

    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));) {
        node->following.view = 0;
        if (in_background)
            roster_halt_in_background(roster, node, step, 0);
        else
            roster_halt(roster, node, step);
    }
    catch_up->feed = catch_up->deadline_ns = 0;
    send_feed(catch_up, 0);
}

static void postpone(const struct catch_up *catch_up, struct following *following)
{
    following->retry_ns = catch_up->group->roster->members->now + (retry_ns << following->failures);
    following->failures += following->failures < RETRY_DOUBLINGS;
}

/* NULL: there are no followers. */
static struct roster_node *slowest(const struct catch_up *catch_up)
{
    struct roster_node *last = NULL;

    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));)
        if (!last || node->following.pieces + node->following.step <
                         last->following.pieces + last->following.step)
            last = node;
    return last;
}

/* The others start again without the one that held them back. */
static void give_up(struct catch_up *catch_up, uint64_t step)
{
    struct roster_node *last = slowest(catch_up);

    if (last)
        postpone(catch_up, &last->following);
    end(catch_up, step, true);
}

bool catch_up_on_piece(struct catch_up *catch_up, const struct roster_node *node,
                       const struct input *input, uint64_t step)
{
    struct roster *roster = catch_up->group->roster;

    if (catch_up->feed == 0 || input->head.feed != catch_up->feed)
        return true;
    if (node->member->id != catch_up->donor_id)
        return false;
    if (input->body_len == 0) {
        give_up(catch_up, step);
        return true;
    }
    if (catch_up->forwarded == catch_up->allowed)
        return false;
    catch_up->forwarded++;
    for (struct roster_node *to = NULL; (to = next_follower(catch_up, to));)
        actions_copy_body(roster->members->out, roster_send(roster, to, input->head), input->body,
                          input->body_len);
    return true;
}

bool catch_up_on_taken(const struct catch_up *catch_up, struct roster_node *node,
                       const struct message *head)
{
    if (!follows(node) || head->count > catch_up->forwarded - node->following.pieces)
        return false;
    node->following.pieces += head->count;
    if (head->step > 0)
        node->following.step = head->step;
    member_moved(catch_up->group->roster->members, node->member);
    return true;
}

void catch_up_advance(struct catch_up *catch_up, uint64_t step)
{
    struct roster *roster = catch_up->group->roster;
    uint64_t taken = UINT64_MAX;

    if (catch_up->feed == 0)
        return;
    const struct roster_node *donor = roster_by_id(roster, catch_up->donor_id);

    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        struct following *following = &node->following;

        if (follows(node)) {
            taken = following->pieces < taken ? following->pieces : taken;
            if (following->pieces == catch_up->forwarded) /* waiting is no stall */
                member_moved(roster->members, node->member);
        } else if (following->view != 0 && following->view == node->view) { /* it has given up */
            following->view = 0;
            postpone(catch_up, following);
        }
    }
    if (taken == UINT64_MAX || !donor || donor->view != catch_up->group->view) {
        end(catch_up, step, true);
    } else if (taken + catch_up->window > catch_up->allowed) {
        catch_up->allowed = taken + catch_up->window;
        send_feed(catch_up, 0);
    }
}

/* Followers that keep up need less time for a total than the group did for its step. */
bool catch_up_is_finishing(struct catch_up *catch_up, uint64_t step)
{
    const struct group *group = catch_up->group;
    const uint64_t now = group->roster->members->now;
    uint64_t reached = step;

    if (catch_up->feed == 0 || !group->is_working)
        return false;
    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));)
        reached = node->following.step < reached ? node->following.step : reached;
    if (reached == step) {
        end(catch_up, step, false);
        return true;
    }
    if (reached == 0 || (double)(step - reached) * group->step_ns > catch_up_pause_ns(group))
        return false;
    if (catch_up->deadline_ns == 0)
        catch_up->deadline_ns = now + (uint64_t)catch_up_pause_ns(group);
    if (now < catch_up->deadline_ns)
        return true;
    give_up(catch_up, step);
    return false;
}
