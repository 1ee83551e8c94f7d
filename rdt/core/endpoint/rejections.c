/* SPDX-License-Identifier: MIT */
#include "rejections.h"

void rejections_put(struct rejections *rejections, const struct rdt_rejection *rejection,
                    uint32_t cid)
{
    for (size_t i = 0; i < REJECTIONS_MAX; i++)
        if (rejections->cids[i] == cid &&
            rdt_addr_equal(&rejections->ring[i].peer, &rejection->peer))
            return;
    rejections->ring[rejections->count % REJECTIONS_MAX] = *rejection;
    rejections->cids[rejections->count % REJECTIONS_MAX] = cid;
    if (++rejections->count - rejections->taken > REJECTIONS_MAX)
        rejections->taken++;
}

bool rejections_next(struct rejections *rejections, struct rdt_rejection *out)
{
    if (rejections->taken == rejections->count)
        return false;
    *out = rejections->ring[rejections->taken++ % REJECTIONS_MAX];
    return true;
}
