/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_ORDER_H
#define TESTS_GPU_ORDER_H

/* The orders in which blocks, warps and threads run. */
#include <stdbool.h>
#include <stdint.h>

/* Visits each number below `count` once, upwards or downwards from any of them. */
struct order {
    uint32_t count, current;
    bool is_downwards;
};

struct order order_draw(uint32_t count);
uint32_t order_next(struct order *order);

struct order order_of_grid(const uint32_t grid[3]);
void order_next_block(struct order *order, const uint32_t grid[3], uint32_t block[3]);

#endif
