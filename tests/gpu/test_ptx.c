/* SPDX-License-Identifier: MIT */
/*
 * usage: test_ptx PTXAS [PREFIX]
 *
 * NVIDIA's assembler must accept each module that libnn embeds, or those whose names have this
 * prefix, and must keep its values in registers.  With GRADWIRE_ALLOW_SPILLS, a spill is only
 * shown.
 */
#define _POSIX_C_SOURCE 200809L
#include "nn/src/gpu/drivers/kernel_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool assembles(const char *ptxas, const char *architecture, const char *ptx)
{
    char command[4096];

    snprintf(command, sizeof command, "'%s' -arch=%s --warn-on-spills %s -o /dev/null -", ptxas,
             architecture, getenv("GRADWIRE_ALLOW_SPILLS") ? "" : "-Werror");
    FILE *input = popen(command, "w");
    if (!input)
        return false;
    fputs(ptx, input);
    return pclose(input) == 0;
}

int main(int argc, char **argv)
{
    static const char *const architectures[] = {"sm_80", "sm_86", "sm_90"};
    const char *prefix = argc > 2 ? argv[2] : "";
    unsigned tried = 0, failed = 0;

    for (uint32_t i = 0; argc > 1 && i < kernel_table.count; i++) {
        const struct kernel *kernel = &kernel_table.kernels[i];

        if (strncmp(kernel->name, prefix, strlen(prefix)) != 0)
            continue;
        for (size_t k = 0; k < sizeof architectures / sizeof *architectures; k++, tried++) {
            if (!assembles(argv[1], architectures[k], kernel->ptx)) {
                fprintf(stderr, "%s failed for %s\n", kernel->name, architectures[k]);
                failed++;
            }
        }
    }
    printf("%u of %u failed\n", failed, tried);
    return tried > 0 && failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
