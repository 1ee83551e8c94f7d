/* SPDX-License-Identifier: MIT */
#include <cluster/proto/tunnel_record.h>

#include <assert.h>

void tunnel_record_write_header(uint8_t header[TUNNEL_HEADER], size_t datagram_len)
{
    assert(datagram_len > 0);
    assert(datagram_len <= TUNNEL_DATAGRAM_MAX);
    header[0] = (uint8_t)datagram_len;
    header[1] = (uint8_t)(datagram_len >> 8);
}

void tunnel_record_write_text_header(uint8_t header[TUNNEL_HEADER], size_t text_len)
{
    tunnel_record_write_header(header, text_len);
    header[1] |= TUNNEL_TEXT_FLAG >> 8;
}

enum tunnel_record tunnel_record_read(const uint8_t *bytes, size_t len, size_t *datagram_len)
{
    if (len < TUNNEL_HEADER)
        return TUNNEL_RECORD_INCOMPLETE;
    const size_t header = bytes[0] | (size_t)bytes[1] << 8;
    const size_t stated_len = header & ~(size_t)TUNNEL_TEXT_FLAG;

    if (stated_len == 0 || stated_len > TUNNEL_DATAGRAM_MAX)
        return TUNNEL_RECORD_MALFORMED;
    if (len - TUNNEL_HEADER < stated_len)
        return TUNNEL_RECORD_INCOMPLETE;
    *datagram_len = stated_len;
    return header & TUNNEL_TEXT_FLAG ? TUNNEL_RECORD_TEXT : TUNNEL_RECORD_COMPLETE;
}
