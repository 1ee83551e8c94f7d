/* SPDX-License-Identifier: MIT */
#include <cluster/collective/encoding.h>

#include <assert.h>
#include <cluster/collective/element.h>
#include <string.h>

uint32_t encoding_chunks(size_t floats, uint32_t owners)
{
    return (uint32_t)(floats / owners / ENCODING_CHUNK + 1);
}

struct vector_range encoding_chunk(size_t floats, uint32_t owners, uint32_t idx)
{
    const uint32_t chunks = owners * encoding_chunks(floats, owners);
    const size_t first = floats * idx / chunks;

    assert(idx < chunks);
    return (struct vector_range){first, floats * (idx + 1) / chunks - first};
}

/* The part of an exact range that lies in the chunk, counted from the chunk's start. */
static struct vector_range exact_part(const struct encoding *encoding, struct vector_range chunk,
                                      size_t idx)
{
    const struct vector_range exact = encoding->exact[idx];
    const size_t exact_end = exact.first + exact.count, chunk_end = chunk.first + chunk.count;
    const size_t first = exact.first > chunk.first ? exact.first : chunk.first;
    const size_t end = exact_end < chunk_end ? exact_end : chunk_end;

    if (first >= end)
        return (struct vector_range){0, 0};
    return (struct vector_range){first - chunk.first, end - first};
}

size_t encoding_len(const struct encoding *encoding, struct vector_range chunk)
{
    size_t len = codec_len(encoding->codec, chunk.count);

    for (size_t i = 0; i < encoding->exact_count; i++)
        len += exact_part(encoding, chunk, i).count * sizeof(float);
    return len;
}

size_t encoding_write(const struct encoding *encoding, struct vector_range chunk,
                      const float *values, uint8_t *bytes)
{
    size_t len = codec_len(encoding->codec, chunk.count);
    float rest[ENCODING_CHUNK];

    assert(chunk.count <= ENCODING_CHUNK);
    memcpy(rest, values, chunk.count * sizeof *values);
    for (size_t i = 0; i < encoding->exact_count; i++) {
        const struct vector_range part = exact_part(encoding, chunk, i);

        memcpy(bytes + len, values + part.first, part.count * sizeof *values);
        memset(rest + part.first, 0, part.count * sizeof *values);
        len += part.count * sizeof *values;
    }
    codec_encode(encoding->codec, rest, NULL, chunk.count, bytes);
    return len;
}

size_t encoding_write_residual(const struct encoding *encoding, struct vector_range chunk,
                               float fraction, float *residual, uint8_t *bytes)
{
    float sent[ENCODING_CHUNK];

    assert(chunk.count <= ENCODING_CHUNK);
    for (size_t i = 0; i < chunk.count; i++)
        sent[i] = fraction * residual[i];
    const size_t len = encoding_write(encoding, chunk, sent, bytes);
    const bool is_valid = encoding_read(encoding, chunk, bytes, len, sent);

    assert(is_valid);
    element_add_scaled(residual, -1, sent, chunk.count);
    return len;
}

bool encoding_read(const struct encoding *encoding, struct vector_range chunk, const uint8_t *bytes,
                   size_t len, float *values)
{
    size_t at = codec_len(encoding->codec, chunk.count);

    if (len != encoding_len(encoding, chunk) ||
        !codec_decode(encoding->codec, bytes, at, values, chunk.count))
        return false;
    for (size_t i = 0; i < encoding->exact_count; i++) {
        const struct vector_range part = exact_part(encoding, chunk, i);

        memcpy(values + part.first, bytes + at, part.count * sizeof *values);
        at += part.count * sizeof *values;
    }
    return true;
}
