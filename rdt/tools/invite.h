/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_INVITE_H
#define RDT_TOOLS_INVITE_H

/*
 * The command that brings the key of a listening rdt-cat to the other side.  The key travels in an
 * environment variable, because every user can see a process's arguments.
 */

#include <rdt/rdt.h>

#define INVITE_VARIABLE "RDT_KEY"

struct invitation {
    const uint8_t *key; /* RDT_KEY_BYTES */
    struct rdt_addr local;
    bool tcp;
    const char *services; /* NULL, or the options of a tunnel, each after a space */
};

/* Prints the command to standard error.  If other users might read that, it prints the name of a
 * private file that holds the command until this process ends.  RDT_ESYS. */
int invite_print(const struct invitation *invitation);

#endif
