/* SPDX-License-Identifier: MIT */
/*
 * Following a peer to another address; see path.h.
 */
#include "path.h"

void path_encode(struct writer *w, enum path_kind kind, uint64_t token)
{
    writer_u8(w, (uint8_t)kind);
    writer_zero(w, 7);
    writer_u64(w, token);
}

bool path_on_body(struct path *path, struct reader body)
{
    const uint8_t kind = reader_u8(&body);
    bool sound = kind <= PATH_ANSWER;
    uint64_t token;

    for (int i = 0; i < 7; i++)
        sound = reader_u8(&body) == 0 && sound;
    token = reader_u64(&body);
    if (!sound || body.failed || body.left > 0)
        return false;
    if (kind == PATH_QUESTION) {
        path->answer = token;
        path->answer_due = true;
    } else if (path->is_asked && token == path->token) {
        path->is_answered = true;
    }
    return true;
}

void path_on_elsewhere(struct path *path, const struct rdt_arrival *arrival, uint64_t token,
                       uint64_t wait_ns, uint64_t now_ns)
{
    const bool same = path->is_asked && rdt_addr_equal(&path->to, &arrival->from);

    if (path->is_asked && now_ns < path->asked_ns + wait_ns)
        return;
    if (!same) {
        path->to = arrival->from;
        path->local = arrival->local;
        path->token = token;
    }
    path->is_asked = true;
    path->question_due = true;
    path->asked_ns = now_ns;
}
