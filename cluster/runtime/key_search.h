/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_KEY_SEARCH_H
#define CLUSTER_RUNTIME_KEY_SEARCH_H

/*
 * Gives a node that has only an address the key of the job that answers there, if that job is the
 * same user's.  Each run has a key of its own, and the node may be older than the run.
 *
 * DESIGN: a coordinator writes its ticket file before it answers, and its first answer is a cookie,
 * whatever the key.  The node reads the files at that moment, so the coordinator sees no wrong key.
 * Behind a forwarded port, the address matches no file.  The node then tries the key of each
 * running job.  Only a key that has connected stays, so a forged refusal changes nothing.
 * A node that serves one run after another returns to its first key where it finds no file.
 * Otherwise the ticket of a run that has ended would let its holder pose as the next coordinator.
 */

#include <cluster/runtime/step.h>

enum { KEY_FOLDER_MAX = 4096 };

/* Reads the keys of the user's running jobs, as the functions of access/ticket_file.h do. */
struct key_finder {
    bool (*folder)(char out[KEY_FOLDER_MAX]);
    bool (*find)(uint8_t key[RDT_KEY_BYTES], const char *folder, const char *address);
    bool (*next)(uint8_t key[RDT_KEY_BYTES], const char *folder);
    bool is_for_many_runs;
};

/* Zeroed, it does nothing.  Wipe it after use. */
struct key_search {
    struct rdt_endpoint *ep;
    const struct key_finder *finder;
    char folder[KEY_FOLDER_MAX];
    struct rdt_addr coordinator; /* being dialled; port 0: none is */
    bool has_answer;             /* to that attempt */
    uint8_t first[RDT_KEY_BYTES];
    uint8_t settled[RDT_KEY_BYTES]; /* the latest key that has connected, or the first */
    uint8_t current[RDT_KEY_BYTES]; /* that the endpoint has */
    uint8_t cursor[RDT_KEY_BYTES];  /* for the finder's `next` */
};

/* Borrows the endpoint, which has this key.  The other functions do not read the environment. */
void key_search_init(struct key_search *search, const struct key_finder *finder,
                     struct rdt_endpoint *ep, const uint8_t key[RDT_KEY_BYTES]);

void key_search_on_dial(struct key_search *search, const struct rdt_addr *coordinator);

/* Call it before the endpoint gets the datagram. */
void key_search_on_arrival(struct key_search *search, const struct rdt_addr *from);

/* true: the endpoint has a further key.  Drop the input, and connect to its peer again. */
bool key_search_on_input(struct key_search *search, const struct input *input);

#endif
