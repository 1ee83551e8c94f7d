/* SPDX-License-Identifier: MIT */
#include <rdt/rdt.h>

const char *rdt_version(void)
{
    return RDT_VERSION;
}

int rdt_version_number(void)
{
    return RDT_VERSION_NUMBER;
}
