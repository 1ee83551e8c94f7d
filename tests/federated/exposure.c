/* SPDX-License-Identifier: MIT */
#include "exposure.h"

enum { ROWS = 1 << STUDY_SITES };

/* Over the rationals, of these columns.  The pivots' entries are minors (Bareiss), so they stay
 * small and the division is exact. */
static uint32_t rank_of(const struct exposure *exposure, uint32_t columns)
{
    int64_t matrix[ROWS][STUDY_SITES], previous = 1;
    uint32_t count = 0, rank = 0;

    for (uint32_t row = 0; row < ROWS; row++) {
        for (uint32_t site = 0; exposure->has_row[row] && site < STUDY_SITES; site++)
            matrix[count][site] = (row & columns) >> site & 1;
        count += exposure->has_row[row];
    }
    for (uint32_t column = 0; column < STUDY_SITES; column++) {
        int64_t pivot[STUDY_SITES];
        uint32_t found = 0;

        while (found < count && matrix[found][column] == 0)
            found++;
        if (found == count)
            continue;
        memcpy(pivot, matrix[found], sizeof pivot);
        for (uint32_t row = 0; row < count; row++) {
            const int64_t factor = matrix[row][column];

            for (uint32_t site = 0; site < STUDY_SITES; site++)
                matrix[row][site] =
                    (matrix[row][site] * pivot[column] - factor * pivot[site]) / previous;
        }
        previous = pivot[column];
        rank++;
    }
    return rank;
}

/* A combination cancels the `others` but not the site exactly if its column is independent of
 * theirs. */
uint32_t exposure_smallest(const struct exposure *exposure, uint32_t site)
{
    uint32_t smallest = UINT32_MAX;

    for (uint32_t others = 0; others < ROWS; others++) {
        const uint32_t size = STUDY_SITES - (uint32_t)__builtin_popcount(others);

        if (size < smallest && rank_of(exposure, others | 1u << site) > rank_of(exposure, others))
            smallest = size;
    }
    return smallest;
}
