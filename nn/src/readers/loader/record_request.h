/* SPDX-License-Identifier: MIT */
#ifndef NN_RECORD_REQUEST_H
#define NN_RECORD_REQUEST_H

/* What the readers of records are asked for, and the rules that they share. */

#include "../io/file.h"
#include "../text/notes.h"
#include "nn/records.h"

enum {
    RECORD_WORD_MAX = 48,
    RECORD_EMBEDDING_LEN = 16 /* fewer numbers may only describe a record */
};

struct record_request {
    const char *path;
    struct nn_records_options options;
    struct nn_notes *notes;
    struct nn_error *error;
};

bool nn_record_declines_ids(const struct record_request *request);

/* "id", "doc_ids" or "movieId", but not "paid". */
bool nn_record_is_id_name(const char *name);

/* "embedding", "vectors" and the like.  The second also takes "text_embedding" or "vec384". */
bool nn_record_is_vector_name(const char *name);
bool nn_record_ends_in_vector_name(struct cell name);

/* The index of this name or position ("#3"), or NAMES_NONE. */
size_t nn_record_find(const struct names *names, const char *name);

/* The shell word that selects it: its name, or its position if the name would need quoting. */
const char *nn_record_word(const struct names *names, size_t idx, char out[RECORD_WORD_MAX]);

/* Reports that the value of this option is none of the names, and returns NN_EFORMAT. */
int nn_record_fail_unknown(const struct record_request *request, const struct names *names,
                           const char *option, const char *name);

#endif
