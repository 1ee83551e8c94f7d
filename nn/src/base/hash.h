/* SPDX-License-Identifier: MIT */
#ifndef NN_HASH_H
#define NN_HASH_H

/* Hashes of bytes that come in parts. */

#include "nn/nn.h"

uint64_t hash64_seeded(uint64_t seed, const void *bytes, size_t len);

enum { HASH_SECRET_LEN = 192 };

/* Writes the bytes with which nn_hash64 mixes its input. */
void hash_default_secret(void *secret);

struct hash_stream;

/* NULL: out of memory. */
struct hash_stream *hash_stream_open(void);
void hash_stream_add(struct hash_stream *stream, const void *bytes, size_t len);

/* Frees the stream, and returns the nn_hash128 of all that was added. */
struct nn_digest hash_stream_close(struct hash_stream *stream);

#endif
