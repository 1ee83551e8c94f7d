/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_LEDGER_H
#define NODE_FEDERATED_LEDGER_H

/*
 * Keeps a site to one set of rows and one group, in all runs.
 *
 * DESIGN: two sums over different rows reveal the difference, and only the owner knows whom that
 * describes.  So once a site has entered a sum, rows with any other hash need the owner's consent.
 * The record is both in the state directory, which stays when the file moves, and in the data's
 * directory, which stays when a container is replaced.  All lines of the first are the site's.
 * Several sites may share the second, so there a line is a different site's if its rows, its file
 * and its --name all differ.
 */

#include <nn/nn.h>
#include <node/federated/site_record.h>
#include <node/federated/state_dir.h>

enum ledger_place {
    LEDGER_STATE,
    LEDGER_BESIDE, /* the path as it is offered, which stays when a link is pointed elsewhere */
    LEDGER_TARGET, /* beside the target, if that path is a link */
    LEDGER_NAMED,  /* by --record */
    LEDGER_PLACES
};

struct ledger {
    /* The caller sets these.  The hashes differ only if a seed holds rows out: the first then also
     * covers which those are. */
    char summed_rows[SITE_HASH_MAX], all_rows[SITE_HASH_MAX];
    uint64_t run_id;

    const struct offers *offers;
    char paths[LEDGER_PLACES][STATE_PATH_MAX]; /* of the records; "": there is none */
    char files[LEDGER_PLACES][SITE_HASH_MAX];  /* the hash that names the offered file in each */
    char group_path[STATE_PATH_MAX]; /* of the record that binds the rows; "": none does */
    bool is_recorded;

    /* After a failure. */
    struct nn_error error; /* for the node's owner */
    const char *refusal;   /* for the coordinator */
};

/* Sets offer->site and offer->group to the earlier ones of this data, or to the node's name and "".
 * -1: the rows may enter no sum.  If they only need consent, it prints the command on stderr. */
int ledger_open(struct ledger *ledger, const struct offers *offers, struct offer *offer,
                const char *node_name);

/* Before the rows enter a sum in this group.  It checks them again, because a different node may
 * have recorded since, and returns once they are on disk. */
int ledger_record(struct ledger *ledger, const struct offer *offer, const char *group);

/* For --consent: allows these rows at the sites that have their record in this directory. */
int ledger_consent(const char *dir, const char *rows, char *why, size_t cap);

#endif
