/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_ACCESS_TICKET_FILE_H
#define CLUSTER_ACCESS_TICKET_FILE_H

/*
 * The ticket of a running job, in tickets/HOST-PORT of its user's key directory.  The user reads
 * it there if the job's output is not private, and the user's other processes find the job's key by
 * its address.  The job holds a lock on the file, so one that a killed job has left does not count.
 * Further jobs at that port, on other addresses of the host, have HOST.2-PORT and so on.
 */

#include <cluster/access/ticket.h>

#include <limits.h>
#include <stdio.h>

/* Starts zeroed. */
struct ticket_file {
    FILE *stream; /* NULL: there is no file */
    char path[PATH_MAX];
};

/* false: `why` has one line. */
bool ticket_file_open(struct ticket_file *file, const char *word, uint16_t port, char *why,
                      size_t cap);

/* Whether such a file can be written now.  A home directory may be full or read-only. */
bool ticket_file_can_be_stored(void);

/* Removes the file, if there is one. */
void ticket_file_close(struct ticket_file *file);

/* The folder of this user's ticket files.  false: there is none. */
bool ticket_file_folder(char out[PATH_MAX]);

/* Looks for this user's job at the port of `address`, which is "HOST:PORT".  Among several, it
 * prefers the one on that host. */
bool ticket_file_find(struct ticket *out, const char *folder, const char *address);

/* Enumerates the keys of all running jobs, at any address.  It replaces `key` by the next one in
 * the order of memcmp, so begin with zeros.  false: there is no further one. */
bool ticket_file_next_key(uint8_t key[RDT_KEY_BYTES], const char *folder);

#endif
