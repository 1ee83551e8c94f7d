/* SPDX-License-Identifier: MIT */
#ifndef TESTS_CLUSTER_KINDS_H
#define TESTS_CLUSTER_KINDS_H

#include <cluster/proto/message.h>

/* Maps random numbers evenly to the kinds that exist. */
static inline enum message_kind any_kind(uint64_t random)
{
    unsigned known[MSG_KIND_END] = {MSG_JOIN}, count = 1;

    for (unsigned kind = MSG_JOIN + 1; kind < MSG_KIND_END; kind++)
        if (message_is_known(kind))
            known[count++] = kind;
    return (enum message_kind)known[random % count];
}

#endif
