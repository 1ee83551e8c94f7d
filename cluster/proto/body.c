/* SPDX-License-Identifier: MIT */
#include <cluster/proto/body.h>
#include <cluster/proto/message.h>
#include <cluster/util/bytes.h>

#include <math.h>

enum { THREADS_MAX = 4096 };

/* A text is its length (u16) and its bytes. */
static void write_text(struct wire_writer *w, const char *text, size_t cap)
{
    size_t len = strlen(text);

    assert(len < cap);
    write_u16(w, (uint16_t)len);
    write_bytes(w, text, len);
}

/* UTF-8 passes; what moves a terminal's cursor does not. */
static bool is_printable(uint8_t byte)
{
    return byte >= ' ' && byte != 0x7f;
}

static void read_text(struct wire_reader *r, char *out, size_t cap)
{
    size_t len = read_u16(r);
    const uint8_t *bytes = read_bytes(r, len);

    out[0] = '\0';
    if (!bytes)
        return;
    if (len >= cap) {
        r->failed = true;
        return;
    }
    for (size_t i = 0; i < len; i++) {
        if (!is_printable(bytes[i]))
            r->failed = true;
    }
    memcpy(out, bytes, len);
    out[len] = '\0';
}

/* 0 or 1 and nothing else. */
static bool read_bool(struct wire_reader *r)
{
    uint8_t value = read_u8(r);

    if (value > 1)
        r->failed = true;
    return value == 1;
}

bool body_name_ok(const char *name)
{
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";
    size_t len = strlen(name);

    return len > 0 && len < BODY_NAME_MAX && strspn(name, allowed) == len;
}

size_t body_join_encode(const struct body_join *join, uint8_t out[BODY_MAX])
{
    struct wire_writer w = wire_writer(out, BODY_MAX);

    assert(body_name_ok(join->name));
    write_u64(&w, join->instance);
    write_u32(&w, join->threads);
    write_text(&w, join->name, sizeof join->name);
    return w.len;
}

bool body_join_decode(struct body_join *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    struct body_join join = {.instance = read_u64(&r)};

    join.threads = read_u32(&r);
    read_text(&r, join.name, sizeof join.name);
    if (!read_done(&r) || !body_name_ok(join.name))
        return false;
    if (join.threads == 0 || join.threads > THREADS_MAX)
        return false;
    *out = join;
    return true;
}

static void write_set(struct wire_writer *w, const struct body_set *set)
{
    write_bytes(w, set->digest, sizeof set->digest);
    write_u64(w, set->count);
    write_u32(w, set->sample_bytes);
    write_u8(w, set->element);
    write_u32(w, set->targets);
    write_text(w, set->images, sizeof set->images);
    write_text(w, set->labels, sizeof set->labels);
    write_text(w, set->column, sizeof set->column);
}

static void read_set(struct wire_reader *r, struct body_set *set)
{
    read_into(r, set->digest, sizeof set->digest);
    set->count = read_u64(r);
    set->sample_bytes = read_u32(r);
    set->element = read_bool(r);
    set->targets = read_u32(r);
    read_text(r, set->images, sizeof set->images);
    read_text(r, set->labels, sizeof set->labels);
    read_text(r, set->column, sizeof set->column);
    if (set->count > 0 && set->sample_bytes == 0)
        r->failed = true;
}

static void write_optim(struct wire_writer *w, const struct body_optim *optim)
{
    write_u8(w, optim->optimizer);
    write_u8(w, optim->rate);
    write_f64(w, optim->lr);
    write_f64(w, optim->momentum);
    write_f64(w, optim->beta1);
    write_f64(w, optim->beta2);
    write_f64(w, optim->epsilon);
    write_f64(w, optim->weight_decay);
    write_f64(w, optim->clip);
    write_f64(w, optim->rate_factor);
    write_u64(w, optim->warmup);
    write_u64(w, optim->rate_every);
}

static double read_finite(struct wire_reader *r)
{
    const double value = read_f64(r);

    r->failed |= !isfinite(value);
    return value;
}

static void read_optim(struct wire_reader *r, struct body_optim *optim)
{
    optim->optimizer = read_u8(r);
    optim->rate = read_u8(r);
    optim->lr = read_finite(r);
    optim->momentum = read_finite(r);
    optim->beta1 = read_finite(r);
    optim->beta2 = read_finite(r);
    optim->epsilon = read_finite(r);
    optim->weight_decay = read_finite(r);
    optim->clip = read_finite(r);
    optim->rate_factor = read_finite(r);
    optim->warmup = read_u64(r);
    optim->rate_every = read_u64(r);
    r->failed |= optim->optimizer > BODY_OPTIMIZER_MAX || optim->rate > BODY_RATE_MAX ||
                 (optim->rate == BODY_RATE_MAX && optim->rate_every == 0);
}

static void read_rounds(struct wire_reader *r, uint32_t batch, struct body_rounds *rounds)
{
    rounds->workers = read_u32(r);
    rounds->sync_every = read_u32(r);
    rounds->outer_momentum = read_finite(r);
    r->failed |= rounds->workers > BODY_WORKERS_MAX ||
                 (rounds->workers > 0 && rounds->sync_every == 0) ||
                 (uint64_t)rounds->sync_every * batch > UINT32_MAX;
}

size_t body_welcome_encode(const struct body_welcome *welcome, uint8_t out[BODY_MAX])
{
    struct wire_writer w = wire_writer(out, BODY_MAX);

    assert(welcome->model_len <= BODY_MODEL_MAX);
    write_u64(&w, welcome->parameters);
    write_u64(&w, welcome->seed);
    write_u32(&w, welcome->epochs);
    write_u32(&w, welcome->batch);
    write_u32(&w, welcome->leaf);
    write_u32(&w, welcome->eval_leaf);
    write_u8(&w, welcome->drop_last);
    write_f64(&w, welcome->scale);
    write_f64(&w, welcome->mean);
    write_f64(&w, welcome->deviation);
    write_u32(&w, welcome->augment.channels);
    write_u32(&w, welcome->augment.height);
    write_u32(&w, welcome->augment.width);
    write_u32(&w, welcome->augment.shift);
    write_f64(&w, welcome->augment.flip);
    write_set(&w, &welcome->train);
    write_set(&w, &welcome->test);
    write_u32(&w, welcome->model_len);
    write_bytes(&w, welcome->model, welcome->model_len);
    write_optim(&w, &welcome->optim);
    write_u32(&w, welcome->rounds.workers);
    write_u32(&w, welcome->rounds.sync_every);
    write_f64(&w, welcome->rounds.outer_momentum);
    write_u8(&w, welcome->keeps_best);
    strategy_write(&w, &welcome->strategy);
    return w.len;
}

static bool welcome_sane(const struct body_welcome *welcome)
{
    const struct strategy_settings *strategy = &welcome->strategy;
    const bool rounds_fit =
        welcome->rounds.workers == 0 || strategy_is_plain(strategy) ||
        (strategy_has_fixed_rounds(strategy) && strategy->workers == welcome->rounds.workers);

    return rounds_fit && welcome->batch > 0 && welcome->leaf > 0 && welcome->eval_leaf > 0 &&
           isfinite(welcome->scale) && isfinite(welcome->mean) && isfinite(welcome->deviation) &&
           fabs(welcome->deviation) > 0 && welcome->augment.flip >= 0 &&
           welcome->augment.flip <= 1 && welcome->model_len <= BODY_MODEL_MAX;
}

bool body_welcome_decode(struct body_welcome *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    struct body_welcome welcome = {.parameters = read_u64(&r)};

    welcome.seed = read_u64(&r);
    welcome.epochs = read_u32(&r);
    welcome.batch = read_u32(&r);
    welcome.leaf = read_u32(&r);
    welcome.eval_leaf = read_u32(&r);
    welcome.drop_last = read_bool(&r);
    welcome.scale = read_f64(&r);
    welcome.mean = read_f64(&r);
    welcome.deviation = read_f64(&r);
    welcome.augment.channels = read_u32(&r);
    welcome.augment.height = read_u32(&r);
    welcome.augment.width = read_u32(&r);
    welcome.augment.shift = read_u32(&r);
    welcome.augment.flip = read_f64(&r);
    read_set(&r, &welcome.train);
    read_set(&r, &welcome.test);
    welcome.model_len = read_u32(&r);
    welcome.model = (const char *)read_bytes(&r, welcome.model_len);
    read_optim(&r, &welcome.optim);
    read_rounds(&r, welcome.batch, &welcome.rounds);
    welcome.keeps_best = read_bool(&r);
    welcome.strategy = strategy_read(&r);
    if (!read_done(&r) || !welcome_sane(&welcome))
        return false;
    *out = welcome;
    return true;
}

size_t body_refuse_encode(const char *text, uint8_t out[BODY_REFUSE_MAX])
{
    struct wire_writer w = wire_writer(out, BODY_REFUSE_MAX);
    char line[BODY_TEXT_MAX];
    size_t len;

    for (len = 0; text[len] != '\0' && len < sizeof line - 1; len++)
        line[len] = is_printable((uint8_t)text[len]) ? text[len] : '?';
    line[len] = '\0';
    write_text(&w, line, sizeof line);
    return w.len;
}

bool body_refuse_decode(char out[BODY_TEXT_MAX], const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    char text[BODY_TEXT_MAX];

    read_text(&r, text, sizeof text);
    if (!read_done(&r))
        return false;
    memcpy(out, text, sizeof text);
    return true;
}

size_t body_ready_encode(const struct body_ready *ready, uint8_t out[BODY_MAX])
{
    struct wire_writer w = wire_writer(out, BODY_MAX);

    write_u64(&w, ready->fingerprint);
    write_u8(&w, ready->has_train);
    write_u8(&w, ready->has_test);
    if (ready->samples > 0) {
        write_u32(&w, ready->samples);
        write_u8(&w, ready->has_bytes);
    }
    return w.len;
}

bool body_ready_decode(struct body_ready *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);
    struct body_ready ready = {.fingerprint = read_u64(&r)};

    ready.has_train = read_bool(&r);
    ready.has_test = read_bool(&r);
    if (r.left > 0) {
        ready.samples = read_u32(&r);
        ready.has_bytes = read_bool(&r);
        r.failed |= ready.samples == 0;
    }
    if (!read_done(&r))
        return false;
    *out = ready;
    return true;
}

size_t body_evaluated_len(uint32_t count)
{
    assert(count <= BODY_RESULTS_MAX);
    return (size_t)count * BODY_RESULT;
}

void body_evaluated_put(uint8_t *out, uint32_t idx, const struct body_result *result)
{
    struct wire_writer w = wire_writer(out + (size_t)idx * BODY_RESULT, BODY_RESULT);

    assert(idx < BODY_RESULTS_MAX);
    write_f64(&w, result->loss);
    write_u32(&w, result->correct);
    assert(w.len == BODY_RESULT);
}

bool body_evaluated_ok(uint32_t count, size_t len)
{
    return count <= BODY_RESULTS_MAX && len == (size_t)count * BODY_RESULT;
}

struct body_result body_evaluated_get(const uint8_t *body, uint32_t idx)
{
    struct wire_reader r = wire_reader(body + (size_t)idx * BODY_RESULT, BODY_RESULT);
    struct body_result result = {.loss = read_f64(&r)};

    result.correct = read_u32(&r);
    return result;
}
