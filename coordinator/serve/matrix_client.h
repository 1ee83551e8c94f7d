/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_MATRIX_CLIENT_H
#define COORDINATOR_SERVE_MATRIX_CLIENT_H

/* One connection of the matrix service: the callbacks for a unix_listener. */

#include <coordinator/serve/regions.h>

enum { MATRIX_PENDING_MAX = 1024 }; /* requests of all clients */

/* `service` is a struct matrix_service. */
void matrix_client_serve(void *service, int fd);
void matrix_client_refuse(int fd, bool is_full);

#endif
