/* SPDX-License-Identifier: MIT */
/*
 * NVIDIA's cards, through the driver's library, which is loaded at run time.
 *
 * DESIGN: a device uses the card's primary context, which PyTorch in the same process shares, and
 * changes none of its settings.  Each call pushes that context and pops it again, so any thread may
 * call, and keeps the context that it had.
 */
#include "../../base/fail.h"
#include "../../base/sizes.h"
#include "context.h"
#include "cuda_api.h"
#include "modules.h"
#include "support.h"

#include <assert.h>
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CAPABILITY_MAJOR_MIN = 8, /* Ampere, which the PTX is for */
    /* Polling sees the end of a short step at once, whereas a sleeping thread wakes up later than
     * such a step takes.  A wait therefore polls for roughly a millisecond before it sleeps. */
    POLLS_MAX = 2000,
    JIT_LOG_MAX = 256
};

struct api {
#define AS_FIELD(name, symbol, ...) unsigned (*(name))(__VA_ARGS__);
    CUDA_FUNCTIONS(AS_FIELD)
};

struct card {
    struct nn_device device;
    struct api api;
    int handle;
    bool is_integrated; /* its memory is the host's */
    cuda_stream stream;
    cuda_event marks[DEVICE_MARKS];
    cuda_function functions[]; /* (kernel_table.count); NULL until it is launched */
};

struct device_memory {
    cuda_address address;
    uint64_t len;
};

struct device_graph {
    cuda_executable executable;
};

static _Atomic long starter;

/* ---------- errors and the context ---------- */

static struct card *card_of(struct nn_device *device)
{
    assert(device->driver == &driver_cuda);
    return (struct card *)device;
}

static const char *text_of(const struct api *api, unsigned status)
{
    const char *text = NULL;

    return api->error_string(status, &text) == CUDA_OK && text ? text : "unknown error";
}

/* `action` completes "could not". */
static int check(struct card *card, unsigned status, const char *action)
{
    if (status == CUDA_OK)
        return NN_OK;
    if (status == CUDA_OUT_OF_MEMORY) {
        return driver_fail(&card->device, NN_ENOMEM, "%s has too little free memory to %s",
                           card->device.name, action);
    }
    return driver_fail(&card->device, NN_EDEVICE, "%s could not %s: %s (CUDA error %u)",
                       card->device.name, action, text_of(&card->api, status), status);
}

static unsigned push_context(const struct card *card)
{
    return card->api.context_push(card->device.context->handle);
}

static int enter(struct card *card)
{
    const int err = driver_check(&card->device);

    return err ? err : check(card, push_context(card), "select its context");
}

static int leave(const struct card *card, int err)
{
    cuda_context popped;

    card->api.context_pop(&popped);
    return err;
}

/* A card that has failed still gets its resources back, but a forked child has none. */
static bool enter_to_release(struct card *card)
{
    if (driver_is_forked(&card->device) || push_context(card) != CUDA_OK)
        return false;
    if (card->stream)
        check(card, card->api.stream_wait(card->stream), "finish its work");
    return true;
}

/* ---------- opening ---------- */

/* The library stays loaded, because it starts threads. */
static int load_library(struct api *api, struct nn_error *error)
{
#define AS_SYMBOL(name, symbol, ...) {#symbol, &api->name},
    const struct driver_symbol symbols[] = {CUDA_FUNCTIONS(AS_SYMBOL)};
    void *library = dlopen("libcuda.so.1", RTLD_NOW | RTLD_LOCAL);

    if (!library)
        return nn_fail(error, NN_EMISSING, NULL, "NVIDIA's driver was not found: %s", dlerror());
    /* The tests' stand-in has its own build of the kernels. */
    if (!kernel_table.has_ptx && !dlsym(library, "stand_in_has_kernels")) {
        return nn_fail(error, NN_EMISSING, NULL,
                       "this build has no kernels for NVIDIA's cards; install clang, and build "
                       "again with -DNN_PTX=ON");
    }
    const char *missing = driver_resolve(library, symbols, sizeof symbols / sizeof *symbols);
    if (missing) {
        return nn_fail(error, NN_EMISSING, NULL,
                       "NVIDIA's driver is too old, as it lacks %s; version 470 or later is needed",
                       missing);
    }
    return NN_OK;
}

static int start_driver(struct api *api, uint32_t *count, struct nn_error *error)
{
    int found = 0, err = load_library(api, error);

    if (err == 0)
        err = driver_claim(&starter, "CUDA", error);
    if (err)
        return err;
    assert(api->init);
    unsigned status = api->init(0);
    if (status == CUDA_OK)
        status = api->device_count(&found);
    if (status == CUDA_STUB_LIBRARY) {
        return nn_fail(error, NN_EMISSING, NULL,
                       "libcuda.so.1 is the CUDA toolkit's stub, and not NVIDIA's driver; check "
                       "LD_LIBRARY_PATH");
    }
    if (status == CUDA_NO_DEVICE || (status == CUDA_OK && !found))
        return nn_fail(error, NN_EMISSING, NULL, "NVIDIA's driver found no card");
    if (status != CUDA_OK) {
        return nn_fail(error, NN_EDEVICE, NULL, "NVIDIA's driver cannot start: %s (CUDA error %u)",
                       text_of(api, status), status);
    }
    *count = (uint32_t)found;
    return NN_OK;
}

static int count_cards(uint32_t *count, struct nn_error *error)
{
    struct api api = {0};

    return start_driver(&api, count, error);
}

static int describe(struct card *card, uint32_t idx)
{
    const struct api *api = &card->api;
    struct nn_device *device = &card->device;
    int major = 0, minor = 0, processors = 0, threads = 0, shared_len = 0;
    int is_integrated = 0, mode = 0;
    const struct {
        unsigned attribute;
        int *value;
    } questions[] = {{CUDA_ATTRIBUTE_CAPABILITY_MAJOR, &major},
                     {CUDA_ATTRIBUTE_CAPABILITY_MINOR, &minor},
                     {CUDA_ATTRIBUTE_PROCESSORS, &processors},
                     {CUDA_ATTRIBUTE_BLOCK_THREADS, &threads},
                     {CUDA_ATTRIBUTE_BLOCK_SHARED_LEN, &shared_len},
                     {CUDA_ATTRIBUTE_INTEGRATED, &is_integrated},
                     {CUDA_ATTRIBUTE_COMPUTE_MODE, &mode}};
    unsigned status = api->device_get(&card->handle, (int)idx);

    if (status == CUDA_OK)
        status = api->device_name(device->name, sizeof device->name - 1, card->handle);
    for (size_t i = 0; i < sizeof questions / sizeof *questions && status == CUDA_OK; i++)
        status = api->device_attribute(questions[i].value, questions[i].attribute, card->handle);
    if (status != CUDA_OK) {
        return driver_fail(device, NN_EDEVICE, "card %u does not answer: %s (CUDA error %u)", idx,
                           text_of(api, status), status);
    }
    if (major < CAPABILITY_MAJOR_MIN) {
        return driver_fail(device, NN_EMISSING,
                           "%s has compute capability %d.%d; %d.0 (Ampere) or later is needed",
                           device->name, major, minor, CAPABILITY_MAJOR_MIN);
    }
    device->processors = (uint32_t)processors;
    device->is_exclusive = mode != CUDA_MODE_DEFAULT;
    card->is_integrated = is_integrated != 0;
    driver_set_limits(device, (size_t)threads, (uint64_t)shared_len);
    return NN_OK;
}

static int retain_context(struct nn_device *device, void **handle)
{
    struct card *card = card_of(device);
    cuda_context context = NULL;
    const unsigned status = card->api.context_retain(&context, card->handle);

    /* Older drivers give the second code for a card in exclusive mode. */
    if (status == CUDA_DEVICE_UNAVAILABLE || status == CUDA_INVALID_DEVICE) {
        return driver_fail(&card->device, NN_EDEVICE,
                           "%s is busy: its compute mode admits no further process",
                           card->device.name);
    }
    *handle = context;
    return check(card, status, "start");
}

static void release_context(struct nn_device *device)
{
    struct card *card = card_of(device);

    if (push_context(card) == CUDA_OK) {
        for (uint32_t i = 0; i < kernel_table.count; i++)
            if (modules_find(device, i))
                card->api.module_unload(modules_find(device, i));
        leave(card, NN_OK);
    }
    card->api.context_release(card->handle);
}

static int create_queue(struct card *card)
{
    const struct api *api = &card->api;
    const unsigned mark_flags = CUDA_EVENT_BLOCKING_SYNC | CUDA_EVENT_DISABLE_TIMING;
    size_t free_len = 0, total_len = 0;
    const int err = enter(card);

    if (err)
        return err;
    unsigned status = api->memory_info(&free_len, &total_len);
    if (status == CUDA_OK)
        status = api->stream_create(&card->stream, CUDA_STREAM_NON_BLOCKING);
    for (size_t i = 0; i < DEVICE_MARKS && status == CUDA_OK; i++)
        status = api->event_create(&card->marks[i], mark_flags);
    card->device.memory_len = card->device.allocation_max = total_len;
    return leave(card, check(card, status, "start"));
}

static void close_card(struct nn_device *device)
{
    struct card *card = card_of(device);

    if (device->context && enter_to_release(card)) {
        for (size_t i = 0; i < DEVICE_MARKS && card->marks[i]; i++)
            card->api.event_destroy(card->marks[i]);
        if (card->stream)
            card->api.stream_destroy(card->stream);
        leave(card, NN_OK);
    }
    context_leave(device);
    free(card);
}

static int open_card(struct nn_device **out, uint32_t idx, struct nn_error *error)
{
    struct card *card = calloc(1, sizeof *card + kernel_table.count * sizeof(cuda_function));
    uint32_t count = 0;

    if (!card)
        return nn_fail(error, NN_ENOMEM, NULL, "not enough memory");
    driver_init_device(&card->device, &driver_cuda);
    int err = start_driver(&card->api, &count, &card->device.error);
    if (err == 0 && idx >= count) {
        err = driver_fail(&card->device, NN_EMISSING,
                          "there is no card %u; this machine has %u, numbered from 0", idx, count);
    }
    if (err == 0)
        err = describe(card, idx);
    if (err == 0)
        err = context_join(&card->device, idx);
    if (err == 0)
        err = create_queue(card);
    if (err == 0) {
        *out = &card->device;
        return NN_OK;
    }
    if (error)
        *error = card->device.error;
    close_card(&card->device);
    return err;
}

/* ---------- memory ---------- */

/* Returns 0 if the kernel does not say. */
static uint64_t available_host_len(void)
{
    static const char key[] = "MemAvailable:";
    FILE *file = fopen("/proc/meminfo", "re");
    char line[128];
    uint64_t kib = 0;

    if (!file)
        return 0;
    while (kib == 0 && fgets(line, sizeof line, file))
        if (strncmp(line, key, strlen(key)) == 0)
            kib = strtoull(line + strlen(key), NULL, 10);
    fclose(file);
    return kib * 1024;
}

/* On an integrated card the driver counts the page cache as used, which the kernel would drop. */
static uint64_t free_len_of(struct nn_device *device)
{
    struct card *card = card_of(device);
    size_t free_len = 0, total_len = 0;

    if (enter(card) != 0)
        return 0;
    const unsigned status = card->api.memory_info(&free_len, &total_len);
    if (leave(card, check(card, status, "report its memory")) != 0)
        return 0;
    if (!card->is_integrated)
        return free_len;
    const uint64_t unused_len = total_len - device->context->used_len;
    return size_max(free_len, size_min(available_host_len(), unused_len));
}

static int allocate(struct nn_device *device, uint64_t len, struct device_memory **out)
{
    struct card *card = card_of(device);
    struct device_memory *memory = malloc(sizeof *memory);

    if (!memory)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    int err = enter(card);
    if (err == 0) {
        const unsigned status = card->api.memory_allocate(&memory->address, len ? len : 1);

        err = leave(card, check(card, status, "hold the model and its data"));
    }
    if (err) {
        free(memory);
        return err;
    }
    memory->len = len;
    device->used_len += len;
    device->context->used_len += len;
    *out = memory;
    return NN_OK;
}

static void release(struct nn_device *device, struct device_memory *memory)
{
    struct card *card = card_of(device);

    if (!memory)
        return;
    if (enter_to_release(card)) {
        card->api.memory_free(memory->address);
        leave(card, NN_OK);
    }
    device->used_len -= memory->len;
    device->context->used_len -= memory->len;
    free(memory);
}

static int allocate_host(struct nn_device *device, size_t len, struct host_memory *out)
{
    enum { ALIGNMENT = 64 };
    struct card *card = card_of(device);
    void *start = NULL;
    const int err = enter(card);

    if (err)
        return err;
    /* CUDA does not document an alignment. */
    const unsigned status = card->api.host_allocate(&start, len + ALIGNMENT, 0);
    if (status == CUDA_OUT_OF_MEMORY) {
        return leave(card, driver_fail(device, NN_ENOMEM, "cannot pin %zu bytes of memory for %s",
                                       len, device->name));
    }
    if (status == CUDA_OK)
        *out = (struct host_memory){(char *)start + -(uintptr_t)start % ALIGNMENT, start};
    return leave(card, check(card, status, "pin memory"));
}

static void release_host(struct nn_device *device, struct host_memory *memory)
{
    struct card *card = card_of(device);

    if (!memory || !memory->handle)
        return;
    if (enter_to_release(card)) {
        card->api.host_free(memory->handle);
        leave(card, NN_OK);
    }
    *memory = (struct host_memory){0};
}

/* ---------- graphs ---------- */

/* The driver compiles the PTX for this card, and keeps the result in its cache on disk. */
static int compile(const struct nn_device *device, const struct kernel *kernel, void **out,
                   struct nn_error *error)
{
    const struct card *card = (const struct card *)device;
    char log[JIT_LOG_MAX] = "";
    unsigned options[] = {CUDA_JIT_ERROR_LOG, CUDA_JIT_ERROR_LOG_LEN};
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): CUDA takes the number in place of a pointer */
    void *values[] = {log, (void *)(uintptr_t)(sizeof log - 1)};
    const char *image = kernel->ptx ? kernel->ptx : kernel->name;
    cuda_module module = NULL;
    unsigned status = push_context(card);

    if (status == CUDA_OK) {
        status = card->api.module_load(&module, image, 2, options, values);
        leave(card, NN_OK);
    }
    if (status == CUDA_OUT_OF_MEMORY) {
        return nn_fail(error, NN_ENOMEM, NULL, "%s has too little free memory to load a kernel",
                       device->name);
    }
    if (status != CUDA_OK) {
        return nn_fail(error, NN_EDEVICE, NULL,
                       "%s could not load the kernel %s: %s (CUDA error %u)%s%.*s", device->name,
                       kernel->name, text_of(&card->api, status), status, *log ? ": " : "",
                       (int)strcspn(log, "\n"), log);
    }
    *out = module;
    return NN_OK;
}

static int find_function(struct card *card, const struct launch *launch, cuda_function *out)
{
    uint32_t idx = 0;
    int err = driver_find_kernel(&card->device, launch, &idx);

    if (err == 0 && !card->functions[idx]) {
        err = modules_load(&card->device, launch, 1);
        if (err)
            return err;
        const unsigned status = card->api.module_function(
            &card->functions[idx], modules_find(&card->device, idx), launch->kernel);

        err = check(card, status, "load a kernel");
    }
    *out = card->functions[idx];
    return err;
}

/* Returns the number of nodes in `after`, each of which CUDA accepts only once. */
static size_t list_predecessors(const struct launch *launch, const cuda_node *nodes,
                                uint32_t node_count, cuda_node *after)
{
    size_t count = 0;

    for (uint32_t i = 0; i < launch->after_count; i++) {
        bool is_listed = false;

        assert(launch->after[i] < node_count);
        for (uint32_t k = 0; k < i && !is_listed; k++)
            is_listed = launch->after[k] == launch->after[i];
        if (!is_listed)
            after[count++] = nodes[launch->after[i]];
    }
    return count;
}

static int add_nodes(struct card *card, cuda_graph graph, cuda_address memory,
                     const struct launch *launches, uint32_t count)
{
    cuda_node *nodes = calloc(2 * (size_t)count + 1, sizeof(cuda_node));
    int err = NN_OK;

    if (!nodes)
        return driver_fail(&card->device, NN_ENOMEM, "not enough memory");
    cuda_node *after = nodes + count;
    for (uint32_t i = 0; i < count; i++) {
        struct launch launch = launches[i];
        void *arguments[] = {&memory, launch.job}; /* the driver copies their values */
        struct cuda_kernel_node kernel = {.grid = {launch.grid[0], launch.grid[1], launch.grid[2]},
                                          .block = {launch.threads, 1, 1},
                                          .shared_len = launch.shared_floats * 4,
                                          .arguments = arguments};
        const size_t after_count = list_predecessors(&launch, nodes, i, after);

        err = find_function(card, &launch, &kernel.function);
        if (err)
            break;
        const unsigned status = card->api.graph_add_kernel(
            &nodes[i], graph, after_count ? after : NULL, after_count, &kernel);
        err = check(card, status, "record a launch");
        if (err)
            break;
    }
    free(nodes);
    return err;
}

static int instantiate(struct card *card, cuda_address memory, const struct launch *launches,
                       uint32_t count, cuda_executable *out)
{
    cuda_graph graph = NULL;
    int err = check(card, card->api.graph_create(&graph, 0), "record a graph");

    if (err)
        return err;
    err = add_nodes(card, graph, memory, launches, count);
    if (err == 0)
        err = check(card, card->api.graph_instantiate(out, graph, 0), "record a graph");
    card->api.graph_destroy(graph);
    return err;
}

static int record(struct nn_device *device, struct device_memory *memory,
                  const struct launch *launches, uint32_t count, struct device_graph **out)
{
    struct card *card = card_of(device);
    struct device_graph *graph = malloc(sizeof *graph);

    if (!graph)
        return driver_fail(device, NN_ENOMEM, "not enough memory");
    int err = modules_load(device, launches, count);
    if (err == 0)
        err = enter(card);
    if (err == 0)
        err = leave(card, instantiate(card, memory->address, launches, count, &graph->executable));
    if (err == 0)
        *out = graph;
    else
        free(graph);
    return err;
}

static void release_graph(struct nn_device *device, struct device_graph *graph)
{
    struct card *card = card_of(device);

    if (graph && enter_to_release(card)) {
        card->api.executable_destroy(graph->executable);
        leave(card, NN_OK);
    }
    free(graph);
}

/* ---------- the queue ---------- */

static cuda_address address_of(const struct device_copy *copy)
{
    assert(copy->offset <= copy->memory->len);
    assert(copy->len <= copy->memory->len - copy->offset);
    return copy->memory->address + copy->offset;
}

static int upload(struct nn_device *device, const struct device_copy *copy)
{
    struct card *card = card_of(device);
    const int err = enter(card);

    if (err)
        return err;
    const unsigned status =
        copy->len ? card->api.upload(address_of(copy), copy->host, copy->len, card->stream) : 0;
    return leave(card, check(card, status, "receive data"));
}

static int download(struct nn_device *device, const struct device_copy *copy)
{
    struct card *card = card_of(device);
    const int err = enter(card);

    if (err)
        return err;
    const unsigned status =
        copy->len ? card->api.download(copy->host, address_of(copy), copy->len, card->stream) : 0;
    return leave(card, check(card, status, "send data"));
}

static int play(struct nn_device *device, struct device_graph *graph)
{
    struct card *card = card_of(device);
    const int err = enter(card);

    if (err)
        return err;
    const unsigned status = card->api.executable_launch(graph->executable, card->stream);
    return leave(card, check(card, status, "start its kernels"));
}

static int launch_foreign(struct nn_device *device, const struct foreign_places *places,
                          const struct launch *launch)
{
    struct card *card = card_of(device);
    struct launch copy = *launch;
    cuda_address addresses[] = {places->memory, places->inputs[0], places->inputs[1]};
    /* The driver copies the values of as many as the kernel has. */
    void *arguments[] = {&addresses[0], copy.job, &addresses[1], &addresses[2]};
    cuda_function function = NULL;
    int err = enter(card);

    if (err)
        return err;
    err = find_function(card, launch, &function);
    if (err == 0) {
        const unsigned status =
            card->api.launch(function, copy.grid[0], copy.grid[1], copy.grid[2], copy.threads, 1, 1,
                             copy.shared_floats * 4, places->stream, arguments, NULL);

        err = check(card, status, "start a kernel");
    }
    return leave(card, err);
}

static int launch_kernel(struct nn_device *device, struct device_memory *memory,
                         const struct launch *launch)
{
    struct foreign_places places = {.stream = card_of(device)->stream, .memory = memory->address};

    for (size_t i = 0; i < 2 && launch->inputs[i]; i++)
        places.inputs[i] = launch->inputs[i]->address;
    return launch_foreign(device, &places, launch);
}

static int set_mark(struct nn_device *device, uint32_t mark)
{
    struct card *card = card_of(device);
    const int err = enter(card);

    assert(mark < DEVICE_MARKS);
    if (err)
        return err;
    const unsigned status = card->api.event_record(card->marks[mark], card->stream);
    return leave(card, check(card, status, "finish its work"));
}

static int wait_for_mark(struct nn_device *device, uint32_t mark)
{
    struct card *card = card_of(device);
    unsigned status = CUDA_NOT_READY;
    const int err = enter(card);

    assert(mark < DEVICE_MARKS);
    if (err)
        return err;
    for (int i = 0; i < POLLS_MAX && status == CUDA_NOT_READY; i++)
        status = card->api.event_query(card->marks[mark]);
    if (status == CUDA_NOT_READY)
        status = card->api.event_wait(card->marks[mark]);
    return leave(card, check(card, status, "finish its work"));
}

const struct driver driver_cuda = {.starter = &starter,
                                   .open_context = retain_context,
                                   .close_context = release_context,
                                   .compile = compile,
                                   .count = count_cards,
                                   .open = open_card,
                                   .close = close_card,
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
                                   .launch_foreign = launch_foreign,
                                   .mark = set_mark,
                                   .wait = wait_for_mark};
