/* SPDX-License-Identifier: MIT */
/*
 * Measures the CPU time that one core needs to encode and decode a gradient of 21 million values,
 * which is that of an 8B model's adapter of rank 8.  Times are medians of five rounds.
 */
#include <cluster/collective/packed.h>
#include <cluster/collective/rotated.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { VALUES = 448 * 8 * 5888, ROUNDS = 5 };

struct buffers {
    float values[VALUES];
    float decoded[VALUES];
    uint8_t bytes[VALUES * sizeof(float)];
};

static double cpu_ms(void)
{
    return 1e3 * (double)clock() / CLOCKS_PER_SEC;
}

static int ascending(const void *left, const void *right)
{
    const double *a = left, *b = right;

    return (*a > *b) - (*a < *b);
}

static double median(double rounds[ROUNDS])
{
    qsort(rounds, ROUNDS, sizeof *rounds, ascending);
    return rounds[ROUNDS / 2];
}

static double relative_squared_error(const struct buffers *buffers)
{
    double errors = 0, squares = 0;

    for (size_t i = 0; i < VALUES; i++) {
        const double value = (double)buffers->values[i];
        const double error = (double)buffers->decoded[i] - value;

        errors += error * error;
        squares += value * value;
    }
    return errors / squares;
}

static void measure(struct buffers *buffers, enum codec_kind kind, const char *name)
{
    double encode_ms[ROUNDS], decode_ms[ROUNDS], both_ms[ROUNDS];

    for (uint32_t i = 0; i < ROUNDS; i++) {
        const struct rotation rotation = {.kind = kind, .seed = i};
        const double start_ms = cpu_ms();

        rotated_encode(rotation, buffers->values, VALUES, buffers->bytes);
        encode_ms[i] = cpu_ms() - start_ms;
        rotated_decode(rotation, buffers->bytes, buffers->decoded, VALUES);
        both_ms[i] = cpu_ms() - start_ms;
        decode_ms[i] = both_ms[i] - encode_ms[i];
    }
    printf("| %s | %.0f ms | %.0f ms | %.0f ms | %.2g %% |\n", name, median(encode_ms),
           median(decode_ms), median(both_ms), 100 * relative_squared_error(buffers));
}

/* Normal values, cut to the bits of `mask`, of which a share is zero. */
static void fill_normal(struct buffers *buffers, uint32_t mask, double zero_share)
{
    enum { DISTINCT = VALUES / 64 };
    unsigned short seed[3] = {1, 2, 3};

    for (size_t i = 0; i < DISTINCT; i++) {
        const double radius = sqrt(-2 * log(1 - erand48(seed)));
        const float value = (float)(radius * cos(2 * M_PI * erand48(seed)));
        uint32_t bits;

        memcpy(&bits, &value, sizeof bits);
        bits &= erand48(seed) < zero_share ? 0 : mask;
        memcpy(&buffers->values[i], &bits, sizeof bits);
    }
    for (size_t i = DISTINCT; i < VALUES; i++)
        buffers->values[i] = buffers->values[i - DISTINCT];
}

/* As in a collective, the values come from memory, and each packed chunk stays in the cache. */
static void measure_packing(struct buffers *buffers, const char *name)
{
    enum { CHUNKS = VALUES / PACKED_COUNT_MAX };
    static uint32_t unpacked[PACKED_COUNT_MAX];
    double both_ms[ROUNDS];
    size_t packed_len = 0, plain_len = 0;

    for (uint32_t i = 0; i < ROUNDS; i++) {
        const double start_ms = cpu_ms();

        packed_len = plain_len = 0;
        for (size_t chunk = 0; chunk < CHUNKS; chunk++) {
            const size_t len = packed_encode(buffers->values + chunk * PACKED_COUNT_MAX,
                                             PACKED_COUNT_MAX, buffers->bytes);

            packed_len += len;
            plain_len += packed_decode(buffers->bytes, len, unpacked) * sizeof(float);
        }
        both_ms[i] = cpu_ms() - start_ms;
    }
    printf("| %s | %.1f GB/s | %.3f |\n", name, (double)plain_len / median(both_ms) / 1e6,
           (double)packed_len / (double)plain_len);
}

int main(void)
{
    struct buffers *buffers = malloc(sizeof *buffers);
    unsigned short seed[3] = {1, 2, 3};

    if (!buffers) {
        perror("codec-bench");
        return 1;
    }
    for (size_t i = 0; i < VALUES; i++)
        buffers->values[i] = (float)(erand48(seed) - 0.5);
    puts("| Codec | Encode | Decode | Both | Squared error |\n|---|---|---|---|---|");
    measure(buffers, CODEC_ROT8, "rot8");
    measure(buffers, CODEC_ROT6, "rot6");
    measure(buffers, CODEC_ROT4, "rot4");
    puts("\n| Packed values | Encode and decode | Share of the bytes |\n|---|---|---|");
    fill_normal(buffers, UINT32_MAX, 0);
    measure_packing(buffers, "normal");
    fill_normal(buffers, 0xffff0000, 0);
    measure_packing(buffers, "from bfloat16");
    fill_normal(buffers, UINT32_MAX, 0.3);
    measure_packing(buffers, "30 % zeros");
    free(buffers);
    return 0;
}
