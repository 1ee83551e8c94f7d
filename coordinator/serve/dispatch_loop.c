/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/dispatch_loop.h>

#include <blocks/device_panels.h>
#include <blocks/fingerprint.h>
#include <blocks/matrix_device.h>
#include <cluster/util/clock.h>
#include <cluster/util/cpu_group.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <fenv.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    THREADS_MAX = BUDGET_THREADS_MAX * LOCAL_KINDS,
    LOGS_MAX = 1024,
    READ_CACHE_STEP_LEN = 8 << 20,
    READ_CACHE_IDLE_LEN =
        32 << 20,     /* stays between operations, so that small ones need no new pages */
    SPARE_STRIPS = 6, /* beside one for each thread: for second operands, and for nodes */
    DEFAULT_WAIT_S = 60,
    STUCK_S = 60,
    FILE_SHARE_WINDOW_NS = 2000000000,
};

static const char stopped[] = "the service has stopped";

struct forgotten {
    struct forgotten *next;
    uint64_t key;
};

/* It belongs to a kind of task and not to a thread, so that only as many keep scratch memory as
 * have needed it at one time. */
struct pooled_context {
    struct local_context context;
    enum local_kind kind;
    bool is_taken;
};

struct dispatch_loop {
    struct dispatch_loop_config config;
    struct remote_config remote;
    struct dispatcher *dispatcher;
    struct driver driver;
    char logs[LOGS_MAX]; /* directory of the local nodes' logs; "": none */
    pthread_t threads[THREADS_MAX];
    uint32_t threads_count, tasks_out;
    struct cpu_group group;
    struct local_queue held;      /* large tiles that wait for this process's part of the CPUs */
    uint32_t large_out;           /* the large tiles among tasks_out */
    struct layer_threads helpers; /* of those threads, when they run a model */
    struct meter meter;           /* of the local tasks */
    uint64_t busy_ns;             /* with any running, since the last one finished */
    double task_ns, file_ns;   /* of recent tiles: their time, and its part in reads and writes */
    uint64_t operations;       /* finished */
    struct strip_pool *strips; /* of the local tasks; NULL: none */
    struct in_process_waker wake; /* of the loop without a network */
    _Atomic uint64_t keys;
    _Atomic uint32_t nodes;
    _Atomic bool has_mail;

    pthread_mutex_t mutex; /* for the rest */
    pthread_cond_t has_task;
    struct local_queue todo, done;
    struct operation *running[THREADS_MAX]; /* of each thread's task, or NULL */
    _Atomic uint32_t started;               /* threads that have taken an index there */
    struct operation *submitted, **submitted_end;
    struct forgotten *forgotten;
    struct read_cache cache;
    struct pooled_context contexts[THREADS_MAX];
    uint32_t contexts_count;
    bool ended;
};

/* ---------- the mailbox ---------- */

static void wake(struct dispatch_loop *loop)
{
    if (loop->driver.host)
        host_wake(loop->driver.host);
    else
        in_process_wake(&loop->wake);
}

static void unlock_and_wake(struct dispatch_loop *loop)
{
    const bool was_woken = loop->has_mail;

    loop->has_mail = true;
    pthread_mutex_unlock(&loop->mutex);
    if (!was_woken)
        wake(loop);
}

void dispatch_loop_submit(struct dispatch_loop *loop, struct operation *operation)
{
    /* A panel on the device is also read into memory here, and pinned. */
    operation->device_budget =
        min(matrix_device_budget(loop->config.device), loop->config.budget.scratch_len);
    pthread_mutex_lock(&loop->mutex);
    if (loop->ended) {
        pthread_mutex_unlock(&loop->mutex);
        operation->error = stopped;
        operation->finished(operation);
        return;
    }
    *loop->submitted_end = operation;
    loop->submitted_end = &operation->next;
    unlock_and_wake(loop);
}

uint32_t dispatch_loop_nodes(const struct dispatch_loop *loop)
{
    return loop->nodes;
}

uint64_t dispatch_loop_new_key(struct dispatch_loop *loop)
{
    return ++loop->keys;
}

/* Without memory for this, the operand stays on the nodes until they need the space. */
void dispatch_loop_forget(struct dispatch_loop *loop, uint64_t key)
{
    struct forgotten *forgotten = malloc(sizeof *forgotten);

    if (!forgotten)
        return;
    pthread_mutex_lock(&loop->mutex);
    *forgotten = (struct forgotten){loop->forgotten, key};
    loop->forgotten = forgotten;
    unlock_and_wake(loop);
}

static bool computes_tile(const struct local_task *task)
{
    return task->kind == LOCAL_QUICK || task->kind == LOCAL_LARGE;
}

/* Tasks that run side by side share the time. */
static void measure_task(struct dispatch_loop *loop, const struct local_task *task)
{
    if (!computes_tile(task))
        return;
    const struct tile tile = operation_tile(task->operation, task->idx);
    const double tiles = 1 + (double)task->further_tiles;
    meter_add_work(&loop->meter, tiles * block_flops(&tile.block), loop->busy_ns);
    meter_add_step(&loop->meter, task->busy_ns);
    const double kept = exp(-(double)loop->busy_ns / FILE_SHARE_WINDOW_NS);
    loop->task_ns = kept * loop->task_ns + (double)task->busy_ns;
    loop->file_ns = kept * loop->file_ns + (double)(task->read_ns + task->write_ns);
    loop->busy_ns = 0;
}

static void read_mail(struct dispatch_loop *loop)
{
    pthread_mutex_lock(&loop->mutex);
    loop->has_mail = false;
    for (; loop->done.first; loop->tasks_out--) {
        measure_task(loop, loop->done.first);
        loop->large_out -= loop->done.first->kind == LOCAL_LARGE;
        dispatcher_task_done(loop->dispatcher, local_queue_pop(&loop->done));
    }
    while (loop->submitted) {
        struct operation *operation = loop->submitted;

        loop->submitted = operation->next;
        dispatcher_submit(loop->dispatcher, operation);
    }
    loop->submitted_end = &loop->submitted;
    while (loop->forgotten) {
        struct forgotten *forgotten = loop->forgotten;

        loop->forgotten = forgotten->next;
        dispatcher_forget(loop->dispatcher, forgotten->key);
        device_panels_forget(matrix_device_panels(loop->config.device),
                             device_panels_owner_of_key(forgotten->key));
        free(forgotten);
    }
    pthread_mutex_unlock(&loop->mutex);
}

/* ---------- local tasks ---------- */

static void set_locked(void *mutex, bool is_locked)
{
    if (is_locked)
        pthread_mutex_lock(mutex);
    else
        pthread_mutex_unlock(mutex);
}

/* Steps end on the boundaries of huge pages, because Linux gives none to a part of one. */
static bool commit_cache(struct read_cache *cache, size_t len)
{
    if (len <= cache->committed_len)
        return true;
    const size_t step_end =
        len + READ_CACHE_STEP_LEN - ((uintptr_t)cache->memory + len) % READ_CACHE_STEP_LEN;
    const size_t end = step_end < cache->len ? step_end : cache->len;

    if (mprotect(cache->memory, end, PROT_READ | PROT_WRITE) < 0)
        return false;
    cache->committed_len = end;
    return true;
}

/* Only the pages that are used count against a limit.  Without any, panels are read for each tile.
 */
static void open_cache(struct dispatch_loop *loop)
{
    const size_t len = loop->config.budget.read_cache_len;
    void *memory = mmap(NULL, len, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    loop->cache.set_locked = set_locked;
    loop->cache.mutex = &loop->mutex;
    loop->cache.commit = commit_cache;
    if (memory == MAP_FAILED)
        return;
    madvise(memory, len, MADV_HUGEPAGE);
    loop->cache.memory = memory;
    loop->cache.len = len;
}

/* Strips take at most half as much memory as the cache. */
static void open_strips(struct dispatch_loop *loop)
{
    const struct budget *budget = &loop->config.budget;
    const uint64_t affordable = budget->read_cache_len / 2 / STRIP_LEN_MAX;
    const uint32_t wanted = budget->tiles + SPARE_STRIPS;

    loop->strips = strip_pool_open(affordable < wanted ? (uint32_t)affordable : wanted);
}

static struct pooled_context *take_context(struct dispatch_loop *loop, enum local_kind kind)
{
    struct pooled_context *pooled = loop->contexts, *end = pooled + loop->contexts_count;

    while (pooled < end && (pooled->is_taken || pooled->kind != kind))
        pooled++;
    if (pooled == end) {
        assert(loop->contexts_count < THREADS_MAX);
        loop->contexts_count++;
        pooled->context =
            (struct local_context){.compute.helpers = loop->helpers.pool ? &loop->helpers : NULL,
                                   .compute.device = loop->config.device,
                                   .cache = &loop->cache,
                                   .strips = loop->strips,
                                   .now_ns = clock_now_ns};
        pooled->kind = kind;
    }
    pooled->is_taken = true;
    return pooled;
}

/* It is called with the mutex locked, and returns so. */
static void run_task(struct dispatch_loop *loop, struct local_task *task)
{
    struct pooled_context *pooled = take_context(loop, task->kind);

    pthread_mutex_unlock(&loop->mutex);
    const uint64_t started_ns = clock_now_ns();
    local_task_run(task, &pooled->context);
    task->busy_ns = clock_now_ns() - started_ns;
    loop->helpers.tiles -= computes_tile(task);
    pthread_mutex_lock(&loop->mutex);
    pooled->is_taken = false;
    local_queue_push(&loop->done, task);
}

static void *run_tasks(void *arg)
{
    struct dispatch_loop *loop = arg;
    struct operation **running = &loop->running[loop->started++];

    nn_thread_init();
    for (;;) {
        pthread_mutex_lock(&loop->mutex);
        while (!loop->todo.first && !loop->ended)
            pthread_cond_wait(&loop->has_task, &loop->mutex);
        struct local_task *task = local_queue_pop(&loop->todo);
        if (!task)
            break;
        *running = task->operation;
        run_task(loop, task);
        *running = NULL;
        unlock_and_wake(loop);
    }
    pthread_mutex_unlock(&loop->mutex);
    return NULL;
}

static bool start_thread(struct dispatch_loop *loop)
{
    if (pthread_create(&loop->threads[loop->threads_count], NULL, run_tasks, loop) != 0)
        return false;
    loop->threads_count++;
    return true;
}

/* Waking a thread, and being woken by it, costs as much as a brief task.  The loop must have no
 * packets to answer and no other task to look after. */
static bool suits_event_loop(const struct dispatch_loop *loop, const struct local_task *task)
{
    const bool is_alone = loop->tasks_out == 0 && task->operation->local_tasks == 1;

    return task->operation->is_brief && is_alone && !loop->driver.host;
}

static void run_on_event_loop(struct dispatch_loop *loop, struct local_task *task)
{
    fenv_t environment;

    fegetenv(&environment);
    nn_thread_init();
    pthread_mutex_lock(&loop->mutex);
    run_task(loop, task);
    unlock_and_wake(loop);
    fesetenv(&environment);
}

/* Threads after the first are started as they are needed.  If that fails, the task waits. */
static void start_task(struct dispatch_loop *loop, struct local_task *task)
{
    const bool runs_here = suits_event_loop(loop, task);

    if (++loop->tasks_out > loop->threads_count && loop->threads_count < THREADS_MAX)
        start_thread(loop);
    loop->helpers.tiles += computes_tile(task);
    if (runs_here) {
        run_on_event_loop(loop, task);
        return;
    }
    pthread_mutex_lock(&loop->mutex);
    local_queue_push(&loop->todo, task);
    pthread_mutex_unlock(&loop->mutex);
    pthread_cond_signal(&loop->has_task);
}

/* One large tile may always run, so the end of a tile gives the held ones their next chance. */
static void start_tasks(struct dispatch_loop *loop)
{
    const bool is_number_given = loop->config.args->threads > 0;

    for (struct local_task *task; (task = dispatcher_next_task(loop->dispatcher));) {
        if (task->kind == LOCAL_LARGE)
            local_queue_push(&loop->held, task);
        else
            start_task(loop, task);
    }
    for (; loop->held.first; loop->large_out++) {
        const uint32_t wanted = loop->large_out + 1;

        if (!is_number_given && cpu_group_allows(&loop->group, wanted) < wanted)
            break;
        start_task(loop, local_queue_pop(&loop->held));
    }
    cpu_group_use(&loop->group, loop->large_out);
}

/* ---------- the event loop ---------- */

static void report_device(const struct dispatch_loop *loop)
{
    char why[MATRIX_DEVICE_TEXT_MAX], text[2 * MATRIX_DEVICE_TEXT_MAX];

    if (!matrix_device_take_warning(loop->config.device, why))
        return;
    text_format(text, sizeof text, "warning: %s", why);
    progress_say(loop->config.progress, text);
}

static void report_finished(struct dispatch_loop *loop)
{
    report_device(loop);
    for (struct operation *done; (done = dispatcher_next_finished(loop->dispatcher));
         loop->operations++) {
        operation_forget_device_panels(done, loop->config.device);
        if (done->finished)
            done->finished(done);
        if (loop->tasks_out == 0)
            strip_pool_clear(loop->strips);
        if (loop->tasks_out == 0 && read_cache_clear(&loop->cache) &&
            loop->cache.len > READ_CACHE_IDLE_LEN)
            madvise(loop->cache.memory + READ_CACHE_IDLE_LEN, loop->cache.len - READ_CACHE_IDLE_LEN,
                    MADV_DONTNEED);
    }
}

static void step(void *context, const struct input *input, uint64_t now, struct actions *out)
{
    struct dispatch_loop *loop = context;

    loop->busy_ns += loop->tasks_out > 0 ? now - loop->driver.life->members.now : 0;
    if (loop->has_mail)
        read_mail(loop);
    lifecycle_step(loop->driver.life, input, now, out);
    loop->nodes = loop->driver.life->members.able;
    start_tasks(loop);
    meter_set_activity(&loop->meter, loop->tasks_out > 0 ? METER_COMPUTING : METER_IDLE, now);
    report_finished(loop);
}

static uint64_t deadline(const void *context)
{
    const struct dispatch_loop *loop = context;

    return loop->has_mail ? 0 : dispatcher_deadline(loop->dispatcher);
}

static void on_event(void *context, const struct event *event)
{
    const struct dispatch_loop *loop = context;

    monitor_event(loop->config.monitor, event);
    if (event_types[event->kind].printed != PRINTED_NEVER)
        progress_say(loop->config.progress, event->text);
}

static void on_record(void *context, const struct record *record, uint64_t now)
{
    const struct dispatch_loop *loop = context;

    if (record->preparing == 0)
        progress_record(loop->config.progress, record, now);
}

static void on_turn(void *context, uint64_t now)
{
    struct dispatch_loop *loop = context;
    /* A service that is busy with its files must not be reported as idle. */
    const double file_share = loop->config.is_service ? 0 : loop->file_ns / (loop->task_ns + 1);

    monitor_service_turn(loop->config.monitor, &loop->meter, file_share, loop->operations,
                         loop->driver.life->members.ep, now);
    loop->config.on_turn(loop->config.context, loop->dispatcher, now);
}

void dispatch_loop_stop(struct dispatch_loop *loop)
{
    if (!loop || !loop->dispatcher)
        return;
    pthread_mutex_lock(&loop->mutex);
    loop->ended = true;
    local_queue_free(&loop->todo);
    local_queue_free(&loop->held);
    /* A tile or its check could otherwise take minutes. */
    for (uint32_t i = 0; i < loop->threads_count; i++)
        if (loop->running[i])
            loop->running[i]->cancelled = true;
    pthread_mutex_unlock(&loop->mutex);
    pthread_cond_broadcast(&loop->has_task);
    while (loop->threads_count > 0)
        pthread_join(loop->threads[--loop->threads_count], NULL);
    while (loop->contexts_count > 0)
        local_context_close(&loop->contexts[--loop->contexts_count].context);
    read_mail(loop);
    dispatcher_abort(loop->dispatcher, stopped);
    report_finished(loop);
}

int dispatch_loop_run(struct dispatch_loop *loop, char *why, size_t cap)
{
    char text[ACTION_TEXT_MAX];
    const int code = driver_run(&loop->driver, text);

    text_format(why, cap, "%s", text);
    return code;
}

struct dispatcher_status dispatch_loop_status(const struct dispatch_loop *loop,
                                              uint64_t *bytes_moved)
{
    const struct rdt_stats stats = driver_stats(&loop->driver);

    *bytes_moved = stats.bytes_sent + stats.bytes_received;
    return dispatcher_status(loop->dispatcher);
}

/* ---------- open and close ---------- */

uint64_t dispatch_loop_probe_ns(void)
{
    const struct tile tile = tiling_at(&tile_probe, tiling_even(&tile_probe, 1), 0);
    uint8_t *memory = calloc(2, TILE_PROBE_LEN);
    uint64_t best = NS_PER_S;

    for (int i = 0; memory && i < TILE_PROBES; i++) {
        const struct block_data data = {.operands = {memory, memory}, .c = memory + TILE_PROBE_LEN};
        const struct nn_gemm gemm = tile_gemm(&tile, &data, 0);
        const uint64_t started_ns = clock_now_ns();

        nn_gemm(&gemm);
        const uint64_t taken_ns = clock_now_ns() - started_ns;
        best = taken_ns < best ? taken_ns : best;
    }
    free(memory);
    return best;
}

static int open_dispatcher(struct dispatch_loop *loop)
{
    const struct args *args = loop->config.args;
    const bool is_service = loop->config.is_service;
    const struct config_cluster cluster = {.wait_s = args->has_wait ? args->wait_s : DEFAULT_WAIT_S,
                                           .has_wait = args->has_wait,
                                           .stuck_s = STUCK_S};
    struct dispatcher_config config = {.lifecycle = driver_lifecycle(&loop->remote, &cluster),
                                       .welcome.needed = loop->config.needed,
                                       .welcome.awaits_devices = loop->config.awaits_devices,
                                       .probe_ns = is_service ? dispatch_loop_probe_ns() : 0,
                                       .threads = loop->config.budget.tiles,
                                       .cpus = loop->config.budget.cpus,
                                       .scratch_len = loop->config.budget.scratch_len,
                                       .results_len = loop->config.budget.results_len,
                                       .check = args->check,
                                       .is_service = is_service};

    config.lifecycle.needs_no_nodes = is_service || loop->remote.in_process;
    config.lifecycle.nodes = args->where == WHERE_STANDALONE ? args->standalone
                             : args->has_nodes               ? args->nodes
                                                             : !is_service;
    if (loop->config.shares_kernel)
        text_format(config.welcome.kernel, sizeof config.welcome.kernel, "%s", nn_blas_kernel());
    /* It takes milliseconds, and is only compared with those of nodes. */
    if (!loop->remote.in_process && tile_fingerprint(&config.fingerprint) < 0)
        return NN_ENOMEM;
    return dispatcher_open(&loop->dispatcher, &config);
}

/* If its threads do not start, each tile is computed by one thread. */
static void open_helpers(struct dispatch_loop *loop)
{
    struct layer_threads *helpers = &loop->helpers;
    const struct budget *budget = &loop->config.budget;

    helpers->count = budget->threads;
    helpers->pool_size =
        budget->spare_threads < budget->threads ? budget->spare_threads + 1 : budget->threads;
    helpers->is_tuned = loop->config.args->threads == 0;
    if (loop->config.runs_models && helpers->pool_size > 1)
        thread_pool_open(&helpers->pool, helpers->pool_size, nn_thread_init);
}

static int make_logs(struct dispatch_loop *loop)
{
    const char *base = getenv("TMPDIR");

    text_format(loop->logs, sizeof loop->logs, "%s/gradwire-%s-XXXXXX",
                base && base[0] ? base : "/tmp", loop->config.is_service ? "serve" : "matmul");
    if (mkdtemp(loop->logs))
        return 0;
    loop->logs[0] = '\0';
    return -1;
}

/* They are of interest only when something went wrong. */
static void end_logs(const struct dispatch_loop *loop, int code)
{
    char path[LOGS_MAX + 32];

    if (!loop->logs[0])
        return;
    if (code != EXIT_DONE && code != EXIT_STOPPED) {
        text_format(path, sizeof path, "the nodes' logs are in %s", loop->logs);
        progress_say(loop->config.progress, path);
        return;
    }
    for (uint32_t i = 0; i < loop->config.nodes->count; i++) {
        text_format(path, sizeof path, "%s/n%u.log", loop->logs, i + 1);
        unlink(path);
    }
    rmdir(loop->logs);
}

static void warn_of_threads(const struct dispatch_loop_config *config)
{
    char text[BUDGET_TEXT_MAX] = "warning: the coordinator is ";
    const size_t len = strlen(text);

    if (budget_explain(&config->budget, text + len, sizeof text - len))
        progress_say(config->progress, text);
}

int dispatch_loop_open(struct dispatch_loop **out, const struct dispatch_loop_config *config,
                       char *why, size_t cap)
{
    struct dispatch_loop *loop = *out = calloc(1, sizeof *loop);

    text_format(why, cap, "not enough memory for the tiles");
    if (!loop)
        return EXIT_OTHER;
    loop->config = *config;
    loop->submitted_end = &loop->submitted;
    pthread_mutex_init(&loop->mutex, NULL);
    pthread_cond_init(&loop->has_task, NULL);
    cpu_group_join(&loop->group);
    open_cache(loop);
    open_strips(loop);
    warn_of_threads(config);
    int code = remote_config(&loop->remote, config->args, why, cap);
    if (code == 0 && config->dir.path)
        code = run_key_settle(&loop->remote, config->dir, config->progress, why, cap);
    if (code != 0 || open_dispatcher(loop) < 0)
        return code != 0 ? code : EXIT_OTHER;
    loop->driver = (struct driver){.life = dispatcher_lifecycle(loop->dispatcher),
                                   .config = &loop->remote,
                                   .nodes = config->nodes,
                                   .logs = loop->logs,
                                   .in_process = {.wake = &loop->wake},
                                   .progress = config->progress,
                                   .monitor = config->monitor,
                                   .context = loop,
                                   .on_event = on_event,
                                   .on_record = on_record,
                                   .on_turn = on_turn,
                                   .step = step,
                                   .deadline = deadline};
    loop->has_mail = true; /* no thread wakes the loop before it exists */

    /* Later, clients or local nodes may have taken all threads that are allowed. */
    if (!start_thread(loop)) {
        text_format(why, cap, "cannot start a thread " MACHINE_THREADS_HINT);
        return EXIT_NOT_STARTED;
    }
    open_helpers(loop);
    return 0;
}

int dispatch_loop_listen(struct dispatch_loop *loop, char *why, size_t cap)
{
    if (loop->config.nodes->count > 0 && make_logs(loop) < 0) {
        text_format(why, cap, "cannot start the local nodes: %s", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    return driver_open(&loop->driver, why, cap);
}

int dispatch_loop_close(struct dispatch_loop *loop, int code, char *why, size_t cap)
{
    if (!loop)
        return code;
    dispatch_loop_stop(loop);
    cpu_group_leave(&loop->group);
    thread_pool_free(loop->helpers.pool);
    driver_close(&loop->driver);
    dispatcher_free(loop->dispatcher);
    code = remote_config_fini(&loop->remote, code, why, cap);
    end_logs(loop, code);
    if (loop->cache.memory)
        munmap(loop->cache.memory, loop->cache.len);
    strip_pool_free(loop->strips);
    pthread_cond_destroy(&loop->has_task);
    pthread_mutex_destroy(&loop->mutex);
    free(loop);
    return code;
}
