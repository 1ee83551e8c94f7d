/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_PIECES_H
#define CLUSTER_RUNTIME_PIECES_H

/* A body of any length as consecutive messages on an ordered channel.  Each has its offset and
 * the whole length in `in_pieces` of its header. */

#include <cluster/runtime/step.h>

/* Makes `send`, the newest action, the first piece and adds the others.  Copies the bytes. */
void pieces_send(struct actions *out, struct action *send, const void *bytes, size_t len);

/* The same without a copy: the bytes are borrowed, and each piece comes back as IN_RELEASED with
 * `user`, which is not NULL. */
void pieces_lend(struct actions *out, struct action *send, const void *bytes, size_t len,
                 void *user);

/* Zeroed, it is empty. */
struct pieces {
    enum message_kind kind;
    void *bytes;
    size_t len, received;
};

enum pieces_status { PIECES_PARTIAL, PIECES_COMPLETE, PIECES_MALFORMED, PIECES_NO_MEMORY };

/* A complete body stays valid until the next call. */
enum pieces_status pieces_add(struct pieces *pieces, const struct input *input, size_t len_max);
bool pieces_are_complete(const struct pieces *pieces);
void pieces_close(struct pieces *pieces);

#endif
