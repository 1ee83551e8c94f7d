/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/places.h>

uint64_t places_neighbours(const struct plan_input *input, uint64_t members, uint32_t member,
                           enum layout_level level)
{
    uint64_t neighbours = 0;

    FOR_EACH_MEMBER (other, members)
        if (plan_place_shares(input->members[member].place, input->members[other].place, level))
            neighbours |= member_set_of(other);
    return neighbours;
}

bool places_are_flat(const struct plan_input *input, uint64_t members)
{
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        for (uint64_t rest = members; rest != 0;) {
            const uint64_t part =
                places_neighbours(input, rest, member_set_first(rest), (enum layout_level)level);

            if (part != members && member_set_count(part) > 1)
                return false;
            rest &= ~part;
        }
    }
    return true;
}

void places_to_layout(const struct plan_place *places, uint32_t size, struct layout *out)
{
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        for (uint32_t rank = 0; rank < size; rank++) {
            uint16_t first = 0;

            while (!plan_place_shares(places[first], places[rank], (enum layout_level)level))
                first++;
            out->first[level][rank] = first;
        }
    }
}

static void find_order(const struct plan_input *input, const struct plan *plan, uint32_t *ranks)
{
    struct plan_place places[ELASTIC_MEMBERS_MAX];
    struct layout layout = {0};

    for (uint32_t rank = 0; rank < plan->size; rank++)
        places[rank] = input->members[plan->ranks[rank].member].place;
    places_to_layout(places, plan->size, &layout);
    layout_order(&layout, plan->size, ranks);
}

bool places_are_in_order(const struct plan_input *input, const struct plan *plan)
{
    uint32_t ranks[ELASTIC_MEMBERS_MAX];

    find_order(input, plan, ranks);
    for (uint32_t rank = 0; rank < plan->size; rank++)
        if (ranks[rank] != rank)
            return false;
    return true;
}

void places_order(const struct plan_input *input, struct plan *plan)
{
    const struct plan before = *plan;
    uint32_t ranks[ELASTIC_MEMBERS_MAX];

    find_order(input, &before, ranks);
    for (uint32_t rank = 0; rank < before.size; rank++)
        plan->ranks[rank] = before.ranks[ranks[rank]];
}

struct plan_place places_for_copy(const struct plan_input *input, uint32_t original, uint32_t copy)
{
    struct plan_place place = input->members[original].place;
    uint64_t others = 0;

    for (uint32_t idx = 0; idx < ELASTIC_MEMBERS_MAX; idx++)
        if (input->members[idx].is_present && idx != original && idx != copy)
            others |= member_set_of(idx);
    if (others != 0 && places_neighbours(input, others, original, LAYOUT_HOST) == 0)
        place.host = ELASTIC_MEMBERS_MAX + 1 + copy; /* no real host has such a number */
    return place;
}
