/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CONFIG_FIELDS_H
#define CLUSTER_CONFIG_FIELDS_H

/*
 * One table says which keys a config has, of what type and range, and where each lands in struct
 * config.  Reading, the texts of errors and printing all go by it: a new key is one row.
 */

#include <cluster/config/config.h>

enum { CONFIG_KEY_MAX = 128, CONFIG_PROBLEM_MAX = 768, CONFIG_FIELDS = 121 };

enum field_type {
    FIELD_U32,
    FIELD_U64,
    FIELD_BOOL,
    FIELD_REAL,
    FIELD_NAME,
    FIELD_TEXT,
    FIELD_LIST,
    FIELD_PATH,
    FIELD_WEIGHTS, /* stored as JSON text, like a list in size */
    FIELD_ONE
};

struct config_field {
    const char *key;
    enum field_type type;
    size_t offset; /* in struct config */
    double low, high;
    bool low_open, high_open;    /* the bound itself is not allowed */
    bool may_be_auto;            /* FIELD_U32: "auto" is stored as 0 */
    bool may_be_integer;         /* FIELD_TEXT: 2023 is stored as "2023" */
    bool is_directory;           /* FIELD_PATH */
    const char *choices;         /* FIELD_ONE: "a b c" */
    const char *by;              /* a FIELD_ONE that decides whether this one is read ... */
    const char *with;            /* ... namely with these of its choices; NULL: it always is */
    enum strategy_option option; /* ... and with the strategies that take this */
    bool is_sparse;              /* ... and with the sparse codecs */
};

extern const struct config_field config_fields[CONFIG_FIELDS];

/* The row of a key, or NULL; then *section: keys begin with it. */
const struct config_field *config_field_find(const char *key, bool *section);

/* Does the run that is configured so read it? */
bool config_field_is_read(const struct config_field *field, const struct config *config);

/* The choices of field->by with which it is read, in words. */
void config_field_readers(const struct config_field *field, char out[CONFIG_KEY_MAX]);

/* What a field may be, in words. */
void config_field_allowed(const struct config_field *field, char out[CONFIG_KEY_MAX]);

/* No such `name` in the section `prefix` ("train.", "" for the top): the nearest that is, and what
 * can be written there. */
void config_field_unknown(const char *prefix, const char *name, char out[CONFIG_PROBLEM_MAX]);

#endif
