/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_TRACE_CELL_H
#define RDT_CORE_TRACE_CELL_H

/*
 * The cells of a trace: names of columns, numbers and units, as people and programs spell them.
 * Values come out in nanoseconds, bits a second and fractions of 1.
 */

#include "text.h"

enum quantity { QUANTITY_TIME, QUANTITY_RATE, QUANTITY_DELAY, QUANTITY_LOSS, QUANTITY_NONE };

/* How well a name fits its quantity.  Of several columns, the one that fits best is read. */
enum fit {
    FIT_NONE,
    FIT_BAD_UNIT, /* the name goes on with something that is no unit of the quantity */
    FIT_WEAK,     /* "seconds", which may be a duration */
    FIT_PARTLY,   /* "download_mbps" */
    FIT_WELL,     /* "start" */
    FIT_EXACTLY,
};

struct trace_column {
    enum quantity quantity;
    double unit; /* 0: the name has none */
    enum fit fit;
    bool is_round_trip; /* the one-way delay is half of it */
};

struct trace_number {
    double value;
    char decimal_mark;   /* '.', ',' or NUL */
    bool may_be_grouped; /* the mark could separate thousands, as in 1,500 */
    struct text unit;    /* what follows the number */
};

/* Reads "rate_mbit", "Delay (ms)" or "loss". */
struct trace_column trace_cell_column(struct text cell);

/* Reads "12", "0,5 %" or "1.5e3kbit".  Returns false unless it starts with a number >= 0. */
bool trace_cell_number(struct text cell, struct trace_number *out);

/* Whether the cell is a word for no value, such as NaN. */
bool trace_cell_is_missing(struct text cell);

/* The factor of a unit, or 0 if the quantity has no such unit. */
double trace_cell_unit(struct text unit, enum quantity quantity);

#endif
