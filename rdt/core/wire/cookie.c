/* SPDX-License-Identifier: MIT */
/*
 * Proof that an address is its sender's, without memory; see cookie.h.
 */
#include "cookie.h"

#include "../util/bytes.h"

#include <assert.h>

enum {
    PERIOD_BYTES = 4,
    SUBJECT_BYTES = 16 + 4 + 2 + FRAME_NONCE + 4,
};

static void make(const struct keyed *secret, const struct cookie_subject *subject, uint32_t period,
                 uint8_t out[COOKIE_BYTES])
{
    uint8_t bytes[SUBJECT_BYTES];
    struct writer w = writer_make(bytes, sizeof bytes);
    struct keyed key;

    store_le32(out, period);
    keyed_hash(secret, out, PERIOD_BYTES, key.key, sizeof key.key);
    writer_bytes(&w, subject->from.ip, sizeof subject->from.ip);
    writer_u32(&w, subject->from.scope_id);
    writer_u16(&w, subject->from.port);
    writer_bytes(&w, subject->nonce, sizeof subject->nonce);
    writer_u32(&w, subject->cid);
    assert(!w.failed);
    keyed_hash(&key, bytes, w.written, out + PERIOD_BYTES, COOKIE_BYTES - PERIOD_BYTES);
}

static uint32_t period_at(uint64_t now_ns)
{
    return (uint32_t)(now_ns / COOKIE_PERIOD_NS);
}

void cookie_make(const struct keyed *secret, const struct cookie_subject *subject, uint64_t now_ns,
                 uint8_t out[COOKIE_BYTES])
{
    make(secret, subject, period_at(now_ns), out);
}

bool cookie_is_good(const struct keyed *secret, const struct cookie_subject *subject,
                    uint64_t now_ns, const uint8_t *cookie, size_t len)
{
    uint8_t right[COOKIE_BYTES];
    uint32_t age;

    if (len != COOKIE_BYTES)
        return false;
    age = period_at(now_ns) - load_le32(cookie);
    if (age > 1)
        return false;
    make(secret, subject, load_le32(cookie), right);
    return keyed_equal(cookie, right, COOKIE_BYTES);
}
