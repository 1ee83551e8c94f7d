/* SPDX-License-Identifier: MIT */
#include "log.h"

#include <stdarg.h>
#include <stdio.h>
#include <time.h>

enum { BURST_LINES = 10, LINE_LEN_MAX = 600 };

void log_failure(const char *format, ...)
{
    static time_t booked_s; /* each line books one second */
    char line[LINE_LEN_MAX];
    struct timespec now;
    va_list arguments;

    clock_gettime(CLOCK_MONOTONIC, &now);
    if (booked_s >= now.tv_sec + BURST_LINES)
        return;
    booked_s = (booked_s > now.tv_sec ? booked_s : now.tv_sec) + 1;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    fprintf(stderr, "rdt-cat: %s\n", line);
}
