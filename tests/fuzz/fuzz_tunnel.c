/* SPDX-License-Identifier: MIT */
/*
 * The frames of rdt-cat's tunnel, each after a length of two bytes.  A frame that is read encodes
 * to the same bytes, and data comes out in order and within its credit.
 */
#include "fuzz.h"

#include "rdt/tools/tunnel/frame.h"
#include "rdt/tools/tunnel/reorder.h"
#include "rdt/tools/tunnel/window.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct receiver {
    struct reorder reorder;
    struct window window;
    uint32_t next_seq;
};

/* false: the frame ends the connection. */
static bool receive(struct receiver *r, const struct tunnel_frame *frame)
{
    if (!window_on_arrived(&r->window, (uint32_t)frame->data_len) ||
        reorder_insert(&r->reorder, frame))
        return false;
    for (const struct chunk *chunk; (chunk = reorder_peek(&r->reorder)); r->next_seq++) {
        assert(chunk->seq == r->next_seq);
        window_on_consumed(&r->window, chunk->len, (struct window_time){frame->stream_id, 0});
        reorder_pop(&r->reorder);
    }
    window_next_credit(&r->window);
    assert(r->window.held_bytes <= TUNNEL_CREDIT_MAX);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {bytes, len};
    struct receiver receiver = {.next_seq = 0};
    uint64_t budget = WINDOW_BUDGET_BYTES;
    bool is_open = true;

    window_init(&receiver.window, &budget);
    while (is_open && input.left > 0) {
        const struct fuzz_input message = fuzz_take(&input, fuzz_u16(&input));
        uint8_t *copy = fuzz_copy(message.at, message.left), written[TUNNEL_FRAME_MAX];
        struct tunnel_frame frame;

        if (tunnel_frame_decode(&frame, copy, message.left)) {
            assert(tunnel_frame_len(&frame) == message.left);
            tunnel_frame_encode(&frame, written);
            assert(memcmp(written, copy, message.left) == 0);
            is_open = frame.type != TUNNEL_DATA || receive(&receiver, &frame);
        }
        free(copy);
    }
    reorder_close(&receiver.reorder);
    window_fini(&receiver.window);
    assert(budget == WINDOW_BUDGET_BYTES);
    return 0;
}
