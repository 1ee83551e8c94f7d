/* SPDX-License-Identifier: MIT */
#include <cluster/proto/elastic.h>

#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>

static const uint64_t count_max = UINT64_C(1) << 40;

const char *elastic_mode_name(enum elastic_mode mode)
{
    static const char *const names[ELASTIC_MODES] = {"auto", "sync", "local"};

    return mode == ELASTIC_SPLIT ? "split" : names[mode];
}

const char *elastic_merge_name(enum elastic_merge merge)
{
    static const char *const names[ELASTIC_MERGES] = {"auto", "mean", "equalize"};

    return names[merge];
}

const char *elastic_optimizer_name(enum elastic_optimizer optimizer)
{
    static const char *const names[ELASTIC_OPTIMIZERS] = {"unknown", "sgd", "adaptive",
                                                          "orthogonal"};

    return names[optimizer];
}

/* Control characters other than a newline are refused. */
static bool is_in_lines(char byte)
{
    return (uint8_t)byte >= ' ' || byte == '\n';
}

void wire_elastic_model(struct wire_cursor *c, struct elastic_model *model)
{
    wire_u64(c, &model->count);
    wire_u64(c, &model->buckets_hash);
    wire_narrow(c, &model->mode, 1);
    wire_narrow(c, &model->codec, 1);
    wire_narrow(c, &model->merge, 1);
    wire_string(c, model->description, sizeof model->description, 2, is_in_lines);
    wire_u64(c, &model->parameters);
    wire_bool(c, &model->hands_in_early);
    wire_narrow(c, &model->optimizer, 1);
    wire_bool(c, &model->is_fine_tuning);
    wire_u64(c, &model->matrix_parameters);
    wire_bool(c, &model->has_one_output);
    wire_bool(c, &model->avoids_rounds);
    wire_check(c, model->matrix_parameters <= model->count);
    wire_check(c, model->optimizer < ELASTIC_OPTIMIZERS);
    wire_check(c, model->parameters <= model->count);
    wire_check(c, model->count > 0 && model->count < count_max);
    wire_check(c, model->mode < ELASTIC_MODES || model->mode == ELASTIC_SPLIT);
    wire_check(c, model->codec == STRATEGY_CODEC_AUTO || codec_is_dense(model->codec) ||
                      (codec_is_rotated(model->codec) && model->mode == ELASTIC_AUTO));
    wire_check(c, model->merge < ELASTIC_MERGES);
}

bool elastic_is_large(const struct elastic_model *model)
{
    enum { PROBED_COUNT_MIN = 1 << 14 };

    return model->count >= PROBED_COUNT_MIN;
}

bool elastic_is_probed(const struct elastic_model *model)
{
    enum { SYNC_PROBED_COUNT_MIN = 1 << 20 }; /* finding a slow link by steps would take long */

    if (model->mode == ELASTIC_SYNC)
        return model->count >= SYNC_PROBED_COUNT_MIN;
    return model->mode == ELASTIC_AUTO && elastic_is_large(model);
}

bool elastic_may_compress(const struct elastic_model *model)
{
    return model->mode == ELASTIC_AUTO && model->parameters > 0 &&
           (model->codec == STRATEGY_CODEC_AUTO || codec_is_rotated(model->codec));
}

void wire_history(struct wire_cursor *c, struct history *history)
{
    wire_u64(c, &history->position);
    wire_u64(c, &history->hash);
    wire_u64(c, &history->samples);
    wire_check(c, history->position < UINT64_MAX / 2);
}

/* Rounds differ in length, so of two unrelated histories the one with fewer may be further. */
bool history_is_longer(struct history a, struct history b)
{
    return a.samples != b.samples ? a.samples > b.samples : a.position > b.position;
}

bool history_equal(struct history a, struct history b)
{
    return a.position == b.position && a.hash == b.hash && a.samples == b.samples;
}

void wire_loss(struct wire_cursor *c, struct loss *loss)
{
    wire_f64(c, &loss->sum);
    wire_u64(c, &loss->samples);
    wire_check(c, isfinite(loss->sum));
}

void loss_add(struct loss *to, struct loss more)
{
    if (!isfinite(to->sum + more.sum))
        return;
    to->sum += more.sum;
    to->samples += more.samples;
}

double loss_mean(struct loss loss)
{
    return loss.sum / (double)loss.samples;
}

double loss_mean_since(struct loss now, struct loss before)
{
    if (now.samples <= before.samples)
        return (double)NAN;
    return (now.sum - before.sum) / (double)(now.samples - before.samples);
}

void wire_elastic_comparison(struct wire_cursor *c, struct elastic_comparison *comparison)
{
    struct comparison_result *result = &comparison->result;
    bool *const flags[] = {&result->are_rounds_worse, &result->is_unclear};

    wire_narrow(c, &comparison->phase, 1);
    wire_check(c, comparison->phase < COMPARISON_PHASES);
    wire_u32(c, &comparison->attempts);
    wire_u64(c, &comparison->attempt_step);
    wire_u64(c, &result->step);
    wire_f64(c, &result->shared_loss);
    wire_f64(c, &result->rounds_loss);
    wire_f64(c, &result->error);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
}

void comparison_result_text(const struct comparison_result *result, char out[ELASTIC_CAUSE_MAX])
{
    out[0] = '\0';
    if (result->step == 0)
        return;
    text_format(out, ELASTIC_CAUSE_MAX,
                "near step %" PRIu64 ", shared gradients had a loss of %.4g where rounds were "
                "heading for %.4g (standard error %.2g)",
                result->step, result->shared_loss, result->rounds_loss, result->error);
}

static void wire_batch(struct wire_cursor *c, uint32_t *batch, uint32_t *micro_batch)
{
    wire_u32(c, batch);
    wire_u32(c, micro_batch);
    wire_check(c, *batch == 0 || (*micro_batch > 0 && *micro_batch <= *batch &&
                                  elastic_leaves(*batch, *micro_batch) <= TREE_LEAVES_MAX));
}

static void wire_totals(struct wire_cursor *c, struct elastic_totals *totals)
{
    bool *const flags[] = {&totals->is_local, &totals->has_own_data, &totals->is_in_pass,
                           &totals->has_costs, &totals->has_batch_norm};

    wire_u64(c, &totals->applied);
    wire_batch(c, &totals->batch, &totals->micro_batch);
    wire_u64(c, &totals->steps);
    wire_u64(c, &totals->steps_total);
    wire_u64(c, &totals->samples);
    wire_u32(c, &totals->epoch);
    wire_u32(c, &totals->epochs);
    wire_u32(c, &totals->passes);
    wire_u64(c, &totals->data);
    wire_loss(c, &totals->loss);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_check(c, !totals->has_costs || elastic_allows_costs(totals->batch, totals->micro_batch));
    wire_elastic_comparison(c, &totals->comparison);
}

static void wire_time(struct wire_cursor *c, uint64_t *value)
{
    wire_u64(c, value);
    wire_check(c, *value <= ELASTIC_MEASUREMENT_MAX);
}

bool elastic_is_quotable(char character)
{
    return character >= ' ' && character <= '~' && character != '"';
}

static void wire_pace(struct wire_cursor *c, struct elastic_pace *pace)
{
    bool *const flags[] = {&pace->is_waiting, &pace->is_moving_state, &pace->lacks_state,
                           &pace->has_no_share, &pace->is_starting};

    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_time(c, &pace->busy_ns);
    wire_time(c, &pace->idle_ns);
    wire_time(c, &pace->sending_ns);
    wire_u64(c, &pace->slow_peers);
    wire_time(c, &pace->queue_ns);
}

void elastic_fitness_raise(struct elastic_fitness *fitness, enum fitness_verdict verdict,
                           const char *cause)
{
    if (verdict <= fitness->verdict)
        return;
    *fitness = (struct elastic_fitness){.verdict = verdict};
    for (size_t i = 0; cause[i] && i + 1 < sizeof fitness->cause; i++)
        fitness->cause[i] = elastic_is_quotable(cause[i]) ? cause[i] : '?';
}

static void wire_fitness(struct wire_cursor *c, struct elastic_fitness *fitness)
{
    wire_narrow(c, &fitness->verdict, 1);
    wire_check(c, fitness->verdict < FITNESS_VERDICTS);
    wire_string(c, fitness->cause, sizeof fitness->cause, 2, elastic_is_quotable);
}

static void wire_link_rates(struct wire_cursor *c, uint64_t bytes_per_s[LAYOUT_LEVELS])
{
    wire_time(c, &bytes_per_s[LAYOUT_HOST]);
    wire_time(c, &bytes_per_s[LAYOUT_ZONE]);
}

static void wire_paths(struct wire_cursor *c, struct elastic_paths *paths)
{
    wire_u32(c, &paths->rated_id);
    wire_narrow(c, &paths->rtts_count, 1);
    if (!wire_check(c, paths->rtts_count <= ELASTIC_MEMBERS_MAX))
        return;
    for (struct elastic_rtt *rtt = paths->rtts; rtt < paths->rtts + paths->rtts_count; rtt++) {
        wire_u32(c, &rtt->id);
        wire_u32(c, &rtt->rtt_us);
        wire_check(c, rtt->rtt_us > 0);
    }
}

bool elastic_passes_include(const struct elastic_passes *passes, uint32_t pass)
{
    for (uint32_t i = 0; i < passes->count; i++)
        if (passes->list[i] == pass)
            return true;
    return false;
}

void elastic_passes_add(struct elastic_passes *passes, uint32_t pass)
{
    if (passes->count < ELASTIC_PASSES_MAX && !elastic_passes_include(passes, pass))
        passes->list[passes->count++] = pass;
}

static void wire_passes(struct wire_cursor *c, struct elastic_passes *passes)
{
    wire_narrow(c, &passes->count, 1);
    if (!wire_check(c, passes->count <= ELASTIC_PASSES_MAX))
        return;
    for (uint32_t i = 0; i < passes->count; i++)
        wire_u32(c, &passes->list[i]);
}

void wire_elastic_report(struct wire_cursor *c, struct elastic_report *report)
{
    bool *const flags[] = {&report->is_view_over, &report->is_caught_up, &report->is_stalled,
                           &report->is_finished,  &report->has_tried,    &report->wants_work};
    bool *const end_flags[] = {&report->is_leaving,  &report->has_left_early, &report->can_save,
                               &report->is_main,     &report->is_home,        &report->wants_stop,
                               &report->ends_passes, &report->may_end_pass};

    wire_history(c, &report->history);
    wire_u64(c, &report->run);
    wire_u64(c, &report->seed);
    wire_u64(c, &report->installed);
    wire_u64(c, &report->halted);
    wire_u32(c, &report->exchanges);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_flags(c, end_flags, sizeof end_flags / sizeof *end_flags);
    if (report->is_home)
        wire_u64(c, &report->refresh_ns);
    wire_narrow(c, &report->saving, 1);
    wire_time(c, &report->overdue_ns);
    wire_check(c, report->saving < SAVING_STATES);
    wire_check(c, report->run != 0 || report->history.samples == 0);
    wire_pace(c, &report->pace);
    wire_totals(c, &report->totals);
    wire_time(c, &report->times.sample_ns);
    wire_time(c, &report->times.leaf_ns);
    wire_bool(c, &report->times.is_leaf_measured);
    wire_narrow(c, &report->times.leaf_doubt_percent, 1);
    wire_check(c, report->times.leaf_doubt_percent <= 100);
    wire_time(c, &report->times.excess_ns);
    wire_time(c, &report->times.apply_ns);
    wire_time(c, &report->times.overhead_ns);
    wire_time(c, &report->times.overlap_ns);
    wire_time(c, &report->times.merge_ns);
    wire_time(c, &report->times.wait_ns);
    wire_time(c, &report->times.rate_bps);
    wire_time(c, &report->times.lone_rate_bytes_per_s);
    wire_time(c, &report->times.rtt_ns);
    if (report->totals.has_costs)
        wire_u64(c, &report->times.task_cost);
    wire_u64(c, &report->work.samples);
    wire_u64(c, &report->work.exchanges);
    wire_u64(c, &report->work.compute_ns);
    wire_u64(c, &report->work.held_ns);
    wire_u64(c, &report->work.leaves);
    wire_u64(c, &report->work.cost);
    wire_u64(c, &report->work.steps);
    wire_string(c, report->repeated, sizeof report->repeated, 2, elastic_is_quotable);
    wire_fitness(c, &report->fitness);
    wire_u64(c, &report->good_rank);
    wire_link_rates(c, report->times.link_bytes_per_s);
    wire_paths(c, &report->paths);
    wire_passes(c, &report->kept_ends);
}

void wire_elastic_result(struct wire_cursor *c, struct elastic_result *result)
{
    wire_history(c, &result->history);
    wire_bool(c, &result->is_saved);
    wire_string(c, result->substitute, sizeof result->substitute, 2, is_in_lines);
}

static void wire_speed(struct wire_cursor *c, struct elastic_speed *speed)
{
    wire_u32(c, &speed->unit_time);
    wire_u32(c, &speed->fixed_cost);
    wire_check(c, speed->unit_time > 0 && speed->unit_time <= ELASTIC_UNIT_TIME_MAX);
}

static void wire_members(struct wire_cursor *c, struct elastic_view *view)
{
    uint64_t shares = 0;

    for (uint32_t rank = 0; rank < view->count; rank++) {
        struct view_member *listed = &view->members[rank];
        const bool has_share = rank < view->size && view->batch > 0;

        wire_view_peer(c, &listed->peer);
        wire_u32(c, &listed->share);
        wire_narrow(c, &listed->donor, 1);
        wire_u64(c, &listed->transfer);
        if (rank >= view->size)
            wire_bool(c, &listed->is_refresh);
        if (has_share && view->has_costs && !view->is_local)
            wire_speed(c, &listed->speed);
        wire_check(c, listed->peer.rank == rank && (listed->share > 0) == has_share);
        wire_check(c, listed->share <= view->batch);
        wire_check(c,
                   listed->transfer == 0 || (listed->donor < view->count && listed->donor != rank));
        shares += listed->share;
    }
    if (!c->failed && view->batch > 0 && !view->is_local && !view->has_costs)
        wire_check(c, shares == elastic_leaves(view->batch, view->micro_batch));
}

void wire_elastic_view(struct wire_cursor *c, struct elastic_view *view)
{
    bool *const flags[] = {&view->is_local,      &view->is_trial,  &view->ends_rounds,
                           &view->has_deadlines, &view->has_costs, &view->is_main,
                           &view->awaits_main,   &view->overlaps};

    wire_u64(c, &view->group);
    wire_u64(c, &view->run);
    wire_u64(c, &view->seed);
    wire_history(c, &view->start);
    wire_narrow(c, &view->rank, 1);
    wire_narrow(c, &view->size, 1);
    wire_narrow(c, &view->count, 1);
    wire_batch(c, &view->batch, &view->micro_batch);
    wire_flags(c, flags, sizeof flags / sizeof *flags);
    wire_narrow(c, &view->codec, 1);
    wire_narrow(c, &view->gradient_codec, 1);
    wire_narrow(c, &view->schedule, 1);
    wire_time(c, &view->period_ns);
    wire_u32(c, &view->round_steps_max);
    wire_check(c, view->group != 0 && view->run != 0);
    wire_check(c, view->size >= 1 && view->size <= view->count && view->rank <= view->count);
    wire_check(c, view->is_local ? !view->is_trial : !view->ends_rounds);
    wire_check(c, view->gradient_codec == CODEC_F32 || codec_is_rotated(view->gradient_codec));
    wire_check(c, !view->is_local || (view->gradient_codec == CODEC_F32 && !view->overlaps));
    wire_check(c, !view->is_trial || view->size > 1);
    wire_check(c, view->schedule < ROUTE_SCHEDULES && view->schedule != ROUTE_RING);
    if (wire_check(c, view->count <= ELASTIC_MEMBERS_MAX && codec_is_dense(view->codec)))
        wire_members(c, view);
    wire_string(c, view->reason, sizeof view->reason, 2, is_in_lines);
    if (!c->failed)
        wire_layout(c, &view->layout, view->size);
    wire_link_rates(c, view->link_bytes_per_s);
    wire_passes(c, &view->wanted_ends);
}

uint64_t elastic_round_steps_max(uint64_t steps_total)
{
    const uint64_t steps = steps_total / ELASTIC_ROUNDS_MIN;

    if (steps_total == 0)
        return UINT64_MAX;
    return steps > 2 ? steps : 2;
}

bool elastic_view_is_standby(const struct elastic_view *view)
{
    return view->rank == view->count || view->members[view->rank].is_refresh;
}

uint32_t elastic_leaves(uint32_t batch, uint32_t micro_batch)
{
    return (batch - 1) / micro_batch + 1;
}

uint32_t elastic_whole_step_len(uint32_t share, uint32_t members, uint32_t batch,
                                uint32_t micro_batch)
{
    const uint64_t nearest = ((uint64_t)share + (micro_batch - 1) / 2) / micro_batch;
    const uint64_t least = (elastic_leaves(batch, micro_batch) - 1) / (2 * members) + 1;
    const uint64_t len = (nearest > least ? nearest : least) * micro_batch;

    return len < batch ? (uint32_t)len : batch;
}

double elastic_compute_ns(const struct elastic_times *times, uint32_t samples, uint32_t micro_batch)
{
    return (double)elastic_leaves(samples, micro_batch) * (double)times->leaf_ns +
           (double)samples * (double)times->sample_ns;
}

double elastic_cost_ns(const struct elastic_times *times, uint64_t cost)
{
    return (double)times->leaf_ns + (double)cost / ELASTIC_MEAN_COST * (double)times->sample_ns;
}

bool elastic_allows_costs(uint32_t batch, uint32_t micro_batch)
{
    return batch > 0 && batch <= ELASTIC_COSTS_BATCH_MAX && micro_batch == batch;
}
