/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_ACCESS_JOB_KEY_H
#define CLUSTER_ACCESS_JOB_KEY_H

/*
 * Decides the key of every program and library.
 *
 * DESIGN: each user has one secret, launcher.key, which is made on first
 * use and never sent.  Keys are derived from it by purpose.  A launcher's ranks thus agree without
 * an exchange, on a key that is never printed.  A key that a ticket reveals has a purpose that
 * names one run.  A step that fails is an error: no path leads to a weaker key or to none, since an
 * outsider could force it.
 *
 * A function that returns false leaves one line in `why`.
 */

#include <rdt/key.h>

#define JOB_KEY_FILE_VARIABLE  "GRADWIRE_KEY_FILE"
#define JOB_KEY_PLAIN_VARIABLE "GRADWIRE_PLAIN"

enum job_key_source {
    JOB_KEY_UNDECIDED,
    JOB_KEY_PLAIN, /* there is no key */
    JOB_KEY_FILE,
    JOB_KEY_TICKET,
    JOB_KEY_RANDOM,
    JOB_KEY_DERIVED
};

/* Wipe it after use. */
struct job_key {
    enum job_key_source source;
    uint8_t bytes[RDT_KEY_BYTES];
    const char *path; /* of JOB_KEY_FILE; borrowed from the caller or the environment */
    bool is_of_ranks; /* derived by job_key_of_ranks */
    bool is_lasting;  /* derived, and the same for later jobs, so it must never be printed */
};

/* Takes the first that the user has given: `path` (may be NULL), `is_plain`, JOB_KEY_FILE_VARIABLE,
 * JOB_KEY_PLAIN_VARIABLE.  Otherwise the key is undecided.  A key file may hold a ticket. */
bool job_key_choose(struct job_key *key, const char *path, bool is_plain, char *why, size_t cap);

/* The next five leave a key that is decided as it is. */
bool job_key_draw(struct job_key *key, char *why, size_t cap);
bool job_key_derive(struct job_key *key, const char *purpose, char *why, size_t cap);

/* For a run that is started by hand, and whose key may be printed.  No two runs have one number. */
bool job_key_of_run(struct job_key *key, uint64_t number, bool is_federated, char *why, size_t cap);

/* For the user's own nodes while they know of no run, and for a run that can have no ticket. */
bool job_key_of_owner(struct job_key *key, char *why, size_t cap);

/* For ranks that meet at this port, or with 0 for those of a collective group.  Under Open MPI 4,
 * the job's own secret takes the place of the user's, so the ranks need no shared home directory.
 */
bool job_key_of_ranks(struct job_key *key, uint32_t port, char *why, size_t cap);

/* For rdt_config.key: NULL if the job is plain. */
const uint8_t *job_key_bytes(const struct job_key *key);

/* What the user should do if the other side has a different key. */
void job_key_advise(const struct job_key *key, char *out, size_t cap);

#endif
