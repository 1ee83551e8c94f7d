/* SPDX-License-Identifier: MIT */
#define TILE DOTS_8X1
#include "dots_tile.h"
