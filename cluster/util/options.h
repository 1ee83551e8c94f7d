/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_OPTIONS_H
#define CLUSTER_OPTIONS_H

/*
 * The command-line parser of both programs.  Names match exactly.  An option's value follows the
 * first '=' in "--name=value", and is otherwise the next word, whatever that looks like.  Stored
 * words are borrowed.  A negative result leaves one line in `why`.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { OPTIONS_WHY_MAX = 512, OPTIONS_NAME_MAX = 64 };

/* Has at most one of text, number and take; without any, the option has no value.  A table ends
 * with a NULL name. */
struct option {
    const char *name;
    const char **text; /* the last value, or with `count` an array of up to `max` values */
    size_t *count;
    uint32_t *number; /* the last value, from `min` to `max` */
    uint32_t min, max;
    int (*take)(void *context, const char *name, const char *value, char why[OPTIONS_WHY_MAX]);
    bool *given;   /* may be NULL */
    bool is_final; /* the words that follow are ignored */
};

struct options {
    const char *program;            /* for messages */
    const struct option *tables[2]; /* either may be NULL */
    void *context;                  /* of `take` */
    const char **operands;          /* receives the words that are not options */
    size_t operands_max, operands_count;
    const char *unknown; /* after a failure: the word that is in no table, if that is the cause */
};

/* `words` ends with NULL. */
int options_read(struct options *options, char *const *words, char why[OPTIONS_WHY_MAX]);

/* Returns the value of "--name=value", or NULL for any other word, which is its own name.  A name
 * that is too long for an option is cut short. */
const char *options_split(const char *word, char name[OPTIONS_NAME_MAX]);

/* NULL: there is none, or `table` is NULL. */
const struct option *options_find(const struct option *table, const char *name);

/* Stores `value` as options_read would; NULL is ignored. */
int options_number(const struct option *option, const char *value, char why[OPTIONS_WHY_MAX]);

/* Joins the two parts of a message and refers to the program's --help.  Returns -1. */
int options_fail(const char *program, const char *start, const char *end,
                 char why[OPTIONS_WHY_MAX]);

#endif
