/* SPDX-License-Identifier: MIT */
#define TILE DOTS_32X32
#include "dots_tile.h"
