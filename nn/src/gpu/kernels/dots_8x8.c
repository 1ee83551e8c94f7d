/* SPDX-License-Identifier: MIT */
#define TILE DOTS_8X8
#include "dots_tile.h"
