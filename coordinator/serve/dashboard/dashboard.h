/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_DASHBOARD_DASHBOARD_H
#define COORDINATOR_SERVE_DASHBOARD_DASHBOARD_H

/* The read-only HTTP views of a status board: the page, its data and /metrics. */

#include <coordinator/launch/args.h>
#include <coordinator/listen/http.h>
#include <coordinator/status/board.h>

#include <dirent.h>

/* The context of the routes. */
struct dashboard {
    struct status_board *_Atomic board; /* borrowed until http_close; NULL: the job is starting */
    DIR *finetune_dir; /* borrowed, and set before `board`; NULL: the job is not of `finetune` */
};

extern const struct http_route dashboard_routes[];

/* Starts a server with only these routes and announces it, if --http was given.  As http_open. */
int dashboard_listen(struct dashboard *dashboard, struct http **out, const struct args *args,
                     char *why, size_t cap);

/* Prints the page's address on stderr. */
void dashboard_announce(const struct http *http, bool json);

#endif
