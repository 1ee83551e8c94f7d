/* SPDX-License-Identifier: MIT */

/* Prints the instruction set that each library chooses on this CPU, for cpu_vendors.py. */
#include "rdt/core/crypto/gcm.h"
#include "rdt/core/crypto/psk.h"
#include "rdt/core/wire/frame.h"

#include <blocks/screen.h>
#include <cluster/collective/cpu_features.h>
#include <cluster/collective/vectorised.h>
#include <nn/nn.h>
#include <nn/parallel.h>

#include <stdio.h>

/* The emulator's log shows which of its clones runs. */
WIDELY_VECTORISED static void cloned_function(const char *isa)
{
    printf("nn=%s\n", isa);
}

/* The library for AES chooses its own code.  Opening it and expanding a key run some of that. */
static void open_key(void)
{
    static _Alignas(64) uint8_t memory[GCM_BYTES];
    const struct keyed secret = {.key = {1}};
    const uint8_t key[AEAD_KEY] = {1};
    struct aead aead;
    struct psk psk;

    psk_open(&psk, secret.key, &secret, false, memory);
    if (psk.gcm)
        aead_init(&aead, RDT_CIPHER_AES128_GCM, psk.gcm, key);
    psk_close(&psk);
}

int main(void)
{
    struct frame_key key;
    struct nn_error error;

    if (nn_blas_open(NULL, &error) < 0) {
        fprintf(stderr, "%s\n", error.text);
        return 1;
    }
    open_key();
    frame_key_init_public(&key);
    cloned_function(nn_isa());
    printf("blas=%s\nrdt=%u\n", nn_blas_kernel(), (unsigned)key.instruction_set);
    printf("screen=%d\nf16c=%d\n", screen_kernel_at(0) != NULL, cpu_has(CPU_HAS_F16C));
    return 0;
}
