/* SPDX-License-Identifier: MIT */
#ifndef NN_STRAY_QUOTES_H
#define NN_STRAY_QUOTES_H

/*
 * Finds rows that two stray quotes have merged into one cell, which is valid CSV.
 *
 * DESIGN: a record with a cell of several lines is split again without that cell's quotes.  It is
 * suspect if its lines then are rows of the table: they have its width, and numbers in its numeric
 * columns.  Two lines of genuine text can pass that test by chance, so their cells must also be
 * like those of the whole columns.  In a table of one column any line is a row, so there the
 * training table decides how many lines a text may have.  No quote is stray if all cells of its
 * column have quotes.
 */

#include "frame.h"

/* Refuses the first suspect record of a parsed frame, whose rows end at `end`.  A run that has
 * begun keeps its reading, so that gets a warning instead, as does a table that is not to be
 * checked.  A schema that is being fitted gets its line_breaks. */
int nn_stray_quotes_check(const struct frame *frame, const struct csv *end);

#endif
