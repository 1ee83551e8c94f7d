/* SPDX-License-Identifier: MIT */
#define TILE PRODUCT_8X32
#include "product_tile.h"
