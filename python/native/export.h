/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_EXPORT_H
#define COMPUTE_EXPORT_H

/* Marks a function that the Python package calls.  Its name starts with gradwire_compute_. */
#define COMPUTE_EXPORT __attribute__((visibility("default")))

#endif
