/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_SIM_TRANSFER_H
#define TESTS_RDT_SIM_TRANSFER_H

/*
 * A one-way transfer of ordered messages over two simulated links, with send_fifo as in the
 * blocking calls.  The sender always has more to send.  A message that arrives out of order or with
 * wrong bytes fails the test.
 */

#include "sim_pair.h"

struct transfer_config {
    const char *forward; /* settings, as rdt_link_model_parse reads them */
    const char *back;
    const struct rdt_link_files *files; /* NULL: the settings name no file */
    size_t message_len;
    double warm_up_s; /* runs after the handshake, and is not measured */
    double seconds;   /* measured */
    uint64_t seed;
    struct rdt_config endpoint; /* of both sides; dead_ns 0 means 60 s */
    uint64_t span_bytes;        /* see longest_span_ns */
};

struct transfer_result {
    double goodput_mbit;  /* of whole messages */
    double capacity_mbit; /* of the forward link, headers included; 0: it has no limit */
    uint64_t delivered_bytes;
    uint64_t sent_bytes;          /* put into the forward link, with IP and UDP headers */
    uint64_t returned_bytes;      /* the same for the link back */
    uint64_t longest_wait_ns;     /* for a message, including the first and the unfinished last */
    uint64_t longest_span_ns;     /* that the forward link needed to carry span_bytes, to 10 ms */
    uint64_t queue_delay_mean_ns; /* that datagrams found in the forward link */
    uint64_t queue_delay_p95_ns;  /* rounded up to 100 us */
    bool is_closed;               /* the connection ended */
    struct rdt_stats sender;      /* of its connection at the end, warm-up included */
};

struct transfer_result transfer_run(const struct transfer_config *config);

#endif
