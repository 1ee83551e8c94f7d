/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/dispatcher.h>

#include <cluster/util/text.h>
#include <coordinator/dispatch/scheduler.h>

#include <inttypes.h>
#include <stdlib.h>

enum {
    INLINE_HASH_MAX = 1 << 20, /* bytes; quicker than waking a thread */
    CAPACITY_WAIT_NS = 1000000000,
    FALSE_ALARMS_MAX = 7,
    THREADS_MAX = 4096
};

static const uint32_t local_holder = UINT32_MAX;
static const double ethernet_rate = 0.11, loopback_rate = 1; /* until the link is measured */
static const char no_memory[] = "not enough memory for the blocks";

struct dispatcher {
    struct dispatcher_config config;
    struct lifecycle life;
    struct scheduler scheduler;
    struct operation *first, **end; /* unfinished, in the order of their turns */
    struct operation *finished;
    uint64_t submitted;
    struct local_queue waiting[LOCAL_KINDS], returned;
    uint32_t running[LOCAL_KINDS], unfinished[LOCAL_KINDS];
    bool changed;                    /* there may be work to hand out */
    bool mixed;                      /* some node rounds differently */
    uint64_t late_ns;                /* no node is late before this */
    uint64_t wrong[COORD_NODES_MAX]; /* instances that failed the check */
    struct dispatcher_status status;
};

/* ---------- local tasks ---------- */

static struct local_task *add_task(struct dispatcher *d, struct operation *operation,
                                   enum local_kind kind, uint64_t idx)
{
    struct local_task *task = malloc(sizeof *task);

    if (!task) {
        operation->error = no_memory;
        return NULL;
    }
    *task = (struct local_task){.kind = kind, .operation = operation, .idx = idx};
    operation->local_tasks++;
    d->unfinished[kind]++;
    local_queue_push(&d->waiting[kind], task);
    return task;
}

static void blame(struct dispatcher *d, const struct local_task *task, const struct tile *tile)
{
    struct members *members = &d->life.members;

    for (uint32_t i = 0; i < d->status.wrong; i++)
        if (d->wrong[i] == task->instance)
            return;
    actions_event(members->out, EVENT_WRONG,
                  "node=%s rows=%" PRIu64 "..%" PRIu64
                  " reason=\"incorrect result; recomputed by the coordinator\"",
                  task->name, tile->first, tile->last);
    if (d->status.wrong < COORD_NODES_MAX)
        d->wrong[d->status.wrong++] = task->instance;
    for (uint32_t i = 0; i < members->end; i++)
        if (member_is_able(&members->all[i]) && members->all[i].instance == task->instance)
            member_drop(members, &members->all[i], MEMBER_WRONG);
}

static void count_done(struct dispatcher *d, struct operation *operation)
{
    operation->done++;
    d->life.step++;
}

static void on_task_done(struct dispatcher *d, const struct local_task *task)
{
    struct operation *operation = task->operation;
    const struct tile tile = operation_tile(operation, task->idx);

    d->unfinished[task->kind]--;
    operation->local_tasks--;
    if (task->kind == LOCAL_HASH) {
        operation->state = OPERATION_RUNNING;
        return;
    }
    if (task->failed)
        operation->error = no_memory;
    if (task->wrong)
        blame(d, task, &tile);
    if (task->kind != LOCAL_CHECK) {
        tasks_complete(&operation->tasks, task->idx);
        speed_sample(&d->scheduler.local, &tile.block, task->busy_ns);
    }
    count_done(d, operation);
}

/* ---------- operations ---------- */

static void append(struct dispatcher *d, struct operation *operation)
{
    operation->next = NULL;
    *d->end = operation;
    d->end = &operation->next;
}

static struct operation *take_out(struct dispatcher *d, struct operation **at)
{
    struct operation *operation = *at;

    *at = operation->next;
    if (!*at)
        d->end = at;
    return operation;
}

/* A node that has just joined is about to say what it can do. */
static bool expects_capacity(const struct dispatcher *d)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++) {
        const struct node_queue *node = d->scheduler.nodes[i];

        if (node && node->threads == 0 &&
            d->life.members.now < node->progress_ns + CAPACITY_WAIT_NS)
            return true;
    }
    return false;
}

static void plan(struct dispatcher *d, struct operation *operation)
{
    const bool is_quick = operation_is_quick(operation);
    double local = 0, remote = 0;

    for (const struct operation *other = d->first; other; other = other->next) {
        if (other->state != OPERATION_NEW && operation_is_quick(other) == is_quick)
            *(other->is_local ? &local : &remote) += operation_cost_left(other);
    }
    scheduler_plan(&d->scheduler, operation, local, remote);
}

static void begin(struct dispatcher *d, struct operation *operation)
{
    const struct block *block = &operation->block;
    size_t unknown = 0;

    if (operation->where == OPERATION_NODES && expects_capacity(d))
        return;
    if (operation->tiling.batch == 0)
        plan(d, operation);
    d->status.begun_ns = d->life.members.now;
    operation->state = OPERATION_RUNNING;
    operation->blocks = tiling_count(block, operation->tiling);
    operation->writers = calloc(operation->blocks, sizeof *operation->writers);
    if (!operation->writers || !tasks_open(&operation->tasks, operation->blocks))
        operation->error = no_memory;
    if (!d->config.is_service && !d->config.lifecycle.in_process) {
        actions_event(d->life.members.out, EVENT_BEGIN,
                      "nodes=%" PRIu32 " blocks=%" PRIu64 " rows=%" PRIu64, d->life.members.able,
                      operation->blocks, operation_tile(operation, 0).last + 1);
    }
    if (operation->is_local || operation->client == 0)
        return;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        unknown += operation->kept[side] ? 0 : block_len(block, side);
    if (unknown <= INLINE_HASH_MAX)
        operation_set_keys(operation);
    else if (add_task(d, operation, LOCAL_HASH, 0))
        operation->state = OPERATION_HASHING;
}

/* Hands out one block.  false: the operation must wait. */
static bool assign(struct dispatcher *d, struct operation *operation)
{
    const enum local_kind kind = operation_is_quick(operation) ? LOCAL_QUICK : LOCAL_LARGE;
    const bool is_patient =
        operation->where == OPERATION_NODES && operation->block.op != BLOCK_INFER;
    uint64_t idx;

    if (operation->state != OPERATION_RUNNING || operation->error)
        return false;
    if (!operation->is_local) {
        const enum scheduler_result result = scheduler_assign(&d->scheduler, operation);

        if (result == SCHEDULER_ASSIGNED || result == SCHEDULER_WAIT ||
            (result == SCHEDULER_ALL_LATE && is_patient) || !d->config.lifecycle.needs_no_nodes)
            return result == SCHEDULER_ASSIGNED;
    }
    if (d->unfinished[kind] >= d->config.threads ||
        !tasks_take(&operation->tasks, local_holder, &idx))
        return false;
    operation->writers[idx] = local_holder;
    return add_task(d, operation, kind, idx) != NULL;
}

static void hand_back(struct dispatcher *d, struct operation *operation)
{
    operation->repeated = operation->tasks.repeated;
    tasks_close(&operation->tasks);
    free(operation->writers);
    operation->next = d->finished;
    d->finished = operation;
}

static void finish(struct dispatcher *d, struct operation *operation)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            queue_abandon(d->scheduler.nodes[i], operation);
    d->status.end_ns = d->life.members.now;
    hand_back(d, operation);
    if (!d->config.is_service)
        lifecycle_finish(&d->life, operation->error ? EXIT_OTHER : EXIT_DONE,
                         operation->error ? operation->error : "done");
}

/* Offers a node's blocks to others.  Samples go to the coordinator, which cannot be lost too. */
static void reissue(struct dispatcher *d, struct node_queue *node)
{
    node->is_late = true;
    for (uint32_t i = 0; i < node->count; i++) {
        struct operation *operation = node->assignments[i].operation;

        if (!operation)
            continue;
        tasks_requeue(&operation->tasks, node->member->id);
        operation->is_local |= operation->block.op == BLOCK_INFER && operation_is_quick(operation);
    }
    d->changed = true;
}

static void watch_nodes(struct dispatcher *d)
{
    d->late_ns = UINT64_MAX;
    for (uint32_t i = 0; i < d->scheduler.end; i++) {
        struct node_queue *node = d->scheduler.nodes[i];
        const uint64_t deadline = node ? queue_deadline(node) : UINT64_MAX;

        if (node && node->is_late && node->count + node->in_flight == 0) {
            node->is_late = false;
            node->false_alarms += node->false_alarms < FALSE_ALARMS_MAX;
            d->changed = true;
        } else if (node && deadline <= d->life.members.now) {
            reissue(d, node);
        } else if (deadline < d->late_ns) {
            d->late_ns = deadline;
        }
    }
}

static void on_advance(void *job)
{
    struct dispatcher *d = job;

    if (!d->changed && d->life.members.now < d->late_ns)
        return;
    d->changed = false;
    for (struct local_task *task; (task = local_queue_pop(&d->returned)); free(task))
        on_task_done(d, task);
    /* An operation that gets a block goes to the back, so that all take turns. */
    for (struct operation **at = &d->first; *at;) {
        struct operation *operation = *at;

        if (operation->cancelled)
            operation->error = "the request was cancelled";
        else if (operation->state == OPERATION_NEW)
            begin(d, operation);
        const bool is_complete = operation->blocks > 0 && operation->done == operation->blocks;
        if (assign(d, operation))
            append(d, take_out(d, at));
        else if ((is_complete || operation->error) && operation->local_tasks == 0)
            finish(d, take_out(d, at));
        else
            at = &operation->next;
    }
    watch_nodes(d);
}

static void on_tick(void *job)
{
    struct dispatcher *d = job;
    struct members *members = &d->life.members;
    const struct node_queue *idle = scheduler_idle_node(&d->scheduler);

    for (uint32_t i = 0; i < d->scheduler.end; i++) {
        struct node_queue *node = d->scheduler.nodes[i];

        if (!node)
            continue;
        member_judge(members, node->member, PATIENCE_WORK, node->count + (node->threads == 0));
        node->rtt_ns = step_conn_stats(members->ep, node->member->conn).rtt_smoothed_ns;
        speed_recover(&node->speed);
        if (idle && queue_is_straggler(node, idle))
            reissue(d, node);
        if (node->count == 0 && !d->first)
            queue_trim(node);
    }
    speed_recover(&d->scheduler.local);
    rate_recover(&d->scheduler.link.rate);
    d->changed = true;
}

/* ---------- results ---------- */

static void compare_copy(struct dispatcher *d, const struct member *member,
                         const struct assignment *assignment, const struct input *input)
{
    const struct tile *tile = &assignment->tile;
    char text[ACTION_TEXT_MAX];

    /* An exact tile has whole rows, so its part of C has no gaps. */
    if (!tile->block.exact || d->config.check || d->mixed ||
        memcmp(tile_row(tile, &assignment->operation->data, BLOCK_C, 0) + input->head.aux,
               input->body, input->body_len) == 0)
        return;
    text_format(text, sizeof text,
                "two nodes, one of them %s, computed rows %" PRIu64 "..%" PRIu64
                " differently; use --check to find the faulty one",
                member->name, tile->first, tile->last);
    lifecycle_finish(&d->life, EXIT_OTHER, text);
}

/* Results go straight into C, so a block has one writer.  A late node may write only until the
 * block's new holder begins to. */
static void store(struct dispatcher *d, const struct node_queue *node,
                  const struct assignment *assignment, const struct input *input)
{
    struct operation *operation = assignment->operation;
    uint32_t *writer = &operation->writers[assignment->idx];

    if (operation->tasks.all[assignment->idx].done) {
        compare_copy(d, node->member, assignment, input);
        return;
    }
    if (input->head.aux == 0 && (*writer == 0 || !node->is_late))
        *writer = node->member->id;
    if (*writer != node->member->id)
        return;
    tile_write(&assignment->tile, &operation->data, input->head.aux, input->body, input->body_len);
    if (assignment->received < block_len(&assignment->tile.block, BLOCK_C))
        return;
    tasks_complete(&operation->tasks, assignment->idx);
    operation->remote_blocks++;
    if (!d->config.check || operation->block.op == BLOCK_INFER) {
        count_done(d, operation);
        return;
    }
    struct local_task *task = add_task(d, operation, LOCAL_CHECK, assignment->idx);
    if (task) {
        task->seed = d->life.members.config.run_id + operation->serial;
        task->instance = node->member->instance;
        memcpy(task->name, node->member->name, sizeof task->name);
    }
}

static bool on_result(struct dispatcher *d, struct node_queue *node, const struct input *input)
{
    const struct assignment *assignment = queue_on_result(node, input);

    if (!assignment)
        return false;
    if (assignment->operation)
        store(d, node, assignment, input);
    if (assignment->received == block_len(&assignment->tile.block, BLOCK_C)) {
        speed_sample(&node->speed, &assignment->tile.block, input->head.busy_ns);
        queue_pop(node);
        d->changed = true;
    }
    return true;
}

/* ---------- members ---------- */

static bool on_capacity(struct dispatcher *d, struct node_queue *node, const struct message *head)
{
    const struct rdt_addr loopback = rdt_addr_v4(127, 0, 0, 1, node->member->peer.port);
    const bool is_here = rdt_addr_equal(&node->member->peer, &loopback);

    if (node->threads > 0 || head->count == 0 || head->count > THREADS_MAX ||
        head->aux < d->config.welcome.needed)
        return false;
    node->threads = head->count;
    node->memory = head->aux;
    node->speed = speed_from_probe(head->busy_ns);
    node->shares_cpu = is_here && head->first == 0;
    if (!is_here && d->scheduler.link.sent == 0)
        d->scheduler.link.rate = (struct rate){ethernet_rate, ethernet_rate};
    if (d->config.is_service) {
        actions_event(d->life.members.out, EVENT_MEASURED,
                      "node=%s device=%s gflops=%.1f memory_mib=%" PRIu64, node->member->name,
                      head->first ? "opencl" : "cpu", node->speed.blas.now * node->threads,
                      node->memory >> 20);
    }
    d->changed = true;
    return true;
}

static void on_message(void *job, struct member *member, const struct input *input)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];

    if ((input->head.kind == MSG_RESULT && !on_result(d, node, input)) ||
        (input->head.kind == MSG_CAPACITY && !on_capacity(d, node, &input->head)))
        member_drop(&d->life.members, member, MEMBER_PROTOCOL);
}

static void on_released(void *job, struct member *member)
{
    const struct dispatcher *d = job;

    queue_on_released(d->scheduler.nodes[member->idx]);
}

static void on_welcome(void *job, struct member *member, struct action *welcome)
{
    const struct dispatcher *d = job;
    uint8_t body[BLOCK_BODY_MAX];

    (void)member;
    welcome->head.aux = PURPOSE_PRODUCT;
    welcome->head.hash = d->config.fingerprint;
    actions_copy_body(d->life.members.out, welcome, body,
                      block_welcome_encode(&d->config.welcome, body));
}

static bool on_member_up(void *job, struct member *member, const struct body_ready *ready,
                         char *details)
{
    struct dispatcher *d = job;
    struct members *members = &d->life.members;
    struct node_queue *node = calloc(1, sizeof *node);
    const bool differs = ready->fingerprint != d->config.fingerprint;

    if (!node) {
        member_refuse(members, member, "the coordinator is out of memory", false);
        return false;
    }
    node->members = members;
    node->member = member;
    node->link = &d->scheduler.link;
    node->progress_ns = members->now;
    member_moved(members, member);
    free(d->scheduler.nodes[member->idx]);
    d->scheduler.nodes[member->idx] = node;
    d->scheduler.end = members->end;
    if (differs && (d->config.is_service || d->first->block.op == BLOCK_MULTIPLY)) {
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"its BLAS kernel rounds differently; the "
                      "low-order bits of the result may differ between runs\"",
                      member->name);
    }
    details[0] = '\0';
    d->mixed |= differs;
    d->status.helped++;
    return true;
}

static void on_member_down(void *job, struct member *member, enum member_end end, char *details)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];

    (void)end;
    text_append(details, ACTION_TEXT_MAX, " blocks=%" PRIu32 " finished=%" PRIu64 " nodes=%" PRIu32,
                node ? node->count : 0, node ? node->finished : 0, d->life.members.able);
    if (!node)
        return;
    reissue(d, node);
    d->scheduler.link.in_flight -= node->in_flight;
    d->scheduler.nodes[member->idx] = NULL;
    free(node);
}

static void on_start(void *job)
{
    struct dispatcher *d = job;

    d->changed = true;
}

static void on_interrupt(void *job, enum exit_code code, const char *text)
{
    struct dispatcher *d = job;
    char line[ACTION_TEXT_MAX];

    d->status.stopping = true;
    if (d->config.is_service)
        return;
    if (code == EXIT_NODES) {
        text_format(line, sizeof line,
                    "no node is left, and none joined within %" PRIu64 " s: %" PRIu64 " of %" PRIu64
                    " blocks done",
                    d->config.lifecycle.wait_ns / 1000000000, d->first->done, d->first->blocks);
    } else {
        text_format(line, sizeof line, "%s; nothing was written", text);
    }
    lifecycle_finish(&d->life, code, line);
}

static const struct job_type dispatching = {
    .welcome = on_welcome,
    .member_up = on_member_up,
    .member_down = on_member_down,
    .start = on_start,
    .message = on_message,
    .released = on_released,
    .tick = on_tick,
    .advance = on_advance,
    .interrupt = on_interrupt,
};

/* ---------- the owner's calls ---------- */

int dispatcher_open(struct dispatcher **out, const struct dispatcher_config *config)
{
    struct dispatcher *d = calloc(1, sizeof *d);

    if (!d)
        return NN_ENOMEM;
    d->config = *config;
    d->end = &d->first;
    d->scheduler.link.rate = (struct rate){loopback_rate, loopback_rate};
    d->scheduler.local = speed_from_probe(config->probe_ns);
    d->scheduler.threads = config->threads;
    d->scheduler.cpus = config->cpus;
    lifecycle_init(&d->life, &config->lifecycle, &dispatching, d);
    *out = d;
    return 0;
}

void dispatcher_free(struct dispatcher *d)
{
    if (!d)
        return;
    assert(!d->first);
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        free(d->scheduler.nodes[i]);
    for (size_t kind = 0; kind < LOCAL_KINDS; kind++)
        local_queue_free(&d->waiting[kind]);
    local_queue_free(&d->returned);
    free(d);
}

struct lifecycle *dispatcher_lifecycle(struct dispatcher *d)
{
    return &d->life;
}

uint64_t dispatcher_deadline(const struct dispatcher *d)
{
    const uint64_t tick_ns = lifecycle_deadline(&d->life), own_ns = d->changed ? 0 : d->late_ns;

    return d->life.phase == LIFECYCLE_RUN && own_ns < tick_ns ? own_ns : tick_ns;
}

void dispatcher_submit(struct dispatcher *d, struct operation *operation)
{
    operation->serial = ++d->submitted;
    append(d, operation);
    d->changed = true;
}

void dispatcher_forget(struct dispatcher *d, uint64_t key)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            cache_forget(&d->scheduler.nodes[i]->cache, key);
}

struct local_task *dispatcher_next_task(struct dispatcher *d)
{
    for (size_t kind = 0; kind < LOCAL_KINDS; kind++) {
        if (d->waiting[kind].first && d->running[kind] < d->config.threads) {
            d->running[kind]++;
            return local_queue_pop(&d->waiting[kind]);
        }
    }
    return NULL;
}

struct operation *dispatcher_next_finished(struct dispatcher *d)
{
    struct operation *operation = d->finished;

    if (operation)
        d->finished = operation->next;
    return operation;
}

void dispatcher_task_done(struct dispatcher *d, struct local_task *task)
{
    d->running[task->kind]--;
    local_queue_push(&d->returned, task);
    d->changed = true;
}

void dispatcher_abort(struct dispatcher *d, const char *error)
{
    while (d->first) {
        d->first->error = error;
        hand_back(d, take_out(d, &d->first));
    }
}

struct dispatcher_status dispatcher_status(const struct dispatcher *d)
{
    struct dispatcher_status status = d->status;

    status.ready = d->life.members.able;
    return status;
}
