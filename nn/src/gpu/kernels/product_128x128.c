/* SPDX-License-Identifier: MIT */
#define TILE PRODUCT_128X128
#include "product_tile.h"
