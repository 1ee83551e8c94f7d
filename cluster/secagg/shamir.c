/* SPDX-License-Identifier: MIT */
#include "shamir.h"

#include <assert.h>
#include <string.h>

/* Multiplies each of eight bytes by the factor, modulo x^8 + x^4 + x^3 + x + 1. */
static uint64_t multiply(uint64_t bytes, uint8_t factor)
{
    const uint64_t high_bits = UINT64_C(0x8080808080808080);
    uint64_t product = 0;

    for (unsigned bit = 0; bit < 8; bit++) {
        product ^= bytes & -((uint64_t)factor >> bit & 1);
        bytes = (bytes & ~high_bits) << 1 ^ ((bytes & high_bits) >> 7) * 0x1b;
    }
    return product;
}

void shamir_init(struct shamir_polynomial *polynomial, uint32_t threshold,
                 const uint8_t secret[SECRET_LEN], const uint8_t coins[SECRET_LEN])
{
    assert(threshold >= 2);
    assert(threshold <= SHAMIR_HOLDERS_MAX);
    polynomial->threshold = threshold;
    secret_stream(coins, 0, 0, polynomial->coefficients, (size_t)threshold * SECRET_LEN);
    memcpy(polynomial->coefficients[0], secret, SECRET_LEN);
}

void shamir_share(const struct shamir_polynomial *polynomial, uint32_t idx,
                  uint8_t share[SECRET_LEN])
{
    uint8_t power = 1;

    assert(idx < SHAMIR_HOLDERS_MAX);
    memset(share, 0, SECRET_LEN);
    for (uint32_t i = 0; i < polynomial->threshold; i++) {
        shamir_add(share, power, polynomial->coefficients[i]);
        power = (uint8_t)multiply(power, (uint8_t)(idx + 1));
    }
}

/* 1 / x is x^254, the product of x^2, x^4, ..., x^128. */
static uint8_t divide(uint64_t dividend, uint64_t divisor)
{
    assert(divisor != 0);
    for (unsigned i = 0; i < 7; i++) {
        divisor = multiply(divisor, (uint8_t)divisor);
        dividend = multiply(dividend, (uint8_t)divisor);
    }
    return (uint8_t)dividend;
}

void shamir_factors(const uint8_t *holders, uint32_t count, uint8_t *factors)
{
    for (uint32_t i = 0; i < count; i++) {
        uint64_t dividend = 1, divisor = 1;

        for (uint32_t j = 0; j < count; j++) {
            if (j == i)
                continue;
            dividend = multiply(dividend, (uint8_t)(holders[j] + 1));
            divisor = multiply(divisor, (uint8_t)((holders[j] + 1) ^ (holders[i] + 1)));
        }
        factors[i] = divide(dividend, divisor);
    }
}

void shamir_add(uint8_t secret[SECRET_LEN], uint8_t factor, const uint8_t share[SECRET_LEN])
{
    for (size_t at = 0; at < SECRET_LEN; at += sizeof(uint64_t)) {
        uint64_t sum, term;

        memcpy(&sum, secret + at, sizeof sum);
        memcpy(&term, share + at, sizeof term);
        sum ^= multiply(term, factor);
        memcpy(secret + at, &sum, sizeof sum);
    }
}
