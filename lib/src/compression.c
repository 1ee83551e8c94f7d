/* SPDX-License-Identifier: MIT */
/* The dense codecs, for data that the caller sends itself. */
#include "error.h"

#include <cluster/collective/codec.h>

static int take_codec(struct codec *codec, const char *name, size_t count)
{
    *codec = (struct codec){CODEC_F32, 0};
    if (!name || !codec_parse(name, &codec->kind) || codec_is_sparse(codec->kind))
        return error_set(GRADWIRE_EINVAL, "codec is \"%.40s\"; use f32, bf16, f16 or int8",
                         name ? name : "");
    if (count > SIZE_MAX / sizeof(float))
        return error_set(GRADWIRE_EINVAL, "count is %zu; the maximum is %zu", count,
                         SIZE_MAX / sizeof(float));
    return 0;
}

int gradwire_encoded_len(const char *codec, size_t count, size_t *len)
{
    struct codec own;

    if (take_codec(&own, codec, count) < 0)
        return GRADWIRE_EINVAL;
    if (!len)
        return error_set(GRADWIRE_EINVAL, "encoded_len: len is NULL");
    *len = codec_len(own, count);
    return 0;
}

int gradwire_encode(const char *codec, const float *values, size_t count, void *bytes)
{
    struct codec own;

    if (take_codec(&own, codec, count) < 0)
        return GRADWIRE_EINVAL;
    if (count > 0 && (!values || !bytes))
        return error_set(GRADWIRE_EINVAL, "encode: a buffer is NULL");
    codec_encode(own, values, NULL, count, bytes);
    return 0;
}

int gradwire_decode(const char *codec, const void *bytes, size_t len, float *values, size_t count)
{
    struct codec own;

    if (take_codec(&own, codec, count) < 0)
        return GRADWIRE_EINVAL;
    if (count > 0 && (!values || !bytes))
        return error_set(GRADWIRE_EINVAL, "decode: a buffer is NULL");
    if (!codec_decode(own, bytes, len, values, count))
        return error_set(GRADWIRE_EINVAL, "decode: these %zu bytes are not %zu values in %s", len,
                         count, codec);
    return 0;
}
