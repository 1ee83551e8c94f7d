/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_COLLECTIVE_VECTORISED_H
#define CLUSTER_COLLECTIVE_VECTORISED_H

/* Compiles a function for AVX2 as well, and chooses at load time. */

#include <stdint.h> /* for __GLIBC__ */

/* Sanitizers cannot run the resolver that chooses a clone. */
#if defined(__x86_64__) && defined(__GLIBC__) && !defined(__clang__) && !defined(GRADWIRE_SANITIZED)
#define VECTORISED        __attribute__((flatten, target_clones("avx2", "default")))
#define WIDELY_VECTORISED __attribute__((flatten, target_clones("avx512f", "avx2", "default")))
#else
#define VECTORISED
#define WIDELY_VECTORISED
#endif

#endif
