/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_CONTRIBUTION_H
#define LIB_ELASTIC_CONTRIBUTION_H

/* What a member adds to one exchange, besides its vector.  Every member receives all of them. */

#include <cluster/proto/elastic.h>

/* Asks for leases of whole micro-batches, whose size the member may not know yet. */
#define UNIT_MICRO_BATCH UINT32_MAX

struct pass_settings {
    uint64_t samples; /* of an epoch; 0 where members compare settings for data of their own */
    uint64_t data_hash;
    uint32_t epochs, batch, micro_batch;
    uint32_t steps; /* after which the pass ends, within its last epoch; 0: no limit */
    bool has_own_data;
    bool has_costs;             /* which `data_hash` then includes */
    bool avoids_single_samples; /* not compared: the value that opened the pass holds */
    bool is_whole; /* not compared: once any member asks for it, each step is one micro-batch */
};

/* How steps are divided, with `is_whole` taken into account. */
uint32_t pass_micro_batch(const struct pass_settings *settings);
bool pass_uses_costs(const struct pass_settings *settings);

bool pass_settings_are_valid(const struct pass_settings *settings);

/* The samples of the whole pass; 0 with data of the members' own. */
uint64_t pass_settings_len(const struct pass_settings *settings);

bool pass_settings_equal(const struct pass_settings *a, const struct pass_settings *b);

/* All but `steps`. */
void wire_pass_settings(struct wire_cursor *c, struct pass_settings *settings);

enum exchange_content {
    CONTENT_SETTINGS, /* no vector: opens a pass, unless a member waits or stops */
    CONTENT_GRADIENT,
    CONTENT_DELTA, /* of the weights, times the contribution's weight */
    CONTENTS
};

/* What a member has seen go wrong in rounds (recovery.h). */
enum rounds_alarm { ALARM_NONE, ALARM_LOSS, ALARM_JUMP, ALARM_NOT_FINITE, ALARMS };

/* Returns a clause for the user. */
const char *rounds_alarm_text(enum rounds_alarm alarm);

enum { ATTACHMENT_LEN = 128 };

/* The caller's bytes for the exchange that opens a pass. */
struct pass_attachment {
    bool is_set;
    uint8_t bytes[ATTACHMENT_LEN];
};

struct contribution {
    enum exchange_content content;
    uint64_t instance; /* the member's process */
    bool is_local, ends_view;
    bool stops;        /* the run; a gradient of this exchange is not applied */
    bool waits;        /* at a barrier */
    bool has_vector;   /* otherwise a delta is zero, and a gradient stays with its only member */
    bool ends_rounds;  /* it has no further local steps, and is ready for synchronous ones */
    bool is_new;       /* it opens a pass, but has not been in one of this run */
    bool peak_follows; /* in a message of its own, once the whole gradient is there */
    bool wants_tilt;   /* of the next step, as in division.h */
    uint64_t serial;   /* of the offer that it carries; 0: none */
    uint64_t samples;  /* that it was computed from */
    double weight;     /* of a delta: what its losses counted, over the batch */
    double peak;       /* as in outliers.h; 0: not known */
    struct loss loss;
    uint64_t weights_hash;       /* 0: not compared in this exchange */
    uint64_t wanted;             /* samples that it asks to hold; 0: it returns all that it holds */
    uint64_t surplus;            /* samples at the end of its leases that it returns */
    uint32_t unit;               /* samples of its local step, or UNIT_MICRO_BATCH */
    uint64_t own_left, own_size; /* as in own_data.h; an opening has its epoch's samples left */
    struct pass_settings settings;
    enum rounds_alarm alarm;           /* with any, no delta or sample of the exchange counts */
    struct pass_attachment attachment; /* only with CONTENT_SETTINGS */
};

enum { CONTRIBUTION_LEN_MAX = 138 + ATTACHMENT_LEN };

void wire_contribution(struct wire_cursor *c, struct contribution *contribution);

/* NULL: there is none from this process. */
const struct contribution *contribution_of(const struct contribution *list, uint32_t count,
                                           uint64_t instance);

/* The first that has an attachment, or NULL. */
const struct contribution *contribution_with_attachment(const struct contribution *list,
                                                        uint32_t count);

double contribution_total_weight(const struct contribution *list, uint32_t count);
bool contribution_any_stops(const struct contribution *list, uint32_t count);
bool contribution_any_ends_view(const struct contribution *list, uint32_t count);
bool contribution_any_waits(const struct contribution *list, uint32_t count);
bool contribution_any_wants_tilt(const struct contribution *list, uint32_t count);
bool contribution_any_keeps_whole(const struct contribution *list, uint32_t count);

/* Returns the highest. */
enum rounds_alarm contribution_alarm(const struct contribution *list, uint32_t count);

/* Whether all are ready for synchronous steps, or any has an alarm. */
bool contribution_is_last_round(const struct contribution *list, uint32_t count);

/* The first of those that have the most equals. */
const struct contribution *contribution_majority(const struct contribution *list, uint32_t count,
                                                 bool (*equal)(const struct contribution *,
                                                               const struct contribution *));

/* A step of a 64-bit hash that is not cryptographic. */
uint64_t hash_mix(uint64_t hash, uint64_t value);

#endif
