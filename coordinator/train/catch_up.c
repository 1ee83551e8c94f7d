/* SPDX-License-Identifier: MIT */
#include <coordinator/train/catch_up.h>

#include <math.h>

static const double pause_min_ns = 2.5e8; /* however short the steps are */
static const double assumed_bps = 12.5e6;
static const double window_steps = 1.0 / 16; /* what the window holds beyond two round trips */
static const double setback_ns = 3e9;        /* of a follower, from an outage too short to notice */
static const uint64_t retry_ns = 30000000000;

/* A small record takes a whole piece of the window, so that should have many. */
enum { WINDOW_MIN = 4, WINDOW_PIECES = 16, PIECE_LEN_MIN = 1024, RETRY_DOUBLINGS = 5 };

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
bool catch_up_follows(const struct roster_node *node)
{
    return node->request == MSG_HALT && node->view == node->following.view;
}

static struct roster_node *next_follower(const struct catch_up *catch_up, struct roster_node *node)
{
    do
        node = roster_next(catch_up->group->roster, node);
    while (node && !catch_up_follows(node));
    return node;
}

/* ---------- sources ---------- */

/* The rank sends nothing until it is the source. */
static void request_copy(const struct catch_up *catch_up, const struct roster_node *rank,
                         uint32_t vectors)
{
    struct roster *roster = catch_up->group->roster;
    const struct catch_up_feed *feed = &catch_up->feed;
    const struct message head = {
        .kind = MSG_FEED, .feed = {.step = catch_up->journal->position.step, .feed_id = feed->id}};
    struct feed_request request = {feed->piece_len, rank->fed_workers, feed->sends_slices, vectors,
                                   feed->direct};
    uint8_t body[sizeof request];
    struct wire_cursor w = wire_writer(body, sizeof body);

    for (struct roster_node *node = NULL;
         feed->direct.count > 0 && (node = next_follower(catch_up, node));)
        roster_introduce(roster, rank, node);
    wire_feed_request(&w, &request);
    actions_copy_body(roster->members->out, roster_send(roster, rank, head), body, w.len);
}

static void send_window(const struct catch_up *catch_up)
{
    struct roster *roster = catch_up->group->roster;
    const struct catch_up_feed *feed = &catch_up->feed;
    const struct roster_node *source = roster_by_id(roster, feed->source_id);
    const struct message head = {
        .kind = MSG_FEED,
        .feed = {.allowed_pieces = feed->allowed - feed->before_source, .feed_id = feed->id}};

    if (source)
        roster_send(roster, source, head);
}

/* Pieces take different paths, so a source starts only when the followers have all earlier ones. */
static void open_source(struct catch_up *catch_up)
{
    struct catch_up_feed *feed = &catch_up->feed;

    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));)
        if (!node->following.has_started || node->following.pieces < feed->forwarded)
            return;
    feed->is_source_open = true;
    feed->allowed = feed->forwarded + feed->window;
    send_window(catch_up);
}

static bool is_lasting_source(const struct catch_up_feed *feed, const struct roster_node *node)
{
    return node->member->id == feed->donor_id && !feed->sends_slices;
}

/* The first rank from this one on that has something to send.  The donor is the last rank. */
static void choose_source(struct catch_up *catch_up, uint32_t rank)
{
    struct catch_up_feed *feed = &catch_up->feed;

    feed->source_id = 0;
    feed->is_source_open = false;
    feed->before_source = feed->forwarded;
    for (; feed->source_id == 0 && rank < catch_up->group->plan.size; rank++) {
        const struct roster_node *node = group_rank(catch_up->group, rank);

        if (node && (node->fed_workers.count > 0 || is_lasting_source(feed, node))) {
            feed->source_id = node->member->id;
            feed->source_rank = rank;
        }
    }
    open_source(catch_up);
}

/* From the first to the last worker of the share that a follower is to take over. */
static struct span moving_workers(const struct catch_up *catch_up, struct span share)
{
    const uint32_t share_end = share.first + share.count;
    uint32_t first = share_end, end = share.first;

    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));) {
        const struct span wanted = node->following.workers;
        const uint32_t wanted_end = wanted.first + wanted.count;

        if (wanted.first < share_end && wanted_end > share.first) {
            first = wanted.first < first ? wanted.first : first;
            end = wanted_end > end ? wanted_end : end;
        }
    }
    first = first > share.first ? first : share.first;
    end = end < share_end ? end : share_end;
    return first < end ? (struct span){first, end - first} : (struct span){0, 0};
}

/* ---------- starting and ending ---------- */

/* The followers report the state that they have reached. */
static void end(struct catch_up *catch_up, bool in_background)
{
    struct roster *roster = catch_up->group->roster;
    const uint64_t step = catch_up->journal->position.step;

    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));) {
        node->following.view = 0;
        if (in_background)
            roster_halt_in_background(roster, node, step, 0);
        else
            roster_halt(roster, node, step);
    }
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (node->fed_workers.count > 0 || node->member->id == catch_up->feed.donor_id)
            roster_send(roster, node, (struct message){.kind = MSG_FEED});
        node->fed_workers = (struct span){0, 0};
    }
    catch_up->feed = (struct catch_up_feed){.id = 0};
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
static void give_up(struct catch_up *catch_up)
{
    struct roster_node *last = slowest(catch_up);

    if (last)
        postpone(catch_up, &last->following);
    end(catch_up, true);
}

/* A newcomer that has caught up may be of use only together with one that has not.  It then
 * follows again, or the two would take turns for ever.  Returns the feed's number, or 0. */
static uint64_t start_followers(const struct catch_up *catch_up)
{
    struct roster *roster = catch_up->group->roster;
    bool any_held = false;
    uint64_t id = 0;
    uint32_t count = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        any_held |= node->hold == HOLD_CATCH_UP && node->request == 0;
    for (struct roster_node *node = NULL; any_held && (node = roster_next(roster, node));) {
        const bool is_spare = node->following.is_ready && !roster->rows[node->row].is_rank;

        if ((node->hold != HOLD_CATCH_UP && !is_spare) || node->request != 0)
            continue;
        if (count++ == TRAINING_FOLLOWERS_MAX)
            break;
        struct action *halt = roster_halt_in_background(
            roster, node, catch_up->journal->position.step, HALT_CATCH_UP);

        halt->head.halt.first_worker = node->following.workers.first;
        halt->head.halt.worker_count = node->following.workers.count;
        node->workers_total = roster->saved_workers;
        node->following.view = id = node->view;
        node->following.pieces = node->following.step = 0;
        node->following.has_started = false;
    }
    return id;
}

/* The list stays empty if one of them needs the coordinator to forward its pieces. */
static void list_direct_followers(struct catch_up *catch_up, const struct roster_node *donor)
{
    struct feed_followers *direct = &catch_up->feed.direct;

    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));) {
        if (link_rates_direct(donor, node) <= 0) {
            direct->count = 0;
            return;
        }
        direct->list[direct->count++] =
            (struct feed_follower){node->member->id, node->view, node->following.workers};
    }
}

static double rate_of(const struct roster_node *node)
{
    return node->measured.uplink_bps > 0 ? node->measured.uplink_bps : assumed_bps;
}

static void size_window(struct catch_up *catch_up, const struct roster_node *donor)
{
    const struct group *group = catch_up->group;
    struct catch_up_feed *feed = &catch_up->feed;
    const bool is_direct = feed->direct.count > 0;
    double rtt_ns = 0;

    feed->rate_bps = is_direct ? (double)INFINITY : rate_of(donor);
    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));) {
        feed->rate_bps =
            fmin(feed->rate_bps, is_direct ? link_rates_direct(donor, node) : rate_of(node));
        rtt_ns = fmax(rtt_ns, group_uplink_rtt_ns(group, node) + group_uplink_rtt_ns(group, donor));
    }
    const double window_ns = 2 * rtt_ns + window_steps * catch_up_pause_ns(group);
    const double len = feed->rate_bps * window_ns / 1e9;

    feed->piece_len = (uint32_t)fmin(fmax(len / WINDOW_PIECES, PIECE_LEN_MIN),
                                     TRAINING_STATE_FLOATS * sizeof(float));
    feed->allowed = feed->window =
        (uint32_t)fmin(fmax(len / feed->piece_len, WINDOW_MIN), TRAINING_PIECES_MAX);
}

void catch_up_start(struct catch_up *catch_up, const struct mode *mode, uint32_t vectors)
{
    const struct group *group = catch_up->group;
    const struct roster_node *donor = catch_up_donor(group);
    struct catch_up_feed *feed = &catch_up->feed;
    const bool can_follow = mode_can_be_followed(mode, &catch_up->journal->settings);

    feed->deadline_ns = 0;
    if (feed->id != 0 && (!can_follow || feed->sends_slices))
        end(catch_up, true);
    if (feed->id != 0 || !can_follow || catch_up->journal->position.step == 0)
        return;
    feed->id = start_followers(catch_up);
    if (feed->id == 0)
        return;
    feed->view = group->view;
    feed->donor_id = donor->member->id;
    list_direct_followers(catch_up, donor);
    size_window(catch_up, donor);
    for (uint32_t rank = 0; rank < group->plan.size; rank++) {
        struct roster_node *node = group_rank(group, rank);

        node->fed_workers = moving_workers(catch_up, group_share(group, rank));
        if (node->fed_workers.count > 0 || node == donor)
            request_copy(catch_up, node, node == donor ? vectors : 0);
    }
    choose_source(catch_up, 0);
}

/* ---------- in progress ---------- */

bool catch_up_on_piece(struct catch_up *catch_up, const struct roster_node *node,
                       const struct input *input)
{
    struct roster *roster = catch_up->group->roster;
    struct catch_up_feed *feed = &catch_up->feed;
    const struct message *head = &input->head;
    const bool is_of_worker =
        head->piece.record == PIECE_WORKER || head->piece.record == PIECE_SLICE;
    const bool is_direct = head->kind == MSG_SENT;
    const uint64_t pieces = is_direct ? head->sent.piece_count : 1;

    if (feed->id == 0 || head->piece.feed_id != feed->id)
        return true;
    if (!is_direct && input->body_len == 0) {
        if (head->piece.failure == FEED_LINK_LOST)
            end(catch_up, true);
        else
            give_up(catch_up);
        return true;
    }
    if (node->member->id != feed->source_id || pieces > feed->allowed - feed->forwarded)
        return false;
    feed->forwarded += pieces;
    for (struct roster_node *to = NULL; (to = next_follower(catch_up, to));) {
        if (!piece_is_needed(head, to->following.workers))
            to->following.pieces += pieces;
        else if (!is_direct)
            actions_copy_body(roster->members->out, roster_send(roster, to, *head), input->body,
                              input->body_len);
    }
    const bool ends_last_worker =
        is_of_worker && head->piece.remaining_bytes == 0 &&
        head->piece.worker + 1 == node->fed_workers.first + node->fed_workers.count;

    if (ends_last_worker && !is_lasting_source(feed, node))
        choose_source(catch_up, feed->source_rank + 1);
    return true;
}

bool catch_up_on_taken(const struct catch_up *catch_up, struct roster_node *node,
                       const struct message *head)
{
    /* This may arrive before the SENT of those pieces. */
    if (!catch_up_follows(node) ||
        node->following.pieces + head->taken.piece_count > catch_up->feed.allowed)
        return false;
    node->following.has_started = true;
    node->following.pieces += head->taken.piece_count;
    node->following.step = head->taken.step;
    member_moved(catch_up->group->roster->members, node->member);
    return true;
}

/* The donor's feed outlasts a change of plan, but the workers that are to move depend on that. */
static bool has_sources(const struct catch_up *catch_up)
{
    const struct group *group = catch_up->group;
    const struct roster_node *donor = roster_by_id(group->roster, catch_up->feed.donor_id);

    return donor && donor->view == group->view &&
           (group->roster->saved_workers == 0 || group->view == catch_up->feed.view);
}

void catch_up_advance(struct catch_up *catch_up)
{
    struct roster *roster = catch_up->group->roster;
    struct catch_up_feed *feed = &catch_up->feed;
    uint64_t taken = UINT64_MAX;
    uint32_t followers = 0;

    if (feed->id == 0)
        return;
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        struct following *following = &node->following;

        if (catch_up_follows(node)) {
            followers++;
            taken = following->pieces < taken ? following->pieces : taken;
            if (following->has_started &&
                following->pieces >= feed->forwarded) /* waiting is no stall */
                member_moved(roster->members, node->member);
        } else if (following->view != 0 && following->view == node->view) { /* it has given up */
            following->view = 0;
            postpone(catch_up, following);
        }
    }
    /* The sources would keep sending to a direct follower that has gone. */
    if (followers == 0 || followers < feed->direct.count || !has_sources(catch_up)) {
        end(catch_up, true);
    } else if (!feed->is_source_open) {
        open_source(catch_up);
    } else if (taken + feed->window > feed->allowed + feed->window / WINDOW_PIECES) {
        feed->allowed = taken + feed->window;
        send_window(catch_up);
    }
}

/* ---------- finishing ---------- */

/* Returns the time that they should take. */
static double request_slices(struct catch_up *catch_up)
{
    const struct group *group = catch_up->group;
    uint32_t workers = 0;

    catch_up->feed.sends_slices = true;
    for (uint32_t rank = 0; rank < group->plan.size; rank++) {
        const struct roster_node *node = group_rank(group, rank);

        if (node && node->fed_workers.count > 0 &&
            roster_holds(node, &catch_up->journal->position) &&
            roster_has_workers(node, node->fed_workers)) {
            request_copy(catch_up, node, 0);
            workers += node->fed_workers.count;
        }
    }
    choose_source(catch_up, 0);
    return 1e9 * workers * catch_up->slice_bytes / catch_up->feed.rate_bps;
}

/* Followers that keep up need less time for a total than the group did for its step or round. */
bool catch_up_is_finishing(struct catch_up *catch_up)
{
    const struct group *group = catch_up->group;
    struct catch_up_feed *feed = &catch_up->feed;
    const uint64_t now = group->roster->members->now, step = catch_up->journal->position.step;
    const double round_ns =
        fmax(catch_up->journal->mode.period * group->step_ns, catch_up_pause_ns(group));
    uint64_t reached = step;
    bool has_taken_all = true;

    if (feed->id == 0 || !group->is_working)
        return false;
    for (struct roster_node *node = NULL; (node = next_follower(catch_up, node));) {
        reached = node->following.step < reached ? node->following.step : reached;
        has_taken_all &= node->following.pieces == feed->forwarded;
    }
    if (reached == 0)
        return false;
    const double lag_ns = (double)(step - reached) * group->step_ns;

    if (reached == step && has_taken_all && catch_up->slice_bytes > 0 && !feed->sends_slices)
        feed->deadline_ns = now + (uint64_t)(round_ns + 2 * request_slices(catch_up));
    if (reached == step && has_taken_all && (!feed->sends_slices || feed->source_id == 0)) {
        end(catch_up, false);
        return true;
    }
    if (feed->lag_max_ns <= 0)
        feed->lag_max_ns = 2 * (lag_ns + round_ns) + setback_ns;
    if (lag_ns <= round_ns && feed->deadline_ns == 0)
        feed->deadline_ns = now + (uint64_t)round_ns;
    if (feed->deadline_ns > 0 ? now >= feed->deadline_ns : lag_ns > feed->lag_max_ns)
        give_up(catch_up);
    return feed->deadline_ns > 0;
}
