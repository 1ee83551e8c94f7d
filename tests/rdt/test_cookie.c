/* SPDX-License-Identifier: MIT */
#include "rdt/core/wire/cookie.h"
#include "rdt/core/wire/reset.h"
#include "suite.h"

static const struct keyed secret = {.key = "what only this endpoint knows ."};

static struct cookie_subject somebody(void)
{
    return (struct cookie_subject){
        .from = rdt_addr_v4(10, 0, 0, 1, 7000), .nonce = "0123456789abcde", .cid = 99};
}

static bool is_good(const struct cookie_subject *subject, uint64_t now_ns, const uint8_t *cookie)
{
    return cookie_is_good(&secret, subject, now_ns, cookie, COOKIE_BYTES);
}

START_TEST(cookie__good_for_the_init_it_was_made_for)
{
    const struct cookie_subject subject = somebody();
    struct cookie_subject other = subject;
    uint8_t cookie[COOKIE_BYTES];

    cookie_make(&secret, &subject, 5, cookie);
    ck_assert(is_good(&subject, 5, cookie));
    other.from.port++;
    ck_assert(!is_good(&other, 5, cookie));
    other = subject;
    other.from.ip[15] ^= 1;
    ck_assert(!is_good(&other, 5, cookie));
    other = subject;
    other.nonce[15] ^= 1;
    ck_assert(!is_good(&other, 5, cookie));
    other = subject;
    other.cid++;
    ck_assert(!is_good(&other, 5, cookie));
}
END_TEST

START_TEST(cookie__T31_too_old_after_two_periods)
{
    const struct cookie_subject subject = somebody();
    uint8_t cookie[COOKIE_BYTES];

    cookie_make(&secret, &subject, 7 * COOKIE_PERIOD_NS, cookie);
    ck_assert(is_good(&subject, 9 * COOKIE_PERIOD_NS - 1, cookie));
    ck_assert(!is_good(&subject, 9 * COOKIE_PERIOD_NS, cookie));
    ck_assert(!is_good(&subject, 7 * COOKIE_PERIOD_NS - 1, cookie)); /* from the future */
}
END_TEST

START_TEST(cookie__forged_ones_are_not_good)
{
    static const struct keyed another = {.key = "what another endpoint knows ..."};
    const struct cookie_subject subject = somebody();
    uint8_t cookie[COOKIE_BYTES];

    cookie_make(&secret, &subject, 5, cookie);
    for (size_t len = 0; len < COOKIE_BYTES; len++)
        ck_assert(!cookie_is_good(&secret, &subject, 5, cookie, len));
    for (unsigned bit = 0; bit < 8 * COOKIE_BYTES; bit++) {
        cookie[bit / 8] ^= (uint8_t)(1u << bit % 8);
        ck_assert(!is_good(&subject, 5, cookie));
        ck_assert(!is_good(&subject, 1000 * COOKIE_PERIOD_NS, cookie));
        cookie[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    cookie_make(&another, &subject, 5, cookie);
    ck_assert(!is_good(&subject, 5, cookie));
}
END_TEST

/* The same to every endpoint with the key; another for any other peer, CID or key. */
START_TEST(reset__token_is_of_key_cid_and_address)
{
    static const struct keyed another = {.key = "another key ..................."};
    const struct rdt_addr peer = rdt_addr_v4(10, 0, 0, 1, 7000);
    const struct rdt_addr port = rdt_addr_v4(10, 0, 0, 1, 7001);
    const struct rdt_addr host = rdt_addr_v4(10, 0, 0, 2, 7000);
    uint8_t token[HANDSHAKE_TOKEN];
    uint8_t other[HANDSHAKE_TOKEN];

    reset_token(&secret, 77, &peer, token);
    reset_token(&secret, 77, &peer, other);
    ck_assert_mem_eq(token, other, sizeof token);
    reset_token(&secret, 78, &peer, other);
    ck_assert_mem_ne(token, other, sizeof token);
    reset_token(&secret, 77, &port, other);
    ck_assert_mem_ne(token, other, sizeof token);
    reset_token(&secret, 77, &host, other);
    ck_assert_mem_ne(token, other, sizeof token);
    reset_token(&another, 77, &peer, other);
    ck_assert_mem_ne(token, other, sizeof token);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        cookie__good_for_the_init_it_was_made_for,
        cookie__T31_too_old_after_two_periods,
        cookie__forged_ones_are_not_good,
        reset__token_is_of_key_cid_and_address,
    };

    return SUITE_MAIN(argc, argv, "cookie", tests);
}
