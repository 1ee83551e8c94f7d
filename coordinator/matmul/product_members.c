/* SPDX-License-Identifier: MIT */
#include <cluster/util/text.h>
#include <coordinator/matmul/product_state.h>

#include <inttypes.h>

struct mill *mill_of(struct product *product, const struct guest *guest)
{
    return &product->mills[guest->idx];
}

void mill_send(struct product *product, struct mill *mill, struct message head, const void *body,
               size_t body_len, void *user)
{
    guest_send(&product->guests, &mill->guest, head, body, body_len, user);
}

void mill_connected(struct product *product, const struct input *input)
{
    const struct guest *guest = guest_connected(&product->guests, input);
    struct mill *mill;

    if (!guest)
        return;
    mill = mill_of(product, guest);
    *mill = (struct mill){.guest = *guest};
}

/* Its blocks are open again, its landings ours. */
void mill_closed(struct product *product, struct mill *mill, enum rdt_closed reason)
{
    const char *why = guest_end_name(guest_closed(&product->guests, &mill->guest, reason));
    enum guest_state state = mill->guest.state;
    uint32_t blocks = mill->blocks, left;

    deal_take_back(product, mill);
    mill->guest.state = GUEST_FREE;
    if (product->phase == PRODUCT_END || (state != GUEST_READY && state != GUEST_JOINING))
        return;
    product->guests.view++;
    left = guests_in(&product->guests, GUEST_READY);
    text_format(product_event(product)->text, ACTION_TEXT_MAX,
                "lost node=%s reason=%s blocks=%" PRIu32 " finished=%" PRIu64 " nodes=%" PRIu32,
                mill->guest.name, why, blocks, mill->finished, left);
    if (product->phase != PRODUCT_RUN || state != GUEST_READY || left > 0)
        return;
    product->wait_until = product->now + product->config.wait_ns;
    text_format(product_event(product)->text, ACTION_TEXT_MAX,
                "warning reason=\"no node is left; waiting %" PRIu64 " s for one\"",
                product->config.wait_ns / 1000000000);
}

void mill_drop(struct product *product, struct mill *mill, enum guest_end end)
{
    guest_drop(&product->guests, &mill->guest, end);
}

/* One being sent, one that comes back, and one for every thread; never more than there are. */
static uint32_t depth_for(const struct product *product, uint32_t threads)
{
    uint64_t depth = threads + 2u;

    if (depth > BODY_DEPTH_MAX)
        depth = BODY_DEPTH_MAX;
    return (uint32_t)(depth < product->blocks ? depth : product->blocks);
}

void mill_welcome(struct product *product, struct mill *mill)
{
    struct body_product welcome = product->config.shape;

    mill->depth = depth_for(product, mill->guest.threads);
    welcome.depth = mill->depth;
    for (uint32_t i = 0; i < mill->depth; i++)
        mill->serials[i] = i;
    mill_send(product, mill, (struct message){.kind = MSG_WELCOME, .aux = PURPOSE_PRODUCT},
              mill->welcome, body_product_encode(&welcome, mill->welcome), NULL);
}

void mill_ready(struct product *product, struct mill *mill)
{
    uint32_t ready;

    guest_accept(&mill->guest);
    product->guests.view++;
    product->status.helped++;
    ready = guests_in(&product->guests, GUEST_READY);
    text_format(product_event(product)->text, ACTION_TEXT_MAX, "joined node=%s nodes=%" PRIu32,
                mill->guest.name, ready);
    if (product->phase == PRODUCT_GATHER && ready >= product->config.nodes)
        product_begin(product);
}
