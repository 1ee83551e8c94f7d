/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_DASHBOARD_REPORT_H
#define COORDINATOR_SERVE_DASHBOARD_REPORT_H

#include <stddef.h>

/* Writes the dashboard with the data of these run directories, whole or not at all.  0, or an exit
 * code with one line in `why`. */
int report_write(const char *path, const char *const *dirs, size_t count, char *why, size_t cap);

#endif
