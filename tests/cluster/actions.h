/* SPDX-License-Identifier: MIT */
/* Inspects the actions of a step function, in tests that stand in for the event loop. */
#ifndef TESTS_CLUSTER_ACTIONS_H
#define TESTS_CLUSTER_ACTIONS_H

#include <stdlib.h>

#include <cluster/runtime/step.h>

/* Frees the bodies and the queue, which may then be filled again. */
static inline void actions_discard(struct actions *actions)
{
    for (size_t i = 0; i < actions->count; i++)
        free(actions->items[i].owned);
    actions_close(actions);
}

/* The first action of this kind, or NULL. */
static inline const struct action *actions_find(const struct actions *actions,
                                                enum action_kind kind)
{
    for (size_t i = 0; i < actions->count; i++)
        if (actions->items[i].kind == kind)
            return &actions->items[i];
    return NULL;
}

/* The first message of this kind, or NULL. */
static inline const struct action *actions_sent(const struct actions *actions,
                                                enum message_kind kind)
{
    for (size_t i = 0; i < actions->count; i++)
        if (actions->items[i].kind == ACT_SEND && actions->items[i].head.kind == kind)
            return &actions->items[i];
    return NULL;
}

#endif
