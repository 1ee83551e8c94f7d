/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_DECISION_FIELDS_H
#define COORDINATOR_STORE_DECISION_FIELDS_H

/* The fields of struct logged_decision, with their keys and ranges.  This one table drives both
 * writing and reading, so a new input of the planner needs only a line in it. */

#include <coordinator/elastic/decision_log.h>

enum decision_field_kind {
    DECISION_BOOL,
    DECISION_UINT,
    DECISION_ENUM,
    DECISION_REAL,
    DECISION_TEXT,
    DECISION_OBJECT,
    DECISION_ARRAY /* of ELASTIC_MEMBERS_MAX elements */
};

/* Returns the name of a value below DECISION_ENUM_LIMIT, or NULL if the enum has no such value. */
typedef const char *decision_name_fn(uint32_t value);

enum { DECISION_ENUM_LIMIT = 64 };

struct decision_field {
    const char *key; /* NULL ends a table */
    size_t offset, size;
    enum decision_field_kind kind;
    uint64_t max;                       /* UINT; 0: whatever fits */
    decision_name_fn *name;             /* ENUM */
    const struct decision_field *parts; /* OBJECT: its table; ARRAY: one element */
};

extern const struct decision_field decision_fields[];

decision_name_fn decision_mode_name, decision_codec_name, decision_optimizer_name,
    decision_role_name;

bool decision_parse_name(decision_name_fn *name, const char *text, uint32_t *out);

/* Appends all names of the enum, with commas. */
void decision_list_names(decision_name_fn *name, char *out, size_t cap);

#endif
