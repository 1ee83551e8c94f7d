/* SPDX-License-Identifier: MIT */
/* AES-128-GCM from the library of the build, with the kernel that a connection gets on this CPU. */
#include "rdt/core/crypto/gcm.h"
#include "suite.h"

#include <sodium.h>
#ifdef HAS_IPSEC_MB
#include <dlfcn.h>
#include <intel-ipsec-mb.h>
#endif

enum { SHORT_MAX = 1600, ASSOCIATED_MAX = 300, LONG = 70001, SKIPPED = 77 };

/* SHA-256 of all texts and tags, from gcm_digest.py. */
static const char expected_digest[] =
    "87200d7cc9a9083833b85cd789ed882c8cc276d944ec94be5803b170968b3124";

static _Alignas(64) uint8_t memory[GCM_BYTES];
static struct gcm *gcm;

/* Of exactly that length, so that a sanitizer sees any access beyond it. */
static uint8_t *pattern(size_t len, size_t start)
{
    uint8_t *bytes = malloc(len > 0 ? len : 1);

    if (!bytes)
        abort();
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)((start + 7 * i) % 251);
    return bytes;
}

/* Adds the sealed message to `digest`, opens it, and then tries a forgery with one flipped bit. */
static void seal_and_open(crypto_hash_sha256_state *digest, size_t associated_len, size_t len)
{
    const size_t number = associated_len + len;
    const uint64_t nonce = number * 0x9e3779b97f4a7c15;
    uint8_t *key = pattern(AEAD_KEY, number);
    uint8_t *associated = pattern(associated_len, number + 1);
    uint8_t *plain = pattern(len, number + 2);
    uint8_t tag[AEAD_TAG];
    const struct aead_message message = {associated, associated_len, pattern(len, number + 2), len,
                                         tag};
    uint8_t *altered = &tag[number % AEAD_TAG];
    struct aead aead;

    aead_init(&aead, RDT_CIPHER_AES128_GCM, gcm, key);
    aead_seal(&aead, nonce, &message);
    crypto_hash_sha256_update(digest, message.text, len);
    crypto_hash_sha256_update(digest, tag, sizeof tag);
    bool is_right = aead_open(&aead, nonce, &message) && memcmp(message.text, plain, len) == 0;

    aead_seal(&aead, nonce, &message);
    if (number % 3 == 0 && len > 0)
        altered = &message.text[nonce % len];
    else if (number % 3 == 1 && associated_len > 0)
        altered = &associated[nonce % associated_len];
    *altered ^= (uint8_t)(1U << nonce % 8);
    is_right = is_right && !aead_open(&aead, nonce, &message);
    is_right = is_right && sodium_is_zero(message.text, len);
    free(message.text);
    free(plain);
    free(associated);
    free(key);
    ck_assert_msg(is_right, "%zu associated bytes and %zu of text", associated_len, len);
}

START_TEST(gcm__every_length_gives_the_known_bytes)
{
    crypto_hash_sha256_state state;
    uint8_t digest[crypto_hash_sha256_BYTES];
    char hex[sizeof expected_digest];

    crypto_hash_sha256_init(&state);
    for (size_t len = 0; len <= SHORT_MAX; len++)
        seal_and_open(&state, len % 41, len);
    for (size_t len = 0; len <= ASSOCIATED_MAX; len++)
        seal_and_open(&state, len, len % 2 * 1400);
    seal_and_open(&state, 1, LONG);
    crypto_hash_sha256_final(&state, digest);
    sodium_bin2hex(hex, sizeof hex, digest, sizeof digest);
    ck_assert_str_eq(hex, expected_digest);
}
END_TEST

#ifdef HAS_IPSEC_MB
static bool is_vaes_avx2(aes_gcm_enc_dec_t function)
{
    void *address;
    Dl_info symbol;

    memcpy(&address, &function, sizeof address);
    return dladdr(address, &symbol) && symbol.dli_sname && strstr(symbol.dli_sname, "_vaes_avx2");
}

START_TEST(gcm__vaes_without_avx512_gets_the_kernel_for_it)
{
    const IMB_MGR *manager = (const void *)gcm;
    const uint64_t wide = IMB_CPUFLAGS_AVX2 | IMB_FEATURE_VAES | IMB_FEATURE_VPCLMULQDQ;
    const bool is_expected = IMB_VERSION_NUM >= IMB_VERSION(1, 5, 0) &&
                             (manager->features & wide) == wide &&
                             (manager->features & IMB_CPUFLAGS_AVX512) != IMB_CPUFLAGS_AVX512;

    ck_assert_int_eq(is_vaes_avx2(manager->gcm128_enc), is_expected);
    ck_assert_int_eq(is_vaes_avx2(manager->gcm128_dec), is_expected);
}
END_TEST
#endif

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        gcm__every_length_gives_the_known_bytes,
#ifdef HAS_IPSEC_MB
        gcm__vaes_without_avx512_gets_the_kernel_for_it,
#endif
    };

    if (sodium_init() < 0)
        return 1;
    gcm = gcm_open(memory);
    if (!gcm)
        return SKIPPED;
    const int failed = SUITE_MAIN(argc, argv, "gcm", tests);

    gcm_close(gcm);
    return failed;
}
