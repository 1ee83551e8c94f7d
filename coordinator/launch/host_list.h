/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_HOST_LIST_H
#define COORDINATOR_LAUNCH_HOST_LIST_H

/* The machines of --hosts and --hostfile.  A false result leaves one line in `why`. */

#include <cluster/proto/body.h>

#include <stdio.h>

enum { HOST_LIST_MAX = 1024, HOST_LIST_TEXT_MAX = 256, HOST_LIST_WHY_MAX = 512 };

struct listed_host {
    /* For ssh.  It has no character that a shell treats specially, and is not an option. */
    char destination[HOST_LIST_TEXT_MAX];
    char name[BODY_NAME_MAX]; /* of its node; unique */
    uint32_t slots;           /* in the host file, where a line without a number has one */
    bool has_slots;           /* they were stated, or the host has several lines */
};

/* It starts zeroed, and has each destination once. */
struct host_list {
    char own_name[HOST_LIST_TEXT_MAX]; /* if the caller sets it, it stands for localhost */
    uint32_t count;
    struct listed_host hosts[HOST_LIST_MAX];
};

/* Whether its node starts on this machine, without ssh. */
bool listed_host_is_local(const struct listed_host *host);

/* Adds destinations that are separated by commas. */
bool host_list_add_names(struct host_list *list, const char *names, char why[HOST_LIST_WHY_MAX]);

/* Adds the lines of a host file of Open MPI, MPICH or PBS. */
bool host_list_add_file(struct host_list *list, FILE *file, char why[HOST_LIST_WHY_MAX]);

#endif
