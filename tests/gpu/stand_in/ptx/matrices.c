/* SPDX-License-Identifier: MIT */
/*
 * The instructions in which a warp holds a matrix together.  In the ISA's words, a lane is thread
 * `lane % 4` of the group `lane / 4`.
 */
#include "warp.h"

#include <string.h>

static void check_whole(const struct warp *warp, const struct instruction *in)
{
    if (warp->active != ALL_LANES)
        warp_fail(warp, in, lowest_lane(warp->active), "only a part of a warp");
}

/* "Matrix Fragments for mma.m16n8k32": D = A B + C, with four bytes in a register of A or B. */
static void multiply_bytes(struct warp *warp, const struct instruction *in)
{
    enum { M = 16, N = 8, K = 32, FIRST_A = 4, FIRST_B = 8, FIRST_C = 10 };
    int8_t a[M][K], b[N][K];
    uint64_t d[4][LANES];

    check_whole(warp, in);
    EACH_LANE (lane) {
        const size_t group = lane / 4, k = (size_t)4 * (lane % 4);

        for (size_t i = 0; i < 4; i++) {
            memcpy(&a[group + i % 2 * 8][k + i / 2 * 16],
                   &warp_read(warp, &in->operands[FIRST_A + i])[lane], 4);
        }
        for (size_t i = 0; i < 2; i++)
            memcpy(&b[group][k + i * 16], &warp_read(warp, &in->operands[FIRST_B + i])[lane], 4);
    }
    for (size_t i = 0; i < 4; i++) {
        EACH_LANE (lane) {
            const size_t row = lane / 4 + i / 2 * 8, column = (size_t)2 * (lane % 4) + i % 2;
            int32_t sum = 0;

            for (size_t k = 0; k < K; k++)
                sum += a[row][k] * b[column][k];
            d[i][lane] = warp_read(warp, &in->operands[FIRST_C + i])[lane] + (uint32_t)sum;
        }
    }
    for (size_t i = 0; i < 4; i++)
        warp_write(warp, &in->operands[i], d[i]);
}

/* ldmatrix: the lanes from 8 i on point to the rows of matrix i, which has 8 x 8 elements of 16
 * bits.  Each group gets a row, or a column, and each of its threads two elements of that. */
static void load_matrices(struct warp *warp, const struct instruction *in, bool is_transposed)
{
    enum { ORDER = 8 };
    const uint32_t count = in->operand_count - 1;
    uint16_t rows[LANES][ORDER] = {{0}};

    check_whole(warp, in);
    for (uint32_t lane = 0; lane < count * ORDER; lane++) {
        const uint64_t address = warp_address(warp, &in->operands[count], lane);

        memcpy(rows[lane], warp_locate(warp, in, lane, in->space, address, sizeof *rows),
               sizeof *rows);
    }
    for (size_t i = 0; i < count; i++) {
        uint16_t(*matrix)[ORDER] = &rows[i * ORDER];
        uint64_t pairs[LANES];

        EACH_LANE (lane) {
            const uint32_t group = lane / 4, first = lane % 4 * 2;
            const uint64_t low = is_transposed ? matrix[first][group] : matrix[group][first];
            const uint64_t high =
                is_transposed ? matrix[first + 1][group] : matrix[group][first + 1];

            pairs[lane] = high << 16 | low;
        }
        warp_write(warp, &in->operands[i], pairs);
    }
}

static void load_rows(struct warp *warp, const struct instruction *in)
{
    load_matrices(warp, in, false);
}

static void load_columns(struct warp *warp, const struct instruction *in)
{
    load_matrices(warp, in, true);
}

const struct opcode matrix_opcodes[] = {
    {"mma.sync.aligned.m16n8k32.row.col.s32.s8.s8.s32", "{vvvv}{vvvv}{vv}{vvvv}", multiply_bytes,
     FLOW_TOGETHER},
    {"ldmatrix.sync.aligned.m8n8.x1.SPACE.b16", "{v}a", load_rows, FLOW_TOGETHER},
    {"ldmatrix.sync.aligned.m8n8.x2.SPACE.b16", "{vv}a", load_rows, FLOW_TOGETHER},
    {"ldmatrix.sync.aligned.m8n8.x4.SPACE.b16", "{vvvv}a", load_rows, FLOW_TOGETHER},
    {"ldmatrix.sync.aligned.m8n8.x1.trans.SPACE.b16", "{v}a", load_columns, FLOW_TOGETHER},
    {"ldmatrix.sync.aligned.m8n8.x2.trans.SPACE.b16", "{vv}a", load_columns, FLOW_TOGETHER},
    {"ldmatrix.sync.aligned.m8n8.x4.trans.SPACE.b16", "{vvvv}a", load_columns, FLOW_TOGETHER},
    {0}};
