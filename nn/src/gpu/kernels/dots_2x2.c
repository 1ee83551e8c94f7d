/* SPDX-License-Identifier: MIT */
#define TILE DOTS_2X2
#include "dots_tile.h"
