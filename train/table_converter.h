/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_TABLE_CONVERTER_H
#define TRAIN_TABLE_CONVERTER_H

/*
 * Has the Python child convert a workbook, Parquet or Arrow file into what libnn reads, and
 * predictions into Parquet or Arrow.
 *
 * DESIGN: both tables are in anonymous memory files, which other users cannot open, and which no
 * crash leaves behind.  A command may load one table several times, so each thread keeps its latest
 * result until it releases that.
 */

#include <nn/data.h>

/* Runs gradwire._records for a process that is itself Python.  `words` are its verb and options,
 * and end with NULL.  It writes its lines to `answer`, as a string of less than `cap` bytes. */
typedef void table_converter_fn(char *const *words, char *answer, size_t cap);

/* This thread then calls that function to start the child.  NULL undoes it. */
void table_converter_use(table_converter_fn *function);

/* For nn_source.convert. */
int table_converter_run(struct nn_converted *out, const struct nn_conversion *request);

/* Converts the CSV text of `predict`.  With a length of 0, it only finds out whether it could. */
int table_converter_export(struct nn_converted *out, enum nn_converted_format format,
                           const char *text, size_t len);

/* Fills `out`, which starts zeroed, from the child's lines, and changes their text. */
int table_converter_parse(struct nn_converted *out, char *answer);

/* Frees the latest result. */
void table_converter_release(void);

#endif
