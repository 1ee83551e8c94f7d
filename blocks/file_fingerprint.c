/* SPDX-License-Identifier: MIT */
#include <blocks/file_fingerprint.h>

#include <nn/nn.h>

#include <unistd.h>

enum { SAMPLES = 16, SAMPLE_LEN = FINGERPRINT_FILE_LEN_MIN / SAMPLES };

bool file_fingerprint(uint64_t *out, int fd, uint64_t len)
{
    uint64_t hashes[SAMPLES];
    uint8_t sample[SAMPLE_LEN];

    if (len < FINGERPRINT_FILE_LEN_MIN)
        return false;
    for (uint64_t i = 0; i < SAMPLES; i++) {
        const uint64_t offset = (len - SAMPLE_LEN) * i / (SAMPLES - 1);

        if (pread(fd, sample, sizeof sample, (off_t)offset) != SAMPLE_LEN)
            return false;
        hashes[i] = nn_hash64(sample, sizeof sample);
    }
    *out = nn_hash64(hashes, sizeof hashes);
    return true;
}
