/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/key_search.h>

#include <rdt/key.h>

#include <string.h>

void key_search_init(struct key_search *search, const struct key_finder *finder,
                     struct rdt_endpoint *ep, const uint8_t key[RDT_KEY_BYTES])
{
    *search = (struct key_search){.finder = finder};
    if (!finder->folder(search->folder))
        return;
    search->ep = ep;
    memcpy(search->first, key, RDT_KEY_BYTES);
    memcpy(search->settled, key, RDT_KEY_BYTES);
    memcpy(search->current, key, RDT_KEY_BYTES);
}

void key_search_on_dial(struct key_search *search, const struct rdt_addr *coordinator)
{
    if (!search->ep)
        return;
    search->coordinator = *coordinator;
    search->has_answer = false;
    memset(search->cursor, 0, sizeof search->cursor);
}

static bool is_dialled(const struct key_search *search, const struct rdt_addr *addr)
{
    return search->coordinator.port != 0 && rdt_addr_equal(addr, &search->coordinator);
}

/* Returns whether the key has changed. */
static bool use_key(struct key_search *search, const uint8_t key[RDT_KEY_BYTES])
{
    if (memcmp(search->current, key, RDT_KEY_BYTES) == 0 || rdt_set_key(search->ep, key) < 0)
        return false;
    memcpy(search->current, key, RDT_KEY_BYTES);
    return true;
}

void key_search_on_arrival(struct key_search *search, const struct rdt_addr *from)
{
    char address[RDT_ADDR_TEXT_MAX];
    uint8_t key[RDT_KEY_BYTES];

    if (search->has_answer || !is_dialled(search, from))
        return;
    search->has_answer = true;
    rdt_addr_format(from, address);
    if (search->finder->find(key, search->folder, address))
        use_key(search, key);
    else if (search->finder->is_for_many_runs)
        use_key(search, search->first);
    rdt_wipe(key, sizeof key);
}

bool key_search_on_input(struct key_search *search, const struct input *input)
{
    const bool is_outcome = input->kind == IN_CONNECTED || input->kind == IN_CLOSED;

    if (!is_outcome || !is_dialled(search, &input->peer))
        return false;
    if (input->kind == IN_CONNECTED) {
        memcpy(search->settled, search->current, RDT_KEY_BYTES);
    } else if (input->reason == RDT_CLOSED_KEY_MISMATCH) {
        while (search->finder->next(search->cursor, search->folder))
            if (use_key(search, search->cursor))
                return true;
    }
    use_key(search, search->settled);
    return false;
}
