/* SPDX-License-Identifier: MIT */
#include "order.h"

#include "base.h"

struct order order_draw(uint32_t count)
{
    return (struct order){count, random_below(count), random_below(2)};
}

uint32_t order_next(struct order *order)
{
    if (order->is_downwards)
        order->current = (order->current ? order->current : order->count) - 1;
    else
        order->current = order->current + 1 == order->count ? 0 : order->current + 1;
    return order->current;
}

struct order order_of_grid(const uint32_t grid[3])
{
    const uint64_t count = (uint64_t)grid[0] * grid[1] * grid[2];

    if (count > UINT32_MAX)
        die("a grid of (%u, %u, %u) is too large for this host", grid[0], grid[1], grid[2]);
    return order_draw((uint32_t)count);
}

void order_next_block(struct order *order, const uint32_t grid[3], uint32_t block[3])
{
    const uint32_t idx = order_next(order);

    block[0] = idx % grid[0];
    block[1] = idx / grid[0] % grid[1];
    block[2] = idx / grid[0] / grid[1];
}
