/* SPDX-License-Identifier: MIT */
#include <train/segment/chunks.h>

#include <train/segment/steps.h>

#include <math.h>
#include <stdlib.h>

enum { ENCODED_MAX = 2 * SEGMENT_CHUNK * sizeof(float), PULL_FACTOR_MAX = 3 };

static_assert(sizeof(struct mail_header) + ENCODED_MAX <= BODY_MAX, "a chunk fits a message");

struct bucket chunks_range(const struct segment *segment, uint32_t chunk)
{
    const size_t first = segment->parameters * chunk / segment->chunks;

    return (struct bucket){first, segment->parameters * (chunk + 1) / segment->chunks - first};
}

void chunks_send_bytes(struct segment *segment, uint32_t rank, struct mail_header header,
                       const void *body, size_t len)
{
    const uint32_t end = rank == CHUNKS_ALL_RANKS ? segment->config.size : rank + 1;

    for (uint32_t to = rank == CHUNKS_ALL_RANKS ? 0 : rank; to < end; to++) {
        struct mail *mail = mail_new(&header, body, len);

        if (!mail) {
            steps_end(segment, SEGMENT_NO_MEMORY);
            return;
        }
        mail->rank = to;
        if (to != segment->config.rank)
            mail_push(&segment->outbox, mail);
        else if (!mailbox_put(&segment->mailbox, mail))
            steps_end(segment, SEGMENT_BAD_MAIL);
    }
}

/* A pull combines the choices of several workers, so topk keeps more of it. */
static struct codec codec_of(const struct segment *segment, struct mail_key key)
{
    const double factor =
        key.kind == MAIL_PULL ? fmin(segment->config.mode.workers, PULL_FACTOR_MAX) : 1;
    struct codec codec = {.kind = (enum codec_kind)segment->config.mode.codec};

    if (codec.kind == CODEC_TOPK)
        codec.keep_ppm =
            (uint32_t)fmax(round(fmin(factor * segment->config.settings.topk, 1) * CODEC_PPM), 1);
    return codec;
}

/* Running statistics follow the encoded values as f32: a late or rounded update could make a
 * variance negative.  Returns those of a tensor, relative to the range; there may be none. */
static struct bucket exact_part(const struct segment *segment, struct bucket range, uint32_t idx)
{
    const struct nn_tensor tensor = nn_model_tensor(segment->run->model, idx);
    const size_t first = tensor.offset > range.first ? tensor.offset : range.first;
    const size_t tensor_end = tensor.offset + tensor.count, range_end = range.first + range.count;
    const size_t end = tensor_end < range_end ? tensor_end : range_end;

    if (!tensor.moving || first >= end || segment->config.mode.codec == CODEC_F32)
        return (struct bucket){0, 0};
    return (struct bucket){first - range.first, end - first};
}

static size_t encode(const struct segment *segment, struct mail_key key, const float *values,
                     uint8_t *bytes)
{
    const struct bucket range = chunks_range(segment, key.chunk);
    size_t len = codec_len(codec_of(segment, key), range.count);
    float rest[SEGMENT_CHUNK];

    memcpy(rest, values, range.count * sizeof *values);
    for (uint32_t i = 0; i < nn_model_tensors(segment->run->model); i++) {
        const struct bucket part = exact_part(segment, range, i);

        memcpy(bytes + len, values + part.first, part.count * sizeof *values);
        memset(rest + part.first, 0, part.count * sizeof *values);
        len += part.count * sizeof *values;
    }
    codec_encode(codec_of(segment, key), rest, NULL, range.count, bytes);
    return len;
}

static bool decode(const struct segment *segment, struct mail_key key, const uint8_t *bytes,
                   size_t len, float *out)
{
    const struct bucket range = chunks_range(segment, key.chunk);
    const size_t encoded_len = codec_len(codec_of(segment, key), range.count);
    struct wire_reader r = wire_reader(bytes, len);

    read_bytes(&r, encoded_len);
    if (r.failed || !codec_decode(codec_of(segment, key), bytes, encoded_len, out, range.count))
        return false;
    for (uint32_t i = 0; i < nn_model_tensors(segment->run->model); i++) {
        const struct bucket part = exact_part(segment, range, i);

        read_into(&r, out + part.first, part.count * sizeof *out);
    }
    return read_done(&r);
}

void chunks_send(struct segment *segment, uint32_t rank, struct mail_header header,
                 const float *values, float *decoded)
{
    uint8_t bytes[ENCODED_MAX];
    const size_t len = encode(segment, header.key, values, bytes);

    chunks_send_bytes(segment, rank, header, bytes, len);
    if (decoded && !decode(segment, header.key, bytes, len, decoded))
        steps_end(segment, SEGMENT_BAD_MAIL);
}

void chunks_send_with_residual(struct segment *segment, uint32_t rank, struct mail_header header,
                               const float *values, float *residual)
{
    const size_t count = chunks_range(segment, header.key.chunk).count;
    float sent[SEGMENT_CHUNK] = {0};

    chunks_add(residual, 1, values, count);
    chunks_send(segment, rank, header, residual, sent);
    chunks_add(residual, -1, sent, count);
}

static bool consume(struct segment *segment, struct mail *mail, bool is_valid)
{
    if (!is_valid)
        steps_end(segment, SEGMENT_BAD_MAIL);
    free(mail);
    return is_valid;
}

bool chunks_take_bytes(struct segment *segment, struct mail_key key, void *out, size_t len)
{
    struct mail *mail = mailbox_take(&segment->mailbox, key);

    if (mail && mail->len == len)
        memcpy(out, mail->body, len);
    return mail && consume(segment, mail, mail->len == len);
}

bool chunks_take(struct segment *segment, struct mail_key key, float *out)
{
    struct mail *mail = mailbox_take(&segment->mailbox, key);

    return mail && consume(segment, mail, decode(segment, key, mail->body, mail->len, out));
}

void chunks_add(float *restrict to, float factor, const float *restrict from, size_t count)
{
    for (size_t i = 0; i < count; i++)
        to[i] += factor * from[i];
}
