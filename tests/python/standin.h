/* SPDX-License-Identifier: MIT */
/*
 * What the simulated device of standin.cpp shares with its kernels in standin_kernels.cpp.
 */
#pragma once

#define TORCH_ASSERT_ONLY_METHOD_OPERATORS
#include <c10/core/DeviceType.h>

#include <atomic>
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
    bool is_behind; /* queries of events and streams do not make it work */
    int lock_fd;    /* in exclusive mode, the file that its one process locks; otherwise 0 */
};

inline Card cards[CARDS_MAX];

/* The copies for which the host has waited: within their call, or later for an event or stream. */
inline std::atomic<size_t> blocking_copies;

/* Above 0, copies belong to the simulation of a kernel, and not to the program under test. */
inline thread_local int kernel_depth;
} // namespace standin
