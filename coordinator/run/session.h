/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SESSION_H
#define COORDINATOR_SESSION_H

/* One `train` or `resume` from the command line to the exit code, whoever computes: setup, run
 * directory, progress, checkpoints, and pauses while the directory cannot be written. */

#include <coordinator/driver/monitor.h>
#include <coordinator/driver/progress.h>
#include <coordinator/launch/args.h>
#include <coordinator/setup/setup.h>
#include <coordinator/store/checkpoint.h>
#include <coordinator/store/rundir.h>
#include <coordinator/train/coord.h>

/* Where a run goes on.  `train`: at its start, and there are no vectors. */
struct session_start {
    uint64_t step;
    struct rundir_log log;             /* of a resumed run; it may go beyond `step` */
    double unsaved_seconds;            /* that the logged steps after `step` took */
    struct mode mode;                  /* of the step before `step` */
    float *weights, *optimizer, *best; /* NULL: none */
    struct nn_matrix workers;
};

struct session {
    const struct args *args;
    const struct args *typed; /* differs from `args` if `train` or `launch` continues a run */
    struct session_start start;
    struct setup setup;
    struct replay replay;
    struct rundir dir;
    struct progress progress;
    struct monitor *monitor;           /* from session_monitor on */
    struct checkpoint_figures figures; /* of the run so far, with what earlier processes did */
    struct scores scores;
    bool begun;                             /* all nodes have come; who joins now is said */
    uint32_t nodes;                         /* 0: in process */
    struct checkpoint_state checkpoint;     /* the one at hand */
    char config_path[RUNDIR_PATH_MAX + 16]; /* `resume`: DIR/config.json */
    bool switches_to_auto;                  /* see auto_switch.h */
    bool has_saved;                         /* there is a checkpoint ... */
    uint64_t saved_step;                    /* ... of so many steps */
    const char *checkpoint_obstacle;        /* why there are none by time; NULL: no reason */
    uint64_t logged_steps;
    uint32_t latest_nodes; /* that were ready at the latest step or change; 0: none, or unknown */
    char chosen_address[RDT_ADDR_TEXT_MAX]; /* for a --listen with port 0; otherwise "" */

    bool is_paused; /* a write has failed, and has not been repeated with success */
    bool must_write_schema;
    char *groups;                         /* groups.txt, until it is written */
    char *nodes_table;                    /* nodes.csv, until it is written */
    char write_error[CHECKPOINT_WHY_MAX]; /* of the last checkpoint or result; "": none */
    /* The compute thread's, from session_prepare_write until session_on_written. */
    char write_blocker[CHECKPOINT_WHY_MAX], save_why[CHECKPOINT_WHY_MAX];
    bool sync_failed;
};

/* 0 or an exit code, said on stderr. */
int session_open(struct session *session, const struct args *args);

/* What both ways to begin share.  give_up says why, closes the session and returns the code; setup
 * reads configuration and data, with what the command line changes of them;
 * begin makes ready what only memory is needed for.  0 or an exit code. */
int session_give_up(struct session *session, int code, const char *why);
int session_setup(struct session *session, const char *path);
int session_begin(struct session *session);
int session_load_init(struct session *session); /* train.init, if given */
void session_free_start(struct session *session);
void session_close(struct session *session);

/* Whether a run of --standalone would fit this machine with so many nodes. */
bool session_has_memory_for(const struct session *session, uint32_t nodes);

/* Opens the status model and the control socket.  0 or an exit code, as for session_open. */
int session_monitor(struct session *session);

/* The first event of a run: hashes of its configuration and data.  After session_begin. */
void session_identity(const struct session *session, struct event *out);

/* One line: there is not enough memory for the run, and how much it takes. */
void session_no_memory(const struct session *session, char *why, size_t cap);

/* Also sets the evaluation in `figures`. */
void session_set_scores(struct session *session, const struct scores *scores);

void session_record(struct session *session, const struct record *record, uint64_t now_ns);

/* Both add an event to events.log and the status, and print it if its type says so. */
void session_log(struct session *session, const struct event *event);
__attribute__((format(printf, 3, 4))) void
session_event(struct session *session, enum event_kind kind, const char *format, ...);

/* Keeps a checkpoint of the session `context`: a job for the thread that computes.  What
 * session_record heard of it (a RECORD_SAVE) is how the run stands then. */
void session_save(void *context, struct save *save);

/* Before a checkpoint or the result is written: sets `write_blocker` unless the directory holds all
 * that these depend on, such as the lines of their `steps` steps. */
void session_prepare_write(struct session *session, uint64_t steps);

/* After that attempt; `why` is "" if it succeeded. */
void session_on_written(struct session *session, const char *why);

/* Tries again to write what is pending, and sets `is_paused`. */
void session_flush(struct session *session);

/* Appends the command that resumes this run, at the same place. */
void session_append_resume(const struct session *session, char *out, size_t cap);

/* Appends how a new run takes the weights of a checkpoint whose data cannot be read as before. */
void session_append_init_advice(const struct session *session, char *out, size_t cap);

/* Writes why `dir` cannot take a new run with these settings.  false: it holds no finished run. */
bool session_describe_finished(const char *dir, const struct config_train *train, char *why,
                               size_t cap);

#endif
