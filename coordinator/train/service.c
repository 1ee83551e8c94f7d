/* SPDX-License-Identifier: MIT */
#include <coordinator/train/service.h>

#include <stdlib.h>

enum { WANTS_MAX = 2 * 4096 + 64 }; /* what a node's two queues hold, plus late acknowledgements */

bool service_samples(struct roster *roster, struct roster_node *node, const struct nn_dataset *data,
                     const struct input *input)
{
    const size_t count = input->head.want.sample_count;
    const size_t size = data ? nn_dataset_sample_bytes(data) : 0;
    const size_t len = count * size;
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct actions *out = roster->members->out;
    uint8_t *samples;
    bool ok = true;

    if (len == 0 || input->body_len != count * sizeof(uint64_t) ||
        (count > 1 && len > TRAINING_WANT_BYTES) || node->wants >= WANTS_MAX)
        return false;
    samples = malloc(len);
    if (!samples) {
        out->failed = true;
        return true;
    }
    for (size_t i = 0; ok && i < count; i++) {
        uint64_t id = 0;

        wire_u64(&r, &id);
        ok = id < nn_dataset_count(data) && nn_dataset_get(data, id, samples + i * size);
    }
    for (size_t at = 0; ok && at < len; at += BODY_MAX) {
        struct action *action =
            roster_send(roster, node,
                        (struct message){.kind = MSG_SAMPLES, .samples.set = input->head.want.set});

        action->user = len - at <= BODY_MAX ? node : NULL;
        actions_copy_body(out, action, samples + at, len - at < BODY_MAX ? len - at : BODY_MAX);
    }
    free(samples);
    node->wants += ok;
    roster->rows[node->row].samples_sent += ok ? count : 0;
    return ok;
}

void service_relay(struct roster *roster, const struct input *input)
{
    const struct roster_node *to = roster_by_id(roster, input->head.chunk.receiver_id);

    if (to && to->view == input->head.view)
        actions_copy_body(roster->members->out, roster_send(roster, to, input->head), input->body,
                          input->body_len);
}
