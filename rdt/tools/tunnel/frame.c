/* SPDX-License-Identifier: MIT */
#include "frame.h"

#include <string.h>

enum { STREAM_ID_AT = 1, STREAM_ID_LEN = 8, VALUE_AT = 9, VALUE_LEN = 4, REASON_LEN = 1 };

static uint64_t read_little_endian(const uint8_t *bytes, size_t len)
{
    uint64_t number = 0;

    for (size_t i = 0; i < len; i++)
        number |= (uint64_t)bytes[i] << (8 * i);
    return number;
}

static bool decode_body(struct tunnel_frame *frame, const uint8_t *body, size_t len)
{
    switch (frame->type) {
    case TUNNEL_OPEN:
        return len == 0 && frame->value == 0;
    case TUNNEL_DATA:
        frame->data = body;
        frame->data_len = len;
        return len > 0 && len <= TUNNEL_DATA_MAX;
    case TUNNEL_END:
        return len == 0;
    case TUNNEL_RESET:
        if (len != REASON_LEN || body[0] > TUNNEL_REASON_FULL)
            return false;
        frame->reason = (enum tunnel_reason)body[0];
        return true;
    case TUNNEL_CREDIT:
        return len == 0 && frame->value > 0 && frame->value <= TUNNEL_CREDIT_MAX;
    }
    return false;
}

bool tunnel_frame_decode(struct tunnel_frame *out, const uint8_t *bytes, size_t len)
{
    if (len < TUNNEL_HEADER_LEN || bytes[0] < TUNNEL_OPEN || bytes[0] > TUNNEL_CREDIT)
        return false;
    struct tunnel_frame frame = {
        .type = (enum tunnel_frame_type)bytes[0],
        .stream_id = read_little_endian(bytes + STREAM_ID_AT, STREAM_ID_LEN),
        .value = (uint32_t)read_little_endian(bytes + VALUE_AT, VALUE_LEN),
    };

    if (frame.stream_id == 0 ||
        !decode_body(&frame, bytes + TUNNEL_HEADER_LEN, len - TUNNEL_HEADER_LEN))
        return false;
    *out = frame;
    return true;
}

size_t tunnel_frame_len(const struct tunnel_frame *frame)
{
    return TUNNEL_HEADER_LEN + (frame->type == TUNNEL_RESET ? REASON_LEN : frame->data_len);
}

static void write_little_endian(uint8_t *bytes, size_t len, uint64_t number)
{
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)(number >> (8 * i));
}

void tunnel_frame_encode(const struct tunnel_frame *frame, uint8_t *bytes)
{
    bytes[0] = (uint8_t)frame->type;
    write_little_endian(bytes + STREAM_ID_AT, STREAM_ID_LEN, frame->stream_id);
    write_little_endian(bytes + VALUE_AT, VALUE_LEN, frame->value);
    if (frame->type == TUNNEL_RESET)
        bytes[TUNNEL_HEADER_LEN] = (uint8_t)frame->reason;
    else if (frame->type == TUNNEL_DATA)
        memcpy(bytes + TUNNEL_HEADER_LEN, frame->data, frame->data_len);
}
