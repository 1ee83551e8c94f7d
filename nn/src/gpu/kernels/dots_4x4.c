/* SPDX-License-Identifier: MIT */
#define TILE DOTS_4X4
#include "dots_tile.h"
