/* SPDX-License-Identifier: MIT */
/*
 * OpenCL's devices, through a library that is loaded at run time.  GPUs are numbered first.
 *
 * OpenCL 1.2 has no graphs.  A graph here is a list of kernels whose arguments are set, and the
 * queue runs them one after the other.
 */
#include "../../base/fail.h"
#include "context.h"
#include "modules.h"
#include "opencl_api.h"
#include "support.h"

#include <assert.h>
#include <dlfcn.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PLATFORMS_MAX = 16, DEVICES_MAX = 64, FULL_NAME_MAX = 1024, HOST_ALIGNMENT = 64 };

/* PoCL would print the number of warnings. */
static const char build_options[] =
    "-w -cl-denorms-are-zero -cl-fp32-correctly-rounded-divide-sqrt";

struct api {
#define AS_FIELD(name, symbol, result, ...) result (*(name))(__VA_ARGS__);
    OPENCL_FUNCTIONS(AS_FIELD)
};

struct device_list {
    void *ids[DEVICES_MAX];
    uint32_t count;
};

struct opencl {
    struct nn_device device;
    struct api api;
    void *id, *queue;
    void *marks[DEVICE_MARKS]; /* events; NULL until the mark is set */
};

struct device_memory {
    void *buffer;
    uint64_t len;
};

struct graph_node {
    void *kernel;
    size_t all_threads[3], block[3];
};

struct device_graph {
    uint32_t count;
    struct graph_node nodes[];
};

static _Atomic long starter;

/* ---------- errors ---------- */

static struct opencl *opencl_of(struct nn_device *device)
{
    assert(device->driver == &driver_opencl);
    return (struct opencl *)device;
}

/* `action` completes "could not". */
static int check(struct opencl *cl, int status, const char *action)
{
    if (status == OPENCL_OK)
        return NN_OK;
    if (status == OPENCL_ALLOCATION_FAILURE || status == OPENCL_OUT_OF_HOST_MEMORY ||
        status == OPENCL_INVALID_BUFFER_SIZE) {
        return driver_fail(&cl->device, NN_ENOMEM, "%s has too little free memory to %s",
                           cl->device.name, action);
    }
    return driver_fail(&cl->device, NN_EDEVICE, "%s could not %s (OpenCL error %d)",
                       cl->device.name, action, status);
}

/* Returns whether this process may release the device's objects. */
static bool finish_to_release(struct opencl *cl)
{
    if (driver_is_forked(&cl->device))
        return false;
    if (cl->queue)
        check(cl, cl->api.queue_finish(cl->queue), "finish its work");
    return true;
}

/* ---------- opening ---------- */

/* The library stays loaded, because drivers start threads. */
static int load_library(struct api *api, struct nn_error *error)
{
#define AS_SYMBOL(name, symbol, ...) {#symbol, &api->name},
    const struct driver_symbol symbols[] = {OPENCL_FUNCTIONS(AS_SYMBOL)};
    void *library = dlopen("libOpenCL.so.1", RTLD_NOW | RTLD_LOCAL);

    if (!library)
        return nn_fail(error, NN_EMISSING, NULL, "OpenCL could not be loaded: %s", dlerror());
    const char *missing = driver_resolve(library, symbols, sizeof symbols / sizeof *symbols);
    if (missing) {
        return nn_fail(error, NN_EMISSING, NULL,
                       "OpenCL is too old, as it lacks %s; version 1.2 or later is needed",
                       missing);
    }
    return NN_OK;
}

static void add_devices(const struct api *api, void *platform, uint64_t type,
                        struct device_list *list)
{
    const unsigned capacity = DEVICES_MAX - list->count;
    unsigned found = 0;

    if (api->devices(platform, type, capacity, list->ids + list->count, &found) == OPENCL_OK)
        list->count += found < capacity ? found : capacity;
}

/* PoCL crashes if several threads ask for its devices for the first time, so they take turns. */
static void find_devices(const struct api *api, struct device_list *list)
{
    static const uint64_t types[] = {OPENCL_TYPE_GPU, OPENCL_TYPE_ACCELERATOR, OPENCL_TYPE_CPU};
    static atomic_flag is_taken = ATOMIC_FLAG_INIT;
    void *platforms[PLATFORMS_MAX];
    unsigned platform_count = 0;

    while (atomic_flag_test_and_set(&is_taken))
        sched_yield();
    if (api->platforms(PLATFORMS_MAX, platforms, &platform_count) != OPENCL_OK)
        platform_count = 0;
    for (size_t type = 0; type < sizeof types / sizeof *types; type++)
        for (unsigned i = 0; i < platform_count && i < PLATFORMS_MAX; i++)
            add_devices(api, platforms[i], types[type], list);
    atomic_flag_clear(&is_taken);
}

static int list_devices(struct api *api, struct device_list *list, struct nn_error *error)
{
    int err = load_library(api, error);

    if (err == 0)
        err = driver_claim(&starter, "OpenCL", error);
    if (err)
        return err;
    find_devices(api, list);
    if (list->count == 0)
        return nn_fail(error, NN_EMISSING, NULL,
                       "no OpenCL device was found: its driver is missing, or could not start");
    return NN_OK;
}

static int count_devices(uint32_t *count, struct nn_error *error)
{
    struct api api = {0};
    struct device_list list = {0};
    const int err = list_devices(&api, &list, error);

    if (err == 0)
        *count = list.count;
    return err;
}

/* Leaves `value` as it is if the device does not answer. */
static void ask(const struct opencl *cl, unsigned what, void *value, size_t capacity)
{
    cl->api.device_info(cl->id, what, capacity, value, NULL);
}

/* NVIDIA's driver is reported to keep 12 bytes of the local memory, which no query of the device
 * shows. */
static void ask_for_limits(struct opencl *cl)
{
    enum { DIMENSIONS_MAX = 16, KEPT_LOCAL_LEN = 64 };
    size_t threads = 0, sides[DIMENSIONS_MAX] = {0};
    uint64_t local_len = 0;

    ask(cl, OPENCL_INFO_BLOCK_THREADS, &threads, sizeof threads);
    ask(cl, OPENCL_INFO_BLOCK_SIDES, sides, sizeof sides);
    ask(cl, OPENCL_INFO_LOCAL_LEN, &local_len, sizeof local_len);
    driver_set_limits(&cl->device, threads < sides[0] ? threads : sides[0],
                      local_len > KEPT_LOCAL_LEN ? local_len - KEPT_LOCAL_LEN : 0);
}

static int describe(struct opencl *cl)
{
    struct nn_device *device = &cl->device;
    char name[FULL_NAME_MAX] = "the OpenCL device";
    uint64_t single_config = 0, double_config = 0;

    ask(cl, OPENCL_INFO_NAME, name, sizeof name - 1);
    snprintf(device->name, sizeof device->name, "%.*s", (int)sizeof device->name - 1, name);
    ask(cl, OPENCL_INFO_COMPUTE_UNITS, &device->processors, sizeof device->processors);
    ask(cl, OPENCL_INFO_MEMORY_LEN, &device->memory_len, sizeof device->memory_len);
    ask(cl, OPENCL_INFO_ALLOCATION_MAX, &device->allocation_max, sizeof device->allocation_max);
    ask(cl, OPENCL_INFO_SINGLE_CONFIG, &single_config, sizeof single_config);
    ask(cl, OPENCL_INFO_DOUBLE_CONFIG, &double_config, sizeof double_config);
    ask_for_limits(cl);
    if (double_config == 0) {
        return driver_fail(device, NN_EMISSING,
                           "%s lacks double precision, which the CPU's results need", device->name);
    }
    if (!(single_config & OPENCL_CORRECT_DIVISION)) {
        return driver_fail(device, NN_EMISSING,
                           "%s lacks correctly rounded division, which the CPU's results need",
                           device->name);
    }
    return NN_OK;
}

static int open_context(struct nn_device *device, void **handle)
{
    struct opencl *cl = opencl_of(device);
    int status = OPENCL_OK;

    *handle = cl->api.context_create(NULL, 1, &cl->id, NULL, NULL, &status);
    if (status == OPENCL_DEVICE_NOT_AVAILABLE)
        return driver_fail(device, NN_EDEVICE, "%s is busy", device->name);
    return check(cl, status, "start");
}

static void close_context(struct nn_device *device)
{
    const struct api *api = &opencl_of(device)->api;

    for (uint32_t i = 0; i < kernel_table.count; i++)
        if (device->context->modules[i].handle)
            api->program_release(device->context->modules[i].handle);
    api->context_release(device->context->handle);
}

static int create_queue(struct opencl *cl)
{
    int status = OPENCL_OK;

    cl->queue = cl->api.queue_create(cl->device.context->handle, cl->id, 0, &status);
    return check(cl, status, "start");
}

static void close_device(struct nn_device *device)
{
    struct opencl *cl = opencl_of(device);

    if (cl->queue && finish_to_release(cl)) {
        for (size_t i = 0; i < DEVICE_MARKS; i++)
            if (cl->marks[i])
                cl->api.event_release(cl->marks[i]);
        cl->api.queue_release(cl->queue);
    }
    context_leave(device);
    free(cl);
}

static int open_device(struct nn_device **out, uint32_t idx, struct nn_error *error)
{
    struct opencl *cl = calloc(1, sizeof *cl);
    struct device_list list = {0};

    if (!cl)
        return nn_fail(error, NN_ENOMEM, NULL, "not enough memory");
    driver_init_device(&cl->device, &driver_opencl);
    int err = list_devices(&cl->api, &list, &cl->device.error);
    if (err == 0 && idx >= list.count) {
        err = driver_fail(&cl->device, NN_EMISSING,
                          "there is no OpenCL device %u; this machine has %u, numbered from 0", idx,
                          list.count);
    }
    if (err == 0) {
        cl->id = list.ids[idx];
        err = describe(cl);
    }
    if (err == 0)
        err = context_join(&cl->device, idx);
    if (err == 0)
        err = create_queue(cl);
    if (err == 0) {
        *out = &cl->device;
        return NN_OK;
    }
    if (error)
        *error = cl->device.error;
    close_device(&cl->device);
    return err;
}

/* ---------- memory ---------- */

/* OpenCL does not report what other processes use. */
static uint64_t free_len_of(struct nn_device *device)
{
    const uint64_t used_len = device->context->used_len;

    if (driver_check(device) != 0 || used_len > device->memory_len)
        return 0;
    return device->memory_len - used_len;
}

static int allocate(struct nn_device *device, uint64_t len, struct device_memory **out)
{
    struct opencl *cl = opencl_of(device);
    int status = OPENCL_OK;
    const int err = driver_check(device);

    if (err)
        return err;
    struct device_memory *memory = malloc(sizeof *memory);
    if (!memory)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    memory->len = len;
    memory->buffer = cl->api.buffer_create(device->context->handle, OPENCL_READ_WRITE,
                                           len ? len : 1, NULL, &status);
    if (status != OPENCL_OK) {
        free(memory);
        return check(cl, status, "hold the model and its data");
    }
    device->used_len += len;
    device->context->used_len += len;
    *out = memory;
    return NN_OK;
}

static void release(struct nn_device *device, struct device_memory *memory)
{
    struct opencl *cl = opencl_of(device);

    if (!memory)
        return;
    if (finish_to_release(cl))
        cl->api.buffer_release(memory->buffer);
    device->used_len -= memory->len;
    device->context->used_len -= memory->len;
    free(memory);
}

/* OpenCL copies from ordinary memory without blocking, so this is not pinned. */
static int allocate_host(struct nn_device *device, size_t len, struct host_memory *out)
{
    const int err = driver_check(device);

    if (err)
        return err;
    void *bytes = aligned_alloc(HOST_ALIGNMENT, (len / HOST_ALIGNMENT + 1) * HOST_ALIGNMENT);
    if (!bytes)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    *out = (struct host_memory){bytes, bytes};
    return NN_OK;
}

static void release_host(struct nn_device *device, struct host_memory *memory)
{
    if (!memory || !memory->handle)
        return;
    finish_to_release(opencl_of(device));
    free(memory->handle);
    *memory = (struct host_memory){0};
}

/* ---------- graphs ---------- */

/* Reports the first error in the compiler's log, or else its first line. */
static int fail_to_build(const struct opencl *cl, void *program, const char *kernel, int status,
                         struct nn_error *error)
{
    size_t len = 0;

    cl->api.program_info(program, cl->id, OPENCL_BUILD_LOG, 0, NULL, &len);
    char *log = calloc(len + 1, 1);
    if (!log)
        return nn_fail(error, NN_ENOMEM, NULL, "not enough memory");
    cl->api.program_info(program, cl->id, OPENCL_BUILD_LOG, len, log, NULL);
    const char *first_error = strstr(log, "error");
    const char *line = first_error ? first_error : log;
    const int err = nn_fail(error, NN_EDEVICE, NULL,
                            "%s could not compile the kernel %s (OpenCL error %d): %.*s",
                            cl->device.name, kernel, status, (int)strcspn(line, "\n"), line);
    free(log);
    return err;
}

static int compile(const struct nn_device *device, const struct kernel *kernel, void **out,
                   struct nn_error *error)
{
    const struct opencl *cl = (const struct opencl *)device;
    int status = OPENCL_OK;
    void *program =
        cl->api.program_create(device->context->handle, 1, &kernel->source, NULL, &status);

    if (status != OPENCL_OK) {
        return nn_fail(error, status == OPENCL_OUT_OF_HOST_MEMORY ? NN_ENOMEM : NN_EDEVICE, NULL,
                       "%s could not load a kernel (OpenCL error %d)", device->name, status);
    }
    const char *options = kernel_keeps_subnormals(kernel->name) ? "-w" : build_options;
    status = cl->api.program_build(program, 1, &cl->id, options, NULL, NULL);
    if (status == OPENCL_OK) {
        *out = program;
        return NN_OK;
    }
    const int err = fail_to_build(cl, program, kernel->name, status, error);
    cl->api.program_release(program);
    return err;
}

static int init_node(struct opencl *cl, struct device_memory *memory, const struct launch *launch,
                     struct graph_node *node)
{
    /* An argument in local memory cannot be empty, and its type is float4. */
    const size_t shared_len = (launch->shared_floats ? (launch->shared_floats + 3) / 4 : 1) * 16;
    uint32_t idx = 0;
    int status = OPENCL_OK, err = driver_find_kernel(&cl->device, launch, &idx);

    if (err == 0 && !modules_find(&cl->device, idx))
        err = modules_load(&cl->device, launch, 1);
    if (err)
        return err;
    *node = (struct graph_node){
        .kernel = cl->api.kernel_create(modules_find(&cl->device, idx), launch->kernel, &status),
        .all_threads = {(size_t)launch->grid[0] * launch->threads, launch->grid[1],
                        launch->grid[2]},
        .block = {launch->threads, 1, 1}};
    if (status == OPENCL_OK)
        status = cl->api.kernel_argument(node->kernel, 0, sizeof memory->buffer, &memory->buffer);
    if (status == OPENCL_OK)
        status = cl->api.kernel_argument(node->kernel, 1, launch->job_len, launch->job);
    if (status == OPENCL_OK)
        status = cl->api.kernel_argument(node->kernel, 2, shared_len, NULL);
    for (unsigned i = 0; i < 2 && launch->inputs[i] && status == OPENCL_OK; i++) {
        status = cl->api.kernel_argument(node->kernel, 3 + i, sizeof memory->buffer,
                                         &launch->inputs[i]->buffer);
    }
    return check(cl, status, "record a launch");
}

static void release_graph(struct nn_device *device, struct device_graph *graph)
{
    struct opencl *cl = opencl_of(device);

    if (graph && finish_to_release(cl))
        for (uint32_t i = 0; i < graph->count && graph->nodes[i].kernel; i++)
            cl->api.kernel_release(graph->nodes[i].kernel);
    free(graph);
}

static int record(struct nn_device *device, struct device_memory *memory,
                  const struct launch *launches, uint32_t count, struct device_graph **out)
{
    int err = modules_load(device, launches, count);

    if (err)
        return err;
    struct device_graph *graph = calloc(1, sizeof *graph + count * sizeof *graph->nodes);
    if (!graph)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    graph->count = count;
    for (uint32_t i = 0; i < count && err == 0; i++)
        err = init_node(opencl_of(device), memory, &launches[i], &graph->nodes[i]);
    if (err == 0)
        *out = graph;
    else
        release_graph(device, graph);
    return err;
}

/* ---------- the queue ---------- */

static int upload(struct nn_device *device, const struct device_copy *copy)
{
    struct opencl *cl = opencl_of(device);
    const int err = driver_check(device);

    if (err || copy->len == 0)
        return err;
    const int status = cl->api.buffer_write(cl->queue, copy->memory->buffer, false, copy->offset,
                                            copy->len, copy->host, 0, NULL, NULL);
    return check(cl, status, "receive data");
}

static int download(struct nn_device *device, const struct device_copy *copy)
{
    struct opencl *cl = opencl_of(device);
    const int err = driver_check(device);

    if (err || copy->len == 0)
        return err;
    const int status = cl->api.buffer_read(cl->queue, copy->memory->buffer, false, copy->offset,
                                           copy->len, copy->host, 0, NULL, NULL);
    return check(cl, status, "send data");
}

static int start_node(struct opencl *cl, const struct graph_node *node)
{
    const int status = cl->api.kernel_launch(cl->queue, node->kernel, 3, NULL, node->all_threads,
                                             node->block, 0, NULL, NULL);

    return check(cl, status, "start its kernels");
}

static int play(struct nn_device *device, struct device_graph *graph)
{
    int err = driver_check(device);

    for (uint32_t i = 0; i < graph->count && err == 0; i++)
        err = start_node(opencl_of(device), &graph->nodes[i]);
    return err;
}

/* The queue keeps the kernel until it has run. */
static int launch_kernel(struct nn_device *device, struct device_memory *memory,
                         const struct launch *launch)
{
    struct opencl *cl = opencl_of(device);
    struct graph_node node = {.kernel = NULL};
    int err = driver_check(device);

    if (err == 0)
        err = init_node(cl, memory, launch, &node);
    if (err == 0)
        err = start_node(cl, &node);
    if (node.kernel)
        cl->api.kernel_release(node.kernel);
    return err;
}

static int set_mark(struct nn_device *device, uint32_t mark)
{
    struct opencl *cl = opencl_of(device);
    const int err = driver_check(device);

    assert(mark < DEVICE_MARKS);
    if (err)
        return err;
    if (cl->marks[mark])
        cl->api.event_release(cl->marks[mark]);
    cl->marks[mark] = NULL;
    int status = cl->api.marker(cl->queue, 0, NULL, &cl->marks[mark]);
    if (status == OPENCL_OK)
        status = cl->api.queue_flush(cl->queue);
    return check(cl, status, "finish its work");
}

static int wait_for_mark(struct nn_device *device, uint32_t mark)
{
    struct opencl *cl = opencl_of(device);
    const int err = driver_check(device);

    assert(mark < DEVICE_MARKS);
    if (err || !cl->marks[mark])
        return err;
    return check(cl, cl->api.event_wait(1, &cl->marks[mark]), "finish its work");
}

const struct driver driver_opencl = {.starter = &starter,
                                     .compiles_files = true,
                                     .open_context = open_context,
                                     .close_context = close_context,
                                     .compile = compile,
                                     .count = count_devices,
                                     .open = open_device,
                                     .close = close_device,
                                     .free_len = free_len_of,
                                     .allocate = allocate,
                                     .release = release,
                                     .allocate_host = allocate_host,
                                     .release_host = release_host,
                                     .record = record,
                                     .release_graph = release_graph,
                                     .upload = upload,
                                     .download = download,
                                     .play = play,
                                     .launch = launch_kernel,
                                     .mark = set_mark,
                                     .wait = wait_for_mark};
