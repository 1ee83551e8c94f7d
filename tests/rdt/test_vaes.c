/* SPDX-License-Identifier: MIT */
/* AES-128-GCM as a connection computes it on this CPU, against the library of the build. */
#include "rdt/core/crypto/gcm.h"
#include "rdt/core/util/cpu.h"
#include "suite.h"

#include <sodium.h>

enum { SHORT_MAX = 800, ASSOCIATED_MAX = 300, LONG = 70001, SKIPPED = 77 };

static _Alignas(64) uint8_t memory[GCM_BYTES];
static struct gcm *gcm;

/* Of exactly that length, so that a sanitizer sees any access beyond it. */
static uint8_t *random_bytes(size_t len, uint64_t seed)
{
    uint8_t *bytes = malloc(len > 0 ? len : 1);
    uint8_t whole_seed[randombytes_SEEDBYTES] = {0};

    if (!bytes)
        abort();
    memcpy(whole_seed, &seed, sizeof seed);
    randombytes_buf_deterministic(bytes, len, whole_seed);
    return bytes;
}

static bool opens_with_flipped_bit(const struct aead *aead, uint64_t nonce,
                                   const struct aead_message *message, uint8_t *byte)
{
    *byte ^= (uint8_t)(1U << nonce % 8);
    return aead_open(aead, nonce, message);
}

static void compare(size_t associated_len, size_t len, uint64_t seed)
{
    const uint64_t nonce = seed * 0x9e3779b97f4a7c15;
    uint8_t *key = random_bytes(AEAD_KEY, seed);
    uint8_t *associated = random_bytes(associated_len, seed + 1);
    uint8_t *plain = random_bytes(len, seed + 2);
    uint8_t tag[AEAD_TAG];
    uint8_t expected_tag[AEAD_TAG];
    const struct aead_message message = {associated, associated_len, random_bytes(len, seed + 2),
                                         len, tag};
    const struct aead_message expected = {associated, associated_len, random_bytes(len, seed + 2),
                                          len, expected_tag};
    struct aead tested;

    aead_init(&tested, RDT_CIPHER_AES128_GCM, gcm, key);
    struct aead reference = tested;

    reference.uses_vaes = false;
    gcm_expand_key(&reference);
    aead_seal(&tested, nonce, &message);
    aead_seal(&reference, nonce, &expected);
    bool is_right =
        memcmp(message.text, expected.text, len) == 0 && memcmp(tag, expected_tag, AEAD_TAG) == 0;
    uint8_t *altered = &expected_tag[seed % AEAD_TAG];

    is_right = is_right && aead_open(&tested, nonce, &message);
    is_right = is_right && memcmp(message.text, plain, len) == 0;
    if (seed % 3 == 0 && len > 0)
        altered = &expected.text[nonce % len];
    else if (seed % 3 == 1 && associated_len > 0)
        altered = &associated[nonce % associated_len];
    is_right = is_right && !opens_with_flipped_bit(&tested, nonce, &expected, altered);
    is_right = is_right && sodium_is_zero(expected.text, len);
    free(expected.text);
    free(message.text);
    free(plain);
    free(associated);
    free(key);
    ck_assert_msg(is_right, "%zu associated bytes and %zu of text", associated_len, len);
}

START_TEST(vaes__every_length_gives_the_bytes_of_the_library)
{
    for (size_t len = 0; len <= SHORT_MAX; len++)
        compare(len % 41, len, suite_seed(len));
    for (size_t len = 0; len <= ASSOCIATED_MAX; len++)
        compare(len, len % 2 * 1400, suite_seed(SHORT_MAX + len));
    compare(1, LONG, suite_seed(0));
}
END_TEST

START_TEST(vaes__serves_only_aes_128_on_cpus_without_avx512)
{
    const uint8_t key[AEAD_KEY] = {1};
    struct aead aead;

    aead_init(&aead, RDT_CIPHER_AES128_GCM, gcm, key);
    ck_assert_int_eq(aead.uses_vaes, cpu_has_vaes() && cpu_best_set() == SET_AVX2);
    aead_init(&aead, RDT_CIPHER_AES256_GCM, gcm, key);
    ck_assert(!aead.uses_vaes);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {vaes__every_length_gives_the_bytes_of_the_library,
                                  vaes__serves_only_aes_128_on_cpus_without_avx512};

    if (sodium_init() < 0)
        return 1;
    gcm = gcm_open(memory);
    if (!gcm)
        return SKIPPED;
    const int failed = SUITE_MAIN(argc, argv, "vaes", tests);

    gcm_close(gcm);
    return failed;
}
