/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_VAES_H
#define RDT_CORE_VAES_H

/*
 * AES-128-GCM on vectors of 256 bits.  Without AVX-512, most versions of the libraries behind gcm.h
 * use only half of that width.  It exists only in a build with CPU_X86, and needs cpu_has_vaes().
 * The calls are those of gcm.h.
 */

#include "aead.h"

void vaes_expand_key(struct aead *aead);
void vaes_encrypt(const struct aead *aead, const uint8_t *iv, const struct aead_message *message);
bool vaes_decrypt(const struct aead *aead, const uint8_t *iv, const struct aead_message *message);

#endif
