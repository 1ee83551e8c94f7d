/* SPDX-License-Identifier: MIT */
/* Elements of any kind and order to those that nn computes with. */
#include "array.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "elements are read as they lie");

/* "2 x 3" */
static const char *shape_text(const struct array *array, char out[ARRAY_RANK_MAX * 24])
{
    int at = 0;

    for (uint32_t i = 0; i < array->rank; i++)
        at += snprintf(out + at, 24, "%s%zu", i > 0 ? " x " : "", array->shape[i]);
    return out;
}

int array_check_len(const struct array *array, uint64_t len, const char *path,
                    struct nn_error *error)
{
    uint64_t have = len > array->at ? len - array->at : 0;
    uint64_t times = have / array->item; /* that the dimensions so far fit into the file */
    uint64_t need = array->item;
    char text[ARRAY_RANK_MAX * 24];
    bool is_empty = false;

    for (uint32_t i = 0; i < array->rank; i++) {
        is_empty |= array->shape[i] == 0;
        times /= is_empty ? 1 : array->shape[i];
        need *= array->shape[i];
    }
    if (times == 0 && !is_empty)
        return file_fail(error, NN_EFORMAT, path,
                         "truncated: %s elements of %zu bytes expected, %llu bytes found",
                         shape_text(array, text), array->item, (unsigned long long)have);
    if (need != have)
        return file_fail(error, NN_EFORMAT, path, "%llu extra bytes after %s elements",
                         (unsigned long long)(have - need), shape_text(array, text));
    return NN_OK;
}

size_t array_rest(const struct array *array)
{
    size_t rest = 1;

    for (uint32_t i = 1; i < array->rank; i++)
        rest *= array->shape[i];
    return rest;
}

static double whole(const uint8_t *at, size_t item, bool is_signed)
{
    const size_t above = 64 - 8 * item; /* bits */
    uint64_t bits = 0;

    assert(item >= 1);
    memcpy(&bits, at, item);
    return is_signed ? (double)((int64_t)(bits << above) >> above) : (double)bits;
}

bool array_is_text(const struct array *array)
{
    return array->type == 'S' || array->type == 'U';
}

bool array_is_native(const struct array *array)
{
    return !array->fortran && !array->swapped &&
           ((array->type == 'u' && array->item == 1) ||
            (array->type == 'f' && array->item == sizeof(float)));
}

float array_half(uint16_t bits)
{
    const uint32_t exponent = bits >> 10 & 31, fraction = bits & 1023;
    const uint32_t wide = (exponent == 31 ? 255 : exponent + 112) << 23 | fraction << 13;
    float value = (float)fraction * 0x1p-24f; /* if subnormal */

    if (exponent > 0)
        memcpy(&value, &wide, sizeof value);
    return bits >> 15 ? -value : value;
}

static double real(const uint8_t *at, size_t item)
{
    long double extended; /* NumPy's longdouble is the platform's */
    double wide;
    float narrow;

    if (item == sizeof wide) {
        memcpy(&wide, at, sizeof wide);
        return wide;
    }
    if (item == sizeof narrow) {
        memcpy(&narrow, at, sizeof narrow);
        return (double)narrow;
    }
    if (item == sizeof(uint16_t))
        return (double)array_half((uint16_t)(at[0] | at[1] << 8));
    memcpy(&extended, at, sizeof extended);
    return (double)extended;
}

double array_element(const struct array *array, const uint8_t *elements, size_t idx)
{
    const uint8_t *at = elements + idx * array->item;
    uint8_t reversed[sizeof(long double)] = {0};

    if (array->swapped) {
        for (size_t i = 0; i < array->item && i < sizeof reversed; i++)
            reversed[i] = at[array->item - 1 - i];
        at = reversed;
    }
    if (array->type == 'b')
        return at[0] != 0;
    return array->type == 'f' ? real(at, array->item) : whole(at, array->item, array->type == 'i');
}

/* Where in Fortran order the elements begin whose indices after the first are the idx-th in C
 * order; those of the first dimension follow one after the other. */
static size_t fortran_place(const struct array *array, size_t idx)
{
    size_t stride = array->shape[0] * array_rest(array);
    size_t place = 0;

    for (uint32_t i = array->rank; i-- > 1; idx /= array->shape[i]) {
        stride /= array->shape[i];
        place += idx % array->shape[i] * stride;
    }
    return place;
}

/* For the usual type of NumPy.  false: a result is not finite. */
static bool narrow_doubles(const uint8_t *elements, float *out, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        double value;

        memcpy(&value, elements + i * sizeof value, sizeof value);
        out[i] = (float)value;
    }
    return nn_all_finite(out, count);
}

int array_convert(const struct array *array, const uint8_t *elements, void *out,
                  enum nn_element element, const char *path, struct nn_error *error)
{
    const bool bytes = element == NN_U8;
    const size_t total = array->shape[0] * array_rest(array);
    const size_t rows = array->fortran ? array->shape[0] : 1; /* C order: one long row */
    const size_t cols = total / rows;
    const bool has_doubles = array->type == 'f' && array->item == sizeof(double) && !array->swapped;

    if (has_doubles && !bytes && rows == 1 && narrow_doubles(elements, out, total))
        return NN_OK;
    for (size_t col = 0; col < cols; col++) {
        size_t from = array->fortran ? fortran_place(array, col) : col;

        for (size_t row = 0; row < rows; row++) {
            size_t to = row * cols + col;
            double value = array_element(array, elements, from + row);

            if (bytes)
                ((uint8_t *)out)[to] = (uint8_t)value;
            else
                ((float *)out)[to] = (float)value;
            if (isfinite(value) && !isfinite((float)value))
                return file_fail(error, NN_EFORMAT, path,
                                 "element (%zu, %zu) = %g is outside the float32 range",
                                 to / array_rest(array), to % array_rest(array), value);
        }
    }
    return NN_OK;
}
