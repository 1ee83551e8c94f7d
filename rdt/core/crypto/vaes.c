/* SPDX-License-Identifier: MIT */
/*
 * GCM is NIST SP 800-38D.  No branch and no address depends on a key or on the text.
 *
 * DESIGN: GHASH works on blocks with reversed bytes and on H times x, which makes it POLYVAL (RFC
 * 8452, appendix A) and needs no reversal of bits.  The blocks of a stride are multiplied by
 * falling powers of H and summed, so there is one reduction for each stride.  A product takes three
 * multiplications (Karatsuba), which are placed between the rounds of AES so that both units work.
 */
#include "vaes.h"

#ifdef CPU_X86
#include "../util/bytes.h"

#include <assert.h>
#include <immintrin.h>
#include <sodium.h>
#include <string.h>

#define KERNEL __attribute__((target("avx2,aes,pclmul,vaes,vpclmulqdq")))
#define INLINE static inline __attribute__((always_inline)) KERNEL

enum {
    ROUNDS = 10,
    IV_BYTES = 12,
    WORD = 8,
    BLOCK = 16,
    VECTOR = 32,
    VECTORS = 8, /* in a stride; with the sums and a round key, they fill the registers */
    STRIDE = VECTORS * VECTOR,
    POWERS = STRIDE / BLOCK,
    LOW_HALVES = 0x00, /* the operands of a carry-less multiplication */
    HIGH_HALVES = 0x11,
    SWAP_HALVES = 0x4e,
};

/* The last block of both tables is zero, and pairs with the padding of an odd number of blocks. */
struct __attribute__((may_alias)) schedule {
    __m128i powers[POWERS + 1];             /* from H^POWERS down to H */
    _Alignas(32) __m128i folds[POWERS + 1]; /* of each power, the sum of its halves */
    __m128i round_keys[ROUNDS + 1];
};

static_assert(sizeof(struct schedule) <= AEAD_SCHEDULE, "the expanded key fits");
static_assert(VECTORS < ROUNDS, "each vector of a stride is hashed after one of the rounds");

/* A sum of products that is not reduced yet, for each of the two lanes. */
struct sum {
    __m256i low, middle, high;
};

INLINE __m256i load(const void *bytes)
{
    return _mm256_loadu_si256(bytes);
}

INLINE __m256i reverse_blocks(__m256i v)
{
    const __m128i order = _mm_set_epi8(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15);

    return _mm256_shuffle_epi8(v, _mm256_broadcastsi128_si256(order));
}

INLINE __m128i reverse_block(__m128i block)
{
    return _mm256_castsi256_si128(reverse_blocks(_mm256_broadcastsi128_si256(block)));
}

INLINE __m256i widen(__m128i block)
{
    return _mm256_set_m128i(_mm_setzero_si128(), block);
}

/* ---------- the end of a text ---------- */

/* These touch at most `len` bytes, and a load pads them with zeros.  A copy through a buffer would
 * take longer than the cipher does for a short packet. */
INLINE uint64_t load_word(const uint8_t *bytes, size_t len)
{
    uint64_t word = 0;

    if (len >= WORD)
        return load_le64(bytes);
    if (len >= 4)
        return load_le32(bytes) | (uint64_t)load_le32(bytes + len - 4) << 8 * (len - 4);
    for (size_t i = 0; i < len; i++)
        word |= (uint64_t)bytes[i] << 8 * i;
    return word;
}

INLINE __m128i load_block(const uint8_t *bytes, size_t len)
{
    if (len >= BLOCK)
        return _mm_loadu_si128((const void *)bytes);
    const uint64_t high = len > WORD ? load_word(bytes + WORD, len - WORD) : 0;

    return _mm_set_epi64x((long long)high, (long long)load_word(bytes, len));
}

INLINE __m256i load_vector(const uint8_t *bytes, size_t len)
{
    if (len >= VECTOR)
        return load(bytes);
    if (len <= BLOCK)
        return widen(load_block(bytes, len));
    return _mm256_set_m128i(load_block(bytes + BLOCK, len - BLOCK), load_block(bytes, BLOCK));
}

INLINE void store_word(uint8_t *bytes, size_t len, uint64_t word)
{
    if (len >= WORD) {
        store_le64(bytes, word);
        return;
    }
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)(word >> 8 * i);
}

INLINE void store_block(uint8_t *bytes, size_t len, __m128i block)
{
    if (len >= BLOCK) {
        _mm_storeu_si128((void *)bytes, block);
        return;
    }
    store_word(bytes, len, (uint64_t)_mm_extract_epi64(block, 0));
    if (len > WORD)
        store_word(bytes + WORD, len - WORD, (uint64_t)_mm_extract_epi64(block, 1));
}

INLINE void store_vector(uint8_t *bytes, size_t len, __m256i v)
{
    if (len >= VECTOR) {
        _mm256_storeu_si256((void *)bytes, v);
        return;
    }
    store_block(bytes, len, _mm256_castsi256_si128(v));
    if (len > BLOCK)
        store_block(bytes + BLOCK, len - BLOCK, _mm256_extracti128_si256(v, 1));
}

/* ---------- GHASH ---------- */

/* Adds the products of two blocks with powers[idx] and powers[idx + 1]. */
INLINE void accumulate(struct sum *sum, __m256i blocks, const struct schedule *key, size_t idx)
{
    const __m256i powers = load(&key->powers[idx]);
    const __m256i folded = blocks ^ _mm256_shuffle_epi32(blocks, SWAP_HALVES);

    sum->low ^= _mm256_clmulepi64_epi128(blocks, powers, LOW_HALVES);
    sum->high ^= _mm256_clmulepi64_epi128(blocks, powers, HIGH_HALVES);
    sum->middle ^= _mm256_clmulepi64_epi128(folded, load(&key->folds[idx]), LOW_HALVES);
    /* Otherwise the compiler postpones the additions, and runs out of registers. */
    __asm__("" : "+x"(sum->low), "+x"(sum->middle), "+x"(sum->high));
}

/* Divides by x^64 modulo x^128 + x^127 + x^126 + x^121 + 1. */
INLINE __m256i shift_down(__m256i v)
{
    const __m256i polynomial = _mm256_set1_epi64x((long long)0xc200000000000000);

    return _mm256_shuffle_epi32(v, SWAP_HALVES) ^
           _mm256_clmulepi64_epi128(v, polynomial, LOW_HALVES);
}

/* Montgomery's reduction, and the sum of the lanes. */
INLINE __m128i reduce(const struct sum *sum)
{
    const __m256i middle = sum->middle ^ sum->low ^ sum->high ^ shift_down(sum->low);
    const __m256i lanes = sum->high ^ shift_down(middle);

    return _mm256_castsi256_si128(lanes) ^ _mm256_extracti128_si256(lanes, 1);
}

/* Multiplies by H. */
INLINE __m128i multiply(const struct schedule *key, __m128i block)
{
    struct sum sum = {0};

    accumulate(&sum, widen(block), key, POWERS - 1);
    return reduce(&sum);
}

/* Continues the hash with any number of bytes, which are padded to whole blocks. */
INLINE __m128i absorb(const struct schedule *key, __m128i hash, const uint8_t *bytes, size_t len)
{
    for (size_t at = 0; at < len;) {
        const size_t part_len = len - at < STRIDE ? len - at : STRIDE;
        __m256i earlier = widen(hash);
        struct sum sum = {0};

        for (size_t idx = POWERS - (part_len + BLOCK - 1) / BLOCK; idx < POWERS; idx += 2) {
            accumulate(&sum, reverse_blocks(load_vector(bytes + at, len - at)) ^ earlier, key, idx);
            earlier = _mm256_setzero_si256();
            at += VECTOR;
        }
        hash = reduce(&sum);
    }
    return hash;
}

/* ---------- AES in counter mode ---------- */

/* Makes the compiler read the keys again, instead of keeping copies on the stack. */
INLINE const struct schedule *reread(const struct schedule *key)
{
    __asm__ volatile("" : "+r"(key));
    return key;
}

INLINE __m256i round_key(const struct schedule *key, int round)
{
    return _mm256_broadcastsi128_si256(key->round_keys[round]);
}

INLINE __m256i encrypt_blocks(const struct schedule *key, __m256i blocks)
{
    key = reread(key);
    blocks ^= round_key(key, 0);
#pragma GCC unroll 9
    for (int round = 1; round < ROUNDS; round++)
        blocks = _mm256_aesenc_epi128(blocks, round_key(key, round));
    return _mm256_aesenclast_epi128(blocks, round_key(key, ROUNDS));
}

/* Counters are kept with reversed bytes, so that the count is the lowest word of each lane. */
INLINE __m256i first_counters(const uint8_t *iv, int count)
{
    const __m256i twice = _mm256_broadcastsi128_si256(load_block(iv, IV_BYTES));

    return reverse_blocks(twice) | _mm256_set_epi32(0, 0, 0, count + 1, 0, 0, 0, count);
}

INLINE __m256i next_blocks(__m256i *counters)
{
    const __m256i blocks = reverse_blocks(*counters);

    *counters = _mm256_add_epi32(*counters, _mm256_set_epi32(0, 0, 0, 2, 0, 0, 0, 2));
    return blocks;
}

/* Adds the key stream to any number of bytes. */
INLINE void add_stream(const struct schedule *key, __m256i *counters, uint8_t *text, size_t len)
{
    for (size_t at = 0; at < len; at += VECTOR) {
        const __m256i stream = encrypt_blocks(key, next_blocks(counters));

        store_vector(text + at, len - at, stream ^ load_vector(text + at, len - at));
    }
}

/* Adds the key stream to a stride of `text`, and continues the hash with a stride of `hashed`.  If
 * those are the same, it hashes the old bytes.  Without `hashed`, it returns the hash as it is. */
INLINE __m128i transform_stride(const struct schedule *key, __m256i *counters, uint8_t *text,
                                const uint8_t *hashed, __m128i hash)
{
    __m256i blocks[VECTORS];
    struct sum sum = {0};

    key = reread(key);
#pragma GCC unroll 8
    for (size_t i = 0; i < VECTORS; i++)
        blocks[i] = next_blocks(counters) ^ round_key(key, 0);
#pragma GCC unroll 9
    for (int round = 1; round < ROUNDS; round++) {
        const __m256i this_key = round_key(key, round);

#pragma GCC unroll 8
        for (size_t i = 0; i < VECTORS; i++)
            blocks[i] = _mm256_aesenc_epi128(blocks[i], this_key);
        if (hashed && round <= VECTORS) {
            /* The first vector comes last, because it waits for the previous reduction. */
            const size_t i = (size_t)(VECTORS - round);
            __m256i input = reverse_blocks(load(hashed + i * VECTOR));

            if (i == 0)
                input ^= widen(hash);
            accumulate(&sum, input, key, 2 * i);
        }
    }
#pragma GCC unroll 8
    for (size_t i = 0; i < VECTORS; i++) {
        const __m256i stream = _mm256_aesenclast_epi128(blocks[i], round_key(key, ROUNDS));

        _mm256_storeu_si256((void *)(text + i * VECTOR), stream ^ load(text + i * VECTOR));
    }
    return hashed ? reduce(&sum) : hash;
}

/* ---------- GCM ---------- */

/* FIPS 197, section 5.2. */
KERNEL static void expand_round_keys(struct schedule *key, const uint8_t *bytes)
{
    static const uint8_t constants[ROUNDS] = {1, 2, 4, 8, 0x10, 0x20, 0x40, 0x80, 0x1b, 0x36};
    const __m128i rotated_last_word = _mm_set1_epi32(0x0c0f0e0d);
    __m128i words = _mm_loadu_si128((const void *)bytes);

    key->round_keys[0] = words;
    for (int round = 0; round < ROUNDS; round++) {
        /* With four equal columns, the last round of AES only substitutes and adds its key. */
        const __m128i added = _mm_aesenclast_si128(_mm_shuffle_epi8(words, rotated_last_word),
                                                   _mm_set1_epi32(constants[round]));

        words ^= _mm_slli_si128(words, 4);
        words ^= _mm_slli_si128(words, 8) ^ added;
        key->round_keys[round + 1] = words;
    }
}

/* mulX_POLYVAL of RFC 8452. */
INLINE __m128i times_x(__m128i h)
{
    const __m128i polynomial = _mm_set_epi64x((long long)0xc200000000000000, 1);
    const __m128i overflow = _mm_srai_epi32(_mm_shuffle_epi32(h, 0xff), 31);
    const __m128i shifted = _mm_slli_epi64(h, 1) | _mm_slli_si128(_mm_srli_epi64(h, 63), 8);

    return shifted ^ (overflow & polynomial);
}

KERNEL void vaes_expand_key(struct aead *aead)
{
    struct schedule *key = (void *)aead->schedule;

    memset(key, 0, sizeof *key);
    expand_round_keys(key, aead->key);
    const __m256i h = reverse_blocks(encrypt_blocks(key, _mm256_setzero_si256()));
    __m128i power = times_x(_mm256_castsi256_si128(h));

    for (size_t idx = POWERS; idx-- > 0;) {
        key->powers[idx] = power;
        key->folds[idx] = power ^ _mm_shuffle_epi32(power, SWAP_HALVES);
        power = multiply(key, power);
    }
    _mm256_zeroall();
}

/* Also clears the registers, which hold keys. */
INLINE void write_tag(const struct schedule *key, const uint8_t *iv,
                      const struct aead_message *message, __m128i hash, uint8_t *tag)
{
    const __m128i bit_counts =
        _mm_set_epi64x((long long)message->associated_len * 8, (long long)message->text_len * 8);
    const __m256i mask = encrypt_blocks(key, reverse_blocks(first_counters(iv, 1)));
    const __m128i whole_hash = reverse_block(multiply(key, hash ^ bit_counts));

    _mm_storeu_si128((void *)tag, whole_hash ^ _mm256_castsi256_si128(mask));
    _mm256_zeroall();
}

/* The hash covers the encrypted text, so it is one stride behind. */
KERNEL void vaes_encrypt(const struct aead *aead, const uint8_t *iv,
                         const struct aead_message *message)
{
    const struct schedule *key = (const void *)aead->schedule;
    uint8_t *text = message->text;
    size_t len = message->text_len; /* from `text` on, which is not hashed yet */
    size_t ahead_len = 0;           /* of those, the encrypted ones */
    __m256i counters = first_counters(iv, 2);
    __m128i hash = absorb(key, _mm_setzero_si128(), message->associated, message->associated_len);

    if (len >= STRIDE) {
        transform_stride(key, &counters, text, NULL, hash);
        ahead_len = STRIDE;
    }
    for (; len - ahead_len >= STRIDE; text += STRIDE, len -= STRIDE)
        hash = transform_stride(key, &counters, text + STRIDE, text, hash);
    add_stream(key, &counters, text + ahead_len, len - ahead_len);
    write_tag(key, iv, message, absorb(key, hash, text, len), message->tag);
}

KERNEL bool vaes_decrypt(const struct aead *aead, const uint8_t *iv,
                         const struct aead_message *message)
{
    const struct schedule *key = (const void *)aead->schedule;
    uint8_t *text = message->text;
    size_t len = message->text_len;
    __m256i counters = first_counters(iv, 2);
    __m128i hash = absorb(key, _mm_setzero_si128(), message->associated, message->associated_len);
    uint8_t tag[AEAD_TAG];

    for (; len >= STRIDE; text += STRIDE, len -= STRIDE)
        hash = transform_stride(key, &counters, text, text, hash);
    hash = absorb(key, hash, text, len);
    add_stream(key, &counters, text, len);
    write_tag(key, iv, message, hash, tag);
    if (crypto_verify_16(tag, message->tag) == 0)
        return true;
    sodium_memzero(tag, sizeof tag);
    return false;
}
#endif
