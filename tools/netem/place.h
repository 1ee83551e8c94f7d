/* SPDX-License-Identifier: MIT */
#ifndef NETEM_PLACE_H
#define NETEM_PLACE_H

/*
 * Network namespaces without names, each with a TUN device if it wants one.  They live in
 * descriptors of this process and are gone, with everything in them, when it ends, however it ends.
 *
 * What the world refuses ends the program with one line: exit 77 when a right or a device is
 * missing, 1 otherwise.
 */

#include <stdbool.h>

enum {
    PLACE_REFUSED = 77, /* tests take it as "cannot run here" */
    PLACE_MTU_MIN = 576,
    PLACE_MTU_MAX = 65535,
    PLACE_MTU_DEFAULT = 1500,
};

struct place {
    int net;     /* the namespace */
    int tun;     /* -1: no device */
    bool trains; /* the device takes and gives trains (see train.h) */
};

/* Makes this process root of a user namespace of its own, unless it is root already. */
void place_enter_user_namespace(void);

/* A namespace with its loopback device up.  The process is in it from now on: a user's own root
 * could not go back to where he came from. */
void place_open(struct place *place);

/* A TUN device "link0" in it, where the process then is; with trains if they are wanted and this
 * kernel has them. */
void place_add_tun(struct place *place, const char *address, int mtu, bool trains);

/* From now on the device takes and gives single packets. */
void place_stop_trains(struct place *place);

#endif
