/* SPDX-License-Identifier: MIT */
#ifndef NODE_IDLE_H
#define NODE_IDLE_H

/* `--idle`: the node gets the CPUs and disks only while other programs do not need them. */

/* Call it before any thread starts.  It may return in a child process, whose parent then passes on
 * signals and the exit code.  It prints a warning for what it cannot achieve. */
void idle_begin(void);

#endif
