/* SPDX-License-Identifier: MIT */
#include "modules.h"

#include "../../base/sizes.h"
#include "context.h"
#include "support.h"

#include <assert.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    COMPILERS_MAX = 8, /* each takes memory, and a program has few more large modules */
    COMPILER_STACK_LEN = 8 << 20
};

/* The kernels whose modules are wanted. */
struct wanted {
    const struct nn_device *device;
    uint32_t *kernels; /* (kernel_table.count) */
    uint32_t count;
    _Atomic uint32_t next;
};

struct compiler {
    struct wanted *wanted;
    pthread_t thread;
    int status;
    struct nn_error error;
};

static struct module *module_of(const struct nn_device *device, uint32_t kernel_idx)
{
    const uint32_t idx =
        device->driver->compiles_files ? kernel_table.kernels[kernel_idx].file_idx : kernel_idx;

    assert(kernel_table.file_count <= kernel_table.count);
    return &device->context->modules[idx];
}

static int want(struct nn_device *device, struct wanted *wanted, uint32_t kernel_idx)
{
    if (!wanted->kernels)
        wanted->kernels = calloc(kernel_table.count, sizeof *wanted->kernels);
    if (!wanted->kernels)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    for (uint32_t i = 0; i < wanted->count; i++)
        if (module_of(device, wanted->kernels[i]) == module_of(device, kernel_idx))
            return NN_OK;
    wanted->kernels[wanted->count++] = kernel_idx;
    return NN_OK;
}

static void *compile(void *arg)
{
    struct compiler *compiler = arg;
    struct wanted *wanted = compiler->wanted;
    const struct nn_device *device = wanted->device;

    for (uint32_t i; compiler->status == 0 && (i = wanted->next++) < wanted->count;) {
        struct module *module = module_of(device, wanted->kernels[i]);
        void *handle = NULL;

        pthread_mutex_lock(&module->lock);
        if (!module->handle) {
            compiler->status = device->driver->compile(
                device, &kernel_table.kernels[wanted->kernels[i]], &handle, &compiler->error);
            module->handle = handle;
        }
        pthread_mutex_unlock(&module->lock);
    }
    return NULL;
}

/* Signals are for the threads of the program. */
static bool start(struct compiler *compiler)
{
    pthread_attr_t attributes;
    sigset_t all, before;

    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, COMPILER_STACK_LEN);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int err = pthread_create(&compiler->thread, &attributes, compile, compiler);

    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
    return err == 0;
}

/* The first compiler is the calling thread, so no other has to start. */
static int compile_all(struct nn_device *device, struct wanted *wanted)
{
    const size_t cpus = (size_t)sysconf(_SC_NPROCESSORS_ONLN);
    const size_t useful = size_min(size_min(cpus, wanted->count), COMPILERS_MAX);
    struct compiler compilers[COMPILERS_MAX];
    size_t started = 1;

    for (size_t i = 0; i < COMPILERS_MAX; i++)
        compilers[i] = (struct compiler){.wanted = wanted};
    while (started < useful && start(&compilers[started]))
        started++;
    compile(&compilers[0]);
    for (size_t i = 1; i < started; i++)
        pthread_join(compilers[i].thread, NULL);
    for (size_t i = 0; i < started; i++)
        if (compilers[i].status < 0)
            return driver_fail(device, compilers[i].status, "%s", compilers[i].error.text);
    return NN_OK;
}

int modules_load(struct nn_device *device, const struct launch *launches, uint32_t count)
{
    struct wanted wanted = {.device = device};
    int err = driver_check(device);

    for (uint32_t i = 0; i < count && err == 0; i++) {
        uint32_t idx = 0;

        err = driver_find_kernel(device, &launches[i], &idx);
        if (err == 0 && !modules_find(device, idx))
            err = want(device, &wanted, idx);
    }
    if (err == 0 && wanted.count > 0)
        err = compile_all(device, &wanted);
    free(wanted.kernels);
    return err;
}

void *modules_find(const struct nn_device *device, uint32_t kernel_idx)
{
    return module_of(device, kernel_idx)->handle;
}
