/* SPDX-License-Identifier: MIT */
#ifndef NN_STRAY_QUOTES_H
#define NN_STRAY_QUOTES_H

/*
 * Finds rows that two stray quotes have merged into one cell, which is valid CSV.
 *
 * DESIGN: a record with a cell of several lines is split again without that cell's quotes.  It is
 * suspect if its lines then are rows of the table: they have its width, and numbers in its numeric
 * columns.  A cell with no more line breaks than its column had in training is text, and no quote
 * is stray if all cells of its column have quotes.  Two lines of genuine text can pass for rows by
 * chance, so in training their cells are also compared with the whole columns.  Lines of the
 * table's width that are accepted as one cell always get a warning.
 */

#include "frame.h"

/* Refuses the first suspect record of a parsed frame, whose rows end at `end`.  A run that has
 * begun keeps its reading, so that gets a warning instead, as does a table that is not to be
 * checked.  A schema that is being fitted gets the line_breaks of its columns. */
int nn_stray_quotes_check(const struct frame *frame, const struct csv *end);

#endif
