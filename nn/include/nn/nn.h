/* SPDX-License-Identifier: MIT */
#ifndef NN_NN_H
#define NN_NN_H

/*
 * Neural networks on float vectors.  The library contains no networking.
 *
 * A model's parameters are one flat f32 vector, as are its gradients and its optimizer state.
 * These are 64-byte aligned, without gaps between tensors.  The unit of work is the *leaf*, a fixed
 * group of samples.  Its gradient depends only on the weights and the samples, and has the same
 * bits on any processor and with any number of threads.  Only the products of nn/blas.h depend on
 * the BLAS kernel.
 *
 * Functions return 0 or a negative enum nn_err, and leave out-parameters untouched on failure.
 * Those that check user input also fill a struct nn_error with a one-line message.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum nn_err {
    NN_OK = 0,
    NN_EINVAL = -1, /* an invalid description or argument, which nn_error names */
    NN_ENOMEM = -2,
    NN_EIO = -3,      /* a file could not be read or written; nn_error carries errno's text */
    NN_EFORMAT = -4,  /* a file's contents do not match its format */
    NN_EMISSING = -5, /* the dataset lacks a sample, or a file lacks a key */
    NN_EDEVICE = -6   /* a GPU is busy or lost, or has computed other bits than the CPU */
};

struct nn_error {
    char key[64];   /* the JSON path in a description, such as "layers[2].dense", or "" */
    char text[448]; /* one line: what, where, what is allowed */
};

/* ---------- hashes (XXH3) ---------- */

uint64_t nn_hash64(const void *bytes, size_t len);

struct nn_digest {
    uint8_t bytes[16]; /* XXH3-128, canonical (big-endian) */
};

struct nn_digest nn_hash128(const void *bytes, size_t len);

/* XXH3-64 of a whole file, and its length. */
int nn_hash_file(const char *path, uint64_t *hash, uint64_t *len, struct nn_error *error);

/* `weights_xxh3`: XXH3-64, seed 0, of the f32 little-endian vector.  16 hex digits and a NUL. */
void nn_weights_hash(const float *weights, size_t count, char out[17]);

/* ---------- BLAS ---------- */

/*
 * Opens OpenBLAS for the whole process, with one thread for each call.  `kernel` is a name such as
 * "Haswell", "SkylakeX" or "Zen".  NULL selects OPENBLAS_CORETYPE if that is set, and otherwise the
 * best kernel for the CPU's features. (On its own, Debian's OpenBLAS treats a CPU that it does not
 * know as a Prescott, and runs 6 to 8 times slower.) Call it once, before other threads start.  A
 * second call succeeds if it asks for the same kernel or NULL.
 */
int nn_blas_open(const char *kernel, struct nn_error *error);

/* The kernel in use, such as "SkylakeX", and a line for the log that explains the choice. */
const char *nn_blas_kernel(void);
const char *nn_blas_note(void);

/* Sets the floating-point mode (denormals are flushed, on x86-64 and AArch64) of the calling
 * thread. Every thread that computes calls it first. */
void nn_thread_init(void);

/* A hash of products and weighted sums of fixed operands, in several shapes, both precisions and
 * all orientations.  Machines whose fingerprints agree give the same bits. */
int nn_product_fingerprint(uint64_t *out);

/* ---------- models ---------- */

enum { NN_RANK_MAX = 4, NN_NAME_MAX = 32 };
enum { NN_LAYERS_MAX = 1024, NN_NORMALIZED_MAX = 4 /* channels of NN_NORMALIZE */ };

struct nn_tensor {
    char name[NN_NAME_MAX]; /* the layer's position and the role: "0.weight", "0.bias" */
    size_t offset;          /* in floats, from the start of the vector */
    size_t count;
    uint32_t rank;
    uint32_t shape[NN_RANK_MAX]; /* dense weight: (out, in); conv: (out, in / groups, h, w) */
    /* A running mean or variance, which is not learned.  In a gradient vector, its elements hold
     * the sum over the samples of (running - observed), from which nn_optim_apply updates it. */
    bool moving;
};

/* How a weight is initialized. */
enum nn_init_kind {
    NN_INIT_DEFAULT, /* kaiming before a relu, else xavier */
    NN_INIT_KAIMING, /* normal, deviation sqrt(2 / fan_in): for relu */
    NN_INIT_KAIMING_UNIFORM,
    NN_INIT_XAVIER, /* uniform, deviation sqrt(2 / (fan_in + fan_out)): for tanh and sigmoid */
    NN_INIT_XAVIER_NORMAL,
    NN_INIT_LECUN, /* normal, deviation sqrt(1 / fan_in): for selu */
    NN_INIT_LECUN_UNIFORM,
    NN_INIT_ORTHOGONAL, /* orthonormal rows; columns, if there are more rows than columns */
    NN_INIT_NORMAL,
    NN_INIT_UNIFORM,
    NN_INIT_CONSTANT
};

struct nn_init {
    enum nn_init_kind kind;
    double value; /* NORMAL: the deviation; UNIFORM: from -value to value; CONSTANT: the value; the
                     others: a factor, 0 is 1 */
};

/* The shape of a sample or of a layer's output.  After a dense layer it is {units, 1, 1}.  In a
 * description, {784} is enough for a vector, and an image has its channels first: {1, 28, 28}. */
struct nn_shape {
    uint32_t channels, height, width;
};

enum nn_kind {
    NN_DENSE,       /* units, no_bias, init */
    NN_CONV,        /* units (channels), kernel, stride, pad, groups, no_bias, init */
    NN_MAX_POOL,    /* kernel, stride (0: the kernel), pad */
    NN_AVG_POOL,    /* likewise; padding counts as 0 */
    NN_GLOBAL_POOL, /* the mean of each channel */
    NN_FLATTEN,     /* to {values, 1, 1}; dense layers do so by themselves */
    NN_RELU,
    NN_LEAKY_RELU, /* value: slope below 0 (0: 0.01) */
    NN_SIGMOID,    /* value: its scale (0: 1); last and unscaled, it is part of NN_BCE */
    NN_TANH,       /* likewise */
    NN_GELU,       /* x Phi(x), by its tanh form */
    NN_SILU,       /* x sigmoid(x) */
    NN_SOFTMAX,    /* over all values of a sample; before NN_CROSS_ENTROPY it is part of that */
    NN_DROPOUT,    /* value: probability that an input is dropped, in training */
    NN_BATCH_NORM, /* over the leaf, each channel by itself; running statistics when evaluating */
    NN_LAYER_NORM, /* over all values of a sample; both norms: no_bias */
    NN_ADD,        /* the sum of the previous layer's output and that of `with` */
    NN_CONCAT,     /* the channels of both, concatenated */
    NN_NORMALIZE,  /* (x - mean) / deviation, constants for each of `units` channels */
    NN_KINDS
};

/*
 * One layer of a list.  A field that is 0 or NULL has its default.  Each layer reads the output of
 * the one before it, or that of the layer named by `from`.
 */
struct nn_layer {
    enum nn_kind kind;
    uint32_t units;
    uint32_t kernel[2], stride[2], pad[2]; /* height, width */
    uint32_t groups;
    double value;
    bool no_bias;
    struct nn_init init;
    const char *name; /* for `from` and `with` of later layers; borrowed while the model is built */
    const char *from;
    const char *with; /* NN_ADD, NN_CONCAT */

    float mean[NN_NORMALIZED_MAX], deviation[NN_NORMALIZED_MAX];
};

/* An output's target is given in the batch's `targets`.  With labels, it is 1 for the label's
 * output and 0 for the others. */
enum nn_loss_kind {
    /* Of the softmax of the outputs; needs labels.  `value` is the label smoothing, from 0 to 1. */
    NN_CROSS_ENTROPY,
    NN_MSE,   /* mean over the outputs of the squared distance to the target */
    NN_BCE,   /* mean over the outputs of the binary cross entropy of their sigmoids */
    NN_HUBER, /* half of NN_MSE, but linear where the distance is over `value` (0: 1) */
    NN_LOSSES
};

struct nn_loss {
    enum nn_loss_kind kind;
    double value;
};

struct nn_description {
    struct nn_shape input;
    const struct nn_layer *layers;
    size_t count;
    struct nn_loss loss;
    bool unfused; /* turns layer fusion off, which is slower; for comparisons */
    /* Winograd's algorithm for 3 x 3 convolutions, and faster activations, softmax and layer norm.
     * They round differently, but alike on every processor and in any number of threads. */
    bool fast_math;
    /* Training rounds the operands of dense layers and direct convolutions to bfloat16.  Processors
     * without an instruction for that emulate it, and get the same bits. */
    bool bf16_math;
};

struct nn_model; /* opaque, immutable once built: threads may share it */

/* NN_EINVAL: error.key names the layer and its invalid field, such as "layers[2].kernel". */
int nn_model_build(struct nn_model **out, const struct nn_description *description,
                   struct nn_error *error);

/* The same from JSON, the `model` section of a run; see docs/reference/configuration.md. */
int nn_model_open(struct nn_model **out, const char *json, size_t len, struct nn_error *error);
void nn_model_free(struct nn_model *model);

size_t nn_model_parameters(const struct nn_model *model); /* floats in the vector */
size_t nn_model_inputs(const struct nn_model *model);     /* floats in a sample */
size_t nn_model_outputs(const struct nn_model *model);    /* classes, or numbers */
enum nn_loss_kind nn_model_loss(const struct nn_model *model);
struct nn_shape nn_model_shape(const struct nn_model *model); /* of a sample */
uint32_t nn_model_tensors(const struct nn_model *model);
struct nn_tensor nn_model_tensor(const struct nn_model *model, uint32_t idx);
double nn_model_flops(const struct nn_model *model); /* to train on one sample */

/* A layer's kind and cost, for display. */
struct nn_layer_report {
    const char *kind; /* "conv" */
    struct nn_shape out;
    uint64_t parameters;
    double flops;  /* of one sample, forward */
    uint32_t step; /* fused layers share this number; UINT32_MAX: it computes nothing */
};

uint32_t nn_model_layers(const struct nn_model *model);
struct nn_layer_report nn_model_layer(const struct nn_model *model, uint32_t idx);

/* A layer with its blocks expanded, its defaults filled in and its names resolved. */
struct nn_node {
    int32_t inputs[2]; /* earlier layers; -1: the sample */
    uint32_t input_count;
    bool is_part_of_loss;  /* a last softmax or sigmoid, which nn_outputs has not been through */
    struct nn_layer layer; /* name, from and with are NULL */
};

void nn_model_node(const struct nn_model *model, uint32_t idx, struct nn_node *out);

/* Memory of a leaf, and an estimate of the bytes of activations, weights and their gradients that
 * it reads and writes (caches are not modelled), with or without layer fusion. */
struct nn_cost {
    uint64_t arena_bytes;
    uint64_t forward_bytes, backward_bytes;
};

struct nn_cost nn_model_cost(const struct nn_model *model, size_t samples, bool unfused);

/* Fills the weights: a pure function of (model, seed).  Philox4x32-10. */
void nn_model_init(const struct nn_model *model, uint64_t seed, float *weights);

/* ---------- leaves ---------- */

struct nn_scratch; /* activations of one thread's leaf */

int nn_scratch_open(struct nn_scratch **out, const struct nn_model *model, size_t samples_max);
/* For nn_infer only, with the same outputs in much less memory: it keeps no activations, and runs a
 * large model on a few samples at a time. */
int nn_scratch_open_inference(struct nn_scratch **out, const struct nn_model *model,
                              size_t samples_max);
void nn_scratch_free(struct nn_scratch *scratch);

struct nn_batch {
    const float *x;         /* (inputs, count): the samples lie side by side; 64-byte aligned */
    const uint32_t *labels; /* (count), each below the model's outputs */
    const float *targets;   /* (outputs, count), side by side as x: instead of labels; or NULL */
    size_t count;           /* 1 ... samples_max */

    /* In nn_gradient, the mask of NN_DROPOUT depends only on these, the layer and the element. */
    const uint64_t *ids; /* (count); NULL: 0, 1, 2 ... */
    uint64_t seed, step;
};

struct nn_result {
    double loss; /* sum over the samples */
    /* Samples whose first largest output is their label.  With targets, NN_BCE counts the samples
     * whose outputs are all on their target's side of 0.5, and other losses count none. */
    uint64_t correct;
    uint64_t count;
    bool finite; /* the loss and the gradient are finite */
    /* Set by nn_gradient if they are not: the position of the first layer with a non-finite output,
     * or else of the last with a non-finite gradient; -1: none. */
    int bad_layer;
};

/* Runs the forward and backward passes of one leaf, without allocating.  It overwrites grad
 * (parameters) with the sum over the samples, which the optimizer divides by the step's number of
 * samples.  NN_EINVAL: the batch has neither labels nor targets, has targets although the loss
 * needs labels, or has a label that is not below the number of outputs. */
int nn_gradient(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
                float *grad, struct nn_result *result);

/* Runs only the forward pass, for the loss and accuracy.  It has the errors of nn_gradient. */
int nn_evaluate(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
                struct nn_result *result);

/* Runs the forward pass without labels.  Returns the last layer's outputs (outputs, count), which
 * for a softmax are probabilities.  They are valid until the scratch is used again. */
const float *nn_infer(struct nn_scratch *scratch, const float *weights,
                      const struct nn_batch *batch);
/* The outputs (outputs, count) of the last nn_evaluate, before the loss and before a softmax that
 * is part of the loss.  They are valid until the next call. */
const float *nn_outputs(const struct nn_scratch *scratch);

/* XXH3 of a fixed self-test over every op and of the gradient of one synthetic
 * leaf of this model at its initial weights: machines whose fingerprints agree compute the same
 * bits.  A different release may give a different value. */
int nn_fingerprint(const struct nn_model *model, uint64_t seed, size_t leaf, uint64_t *out);

/* ---------- gradients in pieces ---------- */

/* One leaf's gradient in little memory: that of a large dense weight is kept as its two factors and
 * multiplied when it is read.  The bits are those of nn_gradient. */
struct nn_packed;

size_t nn_packed_bytes(const struct nn_model *model, size_t samples_max);
int nn_packed_open(struct nn_packed **out, const struct nn_model *model, size_t samples_max);
void nn_packed_free(struct nn_packed *packed);

/* The forward half of nn_gradient, with the same errors.  The weights, the batch's arrays and
 * `packed` are borrowed until the backward pass ends or the scratch is used for something else. */
int nn_forward(struct nn_scratch *scratch, const float *weights, const struct nn_batch *batch,
               struct nn_packed *packed);

/* Continues the backward pass until the packed gradient holds all parameters from `first` on.  The
 * call with first = 0 ends the pass, and is the only one that fills `result`. */
void nn_backward(struct nn_scratch *scratch, size_t first, struct nn_result *result);

/* A rectangle of a tensor that is viewed as a matrix of nn_tensor_cols columns. */
struct nn_tile {
    uint32_t tensor; /* as in nn_model_tensor */
    size_t row, rows;
    size_t col, cols;
};

/* The first dimension counts the rows; a tensor of rank 1 is one row. */
size_t nn_tensor_cols(const struct nn_tensor *tensor);

/* out (rows, cols) = a tile that nn_backward has reached.  Threads may read at the same time. */
void nn_packed_read(const struct nn_packed *packed, const struct nn_tile *tile, float *out);

/* ---------- optimizers ---------- */

enum nn_optim_kind { NN_SGD, NN_MOMENTUM, NN_ADAM, NN_NESTEROV, NN_ADAMW, NN_RMSPROP };

/* The schedule of the learning rate after the warm-up, over the rest of the run's `steps`. */
enum nn_rate {
    NN_RATE_CONSTANT,
    NN_RATE_LINEAR, /* falls linearly, to lr / (its number of steps) in the last step */
    NN_RATE_COSINE, /* falls along half a cosine wave */
    NN_RATE_STEP    /* times `rate_factor` (0: 0.1) after every `rate_every` steps (0: never) */
};

struct nn_optim {
    enum nn_optim_kind kind;
    double lr;
    double momentum;     /* NN_MOMENTUM, NN_NESTEROV */
    double beta1, beta2; /* NN_ADAM, NN_ADAMW; NN_RMSPROP has beta2 alone.  Both 0: 0.9 and 0.999,
                            or 0.99; a beta2 is never 0 */
    double epsilon;      /* likewise; 0: 1e-8 */
    double weight_decay; /* added to the gradient (L2); NN_ADAMW: times lr, taken from the weight */
    /* The mean gradient is scaled down to this norm, taken over all tensors; 0: no clipping. */
    double clip;
    double moving_rate; /* of moving tensors; 0: 0.1 */
    enum nn_rate rate;
    uint64_t steps;  /* of the whole run; NN_RATE_LINEAR, NN_RATE_COSINE */
    uint64_t warmup; /* steps in which the rate rises linearly to lr */
    uint64_t rate_every;
    double rate_factor;
    /* The number of steps after which the state was zeroed.  Adam's bias correction counts from
     * there. */
    uint64_t reset;
    /* To share a step, each thread calls nn_optim_apply with its own part, from 0 to parts - 1, and
     * with the same whole vectors.  No thread may write the gradient or read the weights meanwhile.
     * If parts is 0, one call does all. */
    uint32_t part, parts;
};

/* The number of state vectors, which is 0, 1 or 2.  Each has one float for each parameter, and
 * starts as zero. */
uint32_t nn_optim_vectors(const struct nn_optim *optim);

/* The learning rate of a step; the first is 1. */
double nn_optim_rate(const struct nn_optim *optim, uint64_t step);

/* Applies one step with the gradient grad_sum / samples; `step` counts from 1.  Moving tensors are
 * updated by moving_rate alone, without the rate, decay, momentum or clipping.  The result has the
 * same bits on every machine. */
void nn_optim_apply(const struct nn_optim *optim, const struct nn_model *model, uint64_t step,
                    uint64_t samples, float *weights, const float *grad_sum, float *state);

/* The factor by which `clip` shortens this gradient; 1 if it does not. */
double nn_optim_clip(const struct nn_optim *optim, const struct nn_model *model, uint64_t samples,
                     const float *grad_sum);

struct nn_update {
    uint64_t step, samples;
    double clip; /* from nn_optim_clip, before any part is applied */
    float *weights, *grad_sum, *state;
};

/* nn_optim_apply that replaces grad_sum with the old weights, so that the caller can restore them.
 * Returns whether the new weights of optim->part are finite. */
bool nn_optim_try(const struct nn_optim *optim, const struct nn_model *model,
                  const struct nn_update *update);

/* ---------- randomness and order ---------- */

/* Philox4x32-10: four words for (key, counter).  A pure function. */
void nn_philox(uint64_t key, uint64_t counter_low, uint64_t counter_high, uint32_t out[4]);

/* The sample at `position` of an epoch: a keyed bijection of [0, count) (six Feistel rounds with
 * cycle walking).  O(1) memory, every sample exactly once. */
uint64_t nn_order(uint64_t seed, uint64_t epoch, uint64_t count, uint64_t position);

/* ---------- data ---------- */

struct nn_dataset; /* samples as stored, and their labels; threads may share it */

enum { NN_PATH_MAX = 1024 };

/* What the values of a sample are.  NN_PACKED: floats in a compact form that nn_dataset_gather
 * expands; only the robust encoding of tables (nn/data.h) gives it. */
enum nn_element { NN_U8, NN_F32, NN_PACKED };

/* Samples and labels from two files, each IDX (bytes; also gzipped) or .npy: samples of any real
 * dtype (u1 stays bytes) in C or Fortran order, labels of any numbers.  A plain file of bytes or f4
 * in C order is mapped, not copied: it must stay as it is until nn_dataset_free.  limit 0: all.
 * NN_EIO.  NN_EFORMAT, with the file and the reason: it is truncated, the counts of samples and
 * labels differ, a value is not finite, or a label is not a whole number below `classes`.
 * NN_EINVAL: classes is 0.  labels NULL: there are none, and all are 0. */
int nn_dataset_read(struct nn_dataset **out, const char *samples, const char *labels,
                    uint64_t limit, uint32_t classes, struct nn_error *error);

/* The same with targets instead of labels: any numbers, (samples) or (samples, outputs). */
int nn_dataset_read_targets(struct nn_dataset **out, const char *samples, const char *targets,
                            uint64_t limit, uint32_t outputs, struct nn_error *error);

/* Opens an empty dataset, which nn_dataset_put fills.  `targets` is the number of targets of each
 * sample, or 0 for a label. */
int nn_dataset_open(struct nn_dataset **out, uint64_t count, size_t sample_bytes,
                    enum nn_element element, uint32_t targets);

/* The same for NN_PACKED samples, which expand to `inputs` values. */
int nn_dataset_open_packed(struct nn_dataset **out, uint64_t count, size_t sample_bytes,
                           size_t inputs, uint32_t targets);
void nn_dataset_free(struct nn_dataset *data);

uint64_t nn_dataset_count(const struct nn_dataset *data);
size_t nn_dataset_inputs(const struct nn_dataset *data); /* values of a sample */

/* The dimensions of a sample in its array, and their sizes, borrowed; 0: it came from no array. */
uint32_t nn_dataset_shape(const struct nn_dataset *data, const size_t **sizes);

enum nn_element nn_dataset_element(const struct nn_dataset *data);
uint32_t nn_dataset_targets(const struct nn_dataset *data); /* 0: labels */

/* The size of a serialized sample: its values (bytes or f32 LE), then its label (u32 LE) or targets
 * (f32 LE).  The size of packed samples does not follow from their inputs: ask the dataset. */
size_t nn_sample_bytes(size_t inputs, enum nn_element element, uint32_t targets);
size_t nn_dataset_sample_bytes(const struct nn_dataset *data);

/* A digest of the contents: XXH3-128 of count, values of a sample, kind of element + 2^32 times the
 * targets of a sample (u64 LE each), and of the XXH3-128 of all values and of all labels or
 * targets.  Every sample must be held. */
struct nn_digest nn_dataset_digest(const struct nn_dataset *data);

bool nn_dataset_has(const struct nn_dataset *data, uint64_t id);

/* Copies a serialized sample to `sample`.  Returns false if the dataset does not hold it. */
bool nn_dataset_get(const struct nn_dataset *data, uint64_t id, uint8_t *sample);

/* Stores a serialized sample, unless the dataset already holds it.  One thread may put while others
 * read and gather. */
void nn_dataset_put(struct nn_dataset *data, uint64_t id, const uint8_t *sample);

/* x = (value * scale - mean) / deviation, in double, rounded once. */
struct nn_normalize {
    double scale; /* 1/255 for bytes */
    double mean;
    double deviation; /* 1: no scaling; never 0 */
};

/* Whether the result is finite for every byte. */
bool nn_normalize_ok(const struct nn_normalize *normalize);

/* Gathers samples into a batch: x (inputs, count) and labels (count); NULL: not wanted.
 * NN_EMISSING does not name the missing sample, so check nn_dataset_has first.  NN_EINVAL: the
 * normalization gives a value that is not finite. */
int nn_dataset_gather(const struct nn_dataset *data, const struct nn_normalize *normalize,
                      const uint64_t *ids, size_t count, float *x, uint32_t *labels);

/* Gathers the targets (targets, count) as they are in the file.  The samples must be held. */
void nn_dataset_gather_targets(const struct nn_dataset *data, const uint64_t *ids, size_t count,
                               float *targets);

/* The label of a sample that is held, and has one. */
uint32_t nn_dataset_label(const struct nn_dataset *data, uint64_t id);

/* Random changes to images, which differ in every epoch. */
struct nn_augment {
    uint64_t seed;
    uint32_t channels, height, width; /* of a sample */
    uint32_t shift;                   /* the largest shift in pixels, along each axis */
    double flip;                      /* the probability of a horizontal flip */
};

/* Augments a gathered batch.  The change to a sample depends only on (seed, epoch, id), and is the
 * same for all its channels.  Pixels from outside the image are 0 before normalization. */
void nn_augment(const struct nn_augment *augment, const struct nn_normalize *normalize,
                uint32_t epoch, const uint64_t *ids, size_t count, float *x);

/* ---------- files ---------- */

/* Writes the model's tensors as f32, and replaces `path` atomically after an fsync.  `metadata` is
 * NULL, or a list of strings: "key", "value", ..., NULL.  If every layer with weights has a unique
 * name, tensors are saved under it ("fc1.weight"); reading accepts either form. */
int nn_safetensors_write(const char *path, const struct nn_model *model, const float *vector,
                         const char *const *metadata, struct nn_error *error);

/* Reads the metadata's value for `key`, in at most `size` bytes including the NUL.  NN_EMISSING:
 * there is no such key.  NN_EINVAL: the value is longer, and `error` gives its length. */
int nn_safetensors_metadata(const char *path, const char *key, char *out, size_t size,
                            struct nn_error *error);

/* Reads a vector for this model: every tensor of the table must be there with its shape, as F32, or
 * as F16, BF16 or F64, which are converted.  NN_OK with a text in error: the file has further
 * tensors, of any type and rank, which were ignored. */
int nn_safetensors_read(const char *path, const struct nn_model *model, float *vector,
                        struct nn_error *error);

/* The same for the state of an optimizer that has any: every tensor once for each of its vectors,
 * "momentum.0.weight"; "first.0.weight" and "second.0.weight" for Adam's moments, the second alone
 * for RMSProp. */
int nn_optim_write(const char *path, const struct nn_model *model, const struct nn_optim *optim,
                   const float *state, struct nn_error *error);
int nn_optim_read(const char *path, const struct nn_model *model, const struct nn_optim *optim,
                  float *state, struct nn_error *error);

/* A file that is read without a model, with names and shapes as stored, in the file's order.  A
 * tensor of a different type than those above, or with more than NN_RANK_MAX dimensions, has a
 * count of 0. */
struct nn_safetensors {
    uint32_t tensors;
    struct nn_tensor *table;
    float *vector; /* all tensors, in table order, without gaps */
    size_t count;
};

int nn_safetensors_open(struct nn_safetensors *out, const char *path, struct nn_error *error);
void nn_safetensors_close(struct nn_safetensors *file);

struct nn_matrix {
    size_t rows, cols;
    float *data; /* row-major, 64-byte aligned; free with nn_matrix_free */
};

/* .npy, version 1-3, any real dtype (as f32), C or Fortran order, one or two dimensions (one: a
 * row). */
int nn_npy_read(struct nn_matrix *out, const char *path, struct nn_error *error);
int nn_npy_write(const char *path, const struct nn_matrix *matrix, struct nn_error *error);
void nn_matrix_free(struct nn_matrix *matrix);

/* Allocates zeroed floats that are 64-byte aligned, or returns NULL.  nn_floats_free accepts
 * NULL. */
float *nn_floats(size_t count);
void nn_floats_free(float *floats);

/* sum += part; they do not overlap. */
void nn_add(float *sum, const float *part, size_t count);

/* Whether no element is an infinity or a NaN. */
bool nn_all_finite(const float *x, size_t count);

#ifdef __cplusplus
}
#endif
#endif
