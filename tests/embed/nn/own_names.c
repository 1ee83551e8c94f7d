/* SPDX-License-Identifier: MIT */
/* Functions of a user's program that have the names of some inside libnn. */
#include <stdlib.h>

void split(void);
void correlate(void);
void graph_build(void);

void split(void)
{
    abort();
}

void correlate(void)
{
    abort();
}

void graph_build(void)
{
    abort();
}
