/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_WINDOW_H
#define CLUSTER_GROUP_WINDOW_H

/*
 * Two limits on what a member sends.  The window bounds unacknowledged bytes, and with them the
 * sender's memory.  Early data is what it sends while a peer has not started the same operation;
 * that peer must store it, so the second limit bounds the receiver's memory.  Both are advisory: a
 * sender asks before it starts more bulk data, and replies are always sent.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    WINDOW_LEN_MAX = 32 << 20,
    WINDOW_EARLY_MAX = WINDOW_LEN_MAX /* so peers that start together never wait for each other */
};

/* Starts zeroed, apart from `min_len`. */
struct window {
    size_t min_len, len;
    size_t unacknowledged_len, early_len;
    bool is_ahead;
};

void window_resize(struct window *window, uint32_t members, uint64_t rtt_ns);
void window_on_sent(struct window *window, size_t len);
void window_on_released(struct window *window, size_t len);
bool window_has_capacity(const struct window *window);

/* A member whose replies crowd out its own data may use twice the window. */
bool window_allows_catch_up(const struct window *window);

/* Whether some peer is not known to have started this member's latest operation. */
void window_set_ahead(struct window *window, bool is_ahead);
bool window_allows_early(const struct window *window);

/* Peers store early data unpacked, so the bytes that packing saved count too.  Report them before
 * either of the two calls above. */
void window_on_packed(struct window *window, size_t saved_len);

#endif
