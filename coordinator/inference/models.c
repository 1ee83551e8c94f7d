/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/models.h>

#include <cluster/util/text.h>
#include <coordinator/inference/model_outputs.h>
#include <coordinator/setup/datasets.h>

#include <errno.h>
#include <malloc.h>
#include <math.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MIB = 1 << 20,
    SMALL_REQUEST_LEN = 4 * MIB,   /* larger ones leave this much for such requests */
    REQUESTS_LEN_MAX = 1024 * MIB, /* of all together, since other programs may share the machine */
    SAMPLE_BYTES_EACH = 40,        /* that a request for one sample reserves for each input */
    LOADING_BLOCK_LEN = 128 << 10,
    HEAP_BLOCK_MIN = MIB,
    HEAP_BLOCK_MAX = 32 * MIB, /* glibc allows no more */
    BLOCKS_PER_ARENA = 32,
    ARENAS_MAX = 16
};

static int heap_block_len = HEAP_BLOCK_MIN;

static void set_heap_block(int len)
{
    mallopt(M_MMAP_THRESHOLD, len);
    mallopt(M_TRIM_THRESHOLD, 2 * len);
}

/* Each of malloc's arenas keeps about a block's worth of freed memory, and larger blocks are
 * unmapped.  Left to itself, glibc keeps up to 64 MiB in the arena of every connection's thread. */
void models_prepare_heap(const struct budget *budget)
{
    const double blocks_len = (double)budget->heap_len / BLOCKS_PER_ARENA;
    const double block_len = fmin(fmax(blocks_len / ARENAS_MAX, HEAP_BLOCK_MIN), HEAP_BLOCK_MAX);
    const double arenas = fmax(1, blocks_len / block_len);

    heap_block_len = (int)block_len;
    set_heap_block(heap_block_len);
    mallopt(M_ARENA_MAX,
            (int)fmin(arenas, budget->heap_arenas > 0 ? budget->heap_arenas : BUDGET_THREADS_MAX));
}

static size_t file_size(const char *path)
{
    struct stat info;

    return stat(path, &info) == 0 ? (size_t)info.st_size : 0;
}

static int lack_memory(struct nn_error *error, size_t needed_len, const char *place, size_t len)
{
    text_format(error->text, sizeof error->text,
                "not enough memory: it needs %zu MiB, and %s has %zu MiB left for models",
                needed_len / MIB + 1, place, len / MIB);
    return EXIT_NOT_STARTED;
}

/* The file's tensors are freed before the weights are packed, and one request must fit afterwards.
 * Only the weights stay reserved once they are read. */
static int read_weights(struct models *models, struct model_version *version, const char *path,
                        struct nn_error *error)
{
    const struct nn_model *model = version->loaded.setup.model;
    const size_t plain_len = nn_model_parameters(model) * sizeof(float);
    const size_t kept_len = plain_len + nn_inference_bytes(model);
    const size_t workspace_len = nn_inference_scratch_bytes(model, 1);
    const size_t request_len =
        SMALL_REQUEST_LEN + SAMPLE_BYTES_EACH * (nn_model_inputs(model) + nn_model_outputs(model));
    const double file_len = fmax((double)plain_len, (double)file_size(path));
    const size_t peak_len =
        (size_t)fmax((double)plain_len + file_len, (double)(kept_len + request_len));

    if (kept_len + workspace_len > models->node_len)
        return lack_memory(error, kept_len + workspace_len, "each local node", models->node_len);
    if (!model_memory_reserve(&models->memory, peak_len, workspace_len))
        return lack_memory(error, peak_len + workspace_len, "the server",
                           model_memory_unreserved(&models->memory));
    const int err = loaded_model_read_weights(&version->loaded, path, &models->memory, error);

    version->reserved_len = kept_len;
    model_memory_release(&models->memory, peak_len - kept_len);
    return err < 0 ? EXIT_USAGE : 0;
}

/* Returns 0 or an exit code. */
static int read_version(struct models *models, struct model_version *version, const char *dir,
                        struct nn_error *error)
{
    struct loaded_model *loaded = &version->loaded;
    char config[PATH_MAX], weights[PATH_MAX];

    text_format(weights, sizeof weights, "%s/model.safetensors", dir);
    text_format(config, sizeof config, "%s/config.json", dir);
    if (access(weights, R_OK) < 0) {
        text_format(error->text, sizeof error->text, "%s: %s; expected a finished run's directory",
                    errno == ENOTDIR ? dir : weights, strerror(errno));
        return EXIT_USAGE;
    }
    if (loaded_model_read_config(loaded, config, error) < 0)
        return EXIT_USAGE;
    const int code = read_weights(models, version, weights, error);

    if (code != 0)
        return code;
    version->output_len = model_outputs_sample_len(&loaded->setup);
    nn_weights_hash(loaded->packed->weights, loaded->packed->parameters, version->hash);
    version->batcher.packed = loaded->packed;
    version->batcher.block = loaded->block;
    version->batcher.model = loaded->inference;
    return 0;
}

/* Changes when one of the files of a model is replaced or rewritten. */
static uint64_t stamp_of(const char *dir)
{
    static const char *const names[] = {"config.json", "model.safetensors"};
    uint64_t stamp = 0;

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        char path[PATH_MAX];
        struct stat info;

        text_format(path, sizeof path, "%s/%s", dir, names[i]);
        if (stat(path, &info) < 0)
            continue;
        const uint64_t fields[] = {stamp,
                                   info.st_dev,
                                   info.st_ino,
                                   (uint64_t)info.st_size,
                                   (uint64_t)info.st_mtim.tv_sec,
                                   (uint64_t)info.st_mtim.tv_nsec};
        stamp = nn_hash64(fields, sizeof fields);
    }
    return stamp;
}

/* All files must come from one run, so a symbolic link is followed only once. */
static int read_consistently(struct models *models, struct model_version *version,
                             const char *given, struct nn_error *error)
{
    char resolved[PATH_MAX];
    const char *dir = realpath(given, resolved) ? resolved : given;
    const uint64_t stamp = stamp_of(dir);
    const int code = read_version(models, version, dir, error);

    if (stamp_of(dir) == stamp)
        return code;
    text_format(error->text, sizeof error->text, "%s changed while it was read; load it again",
                dir);
    return EXIT_USAGE;
}

int models_load(struct models *models, struct served_model *model, char why[SETUP_WHY_MAX])
{
    struct model_version *version = calloc(1, sizeof *version), *unused = version;
    struct nn_error error = {.text = "not enough memory"};
    int code = EXIT_OTHER;

    if (version) {
        version->users = 1;
        version->memory = &models->memory;
        version->batcher = (struct batcher){.loop = models->loop,
                                            .key = dispatch_loop_new_key(models->loop),
                                            .where = models->where,
                                            .threads = models->threads,
                                            .mutex = PTHREAD_MUTEX_INITIALIZER};
    }
    pthread_mutex_lock(&models->loading);
    /* Weights get mappings of their own.  Each reload may run on a different arena, and malloc_trim
     * does not give back the end of one. */
    set_heap_block(LOADING_BLOCK_LEN);
    if (version)
        code = read_consistently(models, version, model->dir, &error);
    if (code == 0) {
        pthread_mutex_lock(&models->mutex);
        unused = model->current;
        model->current = version;
        pthread_mutex_unlock(&models->mutex);
    }
    models_release(unused); /* before the next load, which may need its memory */
    set_heap_block(heap_block_len);
    pthread_mutex_unlock(&models->loading);
    if (code != 0)
        text_format(why, SETUP_WHY_MAX, "model %s: %s", model->name, error.text);
    return code;
}

int models_open(struct models *models, const char *const *specs, size_t count, bool json,
                char why[SETUP_WHY_MAX])
{
    pthread_mutex_init(&models->mutex, NULL);
    pthread_mutex_init(&models->loading, NULL);
    model_memory_init(&models->memory, models->memory_len);
    sem_init(&models->decoders, 0, models->threads + 1);
    for (; models->count < count; models->count++) {
        struct served_model *model = &models->all[models->count];
        const char *given = specs[models->count];
        const size_t len = strcspn(given, "=");

        text_format(model->name, sizeof model->name, "%.*s", (int)len, given);
        if (!given[len] || !given[len + 1] || len >= sizeof model->name ||
            !body_name_ok(model->name) || models_find(models, model->name)) {
            text_format(why, SETUP_WHY_MAX,
                        "--model %s: expected NAME=RUN_DIR with a unique name of 1 to 63 letters, "
                        "digits, '.', '_' or '-'",
                        given);
            return EXIT_USAGE;
        }
        model->dir = given + len + 1;
        const int code = models_load(models, model, why);

        if (code != 0)
            return code;
        datasets_print_notes(&model->current->loaded.setup.notes, json);
    }
    return 0;
}

void models_close(struct models *models)
{
    while (models->count > 0)
        models_release(models->all[--models->count].current);
}

/* What one request could reserve without any others, and without a load in progress. */
static size_t alone_len(struct models *models)
{
    size_t weights_len = 0;

    pthread_mutex_lock(&models->mutex);
    for (size_t i = 0; i < models->count; i++)
        weights_len += models->all[i].current->reserved_len;
    pthread_mutex_unlock(&models->mutex);
    return models->memory_len - weights_len - model_memory_workspace_len(&models->memory);
}

static enum http_status reserve_for_request(void *context, size_t held_len, size_t len)
{
    struct models *models = context;
    const size_t margin_len = held_len + len > SMALL_REQUEST_LEN ? SMALL_REQUEST_LEN : 0;
    const size_t others_len = atomic_fetch_add(&models->requests_len, len) - held_len;
    const bool is_crowded = margin_len > 0 && others_len > REQUESTS_LEN_MAX;

    if (!is_crowded && model_memory_reserve(&models->memory, len + margin_len, 0)) {
        model_memory_release(&models->memory, margin_len);
        return HTTP_OK;
    }
    models->requests_len -= len;
    return held_len + len + margin_len > alone_len(models) ? HTTP_TOO_LARGE : HTTP_TOO_MANY;
}

static void release_for_request(void *context, size_t len)
{
    struct models *models = context;

    /* Names and trees of JSON are many small blocks, which the heap would keep. */
    if (len > models->memory_len / BLOCKS_PER_ARENA)
        malloc_trim(0);
    model_memory_release(&models->memory, len);
    models->requests_len -= len;
}

struct http_budget models_http_budget(struct models *models)
{
    return (struct http_budget){reserve_for_request, release_for_request, models};
}

struct served_model *models_find(struct models *models, const char *name)
{
    for (size_t i = 0; i < models->count; i++)
        if (strcmp(models->all[i].name, name) == 0)
            return &models->all[i];
    return NULL;
}

struct model_version *models_acquire(struct models *models, const struct served_model *model)
{
    pthread_mutex_lock(&models->mutex);
    struct model_version *version = model->current;
    version->users++;
    pthread_mutex_unlock(&models->mutex);
    return version;
}

void models_release(struct model_version *version)
{
    if (!version || --version->users > 0)
        return;
    dispatch_loop_forget(version->batcher.loop, version->batcher.key);
    loaded_model_close(&version->loaded);
    malloc_trim(0); /* small tensors lie between blocks that are still in use */
    model_memory_release(version->memory, version->reserved_len);
    free(version);
}
