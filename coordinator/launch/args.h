/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_ARGS_H
#define COORDINATOR_LAUNCH_ARGS_H

/* The command line of gradwire-coordinator. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { ARGS_SETS_MAX = 64, ARGS_MODELS_MAX = 64, ARGS_RUNS_MAX = 16, ARGS_WHY_MAX = 512 };

enum command {
    COMMAND_TRAIN,
    COMMAND_EVAL,
    COMMAND_VERIFY,
    COMMAND_HASH,
    COMMAND_MATMUL,
    COMMAND_RESUME,
    COMMAND_PLAN,
    COMMAND_INIT,
    COMMAND_PREDICT,
    COMMAND_LAUNCH,
    COMMAND_KEYGEN,
    COMMAND_STATUS,
    COMMAND_TOP,
    COMMAND_STOP,
    COMMAND_DRAIN,
    COMMAND_REPORT,
    COMMAND_SERVE,
    COMMAND_HELP, /* what follows is not looked at, nor after the next */
    COMMAND_VERSION
};

enum where { WHERE_LISTEN, WHERE_STANDALONE };

struct args {
    const char *program; /* as it was called */
    enum command command;
    const char *first;  /* RUN.json, MODEL, DIR_A, A.npy or DIR */
    const char *second; /* RUN.json, DIR_B or B.npy */
    enum where where;
    const char *listen;  /* ADDR:PORT */
    uint32_t standalone; /* nodes to start; 0: everything in process */
    bool has_nodes;
    uint32_t nodes;
    uint32_t threads; /* 0: cores divided by local nodes */
    const char *out;
    const char *impair;
    const char *trace; /* files, as the next one */
    const char *pcap;
    const char *token_file;
    const char *replay; /* a run directory */
    const char *sets[ARGS_SETS_MAX];
    size_t sets_count;
    bool json;
    const char *predictions; /* eval: where the outputs go; NULL: nowhere */
    const char *samples;     /* eval: these instead of data.test, without labels; NULL: none */
    const char *label;       /* init, as the next one; NULL: guess */
    const char *target;
    const char *op;      /* matmul, as the next four; NULL: mul */
    const char *weights; /* "a,b" */
    bool check;
    bool has_wait;
    uint32_t wait_s;
    const char *runs[ARGS_RUNS_MAX]; /* report */
    size_t runs_count;
    const char *http, *http_token_file;
    const char *socket; /* serve, as the next four */
    const char *models[ARGS_MODELS_MAX];
    size_t models_count;
    uint32_t queue; /* 0: the default */
    bool distribute;
};

/* Negative: `why` is one line for the user.  COMMAND_HELP: `why` is not touched. */
int args_read(struct args *args, int argc, char **argv, char why[ARGS_WHY_MAX]);

/* For each process that computes on this machine: as the user says, or its share of the cores. */
uint32_t args_threads(const struct args *args);

const char *args_help(void);

#endif
