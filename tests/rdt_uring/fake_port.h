/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_URING_FAKE_PORT_H
#define TESTS_RDT_URING_FAKE_PORT_H

/* A port that does nothing but remember: its completions are for the test to make up. */

#include "rdt/uring/port.h"

enum { FAKE_BUFFERS = 4 };

struct fake_port {
    struct port port;
    const struct msghdr *message; /* of the newest send */
    unsigned sends;
    unsigned patient_sends;
    unsigned receives;
    unsigned given_back;
};

void fake_port_open(struct fake_port *p);
void fake_port_close(struct fake_port *p);

#endif
