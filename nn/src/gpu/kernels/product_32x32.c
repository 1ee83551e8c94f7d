/* SPDX-License-Identifier: MIT */
#define TILE PRODUCT_32X32
#include "product_tile.h"
