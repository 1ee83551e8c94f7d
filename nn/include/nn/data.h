/* SPDX-License-Identifier: MIT */
#ifndef NN_DATA_H
#define NN_DATA_H

/*
 * Loads tables, arrays and image folders as datasets that are ready for training.
 *
 * Loading training data fits a *schema*: column names, categories, class names, means and standard
 * deviations.  Test data and new samples are loaded with that schema, so that they are encoded the
 * same way.  docs/guide/data.md describes the formats and rules; messages refer to options by
 * their keys in a run's configuration.
 */

#include <nn/nn.h>

#ifdef __cplusplus
extern "C" {
#endif

enum {
    NN_COLUMNS_MAX = 1 << 20,
    NN_CATEGORIES_MAX = 1000, /* in one feature column, with the basic encoding */
    NN_VOCABULARY_DEFAULT = 2000,
    NN_TEXT_WORDS_MAX = 256, /* different known words that count in one cell */
    NN_BINS_MAX = 64,
    NN_CLASSES_MAX = 65536,
    NN_PIXELS_MAX = 1 << 26, /* in one image file */
    NN_NOTES_MAX = 32
};

/* What the loader skipped, imputed or guessed, one line each.  Zero it first, and show it. */
struct nn_notes {
    size_t count;
    struct nn_error lines[NN_NOTES_MAX];
};

enum nn_header { NN_HEADER_AUTO, NN_HEADER_YES, NN_HEADER_NO };

/* How a table is written.  What is 0, NULL or "" is detected.  In this header a *list* is a string
 * with newlines between its items. */
struct nn_csv {
    enum nn_header header;
    char separator;       /* ' ' means any run of spaces and tabs */
    char decimal;         /* '.' or ',' */
    const char *encoding; /* for text that is not UTF-8 and has no byte order mark; iconv's name */
    uint32_t skip_lines;
    const char *missing; /* list of the markers for a missing value */
    bool is_unchecked;   /* data.csv.check is false: what may be misread only gets a warning */
};

/* NN_FOLDER stands for any source of images: a folder, one file, or a table of their paths. */
enum nn_format { NN_TABLE, NN_ARRAYS, NN_FOLDER };
enum nn_answers { NN_UNLABELLED, NN_LABELS, NN_TARGETS };

/* Detects the format from a file's contents.  Anything unknown or unreadable is a table. */
enum nn_format nn_data_format(const char *path);

/* Whether this .npz file holds test samples (x_test) as well as training samples. */
bool nn_data_has_test(const char *path);

/* What in a table is not data; see data.csv.layout in docs/reference/input-formats.md. */
enum nn_table_layout {
    NN_LAYOUT_BASIC,  /* titles, comments and a last row called Total */
    NN_LAYOUT_DETECT, /* titles, comments, group titles, a last row of sums, cells beside a table */
    NN_LAYOUT_EXACT   /* nothing */
};

struct nn_source;

/* libnn reads these tables only through the converter of their source. */
enum nn_converted_format { NN_WORKBOOK, NN_PARQUET, NN_ARROW };

struct nn_conversion {
    enum nn_converted_format format;
    const struct nn_source *source;
    const void *bytes; /* of the file, after gunzip */
    size_t len;

    /* For a workbook. */
    uint32_t skip_lines;
    char decimal;    /* the mark to write */
    bool keeps_gaps; /* single cells after an empty row are samples, not footnotes */
    bool is_matrix;  /* no configuration can choose the sheet or the layout */
};

enum { NN_CONVERTED_NOTES_MAX = 16 };

/* The converter owns the file and the texts, and keeps them until the load has ended. */
struct nn_converted {
    int fd; /* a sheet as CSV with commas; another table as the Python package writes data frames */
    size_t len;
    uint64_t first_row;  /* of the CSV text in its sheet, from 1 */
    size_t first_column; /* likewise, from 0 */
    const char *advice;  /* to append to any later error; or NULL */
    /* The columns that have formulas without a value, and those of a summary beside the table:
     * their indices from 0, separated by spaces; or NULL. */
    const char *uncalculated, *summary;
    size_t note_count;
    struct {
        const char *text;
        bool is_warning;
    } notes[NN_CONVERTED_NOTES_MAX];
    char problem[384]; /* after a failure, without the file's name */
};

struct nn_source {
    enum nn_format format;
    const char *path;
    enum nn_answers answers;
    const char *columns; /* table: of the answers; "first", "last", or names separated by commas */
    const char *answers_path; /* arrays: NULL or "" if they are in the same .npz file */
    const char *arrays;       /* .npz: list of the names of the samples and the answers */
    bool arrays_optional;     /* .npz: if it lacks those names, look for the usual ones */
    bool is_test;             /* .npz: prefer x_test to x_train */
    uint64_t limit;           /* load only this many samples; 0: all */
    const char *sheet;        /* workbook: a name, or "#2"; NULL or "": the first visible one */
    bool sheet_optional;      /* workbook: if it lacks that sheet, read the first visible one */

    const char
        *image_column; /* images: `path` is a table, and this column names them; "": detect it */
    const char
        *image_root; /* what those are relative to; NULL or "": search from the table's folder */

    enum nn_table_layout layout;

    /* `out` starts zeroed.  Returns NN_OK or an error.  NULL: such tables are refused. */
    int (*convert)(struct nn_converted *out, const struct nn_conversion *request);
};

enum nn_background { NN_BACKGROUND_WHITE, NN_BACKGROUND_GRAY, NN_BACKGROUND_BLACK };

/* How images become 8-bit pixels.  A schema keeps these, and supplies those that are 0. */
struct nn_pixels {
    double black, white; /* of samples of more than 8 bits; both 0: 0 and 65535, or 1 for floats */
    enum nn_background background; /* of transparent pixels */
    /* A large JPEG is decoded at a reduced size.  A fitted schema overrides this. */
    bool scales_jpeg;
};

struct nn_image_options {
    struct nn_pixels pixels;
    bool skip_bad;     /* leave out images that cannot be read, instead of failing */
    const char *cache; /* a directory for decoded images, created if need be; NULL or "": none */
    uint64_t cache_bytes_max;

    /* Both may be NULL.  on_bad gets each image that cannot be read, if the load takes notes,
     * except that the error alone names a single one.  The last on_progress has done == total. */
    void (*on_bad)(const char *problem, void *arg);
    void (*on_progress)(uint64_t done, uint64_t total, void *arg);
    void *arg;

    /* May be NULL.  It gets the most bytes that decoding an image takes, and false refuses it.
     * A table asks it too, in steps that add up, for its names, cells and trees of JSON. */
    bool (*may_allocate)(size_t len, void *arg);
};

struct nn_split {
    double fraction; /* of the samples of each class to hold out; 0: none */
    uint64_t seed;
};

enum nn_date_order { NN_DATES_AUTO, NN_DATES_DAY_FIRST, NN_DATES_MONTH_FIRST };

/* The robust encoding of a table.  Unless it is enabled, the other members are ignored. */
struct nn_robust {
    bool enabled;
    const char *dates, *elapsed, *text, *log, *binned, *mark_missing; /* lists of columns */
    /* A list of COLUMN=NUMBER.  Unlike "", NULL refuses a target that seems to have one. */
    const char *sentinels;
    uint32_t bins;       /* at most NN_BINS_MAX */
    uint32_t vocabulary; /* categories or words in a column; 0: NN_VOCABULARY_DEFAULT */
    enum nn_date_order date_order;
    bool weighs_words; /* as data.columns.words: weighted */
};

struct nn_data_options {
    struct nn_shape input; /* the model's; all 0: accept what the data has */
    uint32_t outputs;      /* likewise */
    bool binary;           /* one output decides between two classes: labels become targets */
    struct nn_csv csv;
    bool refuse_missing; /* a missing value is an error instead of being imputed */
    struct nn_split split;

    /* Used only to fit a schema. */
    const char *keep, *drop, *categorical; /* lists of columns; "#3" is the third */
    bool standardize_features, standardize_targets;

    struct nn_image_options images;

    /* Cells such as #DIV/0! are always missing in numeric columns.  With this they also are in text
     * columns, and neither they nor inf can make a column text. */
    bool errors_missing;

    struct nn_robust robust;

    /* A list such as ".png".  A labelled folder that has such images gives only those. */
    const char *image_suffixes;

    /* For test data and new samples, which are refused if a column was recoded, if their
     * units or types contradict the schema, or if their columns have other names. */
    bool accepts_unusable; /* the first two only get a warning */
    /* Such columns are matched by position, with a warning.  This is for a run that has begun, so a
     * table that does not suit the model is also read as 0.10.0 read it. */
    bool accepts_renamed;

    /* A robust encoding that is fitted takes the median for a number ten widths outside its range.
     */
    bool ignores_distant;

    /* What the caller will multiply the samples by; 0: that depends on their type. */
    double scale;

    /* Images with answers that are scrambled, mostly blank or all alike are an error, not a
     * warning. */
    bool checks_images;

    /* Only the errors, notes, schema, sizes and answers are wanted.  The caller must not read the
     * samples. */
    bool is_trial;
};

struct nn_schema; /* opaque, immutable */

struct nn_data {
    struct nn_dataset *samples;
    struct nn_dataset *held_out; /* NULL without a split */
    struct nn_schema *schema;    /* from nn_data_fit; else NULL */
};

/* Loads training data.  The caller frees the three members of `out`, or calls nn_data_free.  notes
 * may be NULL. */
int nn_data_fit(struct nn_data *out, const struct nn_source *source,
                const struct nn_data_options *options, struct nn_notes *notes,
                struct nn_error *error);

/* Loads data with a fitted schema.  schema NULL: plain numbers by position, labels from 0. */
int nn_data_load(struct nn_data *out, const struct nn_schema *schema,
                 const struct nn_source *source, const struct nn_data_options *options,
                 struct nn_notes *notes, struct nn_error *error);
void nn_data_free(struct nn_data *data);

/* The numeric columns of a data frame in memory.  NaN is a missing value. */
struct nn_frame_numbers {
    const void *values; /* floats or doubles; NULL if no column is numeric */
    bool is_f64;
    bool is_by_column; /* they are (numeric columns, rows), and not the other way round */
    size_t rows;
    size_t width;             /* all columns of the frame; at least 1 */
    const uint8_t *is_number; /* (width) */
};

/* Unlabelled samples in memory: CSV, JSON rows, a .npy or IDX array, or one image; not gzipped. */
struct nn_contents {
    enum nn_format format;
    const char *name; /* for messages */
    const void *bytes;
    size_t len;              /* at least 1 */
    uint64_t limit;          /* load only this many samples; 0: all */
    bool is_json;            /* a table is JSON rows, whatever it looks like */
    bool may_be_empty;       /* a table without rows gives NN_EMISSING rather than NN_EFORMAT */
    bool checks_pixel_order; /* as for a file, which takes a while */

    /* Unless it is NULL, `bytes` is only an array's header, and the dataset may borrow these. */
    const void *elements;
    size_t elements_len;

    /* Unless it is NULL, `bytes` is CSV with a data frame's names and then its other columns. */
    const struct nn_frame_numbers *numbers;

    /* The samples will only be read with nn_dataset_rows, which may then do their encoding.  The
     * dataset borrows the schema. */
    bool is_read_by_rows;

    /* The caller has written this CSV from cells, so none of its quotes is stray. */
    bool has_exact_quotes;
};

/* nn_data_load without a file. */
int nn_data_parse(struct nn_data *out, const struct nn_schema *schema,
                  const struct nn_contents *contents, const struct nn_data_options *options,
                  struct nn_notes *notes, struct nn_error *error);

/* Returns the normalized samples from `first` on as (count, inputs), which is what running a model
 * takes.  They are written to `buffer`, unless they already lie like that.  `normalize` must be
 * valid.  NULL: a mapped file has changed. */
const float *nn_dataset_rows(const struct nn_dataset *data, const struct nn_normalize *normalize,
                             uint64_t first, size_t count, float *buffer);

/* The image that a sample came from, relative to its folder.  NULL for other formats and after a
 * split. */
const char *nn_dataset_file(const struct nn_dataset *data, uint64_t id);

/* ---------- inspecting images ---------- */

/* Whether the bytes begin like a PNG, JPEG, WebP, BMP or TIFF file. */
bool nn_data_is_image(const void *bytes, size_t len);

struct nn_layout {
    char train[NN_PATH_MAX], test[NN_PATH_MAX]; /* folders of classes; test may be "" */
};

/* Looks through wrapping folders and splits such as Training and seg_test, and notes its choice. */
int nn_folder_layout(struct nn_layout *out, const char *path, bool wants_test,
                     struct nn_notes *notes, struct nn_error *error);

struct nn_image_table {
    size_t column, width; /* the images' column, from 0, and the number of columns */
    bool has_header;
    bool has_files; /* most files of the first rows were found */
};

/* Looks at a table's first rows.  NN_EMISSING: no column names images, or has the given name. */
int nn_image_table_find(struct nn_image_table *out, const struct nn_source *source,
                        const struct nn_csv *csv, struct nn_error *error);

/* The conversion that keeps the contrast of these images.  All 0: the default does. */
int nn_images_choose_pixels(struct nn_pixels *out, const struct nn_source *source,
                            const struct nn_data_options *options, struct nn_error *error);

/* ---------- schemas ---------- */

/* The key of a schema's JSON in the metadata of a .safetensors file. */
#define NN_SCHEMA_KEY "preprocessing"

/* JSON that restores the schema exactly; free() it.  NULL: out of memory. */
char *nn_schema_json(const struct nn_schema *schema);

/* Reads a file of that JSON, or the schema saved with weights (NN_EMISSING: they have none). */
int nn_schema_read(struct nn_schema **out, const char *path, struct nn_error *error);
int nn_schema_of_weights(struct nn_schema **out, const char *path, struct nn_error *error);
void nn_schema_free(struct nn_schema *schema);

/* Whether both have the same features and answers, in any order, and standardize the same ones. */
bool nn_schema_compatible(const struct nn_schema *a, const struct nn_schema *b);

struct nn_split nn_schema_split(const struct nn_schema *schema);
void nn_schema_set_split(struct nn_schema *schema, struct nn_split split);

/* The functions below accept a NULL schema.  Names are borrowed; NULL: there is only a number. */
uint32_t nn_schema_classes(const struct nn_schema *schema); /* 0: they have no names */
const char *nn_schema_class(const struct nn_schema *schema, size_t idx);
const char *nn_schema_target(const struct nn_schema *schema, size_t idx);
bool nn_schema_scales_targets(const struct nn_schema *schema);
bool nn_schema_has_log_targets(const struct nn_schema *schema);

/* Whether the training samples were uint8. */
bool nn_schema_has_bytes(const struct nn_schema *schema);

struct nn_feature {
    const char *name;
    bool is_category; /* or a date or text: its cells are strings */
};

/* Steps through the feature columns of a table; *at starts as 0.  false: there are no more. */
bool nn_schema_next_feature(const struct nn_schema *schema, size_t *at, struct nn_feature *out);

/* Converts one sample's outputs back to the units of the training file.  That is not
 * linear for a target in data.columns.log, and includes the factor that makes it predict the mean.
 */
void nn_schema_restore(const struct nn_schema *schema, float *targets, size_t count);

/* ---------- one schema for data at several sites ---------- */

/* Restores a schema from the text of nn_schema_json. */
int nn_schema_parse(struct nn_schema **out, const char *json, size_t len);

/* A schema for arrays or images, without seeing any.  classes: a list, or "" for labels from 0. */
int nn_schema_declare(struct nn_schema **out, const struct nn_data_options *options,
                      const char *classes, struct nn_error *error);
void nn_schema_set_bytes(struct nn_schema *schema, bool bytes);

struct nn_report {
    struct nn_notes *notes;
    struct nn_error *error;
    /* Also filled if a column, category or class does not match.  It quotes only the schema. */
    struct nn_error *mismatch;
};

/* nn_data_load in two halves.  The first reads and splits, and refuses renamed columns and unknown
 * categories.  Like nn_data_fit, it refuses training data with two plausible readings.  The second
 * takes logarithms, imputes and standardizes; only then are the samples ready. */
int nn_data_read(struct nn_data *out, const struct nn_schema *schema,
                 const struct nn_source *source, const struct nn_data_options *options,
                 const struct nn_report *report);
int nn_data_finish(struct nn_data *data, const struct nn_schema *schema,
                   const struct nn_source *source, const struct nn_data_options *options,
                   struct nn_error *error);

/* Between the halves: the count, sum and sum of squares behind each of the schema's statistics.
 * Add up those of all sites and fit the schema to the totals.  Like the histograms, they include
 * the held-out samples, so that they do not differ between two splits. */
size_t nn_schema_sum_count(const struct nn_schema *schema);
int nn_data_sums(struct nn_data *data, const struct nn_schema *schema, double *sums);
void nn_schema_fit_sums(struct nn_schema *schema, const double *sums);

/* The robust encoding needs quantiles, so its sums only locate each column.  With the schema that
 * was fitted to them, count the values in buckets, add up those of all sites, and fit it again.
 * Other schemas have no buckets.  samples: of all those sites. */
size_t nn_schema_bucket_count(const struct nn_schema *schema);
int nn_data_histograms(const struct nn_data *data, const struct nn_schema *schema, double *counts);
int nn_schema_fit_histograms(struct nn_schema *schema, const double *counts, uint64_t samples,
                             struct nn_notes *notes);

/* ---------- inspecting a table ---------- */

enum nn_column_kind {
    NN_COLUMN_EMPTY,
    NN_COLUMN_INTEGER,
    NN_COLUMN_REAL,
    NN_COLUMN_BOOLEAN,
    NN_COLUMN_TEXT,
    NN_COLUMN_MIXED /* mostly numbers, but too much text for typing errors */
};

/* Guesses at how to use a column with the robust encoding. */
struct nn_hints {
    bool is_date, is_free_text;
    bool is_code;           /* categories, although they are numbers or very many */
    bool is_skewed;         /* and never negative, so that its logarithm is better behaved */
    bool is_binary;         /* 0 or 1 */
    bool counts_time;       /* a measurement such as "day", even if it numbers the rows */
    bool is_leak;           /* integers that may be a serial number, and that the answers follow */
    bool separates_classes; /* unique integers, of which each class has its own range */
    bool has_sentinel;      /* a number such as -9999 that stands for a missing value */
    float sentinel;
    bool may_have_sentinel; /* instead of has_sentinel, if it could also be a real value */
    bool may_be_quantity;   /* only its values make it look like an identifier, not its name */
    bool copies_answer;     /* it equals a label or target in every row that has one */
    bool hides_numbers;     /* text such as "USD 12.50", whose numbers the answers follow */
};

struct nn_column {
    char *name; /* "#3" if it has none */
    enum nn_column_kind kind;
    uint64_t missing;
    uint64_t distinct;  /* a lower bound in a large table */
    bool is_identifier; /* a row number, key, name or free text */
    bool is_answer;
    bool is_uncalculated; /* it has formulas without a value, so it only seems to be empty */
    bool has_categories;  /* by its type in a data frame */
    struct nn_hints hints;
};

struct nn_profile {
    uint64_t rows;
    size_t count;
    struct nn_column *columns;
    bool has_error_cells; /* they were taken as missing; see errors_missing */
    bool is_workbook, is_json;
};

/* Describes every column.  If the source names no answers, the likeliest column is marked. */
int nn_profile_open(struct nn_profile *out, const struct nn_source *source,
                    const struct nn_csv *csv, struct nn_error *error);
void nn_profile_close(struct nn_profile *profile);

/* Whether its values look like classes rather than measurements. */
bool nn_column_has_classes(const struct nn_column *column, uint64_t rows);

/* ---------- matrices and result files ---------- */

/* nn_npy_write for a scalar (rank 0), a vector (1) or a matrix (2). */
int nn_npy_write_rank(const char *path, const struct nn_matrix *matrix, uint32_t rank,
                      struct nn_error *error);

/* Replaces a file atomically. */
int nn_file_write(const char *path, const void *bytes, size_t len, struct nn_error *error);

#ifdef __cplusplus
}
#endif

#endif
