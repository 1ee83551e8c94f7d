/* SPDX-License-Identifier: MIT */
#include "rdt/core/util/keyed.h"
#include "suite.h"

static struct keyed counting_key(void)
{
    struct keyed key;

    for (unsigned i = 0; i < KEYED_KEY; i++)
        key.key[i] = (uint8_t)i;
    return key;
}

/* What Python's hashlib says of the same key. */
START_TEST(keyed__known_answers)
{
    static const uint8_t abc[16] = {0x1a, 0x64, 0xbe, 0x47, 0xe4, 0x72, 0x9d, 0x95,
                                    0x1c, 0x30, 0x2e, 0xe5, 0x43, 0xf9, 0x7c, 0xf3};
    static const uint8_t nothing[16] = {0x84, 0xbf, 0xa6, 0x9f, 0x0d, 0x90, 0xdf, 0x7d,
                                        0xb2, 0xa3, 0xee, 0x02, 0x60, 0x42, 0x98, 0x8b};
    const struct keyed key = counting_key();
    uint8_t out[KEYED_HASH_MAX];

    keyed_hash(&key, "abc", 3, out, sizeof abc);
    ck_assert_mem_eq(out, abc, sizeof abc);
    keyed_hash(&key, "", 0, out, KEYED_HASH_MAX);
    ck_assert_mem_eq(out, nothing, sizeof nothing);
}
END_TEST

START_TEST(keyed__every_purpose_has_its_own_key)
{
    const struct keyed key = counting_key();
    const struct keyed one = keyed_derive(&key, "one");
    const struct keyed two = keyed_derive(&key, "two");
    const struct keyed again = keyed_derive(&key, "one");

    ck_assert(!keyed_equal(one.key, two.key, KEYED_KEY));
    ck_assert(!keyed_equal(one.key, key.key, KEYED_KEY));
    ck_assert(keyed_equal(one.key, again.key, KEYED_KEY));
}
END_TEST

START_TEST(keyed__one_bit_makes_a_difference)
{
    uint8_t a[16] = {0};
    uint8_t b[16] = {0};

    ck_assert(keyed_equal(a, b, sizeof a));
    for (unsigned bit = 0; bit < 8 * sizeof a; bit++) {
        b[bit / 8] = (uint8_t)(1u << bit % 8);
        ck_assert(!keyed_equal(a, b, sizeof a));
        b[bit / 8] = 0;
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        keyed__known_answers,
        keyed__every_purpose_has_its_own_key,
        keyed__one_bit_makes_a_difference,
    };

    return SUITE_MAIN(argc, argv, "keyed", tests);
}
