/* SPDX-License-Identifier: MIT */
/* Replaces ipsec_mb.c in a build without the library, where no key has an aead->ipsec_mb. */
#include "ipsec_mb.h"

#include <stdlib.h>

const struct ipsec_mb *ipsec_mb_load(void *memory)
{
    (void)memory;
    return NULL;
}

void ipsec_mb_expand_key(struct aead *aead)
{
    (void)aead;
    abort();
}

void ipsec_mb_seal(const struct aead *aead, const uint8_t *iv, const struct aead_message *message)
{
    (void)aead;
    (void)iv;
    (void)message;
    abort();
}

bool ipsec_mb_open(const struct aead *aead, const uint8_t *iv, const struct aead_message *message)
{
    (void)aead;
    (void)iv;
    (void)message;
    abort();
}
