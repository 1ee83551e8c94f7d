/* SPDX-License-Identifier: MIT */
#include <cluster/proto/probe.h>

const uint8_t *probe_padding(void)
{
    static const uint8_t zeros[PROBE_LEN_MAX];

    return zeros;
}
