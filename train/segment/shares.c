/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the speed of a shared or throttled machine changes within seconds, and with equal shares
 * every round takes as long as the slowest rank.  So each rank sends its progress when it starts a
 * round.  That arrives with the overlapped exchange, and all ranks derive from it the same shares
 * for the next round, which they should then finish together.  The steps' notes record the shares.
 */
#include <train/segment/shares.h>

#include <train/segment/chunks.h>
#include <train/segment/steps.h>

enum {
    BALANCED_BATCHES_MIN = 4, /* of an equal share; a worker gets at least one in so many of them */
    UNMEASURED_ROUNDS = 2
};

/* As on the wire. */
struct progress {
    uint64_t elapsed_ns;
    uint64_t batch_ns; /* 0: the rank can only take equal shares */
};

uint32_t shares_rounds(const struct segment_config *config)
{
    return (config->count + config->mode.period - 1) / config->mode.period;
}

/* Rounds are equally long, since a short one could not hide an exchange. */
uint32_t shares_first_step(const struct segment_config *config, uint32_t round)
{
    return config->count * round / shares_rounds(config);
}

static struct slice round_steps(const struct segment_config *config, uint32_t round)
{
    const uint32_t first = shares_first_step(config, round);

    return (struct slice){first, shares_first_step(config, round + 1) - first};
}

static struct slice samples_of(const struct segment_config *config, struct slice steps)
{
    return steps_slice(config, (uint32_t)steps.position, (uint32_t)steps.position + steps.count);
}

struct slice shares_round_slice(const struct segment_config *config, uint32_t round)
{
    return samples_of(config, round_steps(config, round));
}

bool shares_are_balanced(const struct segment_config *config)
{
    return config->settings.kind == STRATEGY_AUTO && config->settings.overlap &&
           shares_rounds(config) > UNMEASURED_ROUNDS &&
           round_steps(config, 0).count / config->mode.workers >= BALANCED_BATCHES_MIN;
}

static struct slice equal_share(const struct segment_config *config, uint32_t round,
                                uint32_t worker)
{
    const uint32_t workers = config->mode.workers;

    if (shares_are_balanced(config))
        return samples_of(config, schedule_part(round_steps(config, round), workers, worker));
    return schedule_part(shares_round_slice(config, round), workers, worker);
}

bool shares_samples(const struct segment_config *config, uint32_t round, struct slice *out)
{
    if (round >= shares_rounds(config))
        return false;
    const uint64_t position = equal_share(config, round, config->cuts[config->rank]).position;
    const struct slice last = equal_share(config, round, config->cuts[config->rank + 1] - 1);

    *out = config->order
               ? shares_round_slice(config, round)
               : (struct slice){position, (uint32_t)(last.position + last.count - position)};
    return true;
}

/* Gives each batch to the rank that would finish it first. */
static void divide_by_speed(struct shares *shares, const struct segment_config *config,
                            const struct progress *ranks, uint32_t batches)
{
    const uint32_t least = batches / config->mode.workers / BALANCED_BATCHES_MIN;
    uint64_t end_ns[STRATEGY_WORKERS_MAX] = {0}; /* with one more batch */
    uint32_t given[STRATEGY_WORKERS_MAX] = {0};

    for (uint32_t rank = 0; rank < config->size; rank++) {
        end_ns[rank] = ranks[rank].elapsed_ns + ranks[rank].batch_ns;
        for (uint32_t i = config->cuts[rank]; i < config->cuts[rank + 1]; i++) {
            end_ns[rank] += (shares->batches[i] + least) * ranks[rank].batch_ns;
            shares->batches[i] = least;
        }
    }
    for (uint32_t i = least * config->mode.workers; i < batches; i++) {
        uint32_t best = 0;

        for (uint32_t rank = 1; rank < config->size; rank++)
            best = end_ns[rank] < end_ns[best] ? rank : best;
        const uint32_t *own = &config->cuts[best];

        end_ns[best] += ranks[best].batch_ns;
        shares->batches[own[0] + given[best]++ % (own[1] - own[0])]++;
    }
}

static struct mail_key progress_key(uint32_t rank, uint32_t round)
{
    return (struct mail_key){MAIL_PROGRESS, 0, rank, round};
}

static bool divide(struct shares *shares, struct segment *segment, uint32_t round)
{
    const struct segment_config *config = &segment->config;
    const struct slice steps = round_steps(config, round);
    const uint32_t senders = round < UNMEASURED_ROUNDS ? 0 : config->size;
    struct progress ranks[STRATEGY_WORKERS_MAX] = {0};
    bool is_equal = senders == 0;

    for (uint32_t rank = 0; rank < senders; rank++)
        if (!mailbox_peek(&segment->mailbox, progress_key(rank, round - 1)))
            return false;
    for (uint32_t rank = 0; rank < senders; rank++) {
        if (!chunks_take_bytes(segment, progress_key(rank, round - 1), &ranks[rank], sizeof *ranks))
            return false;
        is_equal |= ranks[rank].batch_ns == 0;
    }
    for (uint32_t i = 0; is_equal && i < config->mode.workers; i++)
        shares->batches[i] = schedule_part(steps, config->mode.workers, i).count;
    if (!is_equal)
        divide_by_speed(shares, config, ranks, steps.count);
    return true;
}

static bool divide_as_logged(struct shares *shares, struct segment *segment, uint32_t round)
{
    const struct segment_config *config = &segment->config;
    const uint32_t end = shares_first_step(config, round + 1);
    uint32_t step = shares_first_step(config, round);

    for (uint32_t i = 0; i < config->mode.workers; i++) {
        for (shares->batches[i] = 0; step < end && config->order[step] == i; step++)
            shares->batches[i]++;
        if (shares->batches[i] == 0)
            steps_end(segment, SEGMENT_BAD_MAIL);
    }
    if (step < end)
        steps_end(segment, SEGMENT_BAD_MAIL);
    return segment->outcome == SEGMENT_RUNNING;
}

static void send_progress(struct shares *shares, struct segment *segment, uint32_t round)
{
    const uint64_t batch_ns = (segment->compute_ns - shares->earlier_compute_ns) /
                              (segment->samples - shares->earlier_samples) *
                              segment->run->schedule.batch;
    const struct progress progress = {segment->elapsed_ns,
                                      segment->config.has_all_samples ? batch_ns : 0};

    chunks_send_bytes(segment, CHUNKS_ALL_RANKS,
                      (struct mail_header){.key = progress_key(segment->config.rank, round)},
                      &progress, sizeof progress);
    shares->earlier_samples = segment->samples;
    shares->earlier_compute_ns = segment->compute_ns;
}

bool shares_next(struct shares *shares, struct segment *segment, uint32_t round)
{
    const struct segment_config *config = &segment->config;
    uint32_t step = shares_first_step(config, round);

    if (!shares_are_balanced(config)) {
        for (uint32_t i = 0; i < config->mode.workers; i++)
            shares->samples[i] = equal_share(config, round, i);
        return true;
    }
    if (!(config->order ? divide_as_logged : divide)(shares, segment, round))
        return false;
    for (uint32_t i = 0; i < config->mode.workers; i++) {
        shares->samples[i] = steps_slice(config, step, step + shares->batches[i]);
        for (uint32_t k = 0; k < shares->batches[i]; k++)
            segment->reports[step++].note.worker = (uint16_t)i;
    }
    if (!config->order && round > 0 && round + 1 < shares_rounds(config))
        send_progress(shares, segment, round);
    return true;
}
