/* SPDX-License-Identifier: MIT */
#include <cluster/proto/training.h>

static void write_score(struct wire_writer *w, const struct test_score *score)
{
    write_u64(w, score->step);
    write_u64(w, score->correct);
    write_f64(w, score->loss);
}

void scores_write(struct wire_writer *w, const struct scores *scores)
{
    write_score(w, &scores->last);
    write_score(w, &scores->best);
    write_u32(w, scores->stale);
}

static struct test_score read_score(struct wire_reader *r)
{
    struct test_score score = {.step = read_u64(r)};

    score.correct = read_u64(r);
    score.loss = read_f64(r);
    return score;
}

struct scores scores_read(struct wire_reader *r)
{
    struct scores scores = {.last = read_score(r)};

    scores.best = read_score(r);
    scores.stale = read_u32(r);
    if (scores.best.step > scores.last.step)
        r->failed = true;
    return scores;
}

void view_write(struct wire_writer *w, const struct view *view)
{
    write_u8(w, (uint8_t)view->group.schedule);
    write_u16(w, (uint16_t)view->group.rank);
    write_u16(w, (uint16_t)view->group.size);
    write_u8(w, (uint8_t)view->peers_count);
    for (uint32_t i = 0; i < view->group.size; i++)
        write_u16(w, (uint16_t)(view->cuts[i + 1] - view->cuts[i]));
    for (uint32_t i = 0; i < view->peers_count; i++) {
        const struct view_peer *peer = &view->peers[i];

        write_u16(w, (uint16_t)peer->rank);
        write_u32(w, peer->id);
        write_bytes(w, peer->addr.ip, sizeof peer->addr.ip);
        write_u16(w, peer->addr.port);
    }
}

bool view_decode(struct view *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    const uint8_t schedule = read_u8(&r);
    const bool is_sparse = schedule == ROUTE_TREE || schedule == ROUTE_RING;
    struct view view = {.group.rank = read_u16(&r)};

    view.group.size = read_u16(&r);
    view.peers_count = read_u8(&r);
    if (schedule >= ROUTE_SCHEDULES || view.group.rank >= view.group.size ||
        view.group.size > (is_sparse ? ROUTE_RANKS_MAX : ROUTE_FULL_MAX) ||
        view.peers_count > ROUTE_FULL_MAX)
        return false;
    view.group.schedule = (enum route_schedule)schedule;
    for (uint32_t i = 0; i < view.group.size; i++)
        view.cuts[i + 1] = view.cuts[i] + read_u16(&r);
    for (uint32_t i = 0; i < view.peers_count; i++) {
        struct view_peer *peer = &view.peers[i];

        peer->rank = read_u16(&r);
        peer->id = read_u32(&r);
        read_into(&r, peer->addr.ip, sizeof peer->addr.ip);
        peer->addr.port = read_u16(&r);
        r.failed |= peer->rank >= view.group.size || peer->id == 0;
    }
    if (!read_done(&r))
        return false;
    *out = view;
    return true;
}

void status_write(struct wire_writer *w, const struct status *status)
{
    write_u8(w, status->has_state);
    write_u64(w, status->step);
    write_u64(w, status->hash);
    write_u64(w, status->asked_hash);
    scores_write(w, &status->scores);
    write_u64(w, status->leaf_ns);
    write_u64(w, status->apply_ns);
    write_u64(w, status->wait_ns);
    write_u64(w, status->rate_bps);
    write_u64(w, status->leaves);
    write_u64(w, status->bytes_sent);
    write_u64(w, status->bytes_retransmitted);
    write_u8(w, (uint8_t)status->links_count);
    for (uint32_t i = 0; i < status->links_count; i++) {
        write_u32(w, status->links[i].id);
        write_u32(w, status->links[i].rtt_us);
    }
    write_u64(w, status->exchange_bytes);
    write_u16(w, (uint16_t)status->workers.first);
    write_u16(w, (uint16_t)status->workers.count);
    write_u32(w, status->divergence_ppm);
}

bool status_decode(struct status *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    const uint8_t has_state = read_u8(&r);
    struct status status = {.has_state = has_state, .step = read_u64(&r)};

    status.hash = read_u64(&r);
    status.asked_hash = read_u64(&r);
    status.scores = scores_read(&r);
    status.leaf_ns = read_u64(&r);
    status.apply_ns = read_u64(&r);
    status.wait_ns = read_u64(&r);
    status.rate_bps = read_u64(&r);
    status.leaves = read_u64(&r);
    status.bytes_sent = read_u64(&r);
    status.bytes_retransmitted = read_u64(&r);
    status.links_count = read_u8(&r);
    if (has_state > 1 || status.links_count > ROUTE_FULL_MAX ||
        status.scores.last.step > status.step)
        return false;
    for (uint32_t i = 0; i < status.links_count; i++) {
        status.links[i].id = read_u32(&r);
        status.links[i].rtt_us = read_u32(&r);
    }
    status.exchange_bytes = read_u64(&r);
    status.workers.first = read_u16(&r);
    status.workers.count = read_u16(&r);
    status.divergence_ppm = read_u32(&r);
    if (!read_done(&r))
        return false;
    *out = status;
    return true;
}

void step_report_write(struct wire_writer *w, const struct step_report *report)
{
    write_f64(w, report->loss);
    write_u64(w, report->hash);
    write_u64(w, report->taken_ns);
    mode_write(w, &report->note.mode);
    write_u8(w, report->note.continues);
    write_u16(w, report->note.worker);
    write_u16(w, report->note.staleness);
}

struct step_report step_report_read(struct wire_reader *r)
{
    struct step_report report = {.loss = read_f64(r)};

    report.hash = read_u64(r);
    report.taken_ns = read_u64(r);
    report.note.mode = mode_read(r);
    report.note.continues = read_u8(r) != 0;
    report.note.worker = read_u16(r);
    report.note.staleness = read_u16(r);
    return report;
}
