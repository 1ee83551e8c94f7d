/* SPDX-License-Identifier: MIT */
/*
 * The functions of libcuda.so.1 that the product uses.  ../CMakeLists.txt lists the settings.
 *
 * DESIGN: a stream runs its work as late as CUDA allows, which is when the host waits for it.  A
 * misuse that CUDA would forgive or punish only sometimes ends the process.  One lock serializes
 * all calls, so the cards of a process take turns.
 */
#define _GNU_SOURCE
#include "base.h"
#include "graph.h"
#include "meter.h"
#include "nn/src/gpu/drivers/cuda_api.h"
#include "ptx/ptx.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))
#define AS_DECLARATION(name, symbol, ...)                                                          \
    EXPORTED unsigned stand_in_##name(__VA_ARGS__) __asm__(#symbol);
CUDA_FUNCTIONS(AS_DECLARATION)

/* Tells a build without PTX that it may use this driver. */
EXPORTED const bool stand_in_has_kernels = true;

enum { CARDS_MAX = 16, CONTEXTS_MAX = 8, NEVER = -1, EXCLUSIVE_PROCESS = 3 };

/* CUDA's status after the driver was upgraded and the machine was not restarted. */
enum { DRIVER_MISMATCH = 803 };

struct allocation {
    struct guarded memory;
    bool is_pinned;
    LIST_ENTRY(allocation) link;
};

/* A card and its primary context. */
struct card {
    unsigned references;
    unsigned objects;          /* that have not been destroyed */
    unsigned streams, modules; /* among those */
    size_t total_len, used_len;
    size_t cached_len; /* is reported as used, but can be allocated */
    long calls_left, launches_left, allocations_left; /* before a fault, or NEVER */
    long launches_to_hang;
    bool is_lost, is_eager;
    enum arithmetic arithmetic;
    LIST_HEAD(, allocation) allocations;
    LIST_HEAD(, work) queued; /* in all of its streams */
};

/* A copy or a graph. */
struct work {
    void *to;
    const void *from;
    size_t len;
    bool is_download, takes_no_time;
    struct graph *graph; /* the work holds a reference */
    pthread_t thread;    /* that queued it */
    STAILQ_ENTRY(work) link;
    LIST_ENTRY(work) card_link;
};

struct stream {
    struct card *card;
    uint64_t added, finished;
    STAILQ_HEAD(, work) queue;
};

struct event {
    struct stream *stream; /* NULL until it is recorded */
    uint64_t position;     /* in that stream */
};

/* It has one kernel, so it also serves as the handle of that function. */
struct module {
    struct host_kernel *kernel;  /* NULL until its function is asked for */
    struct ptx_program *program; /* NULL without STAND_IN_PTX */
    char image[];                /* PTX, or in a build without PTX the kernel's name */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static _Atomic bool is_started, is_forked;
static struct card cards[CARDS_MAX];
static _Thread_local struct card *contexts[CONTEXTS_MAX];
static _Thread_local int context_count;

/* ---------- what every call does ---------- */

static void begin(void)
{
    if (!is_started)
        die("the driver was called before cuInit, or in a forked child");
    pthread_mutex_lock(&lock);
}

static unsigned end(unsigned status)
{
    pthread_mutex_unlock(&lock);
    return status;
}

/* Returns whether the countdown has run out. */
static bool count_down(long *left)
{
    if (*left <= 0)
        return *left == 0;
    --*left;
    return false;
}

/* For a call that needs a context, which it returns. */
static struct card *begin_on_card(void)
{
    begin();
    if (context_count == 0)
        die("a call has no current context");
    struct card *card = contexts[context_count - 1];
    card->is_lost |= count_down(&card->calls_left);
    return card;
}

static unsigned end_on_card(const struct card *card)
{
    return end(card->is_lost ? CUDA_LAUNCH_FAILED : CUDA_OK);
}

static void *create(struct card *card, size_t len)
{
    card->objects++;
    return allocate_or_die(1, len);
}

/* Other threads may be running models of their own. */
static void check_idle(const struct card *card)
{
    const struct work *work;

    LIST_FOREACH (work, &card->queued, card_link) {
        if (pthread_equal(work->thread, pthread_self()))
            die("something was released while work was queued");
    }
}

static unsigned destroy(struct card *card, void *object)
{
    check_idle(card);
    card->objects--;
    free(object);
    return end_on_card(card);
}

/* ---------- cards and contexts ---------- */

static int card_count(void)
{
    const long count = setting("CARDS", 1);

    return count < CARDS_MAX ? (int)count : CARDS_MAX;
}

static long fault(int card, const char *name, long otherwise)
{
    return setting("FAULTY_CARD", card) == card ? setting(name, otherwise) : otherwise;
}

static void on_fork(void)
{
    is_started = false;
    is_forked = true;
}

unsigned stand_in_init(unsigned flags)
{
    if (!is_forked && !atomic_exchange(&is_started, true))
        pthread_atfork(NULL, NULL, on_fork);
    begin();
    meter_start();
    if (flags != 0)
        return end(CUDA_INVALID_VALUE);
    if (setting("MISMATCH", 0))
        return end(DRIVER_MISMATCH);
    return end(card_count() > 0 ? CUDA_OK : CUDA_NO_DEVICE);
}

unsigned stand_in_error_string(unsigned status, const char **text)
{
    *text =
        status == CUDA_LAUNCH_FAILED ? "unspecified launch failure" : "an error of the stand-in";
    return CUDA_OK;
}

unsigned stand_in_device_count(int *count)
{
    begin();
    *count = card_count();
    return end(CUDA_OK);
}

unsigned stand_in_device_get(int *card, int idx)
{
    begin();
    *card = idx;
    return end(idx >= 0 && idx < card_count() ? CUDA_OK : CUDA_INVALID_DEVICE);
}

unsigned stand_in_device_name(char *name, int len, int card)
{
    begin();
    snprintf(name, (size_t)len, "Stand-in %d", card);
    return end(CUDA_OK);
}

unsigned stand_in_device_attribute(int *value, unsigned attribute, int card)
{
    begin();
    if (attribute == CUDA_ATTRIBUTE_PROCESSORS)
        *value = (int)setting("PROCESSORS", 4);
    else if (attribute == CUDA_ATTRIBUTE_BLOCK_THREADS)
        *value = (int)setting("BLOCK_THREADS", THREADS_MAX);
    else if (attribute == CUDA_ATTRIBUTE_BLOCK_SHARED_LEN)
        *value = (int)setting("BLOCK_SHARED_LEN", SHARED_LEN_MAX);
    else if (attribute == CUDA_ATTRIBUTE_COMPUTE_MODE)
        *value = setting("EXCLUSIVE", 0) ? EXCLUSIVE_PROCESS : CUDA_MODE_DEFAULT;
    else if (attribute == CUDA_ATTRIBUTE_INTEGRATED)
        *value = (int)setting("INTEGRATED", 0);
    else if (attribute == CUDA_ATTRIBUTE_CAPABILITY_MAJOR)
        *value = (int)fault(card, "CAPABILITY", 80) / 10;
    else if (attribute == CUDA_ATTRIBUTE_CAPABILITY_MINOR)
        *value = (int)fault(card, "CAPABILITY", 80) % 10;
    else
        return end(CUDA_INVALID_VALUE);
    return end(CUDA_OK);
}

unsigned stand_in_context_retain(cuda_context *context, int card)
{
    begin();
    if (fault(card, "BUSY", 0))
        return end(CUDA_DEVICE_UNAVAILABLE);
    if (fault(card, "FULL", 0))
        return end(CUDA_OUT_OF_MEMORY);
    if (cards[card].references == 0) {
        cards[card] = (struct card){.total_len = (size_t)setting("MEMORY_MIB", 4096) << 20,
                                    .used_len = (size_t)fault(card, "TAKEN_MIB", 0) << 20,
                                    .calls_left = fault(card, "LOST_AFTER_CALLS", NEVER),
                                    .launches_left = fault(card, "LOST_AFTER_LAUNCHES", NEVER),
                                    .launches_to_hang = fault(card, "HANGS_AFTER_LAUNCHES", NEVER),
                                    .allocations_left = fault(card, "FULL_AFTER", NEVER),
                                    .arithmetic = (enum arithmetic)fault(card, "WRONG_BITS", 0),
                                    .is_eager = setting("EAGER", 0)};
        if (cards[card].used_len > cards[card].total_len)
            die("STAND_IN_TAKEN_MIB is more than the card's memory");
        if (setting("INTEGRATED", 0)) {
            cards[card].cached_len = cards[card].used_len;
            cards[card].used_len = 0;
        }
    }
    cards[card].references++;
    *context = (cuda_context)&cards[card];
    return end(CUDA_OK);
}

unsigned stand_in_context_release(int card)
{
    begin();
    if (cards[card].references == 0)
        die("a context was released twice");
    if (--cards[card].references == 0 && cards[card].objects > 0)
        die("a device was closed with %u objects that were not released", cards[card].objects);
    return end(CUDA_OK);
}

unsigned stand_in_context_push(cuda_context context)
{
    begin();
    if (!context || context_count == CONTEXTS_MAX)
        die("a context is missing, or was never popped");
    contexts[context_count++] = (struct card *)context;
    return end(CUDA_OK);
}

unsigned stand_in_context_pop(cuda_context *context)
{
    if (context_count == 0)
        die("a context was popped twice");
    *context = (cuda_context)contexts[--context_count];
    return CUDA_OK;
}

/* ---------- memory ---------- */

static void *pointer_of(cuda_address address)
{
    return (void *)(uintptr_t)address; /* NOLINT(performance-no-int-to-ptr) */
}

static struct allocation *find_allocation(struct card *card, const void *start, size_t len,
                                          bool is_pinned)
{
    for (struct allocation *a = LIST_FIRST(&card->allocations); a; a = LIST_NEXT(a, link))
        if (a->is_pinned == is_pinned && guarded_contains(a->memory, start, len))
            return a;
    die("%zu bytes at %p are not within %s memory of this card", len, start,
        is_pinned ? "pinned" : "global");
}

static unsigned allocate(void **out, size_t len, bool is_pinned)
{
    struct card *card = begin_on_card();
    struct guarded memory;

    if (card->is_lost)
        return end_on_card(card);
    if (len == 0)
        return end(CUDA_INVALID_VALUE);
    const bool fits = is_pinned || len <= card->total_len - card->used_len;
    if (count_down(&card->allocations_left) || !fits || !guarded_open(&memory, len))
        return end(CUDA_OUT_OF_MEMORY);
    if (!meter_takes_no_time()) {
        meter_pause();
        guarded_poison(memory);
        meter_resume();
    }
    struct allocation *allocation = create(card, sizeof *allocation);
    allocation->memory = memory;
    allocation->is_pinned = is_pinned;
    LIST_INSERT_HEAD(&card->allocations, allocation, link);
    card->used_len += is_pinned ? 0 : len;
    *out = memory.bytes;
    return end(CUDA_OK);
}

static unsigned release(void *start, bool is_pinned)
{
    struct card *card = begin_on_card();
    struct allocation *allocation = find_allocation(card, start, 1, is_pinned);

    if (start != allocation->memory.bytes)
        die("memory was freed by an address within it");
    card->used_len -= is_pinned ? 0 : allocation->memory.len;
    LIST_REMOVE(allocation, link);
    guarded_close(&allocation->memory);
    return destroy(card, allocation);
}

unsigned stand_in_memory_info(size_t *free_len, size_t *total_len)
{
    const struct card *card = begin_on_card();

    *free_len = card->total_len - card->used_len;
    *free_len -= *free_len < card->cached_len ? *free_len : card->cached_len;
    *total_len = card->total_len;
    return end_on_card(card);
}

unsigned stand_in_memory_allocate(cuda_address *address, size_t len)
{
    void *start = NULL;
    const unsigned status = allocate(&start, len, false);

    *address = (uintptr_t)start;
    return status;
}

unsigned stand_in_memory_free(cuda_address address)
{
    return release(pointer_of(address), false);
}

unsigned stand_in_host_allocate(void **bytes, size_t len, unsigned flags)
{
    return flags == 0 ? allocate(bytes, len, true) : CUDA_INVALID_VALUE;
}

unsigned stand_in_host_free(void *bytes)
{
    return release(bytes, true);
}

/* ---------- streams and events ---------- */

/* A card that takes no time has only zeros to send. */
static void run_work(const struct card *card, const struct work *work)
{
    enum { SHORT_LEN = 16 << 10 }; /* takes less time to clear than the meter's clock to read */

    if (work->takes_no_time && (!work->is_download || work->len <= SHORT_LEN)) {
        if (work->is_download)
            memset(work->to, 0, work->len);
        return;
    }
    meter_pause();
    if (work->takes_no_time)
        memset(work->to, 0, work->len);
    else if (work->graph)
        graph_run(work->graph, card->arithmetic);
    else
        memcpy(work->to, work->from, work->len);
    meter_resume();
}

/* A lost card drops its work. */
static void hang(void)
{
    fputs("stand-in: the card hangs\n", stderr);
    for (;;)
        pause();
}

static void run_until(struct stream *stream, uint64_t position)
{
    struct card *card = stream->card;

    for (; stream->finished < position; stream->finished++) {
        struct work *work = STAILQ_FIRST(&stream->queue);

        if (work->graph && count_down(&card->launches_to_hang))
            hang();
        if (work->graph)
            card->is_lost |= count_down(&card->launches_left);
        if (!card->is_lost)
            run_work(card, work);
        if (work->graph)
            graph_release(work->graph);
        STAILQ_REMOVE_HEAD(&stream->queue, link);
        LIST_REMOVE(work, card_link);
        free(work);
    }
}

static struct stream *stream_of(const struct card *card, cuda_stream handle)
{
    struct stream *stream = (struct stream *)handle;

    if (!stream || stream->card != card)
        die("a stream does not belong to the current context");
    return stream;
}

static unsigned enqueue(struct card *card, cuda_stream handle, struct work work)
{
    struct stream *stream = stream_of(card, handle);
    struct work *queued = allocate_or_die(1, sizeof *queued);

    *queued = work;
    STAILQ_INSERT_TAIL(&stream->queue, queued, link);
    stream->added++;
    if (work.graph)
        meter_count_launch();
    else
        meter_count_copy(work.len, work.is_download);
    queued->takes_no_time = meter_takes_no_time();
    queued->thread = pthread_self();
    LIST_INSERT_HEAD(&card->queued, queued, card_link);
    if (card->is_eager)
        run_until(stream, stream->added);
    return end_on_card(card);
}

unsigned stand_in_upload(cuda_address to, const void *from, size_t len, cuda_stream stream)
{
    struct card *card = begin_on_card();

    find_allocation(card, pointer_of(to), len, false);
    find_allocation(card, from, len, true);
    return enqueue(card, stream, (struct work){.to = pointer_of(to), .from = from, .len = len});
}

unsigned stand_in_download(void *to, cuda_address from, size_t len, cuda_stream stream)
{
    struct card *card = begin_on_card();

    find_allocation(card, to, len, true);
    find_allocation(card, pointer_of(from), len, false);
    return enqueue(
        card, stream,
        (struct work){.to = to, .from = pointer_of(from), .len = len, .is_download = true});
}

unsigned stand_in_stream_create(cuda_stream *stream, unsigned flags)
{
    struct card *card = begin_on_card();

    if (flags != CUDA_STREAM_NON_BLOCKING)
        die("a stream would wait for the default stream, which other libraries use");
    if (!card->is_lost) {
        struct stream *created = create(card, sizeof *created);

        card->streams++;
        created->card = card;
        STAILQ_INIT(&created->queue);
        *stream = (cuda_stream)created;
    }
    return end_on_card(card);
}

unsigned stand_in_stream_wait(cuda_stream stream)
{
    const struct card *card = begin_on_card();

    meter_count_wait();
    run_until(stream_of(card, stream), stream_of(card, stream)->added);
    return end_on_card(card);
}

/* A context that a process keeps without any stream has only modules. */
unsigned stand_in_stream_destroy(cuda_stream stream)
{
    struct card *card = begin_on_card();

    if (--card->streams == 0 && card->objects > card->modules + 1)
        die("a device was closed with %u objects that were not released",
            card->objects - card->modules - 1);
    return destroy(card, stream);
}

unsigned stand_in_event_create(cuda_event *event, unsigned flags)
{
    struct card *card = begin_on_card();

    if (!(flags & CUDA_EVENT_BLOCKING_SYNC))
        die("a long wait for an event would keep a core busy");
    if (!card->is_lost)
        *event = create(card, sizeof(struct event));
    return end_on_card(card);
}

unsigned stand_in_event_record(cuda_event event, cuda_stream stream)
{
    const struct card *card = begin_on_card();
    struct stream *recording = stream_of(card, stream);

    *(struct event *)event = (struct event){recording, recording->added};
    return end_on_card(card);
}

/* Most waits end after a few polls, and some only in stand_in_event_wait.  As the number of polls
 * varies, they do not count as calls. */
unsigned stand_in_event_query(cuda_event event)
{
    enum { SLOW_EVERY = 16, READY_EVERY = 4 };
    const struct event *polled = (const struct event *)event;

    if (meter_takes_no_time())
        return stand_in_event_wait(event);
    if (polled->stream && polled->position % SLOW_EVERY == SLOW_EVERY - 1)
        return CUDA_NOT_READY;
    begin();
    const bool is_ready = random_below(READY_EVERY) == 0;
    end(CUDA_OK);
    return is_ready ? stand_in_event_wait(event) : CUDA_NOT_READY;
}

unsigned stand_in_event_wait(cuda_event event)
{
    const struct card *card = begin_on_card();
    const struct event *awaited = (const struct event *)event;

    meter_count_wait();
    if (awaited->stream)
        run_until(awaited->stream, awaited->position);
    return end_on_card(card);
}

unsigned stand_in_event_destroy(cuda_event event)
{
    return destroy(begin_on_card(), event);
}

/* ---------- modules and graphs ---------- */

unsigned stand_in_module_load(cuda_module *module, const void *image, unsigned option_count,
                              unsigned *options, /* NOLINT(readability-non-const-parameter) */
                              void **values)
{
    struct card *card = begin_on_card();
    const size_t len = strlen(image) + 1;

    (void)option_count, (void)options, (void)values;
    if (!card->is_lost) {
        struct module *loaded = create(card, sizeof *loaded + len);

        memcpy(loaded->image, image, len);
        loaded->program = setting("PTX", 0) ? ptx_load(image) : NULL;
        *module = (cuda_module)loaded;
        card->modules++;
    }
    return end_on_card(card);
}

unsigned stand_in_module_function(cuda_function *function, cuda_module module, const char *name)
{
    const struct card *card = begin_on_card();
    struct module *loaded = (struct module *)module;
    const char *image = loaded->image;
    struct host_kernel *kernel = launch_find_kernel(name);
    char entry[128], bound[32];

    if (!kernel)
        die("there is no kernel %s; build the target stand_in again", name);
    snprintf(entry, sizeof entry, ".entry %s(", name);
    snprintf(bound, sizeof bound, ".maxntid %u\n", kernel->thread_count);
    if (strcmp(image, name) != 0 && !(strstr(image, entry) && strstr(image, bound)))
        die("the PTX of %s lacks its entry, or has a different number of threads", name);
    loaded->kernel = kernel;
    *function = (cuda_function)loaded;
    return end_on_card(card);
}

unsigned stand_in_module_unload(cuda_module module)
{
    struct card *card = begin_on_card();

    card->modules--;
    return destroy(card, module);
}

unsigned stand_in_graph_create(cuda_graph *graph, unsigned flags)
{
    struct card *card = begin_on_card();

    if (flags != 0)
        return end(CUDA_INVALID_VALUE);
    if (!card->is_lost) {
        card->objects++;
        *graph = (cuda_graph)graph_open();
    }
    return end_on_card(card);
}

static void check_limits(const struct host_kernel *kernel, const struct cuda_kernel_node *node)
{
    const unsigned *grid = node->grid, *block = node->block;

    if (block[0] != kernel->thread_count || block[1] != 1 || block[2] != 1)
        die("%s has %u threads, but declares %u", kernel->name, block[0], kernel->thread_count);
    if (block[0] > THREADS_MAX || node->shared_len > SHARED_LEN_MAX ||
        kernel->job_len > JOB_LEN_MAX) {
        die("%s has too much for a card: %u threads, %u shared bytes and a job of %zu bytes",
            kernel->name, block[0], node->shared_len, kernel->job_len);
    }
    const bool is_empty = grid[0] == 0 || grid[1] == 0 || grid[2] == 0;
    if (is_empty || grid[0] > INT32_MAX || grid[1] > UINT16_MAX || grid[2] > UINT16_MAX)
        die("%s has a grid of (%u, %u, %u)", kernel->name, grid[0], grid[1], grid[2]);
}

static struct graph_node *add_launch(struct card *card, struct graph *graph,
                                     const struct cuda_kernel_node *kernel)
{
    const void *memory = pointer_of(*(const cuda_address *)kernel->arguments[0]);
    const struct module *module = (const struct module *)kernel->function;
    struct host_launch launch = {.kernel = module->kernel,
                                 .program = module->program,
                                 .grid = {kernel->grid[0], kernel->grid[1], kernel->grid[2]},
                                 .shared_len = kernel->shared_len,
                                 .memory = find_allocation(card, memory, 1, false)->memory};

    check_limits(launch.kernel, kernel);
    for (size_t i = 0; launch.kernel->has_inputs && i < 2; i++) {
        launch.inputs[i] = pointer_of(*(const cuda_address *)kernel->arguments[2 + i]);
        launch.input_memories[i] = find_allocation(card, launch.inputs[i], 1, false)->memory;
    }
    memcpy(launch.job, kernel->arguments[1], launch.kernel->job_len);
    return graph_add(graph, &launch);
}

/* It counts as a graph of one launch.
 * NOLINTNEXTLINE(readability-function-size): these are CUDA's parameters */
unsigned stand_in_launch(cuda_function function, unsigned grid_x, unsigned grid_y, unsigned grid_z,
                         unsigned block_x, unsigned block_y, unsigned block_z, unsigned shared_len,
                         cuda_stream stream, void **arguments, void **extra)
{
    struct card *card = begin_on_card();
    struct graph *graph = graph_open();

    add_launch(card, graph,
               &(struct cuda_kernel_node){function,
                                          {grid_x, grid_y, grid_z},
                                          {block_x, block_y, block_z},
                                          shared_len,
                                          arguments,
                                          extra});
    return enqueue(card, stream, (struct work){.graph = graph});
}

unsigned stand_in_graph_add_kernel(cuda_node *node, cuda_graph graph, const cuda_node *after,
                                   size_t after_count, const struct cuda_kernel_node *kernel)
{
    struct card *card = begin_on_card();
    struct graph_node *added = add_launch(card, (struct graph *)graph, kernel);

    for (size_t i = 0; i < after_count; i++)
        graph_add_edge((struct graph_node *)after[i], added);
    *node = (cuda_node)added;
    return end_on_card(card);
}

unsigned stand_in_graph_instantiate(cuda_executable *executable, cuda_graph graph,
                                    unsigned long long flags)
{
    struct card *card = begin_on_card();

    if (flags != 0)
        return end(CUDA_INVALID_VALUE);
    if (!card->is_lost) {
        card->objects++;
        graph_retain((struct graph *)graph);
        *executable = (cuda_executable)graph;
    }
    return end_on_card(card);
}

unsigned stand_in_graph_destroy(cuda_graph graph)
{
    struct card *card = begin_on_card();

    card->objects--;
    graph_release((struct graph *)graph);
    return end_on_card(card);
}

unsigned stand_in_executable_launch(cuda_executable executable, cuda_stream stream)
{
    struct card *card = begin_on_card();

    graph_retain((struct graph *)executable);
    return enqueue(card, stream, (struct work){.graph = (struct graph *)executable});
}

unsigned stand_in_executable_destroy(cuda_executable executable)
{
    struct card *card = begin_on_card();

    graph_release((struct graph *)executable);
    return destroy(card, NULL);
}
