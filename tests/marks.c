/* SPDX-License-Identifier: MIT */
/*
 * Check writes the place of every assertion that held to a file, to name the last one of a test
 * that dies.  In long loops that takes most of the test's time, so a recently written place is
 * skipped.  After a crash in a loop, the reported line may therefore be another of that loop.
 */
#include <check.h>

/* NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names. */
void __real__mark_point(const char *file, int line);
void __wrap__mark_point(const char *file, int line);

void __wrap__mark_point(const char *file, int line)
{
    enum { PLACES = 251 };
    static _Thread_local const char *files[PLACES];
    static _Thread_local int lines[PLACES];
    const int slot = line % PLACES;

    if (file == files[slot] && line == lines[slot])
        return;
    files[slot] = file;
    lines[slot] = line;
    __real__mark_point(file, line);
}
/* NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming) */
