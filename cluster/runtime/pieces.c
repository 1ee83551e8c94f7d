/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/pieces.h>

#include <cluster/proto/body.h>

#include <stdlib.h>

/* user NULL: copies the bytes. */
static void cut(struct actions *out, struct action *send, const void *bytes, size_t len, void *user)
{
    assert(len > 0);
    for (size_t at = 0; at < len; at += BODY_MAX) {
        if (at > 0)
            send = actions_send(out, send->conn, send->head);
        send->head.in_pieces.offset_bytes = at;
        send->head.in_pieces.total_bytes = len;
        send->body = (const uint8_t *)bytes + at;
        send->body_len = len - at < BODY_MAX ? len - at : BODY_MAX;
        if (user)
            send->user = user;
        else
            actions_copy_body(out, send, send->body, send->body_len);
    }
}

void pieces_send(struct actions *out, struct action *send, const void *bytes, size_t len)
{
    cut(out, send, bytes, len, NULL);
}

void pieces_lend(struct actions *out, struct action *send, const void *bytes, size_t len,
                 void *user)
{
    assert(user);
    cut(out, send, bytes, len, user);
}

enum pieces_status pieces_add(struct pieces *pieces, const struct input *input, size_t len_max)
{
    const struct message *head = &input->head;

    if (input->body_len == 0 || head->in_pieces.total_bytes == 0 ||
        head->in_pieces.total_bytes > len_max)
        return PIECES_MALFORMED;
    if (pieces->received == pieces->len) {
        pieces_close(pieces);
        pieces->bytes = malloc(head->in_pieces.total_bytes);
        if (!pieces->bytes)
            return PIECES_NO_MEMORY;
        pieces->kind = head->kind;
        pieces->len = head->in_pieces.total_bytes;
    }
    if (head->kind != pieces->kind || head->in_pieces.total_bytes != pieces->len ||
        head->in_pieces.offset_bytes != pieces->received ||
        input->body_len > pieces->len - pieces->received)
        return PIECES_MALFORMED;
    memcpy((uint8_t *)pieces->bytes + pieces->received, input->body, input->body_len);
    pieces->received += input->body_len;
    return pieces->received == pieces->len ? PIECES_COMPLETE : PIECES_PARTIAL;
}

bool pieces_are_complete(const struct pieces *pieces)
{
    return pieces->bytes && pieces->received == pieces->len;
}

void pieces_close(struct pieces *pieces)
{
    free(pieces->bytes);
    *pieces = (struct pieces){.bytes = NULL};
}
