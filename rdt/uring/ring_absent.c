/* SPDX-License-Identifier: MIT */
/* Replaces ring.c in a build without liburing. */
#include "port.h"

#include <errno.h>

int ring_open(struct port **out, const struct port_config *config)
{
    (void)out;
    (void)config;
    return -ENOPKG;
}
