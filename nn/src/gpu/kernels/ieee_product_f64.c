/* SPDX-License-Identifier: MIT */
typedef double real;
#define REAL_FMA FMA64
#include "ieee_product.h"
#include "ieee_thin.h"

KERNEL_WITH_INPUTS(ieee_product_f64, ieee_product_job, IEEE_THREADS, 1)
{
    multiply((GLOBAL real *)memory, first_input, second_input, (SHARED real *)shared, job);
}

KERNEL_WITH_INPUTS(ieee_thin_f64, ieee_product_job, IEEE_THIN_THREADS, 3)
{
    multiply_thin((GLOBAL real *)memory, first_input, second_input, (SHARED real *)shared, job);
}

KERNEL_WITH_INPUTS(ieee_total_f64, ieee_total_job, IEEE_THREADS, 1)
{
    add_ranges((GLOBAL real *)memory, first_input, job);
}
