/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_FORMULAS_LANGUAGE_H
#define NN_SRC_FORMULAS_LANGUAGE_H

/*
 * The formulas in this folder compile as C17, as C for PTX and as OpenCL C 1.2.  These are the
 * words in which the three differ.  A kernel's dialect may have defined some of them already.
 */
#if defined(__OPENCL_VERSION__)
#pragma OPENCL FP_CONTRACT OFF
#pragma OPENCL EXTENSION cl_khr_fp64 : enable
#ifndef NN_SRC_GPU_JOBS_H /* has the same types */
typedef int int32_t;
typedef uint uint32_t;
typedef ulong uint64_t;
#endif
#else
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#endif

#ifndef INLINE
#define INLINE static inline __attribute__((always_inline))
#endif

/* Inlined for speed alone.  With sanitizers each copy would be slow to compile. */
#ifdef GRADWIRE_SANITIZED
#define HOT static __attribute__((noinline, unused))
#else
#define HOT INLINE
#endif

/* Arrays stay in registers only if the loops over them are unrolled early. */
#ifndef UNROLL
#if defined(__OPENCL_VERSION__)
#define UNROLL _Pragma("unroll")
#elif defined(__clang__)
#define UNROLL _Pragma("clang loop unroll(full)")
#else
#define UNROLL _Pragma("GCC unroll 16")
#endif
#endif

/* Of a constant outside any function. */
#ifndef CONSTANT
#if defined(__OPENCL_VERSION__)
#define CONSTANT __constant
#else
#define CONSTANT static const
#endif
#endif

#endif
