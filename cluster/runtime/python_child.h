/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_PYTHON_CHILD_H
#define CLUSTER_RUNTIME_PYTHON_CHILD_H

/* Runs gradwire._records, which reads the formats that need Python's libraries.  The package names
 * its interpreter in the environment.  gradwire/_records/__init__.py lists the verbs. */

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { PYTHON_WORDS_MAX = 24 };

struct python_command {
    char *words[PYTHON_WORDS_MAX + 1];
    size_t count;
    bool lacks_memory;
};

/* false: this process has no Python, and there is nothing to close. */
bool python_command_open(struct python_command *command, const char *verb);
void python_command_close(struct python_command *command);

/* Adds one word, such as "--name=" and a path.  It adds nothing if the value is NULL. */
void python_command_add(struct python_command *command, const char *prefix, const char *value);

/* This process's own command line, with `program` as its first word. */
void python_command_advise(char *out, size_t cap, const char *program);

struct python_child {
    pid_t pid;  /* 0: none */
    int output; /* a pipe from its stdout */
};

/* `input` becomes its stdin.  It also inherits `shared` under the same number, unless that is -1.
 * It ends with the calling thread.  Returns 0 or an errno. */
int python_child_open(struct python_child *child, const struct python_command *command, int input,
                      int shared);

/* Kills it if it still runs.  A zeroed child may be closed too. */
void python_child_close(struct python_child *child);

/* Waits for bytes from its output.  Returns their count, 0 at the end, or -1 if the user has asked
 * this process to stop. */
ssize_t python_child_read(int output, void *bytes, size_t cap);

#endif
