/* SPDX-License-Identifier: MIT */
#include <cluster/proto/probe.h>

const uint8_t *probe_padding(void)
{
    static const uint8_t zeros[PROBE_LEN_MAX];

    return zeros;
}

uint32_t probe_len(uint32_t round_len)
{
    enum { PROBES_MIN = 8 };

    return round_len / PROBES_MIN < PROBE_LEN_MAX ? round_len / PROBES_MIN : PROBE_LEN_MAX;
}
