/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_DASHBOARD_PAGE_H
#define COORDINATOR_SERVE_DASHBOARD_PAGE_H

/* The dashboard as one NUL-terminated HTML document.  embed.cmake generates it from web/. */
extern const unsigned char page_bytes[];

#endif
