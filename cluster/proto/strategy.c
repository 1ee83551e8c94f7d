/* SPDX-License-Identifier: MIT */
#include <cluster/proto/strategy.h>

#include <math.h>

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
    r->failed |= kind >= STRATEGY_KINDS || codec > STRATEGY_CODEC_AUTO || flags > 7 ||
                 !isfinite(out.outer_lr) ||
                 (codec >= CODEC_TOPK && !(out.topk > 0 && out.topk <= 1));
    if (!strategy_is_plain(&out))
        r->failed |=
            out.workers > STRATEGY_WORKERS_MAX || (out.workers == 0 && !strategy_is_adaptive(&out));
    return out;
}

bool strategy_is_adaptive(const struct strategy_settings *settings)
{
    return settings->kind > STRATEGY_LOCAL || settings->codec == STRATEGY_CODEC_AUTO ||
           (settings->kind == STRATEGY_LOCAL &&
            (settings->period == 0 || settings->workers == 0)) ||
           (settings->codec != CODEC_F32 && settings->workers == 0);
}

bool strategy_is_plain(const struct strategy_settings *settings)
{
    return !strategy_is_adaptive(settings) && settings->codec == CODEC_F32 &&
           !settings->keeps_inner && !settings->overlap;
}

struct worker_layout strategy_worker_layout(const struct strategy_settings *settings,
                                            uint32_t workers, size_t parameters,
                                            uint32_t inner_vectors)
{
    const bool may_be_sparse = settings->codec >= CODEC_TOPK;
    struct worker_layout layout = {
        .residual = may_be_sparse || settings->overlap ? parameters : 0,
        .total_residual = may_be_sparse ? (parameters + workers - 1) / workers : 0,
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

const char *exchange_name(enum exchange_kind kind)
{
    static const char *const names[] = {"all-reduce", "gradients", "deltas", "servers"};

    return names[kind];
}

bool mode_fits(const struct mode *mode, const struct strategy_settings *settings)
{
    static const uint8_t exchanges[STRATEGY_KINDS] = {
        [STRATEGY_SYNC] = EXCHANGE_GRADIENTS, [STRATEGY_LOCAL] = EXCHANGE_DELTAS,
        [STRATEGY_SSP] = EXCHANGE_SERVERS,    [STRATEGY_ASYNC] = EXCHANGE_SERVERS,
        [STRATEGY_SWITCH] = EXCHANGE_SERVERS, [STRATEGY_AUTO] = EXCHANGE_DELTAS};
    const bool is_adaptive = strategy_is_adaptive(settings);

    if (mode->exchange == EXCHANGE_ALL_REDUCE)
        return (is_adaptive ? settings->kind == STRATEGY_SYNC || settings->kind >= STRATEGY_SWITCH
                            : strategy_is_plain(settings)) &&
               memcmp(mode, &(struct mode){0}, sizeof *mode) == 0;
    return mode->exchange == exchanges[settings->kind] && mode->codec <= CODEC_TOPK &&
           (mode->codec == settings->codec || settings->codec == STRATEGY_CODEC_AUTO) &&
           mode->workers <= (mode->servers > 0 ? STRATEGY_SERVED_MAX : STRATEGY_WORKERS_MAX) &&
           (mode->workers == settings->workers || is_adaptive) && mode->batch_scale >= 1 &&
           mode->batch_scale <= mode->workers &&
           (mode->servers > 0) == (mode->exchange == EXCHANGE_SERVERS) &&
           mode->servers <= mode->workers && mode->period >= 1 &&
           ((is_adaptive && mode->exchange == EXCHANGE_DELTAS) ||
            mode->period * mode->batch_scale == 1);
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
