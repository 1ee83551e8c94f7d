/* SPDX-License-Identifier: MIT */
#include <python/native/matrices/local_service.h>

#include <cluster/runtime/background.h>
#include <cluster/util/clock.h>
#include <cluster/util/numbers.h>
#include <coordinator/serve/call.h>
#include <lib/src/error.h>
#include <lib/src/matrix/service_future.h>
#include <python/native/matrices/local_devices.h>
#include <python/native/matrices/local_run.h>
#include <python/native/stack.h>

#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

enum { MEMORY_REGION = 0, ALIGNMENT = 64 };

struct gradwire_cluster {
    struct matrix_service service;
    struct regions regions;
    struct region memory; /* from the first of the call's arrays to the end of the last */
    struct local_threads threads;
};

struct gradwire_future {
    struct call call;
    struct gradwire_cluster *cluster;
    struct service_reply reply;
    struct reply_details details;
    bool is_open; /* the call holds its operands */

    /* A call that is long or uses a card has its own thread, so that the caller sees signals. */
    pid_t thread_pid; /* 0: there is no such thread */
    pthread_t thread;
    pthread_mutex_t mutex;
    pthread_cond_t ended;
    bool has_ended;
};

/* ---------- what the service's code asks of its event loop; there are no nodes ---------- */

uint32_t dispatch_loop_nodes(const struct dispatch_loop *loop)
{
    (void)loop;
    return 0;
}

uint64_t dispatch_loop_new_key(struct dispatch_loop *loop)
{
    static _Atomic uint64_t keys;

    (void)loop;
    return ++keys;
}

void dispatch_loop_forget(struct dispatch_loop *loop, uint64_t key)
{
    (void)loop;
    (void)key;
}

/* ---------- the connection and its files ---------- */

int gradwire_compute_open(struct gradwire_cluster **out, uint32_t limit, uint32_t group,
                          struct matrix_device *device, bool has_new_results)
{
    struct gradwire_cluster *cluster = calloc(1, sizeof *cluster);

    if (!cluster)
        return error_set(GRADWIRE_ENOMEM, "not enough memory");
    cluster->service.where = OPERATION_LOCAL;
    cluster->service.device = device;
    cluster->service.has_new_results = has_new_results;
    cluster->regions.service = &cluster->service;
    cluster->regions.client_fd = -1;
    cluster->regions.table[MEMORY_REGION] = &cluster->memory;
    cluster->threads = (struct local_threads){.limit = limit, .group = group, .device = device};
    *out = cluster;
    return 0;
}

void gradwire_cluster_close(struct gradwire_cluster *cluster)
{
    for (uint32_t id = HANDLE_MIN; cluster && cluster->service.files > 0 && id < SERVICE_REGIONS;
         id++)
        regions_release(&cluster->regions, id);
    free(cluster);
}

int gradwire_attach_file(struct gradwire_cluster *cluster, const struct gradwire_file_array *array,
                         uint32_t *handle)
{
    struct service_request request = {.kind = SERVICE_ATTACH_FILE, .out.region = HANDLE_MIN};
    struct service_reply reply = {.status = SERVICE_OK};

    if (array_describe_file(&request.file, array) != 0)
        return GRADWIRE_EINVAL;
    while (request.out.region < SERVICE_REGIONS && cluster->regions.table[request.out.region])
        request.out.region++;
    regions_attach_file(&cluster->regions, &request, array->fd, &reply);
    if (reply.status == SERVICE_OK)
        *handle = request.out.region;
    return reply_status(&reply);
}

void gradwire_uncache(struct gradwire_cluster *cluster, uint32_t handle)
{
    if (array_is_handle(handle))
        regions_release(&cluster->regions, handle);
}

/* ---------- a call ---------- */

static uintptr_t address_of(const struct future_array *array)
{
    return (uintptr_t)(array->out ? array->out : array->in);
}

/* Fills in the layouts, and the places of the arrays that are in memory. */
static int place_arrays(struct region *memory, struct service_request *request,
                        const struct future_array *arrays, struct service_layout *layouts)
{
    const size_t count = 1 + service_operand_count(request);
    uintptr_t begin = UINTPTR_MAX, end = 0;

    for (size_t i = 0; i < count; i++) {
        const uintptr_t address = address_of(&arrays[i]);
        size_t len;

        if (array_describe(&layouts[i], &arrays[i].layout, arrays[i].count, &len) != 0)
            return GRADWIRE_EINVAL;
        begin = address ? min(begin, address / ALIGNMENT * ALIGNMENT) : begin;
        end = address ? max(end, address + len) : end;
    }
    for (size_t i = 0; i < count; i++) {
        struct service_operand *operand = i == 0 ? &request->out : &request->operands[i - 1];

        if (address_of(&arrays[i]))
            operand->offset = address_of(&arrays[i]) - begin;
    }
    *memory = (struct region){.bytes = (uint8_t *)begin, /* NOLINT(performance-no-int-to-ptr) */
                              .len = end > 0 ? end - begin : 0,
                              .is_writable = true,
                              .users = 1};
    return 0;
}

static void *compute(void *arg)
{
    struct gradwire_future *future = arg;

    local_run(&future->call.operation, future->cluster->threads);
    pthread_mutex_lock(&future->mutex);
    future->has_ended = true;
    pthread_cond_signal(&future->ended);
    pthread_mutex_unlock(&future->mutex);
    return NULL;
}

/* If no thread can start, even a long call is computed at once. */
static void begin(struct gradwire_future *future)
{
    const struct operation *operation = &future->call.operation;
    const bool is_short = local_run_is_short(operation) && !operation->block.has_device;

    pthread_mutex_init(&future->mutex, NULL);
    background_cond_init(&future->ended);
    if (!is_short && pthread_create(&future->thread, NULL, compute, future) == 0)
        future->thread_pid = getpid();
    else
        compute(future);
}

struct opening {
    struct gradwire_future *future;
    struct service_request *request;
    struct service_layout *layouts;
    bool refuses_waits, is_refused;
};

/* A named device is open by now. */
static bool may_open_card(const struct matrix_device *device, const struct block *block)
{
    return device && !matrix_device_is_named(device) && block_has_factors(block) &&
           matrix_device_repays_start(block);
}

static void *open_call(void *arg)
{
    struct opening *opening = arg;
    struct gradwire_future *future = opening->future;
    struct block *block = &future->call.operation.block;

    local_run_begin_task(); /* a search may estimate its matches */
    const bool is_valid = call_describe(block, opening->request, &future->reply);

    opening->is_refused =
        is_valid && opening->refuses_waits && may_open_card(future->cluster->threads.device, block);
    if (is_valid && !opening->is_refused) {
        block->has_device = matrix_device_takes(future->cluster->threads.device, block);
        future->call.operation.device_budget =
            matrix_device_budget(future->cluster->threads.device);
        future->is_open = call_open(&future->call, &future->cluster->regions, opening->request,
                                    opening->layouts, &future->reply);
    }
    local_run_end_task();
    return NULL;
}

int future_start(struct gradwire_cluster *cluster, struct service_request *request,
                 const struct future_config *config, struct gradwire_future **out)
{
    struct service_layout layouts[1 + SERVICE_TERMS_MAX];

    assert(out);
    if (place_arrays(&cluster->memory, request, config->arrays, layouts) != 0)
        return GRADWIRE_EINVAL;
    struct gradwire_future *future = calloc(1, sizeof *future);
    if (!future)
        return error_set(GRADWIRE_ENOMEM, "not enough memory");
    future->cluster = cluster;
    future->details = config->details;
    future->call.operation.where = OPERATION_LOCAL;
    struct opening opening = {.future = future,
                              .request = request,
                              .layouts = layouts,
                              .refuses_waits = local_devices_refuse_waits()};

    if (!compute_with_stack(open_call, &opening)) {
        free(future);
        return error_set(GRADWIRE_ENOMEM, "cannot start a thread with a larger stack");
    }
    if (opening.is_refused) {
        free(future);
        return GRADWIRE_PENDING;
    }
    if (future->is_open)
        begin(future);
    *out = future;
    return 0;
}

static bool ends_within(struct gradwire_future *future, int64_t wait_ms)
{
    const uint64_t until_ns = clock_now_ns() + (uint64_t)wait_ms * NS_PER_MS;
    const struct timespec until = {(time_t)(until_ns / NS_PER_S), (long)(until_ns % NS_PER_S)};
    int err = 0;

    pthread_mutex_lock(&future->mutex);
    while (!future->has_ended && err == 0)
        err = pthread_cond_timedwait(&future->ended, &future->mutex, &until);
    const bool has_ended = future->has_ended;
    pthread_mutex_unlock(&future->mutex);
    return has_ended;
}

int gradwire_future_wait(struct gradwire_future *future, int64_t wait_ms)
{
    if (future->is_open) {
        if (wait_ms >= 0 && !ends_within(future, wait_ms))
            return GRADWIRE_PENDING;
        if (future->thread_pid != 0)
            pthread_join(future->thread, NULL);
        future->is_open = false;
        call_finish(&future->call, &future->cluster->regions, &future->reply);
        if (future->reply.status == SERVICE_OK)
            reply_deliver(&future->reply, &future->details);
    }
    return reply_status(&future->reply);
}

double gradwire_future_progress(struct gradwire_future *future)
{
    const struct operation *operation = &future->call.operation;

    return operation->blocks > 0 ? (double)operation->done / (double)operation->blocks : 0;
}

int gradwire_future_cancel(struct gradwire_future *future)
{
    if (future)
        future->call.operation.cancelled = true;
    return GRADWIRE_OK;
}

/* It waits for the call, which uses the caller's memory.  A forked child lacks the call's thread,
 * and so abandons the call as it is. */
void gradwire_future_free(struct gradwire_future *future)
{
    if (!future || (future->thread_pid != 0 && future->thread_pid != getpid()))
        return;
    if (future->is_open)
        gradwire_future_wait(future, GRADWIRE_FOREVER);
    free(future);
}
