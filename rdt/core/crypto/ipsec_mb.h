/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_IPSEC_MB_H
#define RDT_CORE_IPSEC_MB_H

/*
 * AES-256-GCM from the optional library intel-ipsec-mb.  It gives the same bytes as libsodium's in
 * less than half the time, and accepts a text that lies in several places.
 */

#include "aead.h"

enum { IPSEC_MB_BYTES = 320 << 10 };

/* Sets the library up in `memory`, which has IPSEC_MB_BYTES aligned to 64 and needs no clean-up.
 * The CPU must have AES instructions.  NULL: the library is absent or failed its self-test. */
const struct ipsec_mb *ipsec_mb_load(void *memory);

/* The other functions require aead->ipsec_mb. */
void ipsec_mb_expand_key(struct aead *aead);
void ipsec_mb_seal(const struct aead *aead, const uint8_t *iv, const struct aead_message *message);
bool ipsec_mb_open(const struct aead *aead, const uint8_t *iv, const struct aead_message *message);

#endif
