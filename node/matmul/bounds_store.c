/* SPDX-License-Identifier: MIT */
#include <node/matmul/bounds_store.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

void bounds_store_close(struct bounds_store *store)
{
    for (size_t i = 0; i < MATCH_BOUNDS_SLOTS; i++)
        free(store->slots[i].values);
}

const char *bounds_store_add(struct bounds_store *store, const struct input *input)
{
    static const char unexpected[] = "received unexpected bounds";
    const struct message_bounds *fields = &input->head.bounds;
    const uint64_t left = fields->row_count - fields->first_row;

    if (fields->slot >= MATCH_BOUNDS_SLOTS || fields->row_count > MATCHES_MAX ||
        fields->first_row >= fields->row_count ||
        input->body_len != (left < MATCH_BOUNDS_PART ? left : MATCH_BOUNDS_PART) * sizeof(float))
        return unexpected;
    struct stored_bounds *slot = &store->slots[fields->slot];
    if (fields->first_row == 0) {
        float *values = realloc(slot->values, fields->row_count * sizeof *values);

        if (!values)
            return "not enough memory for a tile";
        *slot = (struct stored_bounds){.values = values, .count = fields->row_count};
    }
    if (fields->first_row != slot->received || fields->row_count != slot->count)
        return unexpected;
    memcpy(slot->values + slot->received, input->body, input->body_len);
    slot->received += input->body_len / sizeof(float);
    return NULL;
}

static bool has_slot(const struct bounds_store *store, uint8_t name, size_t count)
{
    if (name >= MATCH_BOUNDS_SLOTS)
        return name == MATCH_BOUNDS_NONE;
    return store->slots[name].count == count && store->slots[name].received == count;
}

bool bounds_store_has(const struct bounds_store *store, const struct block *block,
                      const uint8_t *names, size_t len)
{
    const size_t count = matches_bounds_count(block);

    if (count == 0)
        return len == 0;
    return len == MATCH_BOUNDS_NAMES_LEN && count <= MATCHES_MAX &&
           has_slot(store, names[BLOCK_A], block->m) &&
           has_slot(store, names[BLOCK_B], count - block->m);
}

static void copy_slot(const struct bounds_store *store, uint8_t name, float *out, size_t count)
{
    for (size_t i = 0; i < count; i++)
        out[i] = name == MATCH_BOUNDS_NONE ? -INFINITY : store->slots[name].values[i];
}

void bounds_store_copy(const struct bounds_store *store, const struct block *block,
                       const uint8_t *names, float *out)
{
    const size_t count = matches_bounds_count(block);

    if (count == 0)
        return;
    copy_slot(store, names[BLOCK_A], out, block->m);
    copy_slot(store, names[BLOCK_B], out + block->m, count - block->m);
}
