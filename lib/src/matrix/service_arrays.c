/* SPDX-License-Identifier: MIT */
#include "service_arrays.h"

#include "../error.h"

#include <fcntl.h>

static const struct {
    uint8_t kind, item;
} types[GRADWIRE_BOOL + 1] = {
    [GRADWIRE_F16] = {'f', 2}, [GRADWIRE_F32] = {'f', 4}, [GRADWIRE_F64] = {'f', 8},
    [GRADWIRE_I8] = {'i', 1},  [GRADWIRE_I16] = {'i', 2}, [GRADWIRE_I32] = {'i', 4},
    [GRADWIRE_I64] = {'i', 8}, [GRADWIRE_U8] = {'u', 1},  [GRADWIRE_U16] = {'u', 2},
    [GRADWIRE_U32] = {'u', 4}, [GRADWIRE_U64] = {'u', 8}, [GRADWIRE_BOOL] = {'b', 1}};

bool array_is_handle(uint64_t number)
{
    return number >= HANDLE_MIN && number < SERVICE_REGIONS;
}

int array_check_arithmetic(enum gradwire_dtype dtype)
{
    if (dtype != GRADWIRE_F32 && dtype != GRADWIRE_F64)
        return error_set(GRADWIRE_EINVAL, "dtype: expected GRADWIRE_F32 or GRADWIRE_F64");
    return 0;
}

int array_check_operands(const struct gradwire_operand *operands, size_t count, bool is_matmul)
{
    for (size_t i = 0; i < count; i++) {
        const struct gradwire_operand *operand = &operands[i];

        if (operand->cached ? !array_is_handle(operand->cached) : !operand->data)
            return error_set(GRADWIRE_EINVAL, "operand %zu has neither data nor a valid handle", i);
        if (!is_matmul && (operand->transposed || operand->broadcast))
            return error_set(GRADWIRE_EINVAL, "transposed and broadcast are only for matmul");
    }
    return 0;
}

static int check_type(enum gradwire_dtype dtype)
{
    if ((unsigned)dtype > GRADWIRE_BOOL || types[dtype].item == 0)
        return error_set(GRADWIRE_EINVAL, "dtype: expected any type but GRADWIRE_BF16");
    return 0;
}

int array_describe(struct service_layout *out, const struct gradwire_layout *layout, size_t count,
                   size_t *len)
{
    /* Doubles are exact up to the limit, and do not wrap around beyond it. */
    double elements = layout->rank > 0 ? 1 : (double)count;
    double span = elements;

    if (check_type(layout->dtype) != 0)
        return GRADWIRE_EINVAL;
    if (layout->rank > SERVICE_RANK_MAX ||
        (layout->rank > 0 && (!layout->shape || !layout->strides)))
        return error_set(GRADWIRE_EINVAL,
                         "a layout needs a shape and strides of 0 to %d dimensions",
                         SERVICE_RANK_MAX);
    *out = (struct service_layout){
        .kind = types[layout->dtype].kind, .item = types[layout->dtype].item, .rank = layout->rank};
    for (uint32_t i = 0; i < layout->rank; i++) {
        out->shape[i] = layout->shape[i];
        out->strides[i] = layout->strides[i];
        elements *= (double)layout->shape[i];
        span += ((double)layout->shape[i] - 1) * (double)layout->strides[i];
    }
    if (elements != (double)count)
        return error_set(GRADWIRE_EINVAL, "a layout has %.0f elements, but the call needs %zu",
                         elements, count);
    if (span > ARRAY_ELEMENTS_MAX)
        return error_set(GRADWIRE_EINVAL, "an array spans %.0f elements; the maximum is 2^48",
                         span);
    *len = (size_t)span * out->item;
    return 0;
}

int array_describe_file(struct service_file *out, const struct gradwire_file_array *array)
{
    if (check_type(array->dtype) != 0)
        return GRADWIRE_EINVAL;
    if (array->rank < 1 || array->rank > SERVICE_RANK_MAX || !array->shape)
        return error_set(GRADWIRE_EINVAL, "expected a shape of 1 to %d dimensions",
                         SERVICE_RANK_MAX);
    if (fcntl(array->fd, F_GETFD) < 0)
        return error_set(GRADWIRE_EINVAL, "the descriptor %d is not open", array->fd);
    *out = (struct service_file){.kind = types[array->dtype].kind,
                                 .item = types[array->dtype].item,
                                 .big_endian = array->big_endian != 0,
                                 .rank = array->rank,
                                 .offset = array->offset};
    /* The service refuses a shape for which this overflows. */
    uint64_t dense_stride = out->item;
    for (uint32_t i = array->rank; i-- > 0;) {
        out->shape[i] = array->shape[i];
        out->strides[i] = array->strides ? array->strides[i] : (int64_t)dense_stride;
        dense_stride *= array->shape[i];
    }
    return 0;
}
