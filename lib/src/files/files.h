/* SPDX-License-Identifier: MIT */
#ifndef LIB_FILES_FILES_H
#define LIB_FILES_FILES_H

/*
 * Moves files that are named by their SHA-256 over one connection (docs/protocol.md, "Tickets and
 * files").  One side serves.  The other asks for any number of ranges, takes them in that order,
 * and checks the hashes.  These functions are exported for the Python package only, and may change
 * in any release.
 *
 * They return 0, a negative enum rdt_err of the link, or an enum files_err.
 */

#include <gradwire/gradwire.h>

enum { FILES_DIGEST_LEN = 32, FILES_PIECE_MAX = 256 * 1024 };

enum files_err {
    FILES_EMALFORMED = -100, /* the peer broke the protocol */
    FILES_EMISSING = -101,   /* the peer does not offer that range */
    FILES_EWRITE = -102      /* errno says why */
};

/* The caller's rdt_socket, which belongs to a different copy of librdt, with its two calls. */
struct files_link {
    void *socket;
    int (*send)(void *socket, const void *bytes, size_t len, uint64_t timeout_ns);
    int (*receive)(void *socket, void *buf, size_t cap, size_t *len, uint64_t timeout_ns);
};

struct files_range {
    uint64_t offset, len;
};

/* Answers requests until the connection ends, so it never returns 0.  Only the files in
 * `directory` are offered, under their hashes in hexadecimal; they may be symbolic links. */
GRADWIRE_API int gradwire_files_serve(const struct files_link *link, int directory);

GRADWIRE_API int gradwire_files_ask(const struct files_link *link,
                                    const uint8_t digest[FILES_DIGEST_LEN],
                                    const struct files_range *range);

/* Writes the next piece of the oldest unfinished range to `fd`, and removes it from `left`. */
GRADWIRE_API int gradwire_files_take(const struct files_link *link, int fd,
                                     struct files_range *left, uint64_t timeout_ns);

/* Writes this machine's addresses with port 0, best first, and each followed by a space.  Those
 * that do not fit are left out. */
GRADWIRE_API void gradwire_files_addresses(char *text, size_t cap);

#endif
