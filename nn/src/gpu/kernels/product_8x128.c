/* SPDX-License-Identifier: MIT */
#define TILE PRODUCT_8X128
#include "product_tile.h"
