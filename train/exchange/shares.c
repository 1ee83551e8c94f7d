/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the speed of a shared or throttled machine changes within seconds, and with equal shares
 * every round takes as long as the slowest rank.  So each rank sends its progress when it starts a
 * round.  That arrives with the overlapped exchange, and all ranks derive from it the same shares
 * for the next round, which they should then finish together.  The steps' notes record the shares.
 */
#include <train/exchange/shares.h>

enum {
    BALANCED_BATCHES_MIN = 4, /* of an equal share; a worker gets at least one in so many of them */
    UNMEASURED_ROUNDS = 2
};

uint32_t shares_rounds(const struct exchange_config *config)
{
    return (config->count + config->mode.period - 1) / config->mode.period;
}

/* Rounds are equally long, since a short one could not hide an exchange. */
uint32_t shares_first_step(const struct exchange_config *config, uint32_t round)
{
    return config->count * round / shares_rounds(config);
}

static struct slice round_steps(const struct exchange_config *config, uint32_t round)
{
    const uint32_t first = shares_first_step(config, round);

    return (struct slice){first, shares_first_step(config, round + 1) - first};
}

static struct slice samples_of(const struct exchange_config *config, struct slice steps)
{
    return segment_slice(config, (uint32_t)steps.position, (uint32_t)steps.position + steps.count);
}

struct slice shares_round_slice(const struct exchange_config *config, uint32_t round)
{
    return samples_of(config, round_steps(config, round));
}

bool shares_are_balanced(const struct exchange_config *config)
{
    return strategy_traits(config->settings.kind)->tunes_rounds && config->settings.overlap &&
           shares_rounds(config) > UNMEASURED_ROUNDS &&
           round_steps(config, 0).count / config->mode.workers >= BALANCED_BATCHES_MIN;
}

static struct slice equal_share(const struct exchange_config *config, uint32_t round,
                                uint32_t worker)
{
    const uint32_t workers = config->mode.workers;

    if (shares_are_balanced(config))
        return samples_of(config, schedule_part(round_steps(config, round), workers, worker));
    return schedule_part(shares_round_slice(config, round), workers, worker);
}

bool shares_samples(const struct exchange_config *config, uint32_t round, struct slice *out)
{
    if (round >= shares_rounds(config) || exchange_share(config).count == 0)
        return false;
    const uint64_t position = equal_share(config, round, config->cuts[config->group.rank]).position;
    const struct slice last = equal_share(config, round, config->cuts[config->group.rank + 1] - 1);

    *out = config->order
               ? shares_round_slice(config, round)
               : (struct slice){position, (uint32_t)(last.position + last.count - position)};
    return true;
}

/* Gives each batch to the rank that would finish it first. */
static void divide_by_speed(struct shares *shares, const struct exchange_config *config,
                            uint32_t batches)
{
    const struct progress *ranks = shares->ranks;
    const uint32_t least = batches / config->mode.workers / BALANCED_BATCHES_MIN;
    uint64_t end_ns[STRATEGY_WORKERS_MAX] = {0}; /* with one more batch */
    uint32_t given[STRATEGY_WORKERS_MAX] = {0};

    for (uint32_t rank = 0; rank < config->group.size; rank++) {
        end_ns[rank] = ranks[rank].elapsed_ns + ranks[rank].batch_ns;
        for (uint32_t i = config->cuts[rank]; i < config->cuts[rank + 1]; i++) {
            end_ns[rank] += (shares->batches[i] + least) * ranks[rank].batch_ns;
            shares->batches[i] = least;
        }
    }
    for (uint32_t i = least * config->mode.workers; i < batches; i++) {
        uint32_t best = 0;

        for (uint32_t rank = 1; rank < config->group.size; rank++)
            best = end_ns[rank] < end_ns[best] ? rank : best;
        const uint32_t *own = &config->cuts[best];

        end_ns[best] += ranks[best].batch_ns;
        shares->batches[own[0] + given[best]++ % (own[1] - own[0])]++;
    }
}

static void divide(struct shares *shares, struct segment *segment, uint32_t round)
{
    const struct exchange_config *config = segment->config;
    const struct slice steps = round_steps(config, round);
    bool is_equal = round < UNMEASURED_ROUNDS;

    for (uint32_t rank = 0; rank < config->group.size; rank++)
        is_equal |= shares->ranks[rank].batch_ns == 0;
    for (uint32_t i = 0; is_equal && i < config->mode.workers; i++)
        shares->batches[i] = schedule_part(steps, config->mode.workers, i).count;
    if (!is_equal)
        divide_by_speed(shares, config, steps.count);
}

static void divide_as_logged(struct shares *shares, struct segment *segment, uint32_t round)
{
    const struct exchange_config *config = segment->config;
    const uint32_t end = shares_first_step(config, round + 1);
    uint32_t step = shares_first_step(config, round);

    for (uint32_t i = 0; i < config->mode.workers; i++) {
        for (shares->batches[i] = 0; step < end && config->order[step] == i; step++)
            shares->batches[i]++;
        if (shares->batches[i] == 0)
            outcome_set(&segment->outcome, EXCHANGE_BAD_MESSAGE);
    }
    if (step < end)
        outcome_set(&segment->outcome, EXCHANGE_BAD_MESSAGE);
}

void shares_next(struct shares *shares, struct segment *segment, uint32_t round)
{
    const struct exchange_config *config = segment->config;
    uint32_t step = shares_first_step(config, round);

    if (!shares_are_balanced(config)) {
        for (uint32_t i = 0; i < config->mode.workers; i++)
            shares->samples[i] = equal_share(config, round, i);
        return;
    }
    (config->order ? divide_as_logged : divide)(shares, segment, round);
    if (!segment_is_running(segment))
        return;
    for (uint32_t i = 0; i < config->mode.workers; i++) {
        shares->samples[i] = segment_slice(config, step, step + shares->batches[i]);
        for (uint32_t k = 0; k < shares->batches[i]; k++)
            segment->exchange.reports[step++].note.worker = (uint16_t)i;
    }
    assert(step == shares_first_step(config, round + 1));
}

bool shares_note_progress(struct shares *shares, const struct segment *segment, uint32_t round)
{
    const struct exchange_config *config = segment->config;

    if (!shares_are_balanced(config) || config->order || config->follows || round == 0 ||
        round + 1 == shares_rounds(config))
        return false;
    assert(segment->samples > shares->earlier_samples);
    const uint64_t batch_ns = (segment->compute_ns - shares->earlier_compute_ns) /
                              (segment->samples - shares->earlier_samples) *
                              segment->exchange.run->schedule.batch;

    shares->ranks[config->group.rank] =
        (struct progress){segment->elapsed_ns, config->has_all_samples ? batch_ns : 0};
    shares->earlier_samples = segment->samples;
    shares->earlier_compute_ns = segment->compute_ns;
    return true;
}
