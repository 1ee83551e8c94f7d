/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_VIEW_H
#define COORDINATOR_STATUS_VIEW_H

/* A status document as lines of text, for `status` and `top`. */

#include <coordinator/status/document.h>

enum { VIEW_LINE_MAX = 2048, VIEW_SUMMARY_LINES = 3, VIEW_COLUMNS = 80 };

/* "" if there is nothing to show in line `idx`. */
void view_summary(const struct json_t *document, int idx, int width, char out[VIEW_LINE_MAX]);

/* The layout of the table of nodes.  Names are shortened to fit a line into `width`. */
struct view_table {
    int name_width;
    bool has_ended, has_power;
};

struct view_table view_table(const struct json_t *document, int width);

/* `node` NULL: the heading. */
void view_node(struct view_table table, const struct json_t *node, char out[VIEW_LINE_MAX]);

/* "n1: gpu:0 (NVIDIA H200), memory 0.41 of 139.8 GiB, load 97 %".  "": the node has no card, or is
 * gone. */
void view_card(const struct json_t *node, char out[VIEW_LINE_MAX]);

/* The number of zones to list.  0: the nodes share one host, or each has its own in one zone. */
int view_zones_count(const struct json_t *document);

/* "zone 2 (office): n5+n6, n7", where n5 and n6 share a host.  `zone` counts from 1.  "": it has no
 * nodes. */
void view_zone(const struct json_t *document, int zone, char out[VIEW_LINE_MAX]);

void view_event(const struct json_t *event, char out[VIEW_LINE_MAX]);

/* Copies the words that fit into `width`, and returns the rest. */
const char *view_wrap(const char *text, int width, char out[VIEW_LINE_MAX]);

#endif
