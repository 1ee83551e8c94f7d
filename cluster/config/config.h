/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_CONFIG_H
#define CLUSTER_CONFIG_H

/*
 * A run's configuration: JSON with // and block comments, sections model, data, train, cluster.
 * Unknown keys, wrong types and values out of range are errors that name file, line, key, what is
 * allowed and the nearest valid key.  The `model` section is opaque here: nn reads it.
 */

#include <cluster/proto/body.h>

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { CONFIG_PATH_MAX = 1024, CONFIG_NAME_MAX = 64, CONFIG_TEXT_MAX = 256, CONFIG_WHY_MAX = 1280 };

/* The format of a run directory and of a saved model.  A file that a user wrote needs no number. */
enum { CONFIG_FORMAT = 5 };
#define CONFIG_FORMAT_KEY "format"
#define CONFIG_NEWER_FORMAT                                                                        \
    "has format %u, and this release reads up to %u; use a newer release of Gradwire"

enum { CONFIG_LIST_MAX = 8192 }; /* bytes of a list, stored with a newline after each item */

/* Where a set of samples is: images, and labels or targets, or a table that has both.  What is not
 * given is "", but that a table has labels, if nothing else is said.  Relative paths are taken from
 * the config file's folder; what comes out is absolute, and could be read.  A test set that is
 * absent has empty paths. */
struct config_files {
    char images[CONFIG_PATH_MAX];
    char labels[CONFIG_PATH_MAX];
    char targets[CONFIG_PATH_MAX];
    char table[CONFIG_PATH_MAX];
    char label[CONFIG_TEXT_MAX];  /* the table's column of labels: "first", "last" or its name */
    char target[CONFIG_TEXT_MAX]; /* its columns of targets: likewise, names with commas between */
    char folder[CONFIG_PATH_MAX]; /* of images, one subfolder per class */
    char arrays[CONFIG_LIST_MAX]; /* names of the samples and answers in a .npz file */
    char image_column[CONFIG_TEXT_MAX]; /* of the table: its samples are these image files */
    char image_root[CONFIG_PATH_MAX];   /* what they are relative to; "": it is searched for */
};

/* In the order of nn's enums. */
#define CONFIG_OPTIMIZERS "sgd momentum adam nesterov adamw rmsprop"
#define CONFIG_SCHEDULES  "constant linear cosine step"
#define CONFIG_REDUCTIONS "auto star mesh tree ring" /* enum coord_reduce */
#define CONFIG_HEADERS    "auto yes no"
#define CONFIG_METRICS    "none test_loss test_accuracy" /* enum best_metric */

#define CONFIG_WORD(kind, name) #name " "
#define CONFIG_STRATEGIES       STRATEGIES(CONFIG_WORD) "federated" /* see config_strategy */
#define CONFIG_CODECS           CODECS(CONFIG_WORD) "auto"

/* The place of a word among choices ("a b c"), from 0; negative: it is none of them. */
int config_choice(const char *choices, const char *word);

/* The sites in a group, unless they choose otherwise.  Of two, each could work out the other. */
enum { CONFIG_GROUP_SITES = 3 };

struct config_federated {
    char dataset[CONFIG_NAME_MAX];
    char classes[CONFIG_LIST_MAX];
    uint32_t local_epochs, deadline_s, eval_every;
    double proximal, fraction;
    char aggregation[CONFIG_NAME_MAX];
    double delta_clip;
};

struct config_train {
    char strategy[CONFIG_NAME_MAX]; /* "sync" */
    uint32_t sync_every;            /* batches of a round; local: 10, else 1; 0: auto */
    uint32_t workers;      /* virtual ones; local and sync with a codec: 4; 0: none, or auto */
    double outer_momentum; /* of the averages, local: 0 */
    double outer_lr;       /* 1 */
    bool outer_nesterov, overlap;      /* false */
    char inner_state[CONFIG_NAME_MAX]; /* "reset" */
    char codec[CONFIG_NAME_MAX];       /* "f32"; strategy auto: "auto" */
    double topk;                       /* 0.01, or what the run needs with the codec topk */
    uint32_t servers, staleness;       /* 1, 3 */
    uint32_t switch_window;            /* 200 */
    double switch_threshold;           /* 0.01 */
    char reduce[CONFIG_NAME_MAX];      /* "auto" */
    uint32_t epochs;                   /* 1 */
    uint32_t batch;                    /* 64 */
    uint32_t leaf;                     /* 0 in the file or absent: 32 below batch 256, else 64 */
    uint64_t seed;                     /* 1 */
    bool drop_last;                    /* false */
    char init[CONFIG_PATH_MAX]; /* the first weights; "": new ones.  Nothing looks for it here */

    bool new_head;                       /* the last layer with weights is not read from there */
    char freeze[CONFIG_LIST_MAX];        /* names of layers */
    char class_weights[CONFIG_LIST_MAX]; /* JSON: "balanced", a list or an object; "": none */

    uint32_t checkpoint_every;         /* steps; 0: not by steps */
    double checkpoint_every_s;         /* at least; 0: not by time */
    uint32_t checkpoint_keep;          /* the newest so many checkpoints; 2 */
    char optimizer[CONFIG_NAME_MAX];   /* "sgd" */
    double lr;                         /* 0.1; adam, adamw, rmsprop: 0.001 */
    double momentum;                   /* 0.9 */
    double beta1, beta2, epsilon;      /* 0.9, 0.999 (rmsprop: 0.99), 1e-8 */
    double weight_decay;               /* 0; adamw: 0.01 */
    double clip;                       /* norm of a gradient at most; 0: any */
    char schedule[CONFIG_NAME_MAX];    /* of lr: "constant" */
    uint32_t warmup;                   /* steps in which lr climbs; 0, but see config_open */
    uint32_t step_epochs;              /* schedule "step": lr times step_factor (0.1) ... */
    double step_factor;                /* ... after every so many epochs (10) */
    char stop_metric[CONFIG_NAME_MAX]; /* "none", "test_loss", "test_accuracy" */
    uint32_t stop_patience;            /* epochs without a better one; 5 */
    double stop_min_delta;             /* by so much at least; 0 */
    struct config_federated federated;
};

#define CONFIG_SEPARATORS "auto comma semicolon tab pipe whitespace"
#define CONFIG_DECIMALS   "auto point comma"
#define CONFIG_LAYOUTS    "basic detect exact" /* enum nn_table_layout */

struct config_csv {
    char header[CONFIG_NAME_MAX], separator[CONFIG_NAME_MAX], decimal[CONFIG_NAME_MAX]; /* "auto" */
    char encoding[CONFIG_TEXT_MAX];
    uint32_t skip_lines;
    bool check; /* correct or refuse what would be misread; true */
    char missing[CONFIG_LIST_MAX];
    bool errors_missing;                                      /* true */
    char sheet[CONFIG_TEXT_MAX], test_sheet[CONFIG_TEXT_MAX]; /* of a workbook */
    char layout[CONFIG_NAME_MAX];                             /* "detect" */
};

#define CONFIG_BACKGROUNDS "white gray black" /* enum nn_background */

struct config_image {
    char suffixes[CONFIG_LIST_MAX];
    bool skip_bad;                    /* false */
    bool check;                       /* refuse scrambled, blank and identical images; true */
    bool scale_jpeg;                  /* decode large JPEG files at a reduced size; true */
    double black, white;              /* both 0: by the type of the samples */
    char background[CONFIG_NAME_MAX]; /* "white" */
};

#define CONFIG_DATE_ORDERS "auto day_first month_first"

/* data.columns.encoding, and the keys that only the robust one reads. */
struct config_encoding {
    char kind[CONFIG_NAME_MAX]; /* "robust" for a table that the file does not scale */
    char dates[CONFIG_LIST_MAX], elapsed[CONFIG_LIST_MAX], text[CONFIG_LIST_MAX],
        log[CONFIG_LIST_MAX];
    char binned[CONFIG_LIST_MAX], mark_missing[CONFIG_LIST_MAX], sentinels[CONFIG_LIST_MAX];
    bool lists_sentinels;             /* the key was given, even if its list is empty */
    uint32_t bins, vocabulary;        /* 16, 2000 */
    char date_order[CONFIG_NAME_MAX]; /* "auto" */
    char words[CONFIG_NAME_MAX];      /* "weighted" */
};

bool config_is_robust(const struct config_encoding *encoding);

struct config_data {
    struct config_files train, test;
    uint64_t train_limit, test_limit; /* 0: all */
    double scale, mean, deviation;    /* 0: 1/255 for bytes, else 1; 0, 1 */
    struct body_augment augment;      /* none */
    double validation;                /* fraction of data.train to use as the test set; 0 */
    bool standardize;                 /* features and regression targets; see config_open */
    bool impute;                      /* missing values; true */
    bool check_values;                /* refuse test data and new samples that are unusable; true */
    char keep[CONFIG_LIST_MAX], drop[CONFIG_LIST_MAX], categorical[CONFIG_LIST_MAX];
    struct config_encoding encoding;
    struct config_csv csv;
    struct config_image image;
};

struct config_cluster {
    uint32_t nodes;     /* how many to wait for; 1, or 3 with secure sums */
    uint32_t min_nodes; /* go on with at least so many; likewise */
    bool use_all_nodes; /* put no node on standby; false */
    uint32_t wait_s;    /* 60; federated: 3600 */
    bool has_wait;      /* the user has chosen that */
    uint32_t dead_ms;   /* 2500; for nodes, which wait 2.5 s for us in any case */
    uint32_t stuck_s;   /* 60; 0: nobody is ever taken for stuck */
};

/* The settings that the file leaves open, and that depend on the data or on the initial weights.
 * coordinator/setup decides them, and a stored run states them all. */
struct config_open {
    bool standardize, encoding;
    bool levels; /* data.image.black and white */
    bool background;
    bool drop_last; /* only in a model with batch_norm */
    bool warmup;    /* only with several local workers of Adam or RMSProp */
    bool workers;   /* batch_norm may need fewer */
    bool topk;      /* only with that codec */

    /* These have fixed defaults, but a checkpoint needs the values of its own run. */
    bool words, csv_check, layout, errors_missing;
};

struct config {
    char *model; /* the section's JSON text, owned */
    size_t model_len;
    struct config_data data;
    struct config_train train;
    struct config_cluster cluster;
    struct config_open open;
    bool has_checkpoint_every_s; /* train.checkpoint_every_s was given */
};

/* Gives the open settings the values that they have in `stored`, except for the warm-up. */
void config_take_open(struct config *config, const struct config *stored);

/* Reads the file, applies the `sets` ("train.optimizer.lr=0.1", from --set) and checks everything,
 * also that the data can be read whose keys begin with `needed`: "data.", "data.test."; NULL: none.
 * Negative: `why` is one line "FILE:LINE: key: problem (allowed: ...)", with "--set" in the place
 * of FILE:LINE when the value came from there; nothing is owned then. */
int config_read(struct config *out, const char *path, const char *const *sets, size_t sets_count,
                const char *needed, char why[CONFIG_WHY_MAX]);

/* As config_read with all data, for comparison with a stored run.  A file without a number gets the
 * defaults of that run's `format`, as it did when the run began. */
int config_read_like_run(struct config *out, const char *path, const char *const *sets,
                         size_t sets_count, uint32_t format, char why[CONFIG_WHY_MAX]);

/* The format of a stored file.  0: it is no regular file, or cannot be read. */
uint32_t config_format_of(const char *path);

/* The defaults with `sets` applied, for a command without a file.  Checks each key on its own. */
int config_read_sets(struct config *out, const char *const *sets, size_t sets_count,
                     char why[CONFIG_WHY_MAX]);
void config_free(struct config *config);

/* A federated run has the settings of `local`. */
struct strategy_settings config_strategy(const struct config_train *train);
bool config_is_federated(const struct config_train *train);
bool config_has_normalized_optimizer(const struct config_train *train);

/* The longest round of `local` that suits the optimizer's rate: at least 1.  Longer steps let the
 * workers drift apart sooner. */
double config_round_steps_max(const struct config_train *train);

/* The fewest nodes in a secure sum; 0: sums are plain. */
uint32_t config_secure_threshold(const struct config *config);

/* The file that has the samples; that of their labels or targets, and the columns, or "". */
const char *config_samples(const struct config_files *files);
const char *config_answers(const struct config_files *files);
const char *config_columns(const struct config_files *files);

/* Is it targets that they have? */
bool config_has_targets(const struct config_files *files);

/* The line of a key path ("model.layers[2].dense") in the file, or of its deepest part that is
 * there, for errors found by others; 0: none. */
unsigned config_line(const char *path, const char *key);

/* Likewise: the last of these settings that gave this key, or something above or below it; NULL:
 * none did. */
const char *config_set_of(const char *const *sets, size_t count, const char *key);

/* Everything with defaults filled in, as JSON text for the run directory; free() it. */
char *config_print(const struct config *config);
char *config_print_line(const struct config *config);

/* The same as "key=value key=value ...", without the model, paths, and what `resume` may change. */
char *config_describe(const struct config *config);

#endif
