/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_BYTE_PRODUCTS_H
#define NN_SRC_GPU_BYTE_PRODUCTS_H

/*
 * Exact products of rows of signed bytes, on NVIDIA's tensor cores or in a plain loop.
 *
 * A warp multiplies 32 rows of A by 64 of B.  Each of its threads has the sums of THREAD_ROWS by
 * THREAD_COLUMNS of those, in the places where the instruction leaves them.
 */
#include "common.h"
#include "screen_jobs.h"

enum { WARP = 32, WARP_ROWS = 32, WARP_COLUMNS = 64, THREAD_ROWS = 4, THREAD_COLUMNS = 16 };

/* THREAD, but the compiler does not compute what follows from it ahead of a loop.  The sums leave
 * no registers for that. */
INLINE uint32_t thread_now(void)
{
    uint32_t thread = THREAD;

#if defined(__NVPTX__) && !defined(__OPENCL_VERSION__)
    __asm__ volatile("mov.u32 %0, %%tid.x;" : "=r"(thread));
#endif
    return thread;
}

/* Within the block's tile. */
INLINE uint32_t first_row_of_thread(uint32_t thread)
{
    return thread / WARP / 2 * WARP_ROWS + thread % WARP / 4;
}

INLINE uint32_t first_column_of_thread(uint32_t thread)
{
    return thread / WARP % 2 * WARP_COLUMNS + thread % 4 * 2;
}

/* From those to the place of sums[row][column]. */
INLINE uint32_t row_step(uint32_t row)
{
    return row * 8;
}

INLINE uint32_t column_step(uint32_t column)
{
    return column / 2 * 8 + column % 2;
}

#if defined(__NVPTX__) && !defined(__OPENCL_VERSION__)

/* Where a row's quad of floats lies in a stage.  ldmatrix reads the same quad of eight rows at
 * once, and this order spreads those over all banks.  It repeats after eight rows. */
INLINE uint32_t quad_offset(uint32_t row, uint32_t quad)
{
    return row * SCREEN_CHUNK_FLOATS + (quad ^ row / 2 % 4) * 4;
}

/* Loads four matrices of eight quads.  Lane i of the warp points to quad i % 8 of matrix i / 8, and
 * gets float i % 4 of quad i / 4 of each matrix. */
INLINE void load_matrices(uint32_t words[4], SHARED const float *quad)
{
    __asm__ volatile("ldmatrix.sync.aligned.m8n8.x4.shared.b16 {%0, %1, %2, %3}, [%4];"
                     : "=r"(words[0]), "=r"(words[1]), "=r"(words[2]), "=r"(words[3])
                     : "r"((uint32_t)(uint64_t)quad)
                     : "memory");
}

/*
 * `a` and `b` are (SCREEN_TILE, SCREEN_CHUNK_FLOATS).  An mma takes half a chunk, which is two
 * quads, of 16 rows of A and 8 of B.  By "Matrix Fragments for mma.m16n8k32" in NVIDIA's PTX ISA,
 * its four registers of A are the first quad of the upper and the lower 8 rows, and then the second
 * quad of both.  Its two registers of B are the two quads.
 */
INLINE void add_byte_products(int32_t sums[THREAD_ROWS][THREAD_COLUMNS], SHARED const float *a,
                              SHARED const float *b)
{
    const uint32_t lane = THREAD % WARP;
    const uint32_t row = THREAD / WARP / 2 * WARP_ROWS + lane % 16;
    uint32_t rows[THREAD_ROWS][4];

    b += quad_offset(THREAD / WARP % 2 * WARP_COLUMNS + lane % 8, lane / 8);
    EACH_INDEX (i, THREAD_ROWS) {
        const uint32_t upper = i % 2 * 2, quad = i / 2 * 2 + lane / 16;

        load_matrices(rows[i], a + quad_offset(row, quad) + row_step(upper) * SCREEN_CHUNK_FLOATS);
    }
    EACH_INDEX (pair, THREAD_COLUMNS / 2) {
        uint32_t column[4];

        load_matrices(column, b + column_step(2 * pair) * SCREEN_CHUNK_FLOATS);
        EACH_INDEX (i, THREAD_ROWS) {
            const uint32_t upper = i % 2 * 2, lower = upper + 1, quad = i / 2 * 2;

            __asm__ volatile("mma.sync.aligned.m16n8k32.row.col.s32.s8.s8.s32 {%0, %1, %2, %3}, "
                             "{%4, %5, %6, %7}, {%8, %9}, {%0, %1, %2, %3};"
                             : "+r"(sums[upper][2 * pair]), "+r"(sums[upper][2 * pair + 1]),
                               "+r"(sums[lower][2 * pair]), "+r"(sums[lower][2 * pair + 1])
                             : "r"(rows[i][0]), "r"(rows[i][1]), "r"(rows[i][2]), "r"(rows[i][3]),
                               "r"(column[quad]), "r"(column[quad + 1]));
        }
    }
}

#else

INLINE uint32_t quad_offset(uint32_t row, uint32_t quad)
{
    return row * SCREEN_CHUNK_FLOATS + quad * 4;
}

INLINE int32_t byte_product(SHARED const float *a, SHARED const float *b)
{
    SHARED const signed char *left = (SHARED const signed char *)a;
    SHARED const signed char *right = (SHARED const signed char *)b;
    int32_t sum = 0;

    for (uint32_t i = 0; i < 4 * SCREEN_CHUNK_FLOATS; i++)
        sum += left[i] * right[i];
    return sum;
}

INLINE void add_byte_products(int32_t sums[THREAD_ROWS][THREAD_COLUMNS], SHARED const float *a,
                              SHARED const float *b)
{
    a += first_row_of_thread(THREAD) * SCREEN_CHUNK_FLOATS;
    b += first_column_of_thread(THREAD) * SCREEN_CHUNK_FLOATS;
    EACH_INDEX (row, THREAD_ROWS) {
        EACH_INDEX (column, THREAD_COLUMNS) {
            sums[row][column] += byte_product(a + row_step(row) * SCREEN_CHUNK_FLOATS,
                                              b + column_step(column) * SCREEN_CHUNK_FLOATS);
        }
    }
}

#endif

#endif
