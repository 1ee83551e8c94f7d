/* SPDX-License-Identifier: MIT */
#include "rdt/core/wire/handshake.h"
#include "suite.h"

static uint8_t bytes[HANDSHAKE_PAD];

static const struct handshake_limits limits = {.credit = 1ull << 40,
                                               .message_max = 65536,
                                               .messages = 256,
                                               .ack_delay_us = 1000,
                                               .datagram_max = 1452,
                                               .share = 65536};

static void assert_limits(const struct handshake_limits *out)
{
    ck_assert_uint_eq(out->credit, limits.credit);
    ck_assert_uint_eq(out->message_max, limits.message_max);
    ck_assert_uint_eq(out->messages, limits.messages);
    ck_assert_uint_eq(out->ack_delay_us, limits.ack_delay_us);
    ck_assert_uint_eq(out->datagram_max, limits.datagram_max);
    ck_assert_uint_eq(out->share, limits.share);
}

static size_t encode_init(size_t datagram)
{
    struct handshake_init init = {.cid = 7, .limits = limits};
    struct writer w = writer_make(bytes, sizeof bytes);

    memset(init.nonce, 0xAB, sizeof init.nonce);
    handshake_encode_init(&w, &init, datagram);
    ck_assert(!w.failed);
    return w.written;
}

static enum handshake_verdict decode_init(size_t len, struct handshake_init *out)
{
    struct reader r = reader_make(bytes, len);

    return handshake_decode_init(&r, out);
}

static size_t encode_accept(enum handshake_status status)
{
    struct handshake_accept accept = {.status = status, .cid = 9, .limits = limits};
    struct writer w = writer_make(bytes, sizeof bytes);

    memset(accept.client_nonce, 1, FRAME_NONCE);
    memset(accept.server_nonce, 2, FRAME_NONCE);
    if (status == HANDSHAKE_REFUSED) {
        accept.cid = 0;
        memset(&accept.limits, 0, sizeof accept.limits);
    }
    handshake_encode_accept(&w, &accept);
    ck_assert(!w.failed);
    return w.written;
}

static bool decode_accept(size_t len, struct handshake_accept *out)
{
    struct reader r = reader_make(bytes, len);

    return handshake_decode_accept(&r, out);
}

START_TEST(handshake__init_is_padded)
{
    struct handshake_init out;

    ck_assert_uint_eq(encode_init(HANDSHAKE_PAD) + FRAME_PREFIX, HANDSHAKE_PAD);
    ck_assert_uint_eq(encode_init(HANDSHAKE_PAD_SMALL) + FRAME_PREFIX, HANDSHAKE_PAD_SMALL);
    ck_assert_int_eq(decode_init(HANDSHAKE_PAD_SMALL - FRAME_PREFIX, &out), HANDSHAKE_READ);
    ck_assert_uint_eq(out.cid, 7);
    ck_assert_uint_eq(out.nonce[15], 0xAB);
    assert_limits(&out.limits);
}
END_TEST

START_TEST(handshake__accept_comes_back)
{
    size_t len = encode_accept(HANDSHAKE_ACCEPTED);
    struct handshake_accept out;

    ck_assert_uint_eq(len + FRAME_PREFIX, HANDSHAKE_ACCEPT_BYTES);
    ck_assert_uint_lt(HANDSHAKE_ACCEPT_BYTES, HANDSHAKE_PAD_SMALL); /* no amplification */
    ck_assert(decode_accept(len, &out));
    ck_assert_int_eq(out.status, HANDSHAKE_ACCEPTED);
    ck_assert_uint_eq(out.cid, 9);
    ck_assert_uint_eq(out.client_nonce[0], 1);
    ck_assert_uint_eq(out.server_nonce[0], 2);
    assert_limits(&out.limits);
    for (size_t shorter = 0; shorter < len; shorter++)
        ck_assert(!decode_accept(shorter, &out));
    ck_assert(!decode_accept(len + 1, &out));
}
END_TEST

START_TEST(handshake__refusal_needs_no_limits)
{
    size_t len = encode_accept(HANDSHAKE_REFUSED);
    struct handshake_accept out;

    ck_assert(decode_accept(len, &out));
    ck_assert_int_eq(out.status, HANDSHAKE_REFUSED);
    bytes[5] = 2; /* no such status */
    ck_assert(!decode_accept(len, &out));
}
END_TEST

static void assert_malformed(size_t len)
{
    struct handshake_init out;

    ck_assert_int_eq(decode_init(len, &out), HANDSHAKE_MALFORMED);
}

/* Another profile, too long a cookie or an impossible limit is not understood. */
START_TEST(handshake__what_is_not_understood)
{
    static const size_t profile_zero_cookie[] = {4, 5, 7};
    size_t len = encode_init(HANDSHAKE_PAD_SMALL);

    for (size_t i = 0; i < 3; i++) {
        encode_init(HANDSHAKE_PAD_SMALL);
        bytes[profile_zero_cookie[i]] ^= 0x40;
        assert_malformed(len);
    }
    encode_init(HANDSHAKE_PAD_SMALL);
    store_le16(bytes + 6, HANDSHAKE_COOKIE_MAX + 1);
    assert_malformed(len);
    encode_init(HANDSHAKE_PAD_SMALL);
    memset(bytes + 24, 0, 4); /* CID 0 */
    assert_malformed(len);
    encode_init(HANDSHAKE_PAD_SMALL);
    memset(bytes + 28, 0, 4); /* no message fits */
    assert_malformed(len);
    encode_init(HANDSHAKE_PAD_SMALL);
    memset(bytes + 32, 0, 4); /* no message may be begun */
    assert_malformed(len);
    encode_init(HANDSHAKE_PAD_SMALL);
    store_le32(bytes + 32, 1u << 31); /* as many as it would take back later */
    assert_malformed(len);
    encode_init(HANDSHAKE_PAD_SMALL);
    store_le32(bytes + 44, HANDSHAKE_ACK_DELAY_MAX_US + 1); /* goodbyes would take for ever */
    assert_malformed(len);
    encode_init(HANDSHAKE_PAD_SMALL);
    store_le32(bytes + 48, HANDSHAKE_PAD_SMALL - 1); /* takes no datagram of the least size */
    assert_malformed(len);
}
END_TEST

/* Of another version nonce and CID are known, whatever else it says. */
START_TEST(handshake__other_versions_can_be_answered)
{
    static const size_t version[] = {0, 3};
    struct handshake_init out;

    for (size_t i = 0; i < 2; i++) {
        encode_init(HANDSHAKE_PAD_SMALL);
        bytes[version[i]] ^= 0x40;
        memset(bytes + 4, 0xff, 4);
        memset(bytes + 28, 0, 24);
        ck_assert_int_eq(decode_init(HANDSHAKE_PAD_SMALL, &out), HANDSHAKE_OTHER_VERSION);
        ck_assert_uint_eq(out.cid, 7);
        ck_assert_uint_eq(out.nonce[0], 0xAB);
    }
}
END_TEST

START_TEST(handshake__cookie_comes_back)
{
    struct handshake_init init = {.cid = 7, .limits = limits, .cookie_len = HANDSHAKE_COOKIE_MAX};
    struct handshake_cookie cookie = {.len = HANDSHAKE_COOKIE_MAX};
    struct handshake_cookie back;
    struct handshake_init out;
    struct writer w = writer_make(bytes, sizeof bytes);
    size_t len;
    struct reader r;

    memset(cookie.cookie, 0xC0, sizeof cookie.cookie);
    handshake_encode_cookie(&w, &cookie);
    len = w.written;
    for (size_t shorter = 0; shorter <= FRAME_NONCE; shorter++) {
        r = reader_make(bytes, shorter);
        ck_assert(!handshake_decode_cookie(&r, &back));
    }
    r = reader_make(bytes, len + 1);
    ck_assert(!handshake_decode_cookie(&r, &back));
    r = reader_make(bytes, len);
    ck_assert(handshake_decode_cookie(&r, &back));
    memcpy(init.cookie, back.cookie, back.len);
    w = writer_make(bytes, sizeof bytes);
    handshake_encode_init(&w, &init, HANDSHAKE_PAD_SMALL);
    ck_assert_int_eq(decode_init(w.written, &out), HANDSHAKE_READ);
    ck_assert_uint_eq(out.cookie_len, HANDSHAKE_COOKIE_MAX);
    ck_assert_mem_eq(out.cookie, cookie.cookie, sizeof cookie.cookie);
}
END_TEST

START_TEST(handshake__versions_come_back)
{
    struct handshake_versions versions = {.count = HANDSHAKE_VERSIONS_MAX, .versions = {9, 8}};
    struct handshake_versions out;
    struct writer w = writer_make(bytes, sizeof bytes);
    size_t len;

    handshake_encode_versions(&w, &versions);
    len = w.written;
    for (size_t shorter = 0; shorter <= len + 4; shorter++) {
        struct reader r = reader_make(bytes, shorter);
        const bool whole = shorter > FRAME_NONCE && shorter <= len && shorter % 4 == 0;

        ck_assert_int_eq(handshake_decode_versions(&r, &out), whole);
    }
    ck_assert_uint_eq(out.versions[0], 9);
    ck_assert_uint_eq(out.versions[1], 8);
}
END_TEST

START_TEST(handshake__waits_grow_to_a_limit)
{
    uint64_t wait = 0;

    for (unsigned i = 0; i < 30; i++) {
        uint64_t next = handshake_next_wait(wait);

        ck_assert_uint_ge(next, wait);
        ck_assert_uint_le(next, HANDSHAKE_LAST_NS);
        wait = next;
    }
    ck_assert_uint_eq(handshake_next_wait(0), HANDSHAKE_FIRST_NS);
    ck_assert_uint_eq(wait, HANDSHAKE_LAST_NS);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        handshake__init_is_padded,
        handshake__accept_comes_back,
        handshake__refusal_needs_no_limits,
        handshake__what_is_not_understood,
        handshake__other_versions_can_be_answered,
        handshake__cookie_comes_back,
        handshake__versions_come_back,
        handshake__waits_grow_to_a_limit,
    };

    return SUITE_MAIN(argc, argv, "handshake", tests);
}
