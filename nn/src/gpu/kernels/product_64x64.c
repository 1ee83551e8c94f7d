/* SPDX-License-Identifier: MIT */
#define TILE PRODUCT_64X64
#include "product_tile.h"
