/* SPDX-License-Identifier: MIT */
#include <cluster/group/trial.h>

static const uint64_t total_max_ns = 50000000;
static const uint64_t answer_max_ns = 2000000000;

enum { ROUNDS_MAX = 4 };

bool trial_start_round(struct trial *trial, uint64_t now_ns)
{
    if (trial->is_waiting || trial->rounds == ROUNDS_MAX || trial->total_ns >= total_max_ns)
        return false;
    trial->is_waiting = true;
    trial->sent_ns = now_ns;
    return true;
}

void trial_on_answer(struct trial *trial, uint64_t now_ns)
{
    const uint64_t taken_ns = now_ns - trial->sent_ns;

    if (!trial->is_waiting)
        return;
    trial->is_waiting = false;
    trial->total_ns += taken_ns;
    if (trial->rounds++ == 0 || taken_ns < trial->best_ns)
        trial->best_ns = taken_ns;
}

uint64_t trial_end_ns(const struct trial *trial)
{
    return trial->is_waiting ? trial->sent_ns + answer_max_ns : 0;
}

bool trial_is_faster(const struct trial *trial, const struct trial *other)
{
    return !trial->is_waiting && (other->is_waiting || 4 * trial->best_ns < 3 * other->best_ns);
}
