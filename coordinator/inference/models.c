/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/models.h>

#include <cluster/util/text.h>
#include <coordinator/setup/datasets.h>

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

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
        return -1;
    }
    if (loaded_model_read_config(loaded, config, error) < 0 ||
        loaded_model_read_weights(loaded, weights, &models->memory, error) < 0)
        return -1;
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
    const int err = read_version(models, version, dir, error);

    if (stamp_of(dir) == stamp)
        return err;
    text_format(error->text, sizeof error->text, "%s changed while it was read; load it again",
                dir);
    return -1;
}

int models_load(struct models *models, struct served_model *model, char why[SETUP_WHY_MAX])
{
    struct model_version *version = calloc(1, sizeof *version), *unused = version;
    struct nn_error error = {.text = "not enough memory"};
    int code = EXIT_USAGE;

    if (version) {
        version->users = 1;
        version->batcher = (struct batcher){.loop = models->loop,
                                            .key = dispatch_loop_new_key(models->loop),
                                            .where = models->where,
                                            .threads = models->threads,
                                            .mutex = PTHREAD_MUTEX_INITIALIZER};
    }
    pthread_mutex_lock(&models->loading);
    if (version && read_consistently(models, version, model->dir, &error) == 0) {
        pthread_mutex_lock(&models->mutex);
        unused = model->current;
        model->current = version;
        pthread_mutex_unlock(&models->mutex);
        code = 0;
    }
    pthread_mutex_unlock(&models->loading);
    if (code != 0)
        text_format(why, SETUP_WHY_MAX, "model %s: %s", model->name, error.text);
    models_release(unused);
    return code;
}

int models_open(struct models *models, const char *const *specs, size_t count, bool json,
                char why[SETUP_WHY_MAX])
{
    pthread_mutex_init(&models->mutex, NULL);
    pthread_mutex_init(&models->loading, NULL);
    model_memory_init(&models->memory, SIZE_MAX);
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
        if (models_load(models, model, why) != 0)
            return EXIT_USAGE;
        datasets_print_notes(&model->current->loaded.setup.notes, json);
    }
    return 0;
}

void models_close(struct models *models)
{
    while (models->count > 0)
        models_release(models->all[--models->count].current);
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
    free(version);
}
