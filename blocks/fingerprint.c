/* SPDX-License-Identifier: MIT */
#include <blocks/fingerprint.h>

#include <nn/blas.h>
#include <nn/nn.h>

#include <string.h>

/* It takes milliseconds, so it is kept until the kernel changes. */
int tile_fingerprint(uint64_t *out)
{
    static _Atomic uint64_t known, known_kernel;
    const uint64_t kernel = nn_hash64(nn_blas_kernel(), strlen(nn_blas_kernel()));
    uint64_t parts[2];

    if (known_kernel != kernel) {
        if (nn_product_fingerprint(&parts[0]) < 0 || nn_multiply_fingerprint(&parts[1]) < 0)
            return NN_ENOMEM;
        known = nn_hash64(parts, sizeof parts);
        known_kernel = kernel;
    }
    *out = known;
    return 0;
}
