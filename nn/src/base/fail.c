/* SPDX-License-Identifier: MIT */
/* One way to report an error to a person, for all of nn. */
#include "fail.h"

#include <stdarg.h>
#include <stdio.h>

/* An error is one line for a person, whatever a file had in it to be quoted. */
static void be_one_line(char *text)
{
    for (; *text != '\0'; text++)
        if ((unsigned char)*text < ' ' || *text == 0x7f)
            *text = '?';
}

int nn_fail(struct nn_error *error, int code, const char *key, const char *format, ...)
{
    if (error == NULL)
        return code;

    va_list args;
    va_start(args, format);
    vsnprintf(error->text, sizeof error->text, format, args);
    va_end(args);
    be_one_line(error->text);
    snprintf(error->key, sizeof error->key, "%s", key == NULL ? "" : key);
    be_one_line(error->key);
    return code;
}
