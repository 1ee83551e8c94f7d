/* SPDX-License-Identifier: MIT */
/* Integer arithmetic, logic, and the instructions that only move bits. */
#include "warp.h"

__extension__ typedef __int128 int128;
__extension__ typedef unsigned __int128 uint128;

/* ---------- arithmetic ---------- */

static int128 value_of(struct type type, uint64_t bits)
{
    return type.kind == 's' ? (int128)(int64_t)extend(type, bits) : (int128)extend(type, bits);
}

static enum relation relation_of(struct type type, uint64_t a, uint64_t b)
{
    const uint64_t flipped = type.kind == 's' ? (uint64_t)1 << 63 : 0;
    const uint64_t left = extend(type, a) ^ flipped, right = extend(type, b) ^ flipped;

    return left < right ? IS_LESS : left == right ? IS_EQUAL : IS_GREATER;
}

static uint64_t high_product(struct type type, uint64_t a, uint64_t b)
{
    return (uint64_t)((uint128)value_of(type, a) * (uint128)value_of(type, b) >> type.bits);
}

/* The ISA leaves a division by zero to the machine. */
static uint64_t quotient(struct type type, uint64_t a, uint64_t b)
{
    return extend(type, b) ? (uint64_t)(value_of(type, a) / value_of(type, b)) : UINT64_MAX;
}

LANEWISE(add, a + b)
LANEWISE(subtract, a - b)
LANEWISE(negate, -a)
LANEWISE(absolute, value_of(in->type, a) < 0 ? -a : a)
LANEWISE(multiply_low, (a * b))
LANEWISE(multiply_high, high_product(in->type, a, b))
LANEWISE(multiply_wide, extend(in->type, a) * extend(in->type, b))
LANEWISE(multiply_add_low, (a * b) + c)
LANEWISE(multiply_add_wide, extend(in->type, a) * extend(in->type, b) + c)
LANEWISE(divide, quotient(in->type, a, b))
LANEWISE(take_remainder, a - quotient(in->type, a, b) * b)
LANEWISE(minimum, relation_of(in->type, a, b) == IS_LESS ? a : b)
LANEWISE(maximum, relation_of(in->type, a, b) == IS_GREATER ? a : b)
LANEWISE(compare, (relation_of(in->type, a, b) & in->comparison) != 0)
LANEWISE(convert, extend(in->type, extend(in->source_type, a)))

/* ---------- bits ---------- */

/* A shift by more than the width counts as one by the width. */
static uint64_t shifted_right(struct type type, uint64_t a, uint32_t distance)
{
    const uint64_t value = extend(type, a);
    const uint64_t fill = type.kind == 's' ? -(value >> 63) : 0;

    return distance < 64 ? ((value ^ fill) >> distance) ^ fill : fill;
}

/* Bits beyond the top of `a` repeat its sign, as do those beyond the field. */
static uint64_t field_of(struct type type, uint64_t a, uint8_t position, uint8_t len)
{
    const struct type field = {type.kind, len < type.bits ? len : type.bits};

    return field.bits == 0 ? 0 : extend(field, shifted_right(type, a, position));
}

static uint64_t pair_of(uint64_t low, uint64_t high)
{
    return high << 32 | (uint32_t)low;
}

/* Each nibble of the selector names a byte.  With its top bit, it asks for that byte's sign. */
static uint64_t permuted(uint64_t bytes, uint64_t selector)
{
    uint64_t result = 0;

    for (unsigned i = 0; i < 4; i++) {
        const uint64_t nibble = selector >> 4 * i, byte = bytes >> 8 * (nibble & 7) & 0xff;

        result |= (nibble & 8 ? (byte >> 7) * 0xff : byte) << 8 * i;
    }
    return result;
}

LANEWISE(and_bits, (a & b))
LANEWISE(or_bits, a | b)
LANEWISE(xor_bits, a ^ b)
LANEWISE(invert, ~a)
LANEWISE(shift_left, (uint32_t)b < 64 ? a << (uint32_t)b : 0)
LANEWISE(shift_right, shifted_right(in->type, a, (uint32_t)b))
LANEWISE(funnel_left, pair_of(a, b) << (c & 31) >> 32)
LANEWISE(funnel_right, pair_of(a, b) >> (c & 31))
LANEWISE(extract_field, field_of(in->type, a, (uint8_t)b, (uint8_t)c))
LANEWISE(permute, permuted(pair_of(a, b), c))
LANEWISE(count_ones, (uint64_t)__builtin_popcountll(extend(in->type, a)))

/* ---------- moves ---------- */

LANEWISE(move, a)
LANEWISE(select_by_predicate, c & 1 ? a : b)
LANEWISE(pack, b << in->type.bits / 2 | (a & UINT64_MAX >> (64 - in->type.bits / 2)))

static void unpack(struct warp *warp, const struct instruction *in)
{
    const uint64_t *whole = warp_read(warp, &in->operands[2]);
    uint64_t high[LANES];

    EACH_LANE (lane)
        high[lane] = whole[lane] >> in->type.bits / 2;
    warp_write(warp, &in->operands[0], whole);
    warp_write(warp, &in->operands[1], high);
}

const struct opcode integer_opcodes[] = {{"add.INT", "vvv", add},
                                         {"sub.INT", "vvv", subtract},
                                         {"neg.INT", "vv", negate},
                                         {"abs.INT", "vv", absolute},
                                         {"mul.lo.INT", "vvv", multiply_low},
                                         {"mul.hi.INT", "vvv", multiply_high},
                                         {"mul.wide.INT", "vvv", multiply_wide},
                                         {"mad.lo.INT", "vvvv", multiply_add_low},
                                         {"mad.wide.INT", "vvvv", multiply_add_wide},
                                         {"div.INT", "vvv", divide},
                                         {"rem.INT", "vvv", take_remainder},
                                         {"min.INT", "vvv", minimum},
                                         {"max.INT", "vvv", maximum},
                                         {"setp.COMPARISON.INT", "vvv", compare},
                                         {"setp.COMPARISON.BITS", "vvv", compare},
                                         {"cvt.INT.INT", "vv", convert},
                                         {"and.BITS", "vvv", and_bits},
                                         {"and.pred", "vvv", and_bits},
                                         {"or.BITS", "vvv", or_bits},
                                         {"or.pred", "vvv", or_bits},
                                         {"xor.BITS", "vvv", xor_bits},
                                         {"xor.pred", "vvv", xor_bits},
                                         {"not.BITS", "vv", invert},
                                         {"not.pred", "vv", invert},
                                         {"shl.BITS", "vvv", shift_left},
                                         {"shr.INT", "vvv", shift_right},
                                         {"shr.BITS", "vvv", shift_right},
                                         {"shf.l.wrap.b32", "vvvv", funnel_left},
                                         {"shf.r.wrap.b32", "vvvv", funnel_right},
                                         {"bfe.INT", "vvvv", extract_field},
                                         {"prmt.b32", "vvvv", permute},
                                         {"popc.BITS", "vv", count_ones},
                                         {"mov.ANY", "vv", move},
                                         {"mov.pred", "vv", move},
                                         {"mov.BITS", "v{vv}", pack},
                                         {"mov.BITS", "{vv}v", unpack},
                                         {"selp.ANY", "vvvv", select_by_predicate},
                                         {0}};
