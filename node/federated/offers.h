/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_OFFERS_H
#define NODE_FEDERATED_OFFERS_H

/* The private data sets that a node's owner has made available.  A coordinator can choose one by
 * name; only the command line supplies paths. */

#include <cluster/config/config.h>
#include <cluster/proto/federated.h>

enum { OFFERS_MAX = 16 };

struct offer {
    char name[BODY_NAME_MAX];
    struct offer_files {
        char samples[CONFIG_PATH_MAX]; /* "": none */
        char answers[CONFIG_PATH_MAX]; /* "": in the same file */
    } files[2];                        /* by enum body_which */

    /* Unless secure_min is 0: the only group in which this data enters sums, from its first one. */
    char group[FEDERATED_GROUP_MAX]; /* "": none yet */
    char site[BODY_NAME_MAX];        /* this node's name in it */
};

struct offers {
    struct offer list[OFFERS_MAX];
    size_t count;
    const char *sets[OFFERS_MAX]; /* borrowed */
    size_t sets_count;
    struct config config; /* how the files are written, from `sets` */
    uint32_t secure_min;  /* sites in its group; 0, from --require-secure 1: any sum is allowed */
    bool has_secure_min;  /* --require-secure was given */
    uint8_t seed[SECAGG_SEED_LEN]; /* secret; changes with every secure sum */

    const char *approved[OFFERS_MAX]; /* hashes of runs, borrowed; none: the owner is asked */
    size_t approved_count;
    bool approves_any;
    char answered[FEDERATED_HEX_MAX]; /* the run that was last approved at the terminal; "": none */
    char logged[FEDERATED_HEX_MAX];   /* the hash of the run that was described last */
    bool has_state_dir;               /* otherwise nothing outlives the process */
    const char *record_dir;           /* of --record, borrowed; NULL: beside the data */
    bool has_node_name;               /* --name was given, so it tells this site from others */
};

/* On zeroed memory: add each option, then finish.  Negative: one line in `why`. */
int offers_add_option(struct offers *offers, const char *option, const char *value, char *why,
                      size_t cap);
int offers_finish(struct offers *offers, char *why, size_t cap);

/* NULL: none. */
struct offer *offers_find(struct offers *offers, const char *name);

#endif
