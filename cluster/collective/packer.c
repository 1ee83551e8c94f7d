/* SPDX-License-Identifier: MIT */
#include <cluster/collective/packer.h>

static bool is_far(const struct route_group *group, const struct layout *layout, uint32_t receiver)
{
    for (int level = LAYOUT_ZONE; layout && level >= LAYOUT_HOST; level--) {
        if (layout->first[level][group->rank] != layout->first[level][receiver])
            return true;
        if (layout_count(layout, group->size, (enum layout_level)level) > 1)
            return false;
    }
    return true;
}

bool packer_note_receiver(struct packer *packer, const struct route_group *group,
                          const struct layout *layout, uint32_t receiver)
{
    const bool result = is_far(group, layout, receiver);

    atomic_store_explicit(&packer->is_far[receiver], result, memory_order_relaxed);
    return result;
}
