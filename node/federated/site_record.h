/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_SITE_RECORD_H
#define NODE_FEDERATED_SITE_RECORD_H

/*
 * The file in which sites record the rows that they have summed.  It only grows by whole lines, so
 * several nodes may share it.  A function that fails returns -1 and one line in `why`.
 *
 *     format 1
 *     sum ROWS FILE RUN DATASET SITE: GROUP    these rows have entered a sum
 *     left ROWS FILE RUN DATASET SITE: GROUP   the same, but the owner has given up the group
 *     consent ROWS                             their owner allows them to
 *
 * ROWS is the hash of the rows, FILE that of the offered file's name, and RUN the run's ID.
 */

#include <cluster/proto/federated.h>

enum { SITE_RECORD_FORMAT = 1 };
enum { SITE_HASH_MAX = 33 }; /* hexadecimal digits, and a NUL */

/* Its name in the directory of the data, or in that of --record. */
#define SITE_RECORD_FILE ".gradwire-sums"

/* The texts are borrowed, and "" if the kind has none. */
struct site_line {
    enum { SITE_LINE_FORMAT, SITE_LINE_SUM, SITE_LINE_LEFT, SITE_LINE_CONSENT } kind;
    const char *rows, *file, *run, *dataset, *site, *group;
};

void site_record_hash(const void *bytes, size_t len, char out[SITE_HASH_MAX]);
bool site_record_is_hash(const char *text);

/* Cuts a whole line into its words.  Up to release 0.10.0, a file of the state directory was named
 * after FILE, and had only "SITE: GROUP"; `old_file` is that name, or NULL.  Returns NULL, or the
 * problem. */
const char *site_record_parse(struct site_line *out, char *text, const char *old_file);

typedef void site_record_visitor(void *context, const struct site_line *line);

struct site_record_reader {
    site_record_visitor *visit;
    void *context;
};

/* A missing file has no lines. */
int site_record_read(const char *path, const char *old_file, struct site_record_reader reader,
                     char *why, size_t cap);

/* Gives a record that is still private the owner, the group and the read permissions of the file
 * `data`, as far as this user may. */
void site_record_share(const char *path, const char *data);

/* Returns once the line is on disk. */
int site_record_add(const char *path, const struct site_line *line, char *why, size_t cap);

#endif
