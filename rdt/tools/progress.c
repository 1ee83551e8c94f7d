/* SPDX-License-Identifier: MIT */
#include "progress.h"

#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static double seconds(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

void progress_start(struct progress *p)
{
    const off_t offset = lseek(STDIN_FILENO, 0, SEEK_CUR);
    struct stat input;

    *p = (struct progress){.start_s = seconds()};
    if (fstat(STDIN_FILENO, &input) == 0 && S_ISREG(input.st_mode) && input.st_size > offset)
        p->input_bytes = (uint64_t)(input.st_size - offset);
}

void progress_draw(struct progress *p, bool is_last)
{
    const double elapsed_s = seconds() - p->start_s;
    const double sent_mb = (double)p->sent_bytes / 1e6;
    const double received_mb = (double)p->received_bytes / 1e6;
    char share[32] = "";

    if (!is_last && elapsed_s - p->drawn_s < PROGRESS_INTERVAL_NS / 1e9)
        return;
    p->drawn_s = elapsed_s;
    if (p->input_bytes > 0 && p->sent_bytes <= p->input_bytes)
        snprintf(share, sizeof share, " (%u%%)", (unsigned)(100 * p->sent_bytes / p->input_bytes));
    fprintf(stderr, "\rsent %.1f MB%s, received %.1f MB, %.2f MB/s, %.0f s   %s", sent_mb, share,
            received_mb, (sent_mb + received_mb) / elapsed_s, elapsed_s, is_last ? "\n" : "");
}
