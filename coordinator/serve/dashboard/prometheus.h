/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_DASHBOARD_PROMETHEUS_H
#define COORDINATOR_SERVE_DASHBOARD_PROMETHEUS_H

#include <coordinator/listen/http.h>

#include <jansson.h>

/* A status document in the Prometheus text format, from malloc; NULL: no memory.  Values that were
 * not measured are left out. */
char *prometheus_text(const json_t *status, struct http_counters http);

#endif
