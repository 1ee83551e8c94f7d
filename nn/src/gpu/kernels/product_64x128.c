/* SPDX-License-Identifier: MIT */
#define TILE PRODUCT_64X128
#include "product_tile.h"
