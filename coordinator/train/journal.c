/* SPDX-License-Identifier: MIT */
#include <coordinator/train/journal.h>

#include <cluster/util/text.h>

#include <inttypes.h>

static const struct step_note no_note;

static void record_at_position(struct journal *journal, struct record record)
{
    text_format(record.hash, sizeof record.hash, "%016" PRIx64, journal->position.hash);
    record.scores = journal->position.scores;
    journal->life->step = journal->position.step;
    lifecycle_record(journal->life, record);
}

static void advance(struct journal *journal, const struct step_report *report)
{
    const uint64_t step = journal->position.step++;

    if (!report->note.continues) {
        journal->previous_step = step;
        journal->previous_hash = journal->position.hash;
    }
    journal->position.hash = report->hash;
    journal->mode = report->note.mode;
    journal->at_mode = true;
    if (!mode_leaves_optimizer(&journal->mode))
        journal->optimizer_from = UINT64_MAX;
    else if (journal->optimizer_from > journal->position.step)
        journal->optimizer_from = journal->position.step;
    journal->loss_sum += report->loss;
    divergence_on_step(&journal->divergence, &journal->schedule, step, &journal->mode,
                       report->loss);
    if (journal->differs_at == 0 && step < journal->replay.count &&
        journal->replay.steps[step].hash != report->hash)
        journal->differs_at = step + 1;
}

/* The coordinator's time since the last report is divided in the proportions that the node
 * measured, so the steps' times include every pause and add up to the time that has passed. */
bool journal_on_report(struct journal *journal, const struct input *input, uint64_t until)
{
    const struct message_report *fields = &input->head.report;
    const uint64_t now = journal->life->members.now;
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    double total_ns = 1;

    if (fields->first_step != journal->position.step || fields->step_count == 0 ||
        fields->first_step + fields->step_count > until ||
        input->body_len != (size_t)fields->step_count * STEP_REPORT_BYTES)
        return false;
    for (uint32_t i = 0; i < fields->step_count; i++) {
        struct step_report report = {0};

        wire_step_report(&r, &report);
        if (r.failed || !mode_fits(&report.note.mode, &journal->settings))
            return false;
        total_ns += (double)report.taken_ns;
    }
    r = wire_reader(input->body, input->body_len);
    /* The steps that a restarted coordinator recovers ran before its clock started. */
    const double elapsed_ns = journal->has_run ? (double)(now - journal->clock_ns) : total_ns;

    for (uint64_t step = fields->first_step; step < fields->first_step + fields->step_count;
         step++) {
        struct step_report report = {0};

        wire_step_report(&r, &report);
        const struct schedule_step at = schedule_step(&journal->schedule, step);
        const uint64_t taken_ns = (uint64_t)((double)report.taken_ns / total_ns * elapsed_ns);

        advance(journal, &report);
        patience_took(&journal->life->members.patience, PATIENCE_WORK, 1,
                      taken_ns < report.taken_ns ? taken_ns : report.taken_ns);
        record_at_position(journal, (struct record){.kind = RECORD_STEP,
                                                    .step = step,
                                                    .epoch = at.epoch,
                                                    .samples = at.slice.count,
                                                    .loss = report.loss,
                                                    .more_follow = r.left > 0,
                                                    .note = strategy_is_adaptive(&journal->settings)
                                                                ? report.note
                                                                : no_note,
                                                    .taken_ns = taken_ns});
    }
    journal->clock_ns = now;
    return true;
}

bool journal_has_discarded(const struct journal *journal, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);

    while (divergence_bars_rounds(&journal->divergence) && r.left > 0 && !r.failed) {
        struct step_report report = {0};

        wire_step_report(&r, &report);
        if (report.note.mode.workers > 1)
            return true;
    }
    return false;
}

void journal_begin_restart(struct journal *journal, const struct position *start)
{
    struct members *members = &journal->life->members;

    if (journal->divergence.cause[0]) {
        actions_event(members->out, EVENT_REWOUND,
                      "step=0 from=%" PRIu64 " reason=\"local steps have diverged (%s), so the run "
                      "starts again with synchronous steps\"" DIVERGENCE_MARKER,
                      journal->position.step, journal->divergence.cause);
    }
    journal->divergence.stage = DIVERGENCE_RESET;
    journal->restart_view = ++members->view;
    journal->position = *start;
    journal->previous_hash = 0;
    journal->mode = no_note.mode;
    journal->at_mode = false;
    journal->optimizer_from = 0;
    record_at_position(journal, (struct record){.kind = RECORD_SCORES});
}

void journal_finish_restart(struct journal *journal)
{
    journal->divergence.stage = DIVERGENCE_RESTARTED;
    record_at_position(journal, (struct record){.kind = RECORD_POSITION, .step = 0});
}

void journal_evaluated(struct journal *journal, uint64_t samples)
{
    const struct test_score *score = &journal->position.scores.last;
    const uint64_t now = journal->life->members.now;

    record_at_position(
        journal, (struct record){.kind = RECORD_EVAL,
                                 .step = score->step,
                                 .epoch = schedule_step(&journal->schedule, score->step - 1).epoch,
                                 .samples = samples,
                                 .loss = score->loss,
                                 .correct = score->correct,
                                 .taken_ns = now - journal->clock_ns});
    journal->clock_ns = now;
}

/* The rank that reported a step may have been the only one to finish it. */
static struct position previous_of(const struct journal *journal)
{
    return (struct position){.step = journal->previous_step, .hash = journal->previous_hash};
}

bool journal_has_optimizer(const struct journal *journal)
{
    return journal->position.step == 0 || journal->position.step >= journal->optimizer_from;
}

/* The node that is furthest ahead with a whole state, or NULL. */
static struct roster_node *find_ahead(struct roster *roster, const struct position *from)
{
    struct position checked = *from;
    struct roster_node *ahead = NULL;

    for (struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        /* Each position is checked once, since that takes a search for every worker. */
        if (!roster_is_ahead(node, from) || roster_holds(node, &checked) ||
            (ahead && node->status.step <= ahead->status.step))
            continue;
        checked = (struct position){.step = node->status.step, .hash = node->status.hash};
        if (roster_covers(roster, &checked))
            ahead = node;
    }
    return ahead;
}

bool journal_is_lost(const struct journal *journal, struct roster *roster,
                     const struct position *snapshot)
{
    const struct position *at = &journal->position, previous = previous_of(journal);

    return snapshot->step != at->step && !roster_covers(roster, at) && !find_ahead(roster, at) &&
           (previous.hash == 0 || !roster_covers(roster, &previous));
}

static void take_newer(struct position *position, const struct scores *scores)
{
    if (scores->last.step > position->scores.last.step && scores->last.step <= position->step)
        position->scores = *scores;
}

struct roster_node *journal_reconcile(struct journal *journal, struct roster *roster,
                                      const struct position *snapshot)
{
    const struct position from = journal->position, previous = previous_of(journal);
    struct position to = from;
    struct roster_node *ahead = find_ahead(roster, &from);

    if (ahead)
        return ahead;
    if (snapshot->step != from.step && !roster_covers(roster, &from)) {
        to = previous.hash != 0 && roster_covers(roster, &previous) ? previous : *snapshot;
        journal->previous_hash = 0;
        journal->at_mode = false;
        actions_event(roster->members->out, EVENT_REWOUND,
                      "step=%" PRIu64 " from=%" PRIu64 " reason=\"%s\"", to.step, from.step,
                      roster_holders(roster, &from) > 0 ? "the state of a virtual worker was lost"
                                                        : "no node holds a later state");
    }
    take_newer(&to, &from.scores);
    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        if (roster_holds(node, &to))
            take_newer(&to, &node->status.scores);
    journal->position = to;
    if (to.step != from.step || to.scores.last.step != from.scores.last.step)
        record_at_position(journal, (struct record){.kind = RECORD_POSITION, .step = to.step});
    return NULL;
}
