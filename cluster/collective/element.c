/* SPDX-License-Identifier: MIT */
#include <cluster/collective/element.h>

#include <cluster/collective/half.h>
#include <cluster/collective/vectorised.h>
#include <math.h>

/* Arithmetic overflows to infinity, whereas the conversions of half.h saturate. */
static inline uint32_t round_to_f16(float value)
{
    return fabsf(value) >= 65520.0F ? sign16(value) | F16_INF : to_f16(value);
}

static inline uint32_t round_to_bf16(float value)
{
    return fabsf(value) >= 0x1.ffp127F ? sign16(value) | F32_INF >> 16 : to_bf16(value);
}

#define SAME(value)  (value)
#define TRUTH(value) ((value) != 0)

/* Values are stored as T and computed as W. */
#define COMBINE(name, expression, T, W, load, store)                                               \
    static void name(void *out, const void *left, const void *right, size_t count)                 \
    {                                                                                              \
        for (size_t i = 0; i < count; i++) {                                                       \
            const W a = (W)load(((const T *)left)[i]), b = (W)load(((const T *)right)[i]);         \
            ((T *)out)[i] = (T)store(expression);                                                  \
        }                                                                                          \
    }

#define DIVIDE(name, T, W, load, store)                                                            \
    static void name(void *values, size_t count, uint32_t divisor)                                 \
    {                                                                                              \
        for (size_t i = 0; i < count; i++)                                                         \
            ((T *)values)[i] = (T)store(load(((T *)values)[i]) / (W)divisor);                      \
    }

#define FLOAT(name, ...)                                                                           \
    VECTORISED COMBINE(sum_##name, (a + b), __VA_ARGS__)                                           \
        COMBINE(prod_##name, (a * b), __VA_ARGS__)                                                 \
            COMBINE(min_##name, (b < a || isnan(b) ? b : a), __VA_ARGS__)                          \
                COMBINE(max_##name, (b > a || isnan(b) ? b : a), __VA_ARGS__)                      \
                    DIVIDE(divide_##name, __VA_ARGS__)

#define ORDERED(name, T, W)                                                                        \
    COMBINE(min_##name, (b < a ? b : a), T, T, SAME, SAME)                                         \
    COMBINE(max_##name, (b > a ? b : a), T, T, SAME, SAME)                                         \
    DIVIDE(divide_##name, T, W, SAME, SAME)

/* Unsigned arithmetic wraps around, and gives the same bits for signed values. */
#define INTEGERS(bits, W)                                                                          \
    COMBINE(sum_##bits, (a + b), uint##bits##_t, W, SAME, SAME)                                    \
    COMBINE(prod_##bits, (a * b), uint##bits##_t, W, SAME, SAME)                                   \
    COMBINE(and_##bits, (a & b), uint##bits##_t, W, SAME, SAME)                                    \
    COMBINE(or_##bits, (a | b), uint##bits##_t, W, SAME, SAME)                                     \
    COMBINE(xor_##bits, (a ^ b), uint##bits##_t, W, SAME, SAME)                                    \
    ORDERED(i##bits, int##bits##_t, int64_t)                                                       \
    ORDERED(u##bits, uint##bits##_t, W)

FLOAT(f32, float, float, SAME, SAME)
FLOAT(f64, double, double, SAME, SAME)
FLOAT(f16, uint16_t, float, from_f16, round_to_f16)
FLOAT(bf16, uint16_t, float, from_bf16, round_to_bf16)
INTEGERS(8, uint32_t)
INTEGERS(16, uint32_t)
INTEGERS(32, uint32_t)
INTEGERS(64, uint64_t)
COMBINE(and_bool, (a & b), uint8_t, int, TRUTH, SAME)
COMBINE(or_bool, (a | b), uint8_t, int, TRUTH, SAME)
COMBINE(xor_bool, (a ^ b), uint8_t, int, TRUTH, SAME)

#define FLOAT_ROW(name) sum_##name, prod_##name, min_##name, max_##name, sum_##name
#define INTEGER_ROW(name, bits)                                                                    \
    sum_##bits, prod_##bits, min_##name, max_##name, sum_##bits, and_##bits, or_##bits, xor_##bits

static const struct {
    const char *name;
    size_t width;
    void (*divide)(void *values, size_t count, uint32_t divisor);
    element_combine *combine[ELEMENT_REDUCTIONS];
} types[ELEMENT_TYPES] = {
    {"f32", 4, divide_f32, {FLOAT_ROW(f32)}},
    {"f64", 8, divide_f64, {FLOAT_ROW(f64)}},
    {"f16", 2, divide_f16, {FLOAT_ROW(f16)}},
    {"bf16", 2, divide_bf16, {FLOAT_ROW(bf16)}},
    {"i8", 1, divide_i8, {INTEGER_ROW(i8, 8)}},
    {"u8", 1, divide_u8, {INTEGER_ROW(u8, 8)}},
    {"i16", 2, divide_i16, {INTEGER_ROW(i16, 16)}},
    {"u16", 2, divide_u16, {INTEGER_ROW(u16, 16)}},
    {"i32", 4, divide_i32, {INTEGER_ROW(i32, 32)}},
    {"u32", 4, divide_u32, {INTEGER_ROW(u32, 32)}},
    {"i64", 8, divide_i64, {INTEGER_ROW(i64, 64)}},
    {"u64", 8, divide_u64, {INTEGER_ROW(u64, 64)}},
    {"bool", 1, NULL, {or_bool, and_bool, and_bool, or_bool, NULL, and_bool, or_bool, xor_bool}},
};

element_combine *element_combiner(struct element_op op)
{
    return types[op.type].combine[op.reduction];
}

void element_divide(enum element_type type, void *values, size_t count, uint32_t divisor)
{
    types[type].divide(values, count, divisor);
}

void element_add_scaled(float *restrict to, float factor, const float *restrict from, size_t count)
{
    for (size_t i = 0; i < count; i++)
        to[i] += factor * from[i];
}

double element_sampled_squares(const float *values, size_t count)
{
    enum { STRIDE = 17 };
    double sum = 0;

    for (size_t i = 0; i < count; i += STRIDE)
        sum += (double)values[i] * (double)values[i];
    return sum;
}

size_t element_width(enum element_type type)
{
    return types[type].width;
}

const char *element_type_name(unsigned type)
{
    return type < ELEMENT_TYPES ? types[type].name : "unknown";
}

const char *element_reduction_name(unsigned reduction)
{
    static const char *const names[ELEMENT_REDUCTIONS] = {"sum", "prod", "min", "max",
                                                          "avg", "band", "bor", "bxor"};

    return reduction < ELEMENT_REDUCTIONS ? names[reduction] : "unknown";
}
