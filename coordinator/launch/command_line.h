/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_COMMAND_LINE_H
#define COORDINATOR_LAUNCH_COMMAND_LINE_H

/* Commands of gradwire-coordinator for messages.  They repeat the options of this process, and a
 * shell can run them in its working directory.  Each function appends a space first. */

#include <coordinator/launch/args.h>

enum { COMMAND_LINE_MAX = 16384 }; /* bytes of a message that ends with a command */

/* Leaves out --trace and --pcap, which would overwrite their files. */
void command_line_append_resume(const struct args *args, const char *dir, char *out, size_t cap);

/* `args` are those of `launch`. */
void command_line_append_launch(const struct args *args, char *out, size_t cap);

#endif
