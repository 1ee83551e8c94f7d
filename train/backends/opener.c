/* SPDX-License-Identifier: MIT */
#include <train/backends/opener.h>

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

enum opener_state {
    OPENER_STARTING,  /* the driver, for which it needs nothing of the caller's */
    OPENER_ABANDONED, /* while starting, so the thread frees it */
    OPENER_PREPARING, /* the back end, with the model */
    OPENER_DONE
};

struct opener {
    struct device_backend_config config;
    pthread_t thread;
    _Atomic enum opener_state state;
    atomic_bool is_cancelled;

    /* The result. */
    int err;
    struct device_backend *device;
    struct nn_error error;
};

/* Both threads try this, and only one succeeds. */
static bool leave_starting(struct opener *opener, enum opener_state next)
{
    enum opener_state expected = OPENER_STARTING;

    return atomic_compare_exchange_strong(&opener->state, &expected, next);
}

static void *run(void *arg)
{
    const struct device_choice any = {.kind = DEVICE_AUTO};
    struct opener *opener = arg;
    struct chosen_device chosen = {.device = NULL};

    opener->err = chosen_device_open(&chosen, any, &opener->error);
    if (!leave_starting(opener, OPENER_PREPARING)) {
        chosen_device_close(&chosen);
        free(opener);
        return NULL;
    }
    nn_thread_init();
    if (opener->err == 0)
        opener->err = device_backend_open(&opener->device, &chosen, &opener->config,
                                          &opener->is_cancelled, &opener->error);
    opener->state = OPENER_DONE;
    return NULL;
}

struct opener *opener_start(const struct device_backend_config *config)
{
    struct opener *opener = calloc(1, sizeof *opener);

    if (!opener)
        return NULL;
    opener->config = *config;
    if (pthread_create(&opener->thread, NULL, run, opener) == 0)
        return opener;
    free(opener);
    return NULL;
}

bool opener_is_done(const struct opener *opener)
{
    return opener->state == OPENER_DONE;
}

int opener_finish(struct opener *opener, struct device_backend **out, struct nn_error *error)
{
    assert(opener_is_done(opener));
    pthread_join(opener->thread, NULL);
    const int err = opener->err;

    if (err == 0)
        *out = opener->device;
    *error = opener->error;
    free(opener);
    return err;
}

void opener_abandon(struct opener *opener)
{
    if (!opener)
        return;
    const pthread_t thread = opener->thread;

    if (leave_starting(opener, OPENER_ABANDONED)) {
        pthread_detach(thread);
        return;
    }
    opener->is_cancelled = true;
    pthread_join(thread, NULL);
    struct backend *opened = device_backend_base(opener->device);

    if (opened)
        opened->type->close(opened);
    free(opener);
}
