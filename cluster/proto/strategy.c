/* SPDX-License-Identifier: MIT */
#include <cluster/proto/strategy.h>

#include <assert.h>
#include <math.h>

static const struct exchange_traits exchanges[EXCHANGE_KINDS] = {
    [EXCHANGE_ALL_REDUCE] = {.name = "all-reduce"},
    [EXCHANGE_GRADIENTS] = {.name = "gradients", .workers_max = STRATEGY_WORKERS_MAX},
    [EXCHANGE_DELTAS] = {.name = "deltas", .workers_max = STRATEGY_WORKERS_MAX, .has_rounds = true},
    [EXCHANGE_SERVERS] = {.name = "servers",
                          .workers_max = STRATEGY_SERVED_MAX,
                          .has_servers = true},
};

enum { SERVED = STRATEGY_TAKES_WORKERS | STRATEGY_TAKES_SERVERS };

static const struct strategy_traits strategies[STRATEGY_KINDS] = {
    [STRATEGY_SYNC] = {EXCHANGE_GRADIENTS, .may_all_reduce = true},
    [STRATEGY_LOCAL] = {EXCHANGE_DELTAS, .options = STRATEGY_TAKES_WORKERS | STRATEGY_TAKES_ROUNDS},
    [STRATEGY_SSP] = {EXCHANGE_SERVERS, .options = SERVED | STRATEGY_TAKES_STALENESS,
                      .is_adaptive = true},
    [STRATEGY_ASYNC] = {EXCHANGE_SERVERS, .options = SERVED, .is_adaptive = true},
    [STRATEGY_SWITCH] = {EXCHANGE_SERVERS, .options = SERVED | STRATEGY_TAKES_STALENESS,
                         .is_adaptive = true, .may_all_reduce = true},
    [STRATEGY_AUTO] = {EXCHANGE_DELTAS, .is_adaptive = true, .may_all_reduce = true,
                       .tunes_rounds = true},
};

const char *exchange_name(enum exchange_kind kind)
{
    return exchange_traits(kind)->name;
}

const struct exchange_traits *exchange_traits(enum exchange_kind kind)
{
    assert((unsigned)kind < EXCHANGE_KINDS);
    return &exchanges[kind];
}

const char *strategy_name(enum strategy_kind kind)
{
#define NAME(kind, name) #name,
    static const char *const names[] = {STRATEGIES(NAME)};

    assert((unsigned)kind < STRATEGY_KINDS);
    return names[kind];
}

const struct strategy_traits *strategy_traits(enum strategy_kind kind)
{
    assert((unsigned)kind < STRATEGY_KINDS);
    return &strategies[kind];
}

static bool may_be_sparse(const struct strategy_settings *settings)
{
    return settings->codec == STRATEGY_CODEC_AUTO || codec_is_sparse(settings->codec);
}

void strategy_write(struct wire_writer *w, const struct strategy_settings *settings)
{
    write_u8(w, (uint8_t)settings->kind);
    write_u8(w, (uint8_t)settings->codec);
    write_u8(w,
             (uint8_t)(settings->keeps_inner | settings->overlap << 1 | settings->nesterov << 2));
    write_u8(w, (uint8_t)settings->servers);
    write_u32(w, settings->workers);
    write_u32(w, settings->period);
    write_u32(w, settings->staleness);
    write_f64(w, settings->topk);
    write_f64(w, settings->outer_lr);
}

struct strategy_settings strategy_read(struct wire_reader *r)
{
    const uint8_t kind = read_u8(r), codec = read_u8(r), flags = read_u8(r);
    struct strategy_settings out = {.kind = (enum strategy_kind)kind,
                                    .codec = codec,
                                    .keeps_inner = flags & 1,
                                    .overlap = flags & 2,
                                    .nesterov = flags & 4,
                                    .servers = read_u8(r)};

    out.workers = read_u32(r);
    out.period = read_u32(r);
    out.staleness = read_u32(r);
    out.topk = read_f64(r);
    out.outer_lr = read_f64(r);
    if (kind >= STRATEGY_KINDS || codec > STRATEGY_CODEC_AUTO) {
        r->failed = true;
        return (struct strategy_settings){.kind = STRATEGY_SYNC};
    }
    r->failed |= flags > 7 || !isfinite(out.outer_lr) ||
                 (may_be_sparse(&out) && !(out.topk > 0 && out.topk <= 1));
    if (!strategy_is_plain(&out))
        r->failed |= out.workers > exchanges[strategies[kind].exchange].workers_max ||
                     (out.workers == 0 && !strategy_is_adaptive(&out));
    return out;
}

bool strategy_is_adaptive(const struct strategy_settings *settings)
{
    return strategy_traits(settings->kind)->is_adaptive || settings->codec == STRATEGY_CODEC_AUTO ||
           (strategy_only_averages(settings) &&
            (settings->period == 0 || settings->workers == 0)) ||
           (settings->codec != CODEC_F32 && settings->workers == 0);
}

bool strategy_is_plain(const struct strategy_settings *settings)
{
    return !strategy_is_adaptive(settings) && settings->codec == CODEC_F32 &&
           !settings->keeps_inner && !settings->overlap;
}

bool strategy_only_averages(const struct strategy_settings *settings)
{
    const struct strategy_traits *traits = strategy_traits(settings->kind);

    return exchanges[traits->exchange].has_rounds && !traits->may_all_reduce;
}

bool strategy_has_fixed_rounds(const struct strategy_settings *settings)
{
    return strategy_only_averages(settings) && !strategy_is_adaptive(settings);
}

struct worker_layout strategy_worker_layout(const struct strategy_settings *settings,
                                            uint32_t workers, size_t parameters,
                                            uint32_t inner_vectors)
{
    struct worker_layout layout = {
        .residual = may_be_sparse(settings) || settings->overlap ? parameters : 0,
        .total_residual = may_be_sparse(settings) ? (parameters + workers - 1) / workers : 0,
        .inner = settings->keeps_inner && inner_vectors > 0 ? inner_vectors * parameters + 1 : 0};

    layout.floats = layout.residual + layout.total_residual + layout.inner;
    return layout;
}

size_t strategy_saved_floats(const struct strategy_settings *settings, size_t parameters,
                             uint32_t inner_vectors)
{
    if (strategy_is_adaptive(settings))
        return 0;
    return strategy_worker_layout(settings, settings->workers, parameters, inner_vectors).floats;
}

bool mode_fits(const struct mode *mode, const struct strategy_settings *settings)
{
    const struct strategy_traits *strategy = strategy_traits(settings->kind);
    const struct exchange_traits *exchange = &exchanges[strategy->exchange];
    const bool is_adaptive = strategy_is_adaptive(settings);

    if (mode->exchange == EXCHANGE_ALL_REDUCE)
        return (is_adaptive ? strategy->may_all_reduce : strategy_is_plain(settings)) &&
               memcmp(mode, &(struct mode){0}, sizeof *mode) == 0;
    return mode->exchange == strategy->exchange && mode->codec < CODEC_KINDS &&
           (mode->codec == settings->codec || settings->codec == STRATEGY_CODEC_AUTO) &&
           mode->workers <= exchange->workers_max &&
           (mode->workers == settings->workers || is_adaptive) && mode->batch_scale >= 1 &&
           mode->batch_scale <= mode->workers && (mode->servers > 0) == exchange->has_servers &&
           mode->servers <= mode->workers && mode->period >= 1 &&
           ((is_adaptive && exchange->has_rounds) || mode->period * mode->batch_scale == 1);
}

void mode_write(struct wire_writer *w, const struct mode *mode)
{
    write_u8(w, mode->exchange);
    write_u8(w, mode->codec);
    write_u16(w, mode->workers);
    write_u16(w, mode->servers);
    write_u8(w, mode->batch_scale);
    write_u8(w, mode->reset);
    write_u16(w, mode->period);
}

struct mode mode_read(struct wire_reader *r)
{
    struct mode mode = {.exchange = read_u8(r)};

    mode.codec = read_u8(r);
    mode.workers = read_u16(r);
    mode.servers = read_u16(r);
    mode.batch_scale = read_u8(r);
    mode.reset = read_u8(r) != 0;
    mode.period = read_u16(r);
    return mode;
}
