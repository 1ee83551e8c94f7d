/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/send_turns.h>

#include <assert.h>
#include <stddef.h>

void send_turns_init(struct send_turns *turns, uint32_t limit)
{
    *turns = (struct send_turns){.limit = limit};
    TAILQ_INIT(&turns->waiting);
}

bool send_turn_add_panel(struct send_turns *turns, struct send_turn *turn)
{
    const bool has_queue = !TAILQ_EMPTY(&turns->waiting);

    if (turn->state == TURN_NONE) {
        turn->state = TURN_WAITING;
        TAILQ_INSERT_TAIL(&turns->waiting, turn, link);
        if (!has_queue)
            send_turns_next(turns);
    }
    if (turn->state == TURN_WAITING || (turn->state == TURN_RUNNING && has_queue))
        return false;
    turn->panels++;
    return true;
}

void send_turn_end_panel(struct send_turn *turn, uint64_t parts_sent)
{
    assert(turn->panels > 0);
    turn->panels--;
    turn->last_part = parts_sent;
}

bool send_turn_review(struct send_turns *turns, struct send_turn *turn, uint64_t parts_delivered)
{
    if (turn->state == TURN_BEGINNING)
        turn->state = TURN_RUNNING;
    if (turn->state != TURN_RUNNING || turn->panels > 0 || parts_delivered < turn->last_part)
        return false;
    send_turn_leave(turns, turn);
    return true;
}

void send_turn_leave(struct send_turns *turns, struct send_turn *turn)
{
    if (turn->state == TURN_WAITING)
        TAILQ_REMOVE(&turns->waiting, turn, link);
    else if (turn->state != TURN_NONE)
        turns->count--;
    turn->state = TURN_NONE;
}

void *send_turns_next(struct send_turns *turns)
{
    struct send_turn *turn = TAILQ_FIRST(&turns->waiting);

    if (!turn || turns->count >= turns->limit)
        return NULL;
    TAILQ_REMOVE(&turns->waiting, turn, link);
    turn->state = TURN_BEGINNING;
    turns->count++;
    return turn->owner;
}
