/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_MAIL_H
#define TRAIN_EXCHANGE_MAIL_H

/* Messages between ranks that wait for a thread, for capacity or for their RUN. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct mail {
    struct mail *next;
    uint32_t rank;    /* to send it to */
    uint64_t arrival; /* in a mailbox; counts from 1 */
    size_t len;
    _Alignas(uint64_t) uint8_t bytes[];
};

/* Starts zeroed. */
struct mail_queue {
    struct mail *head, *tail;
};

/* Appends mail for the caller to fill.  NULL: out of memory. */
struct mail *mail_add(struct mail_queue *queue, uint32_t rank, size_t len);

/* false: out of memory. */
bool mail_add_copy(struct mail_queue *queue, uint32_t rank, const uint8_t *bytes, size_t len);

/* The oldest, to free().  NULL: the queue is empty. */
struct mail *mail_pop(struct mail_queue *queue);

void mail_move_all(struct mail_queue *to, struct mail_queue *from);
void mail_free_all(struct mail_queue *queue);

#endif
