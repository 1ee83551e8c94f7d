/* SPDX-License-Identifier: MIT */
#include "access.h"

#include "error.h"

#include <cluster/access/job_key.h>
#include <cluster/access/private_stream.h>

#include <string.h>

int gradwire_access_key_of_ranks(uint32_t port, uint8_t key[RDT_KEY_BYTES], char *advice,
                                 size_t cap)
{
    struct job_key chosen;
    char why[ERROR_TEXT_MAX];

    if (!job_key_choose(&chosen, NULL, false, why, sizeof why))
        return error_set(GRADWIRE_EINVAL, "%s", why);
    if (chosen.source == JOB_KEY_PLAIN)
        chosen.source = JOB_KEY_UNDECIDED;
    if (!job_key_of_ranks(&chosen, port, why, sizeof why))
        return error_set(GRADWIRE_EINVAL, "%s", why);
    memcpy(key, chosen.bytes, sizeof chosen.bytes);
    job_key_advise(&chosen, advice, cap);
    rdt_wipe(&chosen, sizeof chosen);
    return 0;
}

bool gradwire_access_is_private(int fd)
{
    return stream_is_private(fd);
}
