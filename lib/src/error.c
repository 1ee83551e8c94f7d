/* SPDX-License-Identifier: MIT */
#include "error.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { STRUCT_LEN_MAX = 4096 };

static _Thread_local char last_error[ERROR_TEXT_MAX];

const char *gradwire_last_error(void)
{
    return last_error;
}

int error_set(int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(last_error, sizeof last_error, format, args);
    va_end(args);
    return code;
}

void failure_set(struct failure *failure, int code, const char *format, ...)
{
    va_list args;

    if (failure->code != 0)
        return;
    failure->code = code;
    va_start(args, format);
    vsnprintf(failure->text, sizeof failure->text, format, args);
    va_end(args);
}

size_t failure_len(const struct failure *failure)
{
    return sizeof failure->code + strlen(failure->text);
}

int error_check_struct(void *out, size_t len, const void *given, const char *name)
{
    const size_t size = given ? *(const size_t *)given : 0;

    memset(out, 0, len);
    if (size < sizeof size || size > STRUCT_LEN_MAX)
        return error_set(GRADWIRE_EINVAL, "size is %zu; set it to sizeof(struct %s)", size, name);
    for (size_t i = len; i < size; i++) {
        if (((const uint8_t *)given)[i] != 0)
            return error_set(GRADWIRE_EINVAL, "%s sets a field that needs a newer libgradwire",
                             name);
    }
    memcpy(out, given, size < len ? size : len);
    return 0;
}
