/* SPDX-License-Identifier: MIT */
/*
 * What the simulated device of standin.cpp shares with its kernels in standin_kernels.cpp.
 */
#pragma once

#define TORCH_ASSERT_ONLY_METHOD_OPERATORS
#include <c10/core/DeviceType.h>

#include <cstddef>

namespace standin
{
constexpr c10::DeviceType TYPE = c10::DeviceType::PrivateUse1;
constexpr int CARDS_MAX = 8;

/* standin.py reads and writes these fields. */
struct Card {
    size_t limit, used, peak;  /* in bytes */
    size_t failing_allocation; /* counts down, and the allocation that takes it to 0 fails */
    bool has_bfloat16, has_kernels;
};

inline Card cards[CARDS_MAX];

/* Above 0, copies belong to the simulation of a kernel, and not to the program under test. */
inline thread_local int kernel_depth;
} // namespace standin
