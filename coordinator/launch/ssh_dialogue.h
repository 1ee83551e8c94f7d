/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_SSH_DIALOGUE_H
#define COORDINATOR_LAUNCH_SSH_DIALOGUE_H

/*
 * What passes through one ssh to start a node.  It does no I/O.
 *
 *     the host's output                       its stdin
 *     banners, and the messages of ssh
 *     gradwire-login CLIENT_ADDRESS ...       the stream to use, and the path of the node
 *     gradwire-missing                        the usual path, if the host lacks --remote-node
 *     gradwire-node VERSION                   the ticket
 *     the node's log
 *
 * A login script may have redirected either output, so the host writes gradwire-login to both.  The
 * rest goes to its stderr if that arrives separately, and otherwise to its stdout.
 *
 * The key is not sent before it is asked for, so a shell that does not run our command never sees
 * it.
 */

#include <cluster/access/ticket.h>
#include <cluster/group/candidates.h>
#include <coordinator/launch/host_list.h>

#include <limits.h>

enum { SSH_COMMAND_MAX = 2048, SSH_TEXT_MAX = 256, SSH_VERSION_MAX = 24 };

/* Our command skips this line, whereas a shell that has taken its place obeys it. */
#define SSH_PROBE "exit\n"

/* The line with which ssh_askpass.c ends a login. */
#define SSH_JUMP_ASKS "its jump host needs a password, a passphrase or a confirmation."

/* What is the same for all hosts. */
struct ssh_job {
    char given_program[PATH_MAX]; /* by --remote-node; may be empty */
    char usual_program[PATH_MAX]; /* where the search begins */
    uint32_t threads;             /* 0: the host's slots, or all its CPUs */
    const char *device;           /* of --device, which has been parsed; NULL: none */
    bool tcp;
    uint8_t key[RDT_KEY_BYTES];
    uint16_t port;
    struct addresses addresses; /* of the coordinator; may be empty */
};

/* It starts zeroed. */
struct ssh_dialogue {
    enum { SSH_CONNECTING, SSH_LOGGED_IN, SSH_RUNNING } phase;
    struct rdt_addr client; /* this machine as the host sees it, or else loopback */
    char version[SSH_VERSION_MAX];
    char error[SSH_TEXT_MAX]; /* the line that best explains a failure */
    bool needs_terminal;      /* a password or a confirmation may help */
    bool is_jump_refused;     /* that is so at the jump host */
    bool is_cut_off;          /* the connection was closed before the login */
    bool has_cause;           /* ssh has named a reason, such as a closed port */
    bool uses_stdout;         /* the caller sets it before it passes a login line from there */
    bool has_joined;
    bool is_tunnelled;
};

/* Either may be empty. */
struct ssh_reaction {
    char answer[PATH_MAX];      /* a line for the host, without its newline; secret */
    char warning[SSH_TEXT_MAX]; /* for the user */
    bool is_specific;           /* to this host, even if a different one has the same warning */
};

/* The command for the host's login shell, which may also be csh or fish. */
void ssh_dialogue_command(const struct ssh_job *job, const struct listed_host *host,
                          char out[SSH_COMMAND_MAX]);

bool ssh_dialogue_is_login(const char *line);

void ssh_dialogue_on_line(struct ssh_dialogue *dialogue, const struct ssh_job *job,
                          const char *line, struct ssh_reaction *out);

/* Whether a server has ended the login without a reason, as it does beyond MaxStartups. */
bool ssh_dialogue_was_dropped(const struct ssh_dialogue *dialogue);

/* Why the node is not running, after ssh has ended with this status of waitpid. */
void ssh_dialogue_explain(const struct ssh_dialogue *dialogue, int status, char out[SSH_TEXT_MAX]);

#endif
