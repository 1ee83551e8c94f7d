/* SPDX-License-Identifier: MIT */
#include <cluster/group/packing.h>

#include <cluster/util/numbers.h>

#include <string.h>

enum {
    REVIEW_PERIOD_NS = 5000000, /* reading every connection is too slow for every chunk */
    RATE_LEN_MIN = 16 << 10,    /* about an initial window; less shows only the round trip */
    SAMPLE_LEN_MIN = 2 << 20,
    PACKED_TRIAL_LEN_MIN = 4 * SAMPLE_LEN_MIN,
    SAMPLE_MIN_NS = 40000000, /* several time slices of a busy scheduler */
    STEADY_SAMPLES_MIN = 4,   /* show that the rate does not fluctuate */
    NOISY_SAMPLES = 5,        /* a phase lasts so many times as long while the rate fluctuates */
    BACKLOGS_MIN = 4,         /* a trial affects a whole backlog, and must cost only a fraction */
    SCORE_MAX = 6,            /* trials then take under 2 % of the time */
    COLLAPSE_FACTOR = 3       /* a rate that falls so far has met a different limit */
};

/* Latency limits a shorter operation. */
static const double operation_min_s = 1e-3;

/* The rate fluctuates if the best sample has so many times the mean. */
static const double noisy_ratio = 1.1;

/* Neither a link nor a CPU carries fewer bytes unpacked, so a trial below this part has stalled. */
static const double stalled_part = 0.85;

/* A smaller saving is within the error of a comparison. */
static const double saving_min = 0.03;

/* Packing must achieve this part of the gain that its saving allows, or else `gain_enough`.  A tie
 * counts against it, since one member's packing hardly changes the rate of a large, busy group. */
static const double gain_part_min = 1.0 / 3;
static const double gain_enough = 0.1;

/* A fast rate that fluctuates from one time slice to the next follows the scheduler, and not a
 * link. A smaller gain than this is then chance. */
static const double gain_beyond_noise = 0.5;

bool packing_parse(enum packing_mode *mode, const char *setting, bool has_key)
{
    if (!setting || !setting[0] || strcmp(setting, "auto") == 0) {
        /* Encryption does not hide lengths, and packed lengths depend on the values. */
        *mode = has_key ? PACKING_PADDED : PACKING_ON;
        return true;
    }
    if (strcmp(setting, "on") != 0 && strcmp(setting, "off") != 0)
        return false;
    *mode = strcmp(setting, "on") == 0 ? PACKING_ON : PACKING_OFF;
    return true;
}

struct recent_rates {
    double mean, best;
};

/* Stalls and the ends of operations only lower a rate, so the best sample shows the limit. */
static struct recent_rates recent_rates(const struct packing_phase *phase)
{
    const size_t count =
        phase->samples_count < PACKING_SAMPLES_KEPT ? phase->samples_count : PACKING_SAMPLES_KEPT;
    struct recent_rates rates = {0};

    for (size_t i = 0; i < count; i++) {
        rates.mean += phase->rates[i] / (double)count;
        if (phase->rates[i] > rates.best)
            rates.best = phase->rates[i];
    }
    return rates;
}

static void begin_phase(struct packing *packing, bool is_unpacked, uint64_t backlog_len)
{
    packing->phase = (struct packing_phase){.is_unpacked = is_unpacked,
                                            .earlier_len = backlog_len,
                                            .unpacked_len = packing->packer.unpacked_len,
                                            .sent_len = packing->packer.sent_len};
}

static bool is_phase_over(const struct packing *packing)
{
    const struct packing_phase *phase = &packing->phase;
    const int lead = phase->is_unpacked ? -packing->score : packing->score;
    const bool is_trial = lead < 0 || (lead == 0 && phase->is_unpacked);
    const bool has_stalled = is_trial && phase->is_unpacked &&
                             recent_rates(phase).best < stalled_part * packing->packed_rate;
    const uint64_t factor = is_trial ? 1 : UINT64_C(1) << lead;
    const uint64_t noisy_ns = factor * NOISY_SAMPLES * SAMPLE_MIN_NS;

    if (has_stalled && phase->samples_count < NOISY_SAMPLES)
        return false;
    if (phase->samples_count < factor ||
        (!packing->is_steady && phase->measured.taken_ns < noisy_ns))
        return false;
    /* A longer packed trial costs little on a slow link, and then surely shows the link's rate. */
    if (is_trial)
        return phase->is_unpacked || phase->measured.bytes >= PACKED_TRIAL_LEN_MIN;
    const uint64_t backlog_len = phase->backlog_sum_len / phase->reviews_count;

    return phase->measured.bytes >= factor * BACKLOGS_MIN * max(backlog_len, SAMPLE_LEN_MIN);
}

/* The unpacked bytes for each byte that was sent in this phase. */
static double phase_expansion(const struct packing *packing)
{
    const uint64_t unpacked_len = packing->packer.unpacked_len - packing->phase.unpacked_len;
    const uint64_t sent_len = packing->packer.sent_len - packing->phase.sent_len;

    return sent_len > 0 ? (double)unpacked_len / (double)sent_len : 1;
}

static void compare_phases(struct packing *packing)
{
    const double possible_gain = packing->expansion - 1;
    const double gain = packing->packed_rate * packing->expansion / packing->unpacked_rate - 1;
    const bool is_fast = packing->unpacked_rate * SAMPLE_MIN_NS / 1e9 > SAMPLE_LEN_MIN;
    const bool follows_scheduler = is_fast && !packing->is_steady;
    const bool has_paid = follows_scheduler
                              ? gain >= gain_beyond_noise
                              : gain >= gain_enough || gain >= gain_part_min * possible_gain;

    if (has_paid && packing->score < SCORE_MAX)
        packing->score++;
    else if (!has_paid && packing->score > -SCORE_MAX)
        packing->score--;
    if (!has_paid && follows_scheduler && packing->score == -1)
        packing->score--; /* Further short phases would only cost CPU time. */
}

static void end_phase(struct packing *packing, double rate, uint64_t backlog_len)
{
    const bool was_unpacked = packing->phase.is_unpacked;
    const double expansion = phase_expansion(packing);

    if (!was_unpacked && expansion < 1 + saving_min) { /* It has had too little to pack. */
        begin_phase(packing, false, 0);
        return;
    }
    if (was_unpacked) {
        packing->unpacked_rate = rate;
    } else {
        packing->packed_rate = rate;
        packing->expansion = expansion;
    }
    const bool favoured_packing = packing->score >= 0;

    if (packing->unpacked_rate > 0)
        compare_phases(packing);
    /* An unpacked trial that has turned the score goes on as the favoured mode. */
    if (was_unpacked && favoured_packing && packing->score < 0)
        return;
    begin_phase(packing, !was_unpacked, backlog_len);
}

static void end_sample(struct packing *packing, uint64_t backlog_len)
{
    struct packing_phase *phase = &packing->phase;

    phase->rates[phase->samples_count++ % PACKING_SAMPLES_KEPT] =
        deliveries_bytes_per_s(phase->sample);
    phase->measured = deliveries_plus(phase->measured, phase->sample);
    phase->sample = (struct deliveries){0};
    const struct recent_rates rates = recent_rates(phase);
    const bool has_collapsed = phase->is_unpacked && packing->score < 0 &&
                               phase->samples_count >= NOISY_SAMPLES &&
                               COLLAPSE_FACTOR * rates.best < packing->unpacked_rate;

    if (rates.best > noisy_ratio * rates.mean)
        packing->is_steady = false;
    else if (phase->samples_count >= STEADY_SAMPLES_MIN)
        packing->is_steady = true;
    if (has_collapsed) {
        packing->score = 0;
        packing->unpacked_rate = rates.best;
        begin_phase(packing, false, backlog_len);
    } else if (is_phase_over(packing)) {
        end_phase(packing, rates.best, backlog_len);
    }
}

void packing_on_deliveries(struct packing *packing, struct deliveries fresh, uint64_t backlog_len)
{
    struct packing_phase *phase = &packing->phase;

    phase->backlog_sum_len += backlog_len;
    phase->reviews_count++;
    if (phase->earlier_len > 0)
        phase->earlier_len = max(phase->earlier_len, fresh.bytes) - fresh.bytes;
    else
        phase->sample = deliveries_plus(phase->sample, fresh);
    if (phase->sample.bytes >= RATE_LEN_MIN)
        packing->latest_rate = deliveries_bytes_per_s(phase->sample);
    if (phase->sample.bytes >= SAMPLE_LEN_MIN && phase->sample.taken_ns >= SAMPLE_MIN_NS)
        end_sample(packing, backlog_len);
    const bool packs = !phase->is_unpacked && packing->latest_rate > 0;
    const uint64_t len_min = 1 + (uint64_t)(operation_min_s * packing->latest_rate);
    /* Packing may resume during a long operation, which must have been measured from its start. */
    const uint64_t paused_len_min = packing->score >= 0 ? max(len_min, SAMPLE_LEN_MIN) : 0;

    packing->packer.operation_len_min = packs ? len_min : 0;
    packing->packer.measured_len_min = packs ? len_min : paused_len_min;
}

/* The connections share this member's link and its thread, so their joint rate counts. */
struct packer *packing_review(struct packing *packing, struct peers *peers)
{
    struct deliveries joint = {0};

    if (packing->mode == PACKING_OFF || (peers->count > 0 && peers_all_share_memory(peers)))
        return NULL;
    packing->packer.pads = packing->mode == PACKING_PADDED;
    if (peers->now_ns < packing->review_ns)
        return &packing->packer;
    packing->review_ns = peers->now_ns + REVIEW_PERIOD_NS;
    for (uint32_t i = 0; i < peers->count && !peers->list[i].is_partner; i++) {
        const struct deliveries reading = peers_deliveries(peers, &peers->list[i]);
        const struct deliveries fresh = deliveries_since(reading, packing->readings[i]);

        packing->readings[i] = reading;
        if (packing->packer.is_far[peers->list[i].rank]) {
            joint.bytes += fresh.bytes;
            joint.taken_ns = max(joint.taken_ns, fresh.taken_ns);
        }
    }
    packing_on_deliveries(packing, joint, peers->window.unacknowledged_len);
    return &packing->packer;
}
