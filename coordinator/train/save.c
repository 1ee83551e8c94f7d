/* SPDX-License-Identifier: MIT */
#include <coordinator/train/save.h>

#include <inttypes.h>

enum {
    INTERVAL_COSTS = 100,
    RETRY_COSTS = 4, /* an attempt may fill the disk before it fails */
    RETRY_MIN_NS = 1000000000
};

void save_clock_start(struct save_clock *clock, uint64_t now_ns)
{
    clock->begun_ns = clock->ended_ns = now_ns;
}

void save_clock_end(struct save_clock *clock, uint64_t now_ns, bool has_failed)
{
    clock->ended_ns = now_ns;
    clock->has_failed = has_failed;
}

bool save_clock_is_due(const struct save_clock *clock, uint64_t now_ns, uint64_t fetch_ns)
{
    const uint64_t since_ns = now_ns - clock->ended_ns;

    return clock->every_ns > 0 && since_ns >= clock->every_ns &&
           since_ns / INTERVAL_COSTS >= clock->ended_ns - clock->begun_ns + fetch_ns;
}

bool save_clock_backs_off(const struct save_clock *clock, uint64_t now_ns)
{
    const uint64_t since_ns = now_ns - clock->ended_ns;

    return clock->has_failed &&
           (since_ns < RETRY_MIN_NS || since_ns / RETRY_COSTS < clock->ended_ns - clock->begun_ns);
}

void save_begin(struct save *save, struct save_clock *clock, struct lifecycle *life,
                const struct scores *scores)
{
    save_clock_start(clock, life->members.now);
    lifecycle_record(life,
                     (struct record){.kind = RECORD_SAVE, .step = save->step, .scores = *scores});
    lifecycle_compute(life, save);
}

void save_report(const struct save *save, struct save_clock *clock, struct lifecycle *life)
{
    struct actions *out = life->members.out;

    save_clock_end(clock, life->members.now, save->outcome == SAVE_FAILED);
    lifecycle_record(life, (struct record){.kind = RECORD_SAVED, .step = save->step});
    if (save->outcome == SAVE_DONE)
        actions_event(out, EVENT_CHECKPOINT, "step=%" PRIu64, save->step);
    else if (save->outcome == SAVE_REFUSED)
        actions_event(out, EVENT_WARNING, "checkpoint=none step=%" PRIu64 " reason=\"%s\"",
                      save->step, save->why);
}
