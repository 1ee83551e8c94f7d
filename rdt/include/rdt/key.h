/* SPDX-License-Identifier: MIT */
#ifndef RDT_KEY_H
#define RDT_KEY_H

/*
 * Keys for rdt_config.key.  A key file holds a secret, optionally followed by white space.  A
 * secret of 64 hexadecimal digits is the key itself.  Any other is a passphrase, which an
 * eavesdropper can try to guess offline, so prefer rdt_key_create.
 *
 * `why` may be NULL.  After a failure it holds one line that starts with the path.
 */

#include <rdt/rdt.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { RDT_SECRET_MIN = 16, RDT_SECRET_MAX = 1024 }; /* bytes */

/* Writes a random key to a new file that only its owner can read.  RDT_ESYS, also if it exists. */
RDT_API int rdt_key_create(const char *path, char *why, size_t why_cap);

/* RDT_ESYS, RDT_ENOMEM, or RDT_EINVAL: not a regular file, accessible to all users, or a secret of
 * the wrong length.  On a read-only mount, all users may be able to read it. */
RDT_API int rdt_key_read(uint8_t key[RDT_KEY_BYTES], const char *path, char *why, size_t why_cap);

/* Whether a usable file deserves a warning, because its mode gives others access.  If so, `why`
 * holds one line.  A secret that Kubernetes or systemd has mounted gets none. */
RDT_API bool rdt_key_warning(const char *path, char *why, size_t why_cap);

/* The two steps of rdt_key_read.  The first returns the secret's length.  The second stretches a
 * passphrase with Argon2id, which briefly takes 19 MiB. */
RDT_API int rdt_secret_read(uint8_t secret[RDT_SECRET_MAX], const char *path, char *why,
                            size_t why_cap);
RDT_API int rdt_key_derive(uint8_t key[RDT_KEY_BYTES], const void *secret, size_t len);

/* Explains an RDT_CLOSED_KEY_* reason to either side.  NULL for other reasons. */
RDT_API const char *rdt_key_problem(enum rdt_closed reason);

RDT_API const char *rdt_cipher_name(enum rdt_cipher cipher);

/* Zeroes memory in a way that the compiler cannot remove. */
RDT_API void rdt_wipe(void *bytes, size_t len);

#ifdef __cplusplus
}
#endif
#endif
