/* SPDX-License-Identifier: MIT */
#ifndef NN_ENCODING_H
#define NN_ENCODING_H

#include "file.h"
#include "nn/data.h"

struct decoding {
    const char *path;
    const char *named;  /* the encoding that the user has named; NULL or "": none */
    const char *option; /* the text before that name on a command line; NULL: there is no option */

    /* For text that is valid both in UTF-8 and in the named encoding.  count_known, which may be
     * NULL, gets an excerpt of each reading, and returns how many known words that has. */
    size_t (*count_known)(const char *text, size_t len, const void *arg);
    const void *arg;
    bool refuses_doubt; /* if those do not favour the named one; otherwise it is UTF-8 */
};

/* Replaces the contents of a text file with valid UTF-8 that has no NUL; UTF-8's byte order mark
 * stays.  A mark decides the encoding.  Without one, valid UTF-8 is read as that, so the named
 * encoding of a model's table never garbles a later file in UTF-8.  The exceptions are a named
 * ISO 2022, for a file with escape characters, and text that is valid in both (see above). */
int nn_encoding_decode(struct file_bytes *text, const struct decoding *how, struct nn_notes *notes,
                       struct nn_error *error);

/* Converts len bytes to UTF-8.  *out_len is the capacity before and the bytes written after. false:
 * invalid text, unknown encoding or too little capacity. */
bool nn_encoding_convert(const char *encoding, uint8_t *bytes, size_t len, char *out,
                         size_t *out_len);

#endif
