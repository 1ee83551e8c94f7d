/* SPDX-License-Identifier: MIT */
#include "unusable.h"

#include <stdarg.h>
#include <stdio.h>

int nn_unusable_report(const struct load *load, bool spoils, const char *format, ...)
{
    char text[sizeof load->error->text];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (spoils && unusable_is_checked(load))
        return nn_load_fail(load, "%s" UNUSABLE_REMEDY, text);
    nn_note_warning(load->notes, load->path, "%s", text);
    return NN_OK;
}
