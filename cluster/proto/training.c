/* SPDX-License-Identifier: MIT */
#include <cluster/proto/training.h>

#include <cluster/proto/body.h>

static_assert(TRAINING_RUN_MAX * STEP_REPORT_BYTES <= BODY_MAX, "one REPORT holds a whole RUN");

static void wire_score(struct wire_cursor *c, struct test_score *score)
{
    wire_u64(c, &score->step);
    wire_u64(c, &score->correct);
    wire_f64(c, &score->loss);
}

void wire_scores(struct wire_cursor *c, struct scores *scores)
{
    wire_score(c, &scores->last);
    wire_score(c, &scores->best);
    wire_u32(c, &scores->stale);
    wire_check(c, scores->best.step <= scores->last.step);
}

bool piece_is_needed(const struct message *head, struct span workers)
{
    const bool is_of_worker =
        head->piece.record == PIECE_WORKER || head->piece.record == PIECE_SLICE;

    return !is_of_worker || span_contains(workers, (struct span){head->piece.worker, 1});
}

static void wire_followers(struct wire_cursor *c, struct feed_followers *followers)
{
    wire_narrow(c, &followers->count, 1);
    if (!wire_check(c, followers->count <= TRAINING_FOLLOWERS_MAX))
        return;
    for (uint32_t i = 0; i < followers->count; i++) {
        struct feed_follower *follower = &followers->list[i];

        wire_u32(c, &follower->id);
        wire_u64(c, &follower->view);
        wire_u32(c, &follower->workers.first);
        wire_u32(c, &follower->workers.count);
    }
}

void wire_feed_request(struct wire_cursor *c, struct feed_request *request)
{
    wire_u32(c, &request->piece_len);
    wire_u32(c, &request->workers.first);
    wire_u32(c, &request->workers.count);
    wire_bool(c, &request->only_slices);
    wire_narrow(c, &request->vectors, 1);
    wire_followers(c, &request->followers);
    wire_check(c, request->piece_len > 0 &&
                      request->piece_len <= TRAINING_STATE_FLOATS * sizeof(float));
}

void wire_view_peer(struct wire_cursor *c, struct view_peer *peer)
{
    wire_narrow(c, &peer->rank, 2);
    wire_u32(c, &peer->id);
    wire_contact(c, &peer->contact);
    wire_check(c, peer->id != 0);
}

static bool group_fits(const struct route_group *group)
{
    const bool is_sparse = group->schedule == ROUTE_TREE || group->schedule == ROUTE_RING;

    return group->schedule < ROUTE_SCHEDULES && group->rank < group->size &&
           group->size <= (is_sparse ? ROUTE_RANKS_MAX : ROUTE_FULL_MAX);
}

bool view_has_layout(const struct route_group *group, const struct layout *layout)
{
    const bool connects_all = group->schedule == ROUTE_MESH || group->schedule == ROUTE_DIRECT;

    return connects_all && !layout_is_flat(layout, group->size);
}

void wire_view(struct wire_cursor *c, struct view *view)
{
    wire_narrow(c, &view->group.schedule, 1);
    wire_narrow(c, &view->group.rank, 2);
    wire_narrow(c, &view->group.size, 2);
    wire_narrow(c, &view->peers_count, 1);
    if (!wire_check(c, group_fits(&view->group) && view->peers_count <= ROUTE_FULL_MAX))
        return;
    for (uint32_t i = 0; i < view->group.size; i++) {
        uint32_t share = view->cuts[i + 1] - view->cuts[i];

        wire_narrow(c, &share, 2);
        view->cuts[i + 1] = view->cuts[i] + share;
    }
    for (uint32_t i = 0; i < view->peers_count; i++) {
        wire_view_peer(c, &view->peers[i]);
        wire_check(c, view->peers[i].rank < view->group.size);
    }
    if (c->is_reading ? c->left > 0 : view_has_layout(&view->group, &view->layout)) {
        wire_layout(c, &view->layout, view->group.size);
        wire_check(c, view_has_layout(&view->group, &view->layout));
    }
}

bool view_decode(struct view *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);
    struct view view = {0};

    wire_view(&r, &view);
    if (!read_done(&r))
        return false;
    *out = view;
    return true;
}

/* As f32, which is exact enough for a measurement.  It must be a whole number. */
static void wire_duration(struct wire_cursor *c, uint64_t *ns)
{
    float rounded = c->is_reading ? 0 : (float)*ns;

    wire_bytes(c, &rounded, sizeof rounded);
    if (!c->is_reading)
        return;
    const union {
        float value;
        int32_t bits;
    } sent = {rounded};
    const bool is_in_range = sent.bits >= 0 && rounded < 0x1p64f; /* which excludes -0 and NaN */

    *ns = is_in_range ? (uint64_t)rounded : 0;
    wire_check(c, is_in_range && (float)*ns >= rounded);
}

static bool has_card_part(const struct status *status)
{
    return status->card.leaf_ns > 0 || status->is_opening_card;
}

static void wire_card_part(struct wire_cursor *c, struct status *status)
{
    struct card_costs *costs = &status->card;

    wire_duration(c, &costs->fixed_ns);
    wire_duration(c, &costs->leaf_ns);
    wire_duration(c, &costs->step_ns);
    wire_duration(c, &status->series_step_ns);
    wire_bool(c, &status->is_opening_card);
    wire_check(c, has_card_part(status));
    wire_check(c, costs->leaf_ns > 0 || (costs->fixed_ns == 0 && costs->step_ns == 0));
}

void wire_status(struct wire_cursor *c, struct status *status)
{
    wire_bool(c, &status->has_state);
    wire_u64(c, &status->step);
    wire_u64(c, &status->hash);
    wire_u64(c, &status->asked_hash);
    wire_scores(c, &status->scores);
    wire_u64(c, &status->leaf_ns);
    wire_u64(c, &status->apply_ns);
    wire_u64(c, &status->wait_ns);
    wire_u64(c, &status->rate_bps);
    wire_u64(c, &status->leaves);
    wire_u64(c, &status->bytes_sent);
    wire_u64(c, &status->bytes_retransmitted);
    wire_narrow(c, &status->links_count, 1);
    wire_check(c, status->scores.last.step <= status->step);
    if (!wire_check(c, status->links_count <= ROUTE_FULL_MAX))
        return;
    for (uint32_t i = 0; i < status->links_count; i++) {
        wire_u32(c, &status->links[i].id);
        wire_u32(c, &status->links[i].rtt_us);
    }
    wire_u64(c, &status->exchange_bytes);
    wire_narrow(c, &status->workers.first, 2);
    wire_narrow(c, &status->workers.count, 2);
    wire_u32(c, &status->divergence_ppm);
    wire_duration(c, &status->cpu_wait_ns);
    wire_narrow(c, &status->threads, 2);
    if (c->is_reading ? c->left > 0 : has_card_part(status))
        wire_card_part(c, status);
}

bool status_decode(struct status *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);
    struct status status = {0};

    wire_status(&r, &status);
    if (!read_done(&r))
        return false;
    *out = status;
    return true;
}

void wire_step_report(struct wire_cursor *c, struct step_report *report)
{
    wire_f64(c, &report->loss);
    wire_u64(c, &report->hash);
    wire_duration(c, &report->taken_ns);
    wire_mode(c, &report->note.mode);
    wire_bool(c, &report->note.continues);
    wire_u16(c, &report->note.worker);
    wire_u16(c, &report->note.staleness);
}
