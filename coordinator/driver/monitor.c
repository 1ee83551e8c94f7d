/* SPDX-License-Identifier: MIT */
#include <coordinator/driver/monitor.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <coordinator/status/control_socket.h>
#include <coordinator/status/history.h>
#include <coordinator/store/rundir.h>

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <math.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

static const double window_s = 2, stalled_s = 5;

struct totals {
    double steps, samples, seconds;
};

struct monitor {
    struct status_board *board;
    int dir; /* negative: none */
    struct unix_listener *control;
    struct totals fresh, recent; /* since the last turn; decaying */
    uint64_t started_ns, stalled_ns;
    struct usage usage;
    struct watched {
        uint32_t id; /* of the member that was last listed */
        uint64_t reported_ns;
        struct link_meter downlink;
    } members[MEMBERS_MAX];
};

static double unix_time(void)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

struct monitor *monitor_open(const char *dir)
{
    struct monitor *monitor = calloc(1, sizeof *monitor);

    if (!monitor)
        return NULL;
    monitor->board = status_board_new(dir ? dir : "serve");
    monitor->dir = dir ? open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
    if (!monitor->board || (dir && monitor->dir < 0)) {
        monitor_close(monitor);
        return NULL;
    }
    struct status_model *model = status_board_lock(monitor->board);
    if (dir)
        history_read_logs(model, monitor->dir);
    model->pid = (uint32_t)getpid();
    model->time = unix_time();
    status_board_unlock(monitor->board);
    return monitor;
}

/* A service may replace the status of an earlier service, and nothing else. */
static bool is_taken(int dir)
{
    json_t *old = history_load(dir);
    const bool taken = old ? strcmp(status_text(old, "job"), "serve") != 0
                           : faccessat(dir, "status.json", F_OK, 0) == 0;

    json_decref(old);
    return taken;
}

int monitor_open_service(struct monitor **out, const char *dir, uint32_t threads, char *why,
                         size_t cap)
{
    struct monitor *monitor = *out = dir && rundir_make(dir) < 0 ? NULL : monitor_open(dir);
    char text[ACTION_TEXT_MAX];

    if (!monitor) {
        text_format(why, cap, "%s: cannot open: %s", dir ? dir : "status", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    struct status_model *model = status_board_lock(monitor->board);
    model->is_service = true;
    status_model_add(model, STATUS_LOCAL_ID, "local")->threads = threads;
    status_board_unlock(monitor->board);
    if (!dir)
        return 0;
    if (is_taken(monitor->dir)) {
        text_format(why, cap, "%s: already contains a run or status.json; choose a different --out",
                    dir);
        return EXIT_USAGE;
    }
    const char *reason = monitor_listen(monitor, text, sizeof text);
    if (reason) {
        text_format(why, cap, "cannot listen at %s/%s", dir, reason);
        return EXIT_NOT_STARTED;
    }
    unlinkat(monitor->dir, "status.json", 0);
    return 0;
}

struct monitor *monitor_open_product(const char *dir, const char *name, uint32_t threads)
{
    struct monitor *monitor = monitor_open(dir);

    if (!monitor)
        return NULL;
    struct status_model *model = status_board_lock(monitor->board);
    text_format(model->name, sizeof model->name, "%s", name);
    if (threads > 0)
        status_model_add(model, STATUS_LOCAL_ID, "local")->threads = threads;
    status_board_unlock(monitor->board);
    unlinkat(monitor->dir, "status.json", 0);
    return monitor;
}

const char *monitor_listen(struct monitor *monitor, char *why, size_t cap)
{
    return control_socket_open(&monitor->control, monitor->dir, monitor->board, why, cap);
}

bool monitor_announce(struct monitor *monitor, int fd, bool has_ticket)
{
    char link[32], path[PATH_MAX] = "";

    status_board_lock(monitor->board)->has_ticket = has_ticket;
    status_board_unlock(monitor->board);
    text_format(link, sizeof link, "/proc/self/fd/%d", monitor->dir);
    if (monitor->dir >= 0 && readlink(link, path, sizeof path - 1) < 0)
        return false;
    return write(fd, path, strlen(path) + 1) > 0 && close(fd) == 0;
}

struct status_board *monitor_board(struct monitor *monitor)
{
    return monitor->board;
}

void monitor_event(struct monitor *monitor, const struct event *event)
{
    if (!monitor)
        return;
    status_model_event(status_board_lock(monitor->board), unix_time(), event);
    status_board_unlock(monitor->board);
}

void monitor_record(struct monitor *monitor, const struct record *record)
{
    monitor->fresh.seconds += (double)record->taken_ns / 1e9;
    if (record->kind == RECORD_STEP) {
        monitor->fresh.steps++;
        monitor->fresh.samples += (double)record->samples;
    }
    status_model_record(status_board_lock(monitor->board), record);
    status_board_unlock(monitor->board);
}

void monitor_product(struct monitor *monitor, const struct product_status *product)
{
    status_model_product(status_board_lock(monitor->board), product);
    status_board_unlock(monitor->board);
}

/* ---------- nodes ---------- */

bool monitor_lists(const struct member *member)
{
    return (member->state == MEMBER_JOINING || member->state == MEMBER_READY) && !member->absent;
}

static void update_node(const struct monitor *monitor, struct status_model *model,
                        struct status_node *node, struct members *members)
{
    struct member *member = members_entry(members, node->id);
    const uint64_t reported_ns = monitor->members[member->idx].reported_ns;

    if (member->id != node->id || !monitor_lists(member)) {
        const bool has_left = member->id == node->id && member->end == MEMBER_LEFT;

        status_model_depart(model, node, has_left ? NODE_LEFT : NODE_LOST);
        return;
    }
    if (node->address[0])
        rdt_addr_format(&member->peer, node->address);
    node->plan = member->plan;
    if (reported_ns > 0)
        node->age_s = (double)(members->now - reported_ns) / 1e9;
    if (node->state == NODE_DRAINING)
        member->must_drain = true;
    else if (member->state == MEMBER_JOINING || member->plan.is_joining)
        node->state = NODE_JOINING;
    else
        node->state = member->plan.standby == STANDBY_NO ? NODE_ACTIVE : NODE_STANDBY;
}

static void list_member(struct monitor *monitor, struct status_model *model,
                        const struct member *member, bool in_process)
{
    monitor->members[member->idx] = (struct watched){.id = member->id};
    status_model_prune(model, member->instance);
    struct status_node *node = status_model_add(model, member->id, member->name);
    if (!node)
        return;
    node->instance = member->instance;
    node->threads = member->threads;
    if (!in_process)
        rdt_addr_format(&member->peer, node->address);
}

/* A short run can end before any update has shown its layout. */
static void update_places(struct status_model *model, struct members *members)
{
    for (struct status_node *node = model->nodes; node < model->nodes + model->nodes_count;
         node++) {
        if (node->state >= NODE_LEFT || node->id == STATUS_LOCAL_ID)
            continue;
        const struct member *member = members_entry(members, node->id);

        if (member->id == node->id && member->plan.zone > 0) {
            node->plan.host = member->plan.host;
            node->plan.zone = member->plan.zone;
            node->plan.zone_name = member->plan.zone_name;
        }
    }
}

/* The final status shows the nodes as they were at work, not as they said goodbye. */
static void update_nodes(struct monitor *monitor, struct status_model *model,
                         struct lifecycle *life)
{
    if (life->phase == LIFECYCLE_END) {
        update_places(model, &life->members);
        return;
    }
    for (uint32_t i = 0; i < life->members.end; i++) {
        const struct member *member = &life->members.all[i];

        if (member->absent) /* it is listed again when it returns */
            monitor->members[i].id = 0;
        else if (monitor->members[i].id != member->id && monitor_lists(member))
            list_member(monitor, model, member, life->config.in_process);
    }
    for (uint32_t i = 0; i < model->nodes_count; i++)
        if (model->nodes[i].state < NODE_LEFT && model->nodes[i].id != STATUS_LOCAL_ID)
            update_node(monitor, model, &model->nodes[i], &life->members);
}

/* `drain` judges the nodes by the run's state, so both change under one lock. */
static void update_run(struct monitor *monitor, struct status_model *model, struct lifecycle *life)
{
    const bool gathers = life->phase <= LIFECYCLE_GATHER;

    model->nodes_needed = gathers ? life->config.nodes : life->config.min_nodes;
    model->nodes_hold_work = gathers && life->config.nodes_hold_work;
    if (life->is_paused)
        model->state = RUN_PAUSED;
    else if (model->stop_requested || process_stop_requested() || life->phase == LIFECYCLE_END)
        model->state = RUN_STOPPING;
    else if (!gathers)
        model->state = life->phase == LIFECYCLE_RUN ? RUN_RUNNING : RUN_WAITING;
    update_nodes(monitor, model, life);
}

static void on_metrics(struct monitor *monitor, struct members *members, const struct input *input)
{
    const struct member *member = members_find(members, input->conn);
    struct metrics metrics;

    if (!member || !member_is_able(member) ||
        !metrics_decode(&metrics, input->body, input->body_len))
        return;
    struct watched *watched = &monitor->members[member->idx];
    struct status_node *node = status_model_find(status_board_lock(monitor->board), member->id);
    watched->reported_ns = members->now;
    if (node) {
        node->metrics = metrics;
        node->age_s = 0;
    }
    if (node && input->ep)
        node->downlink =
            link_meter_read(&watched->downlink, input->ep, member->conn, member->id, members->now);
    status_board_unlock(monitor->board);
}

void monitor_input(struct monitor *monitor, struct lifecycle *life, const struct input *input)
{
    const bool is_message = input->kind == IN_MESSAGE;

    if (!monitor)
        return;
    if (is_message && input->head.kind == MSG_METRICS) {
        on_metrics(monitor, &life->members, input);
    } else if (input->kind == IN_CLOSED || (is_message && input->head.kind == MSG_READY)) {
        update_run(monitor, status_board_lock(monitor->board), life);
        status_board_unlock(monitor->board);
    }
}

/* ---------- turns ---------- */

/* Steps are reported in batches, so only a pause much longer than the last batch is a stall. */
static void update_rates(struct monitor *monitor, struct status_model *model, uint64_t now_ns)
{
    const struct totals fresh = monitor->fresh;
    struct totals *recent = &monitor->recent;

    if (fresh.steps > 0 && fresh.seconds > 0) {
        const double keep = exp(-fresh.seconds / window_s);

        recent->steps = recent->steps * keep + fresh.steps;
        recent->samples = recent->samples * keep + fresh.samples;
        recent->seconds = recent->seconds * keep + fresh.seconds;
        model->throughput = recent->samples / recent->seconds;
        model->step_s = recent->seconds / recent->steps;
        monitor->fresh = (struct totals){0, 0, 0};
        monitor->stalled_ns = now_ns + (uint64_t)(1e9 * (stalled_s + 3 * fresh.seconds));
    } else if (recent->steps > 0 && (now_ns > monitor->stalled_ns || model->state == RUN_WAITING ||
                                     model->state == RUN_PAUSED)) {
        model->throughput = 0;
    }
}

void monitor_turn(struct monitor *monitor, struct lifecycle *life, uint64_t now_ns)
{
    if (!monitor)
        return;
    struct status_model *model = status_board_lock(monitor->board);
    const bool must_stop = model->stop_requested && !process_stop_requested();

    model->time = unix_time();
    update_run(monitor, model, life);
    update_rates(monitor, model, now_ns);
    status_board_unlock(monitor->board);
    if (must_stop)
        raise(SIGTERM);
}

void monitor_service_turn(struct monitor *monitor, struct meter *meter, double file_share,
                          uint64_t operations, const struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct metrics metrics = {.links_count = 0};

    if (!monitor)
        return;
    const bool is_due = meter_is_due(meter, now_ns);
    if (is_due) {
        usage_read(&monitor->usage, "");
        meter_read(meter, &monitor->usage, ep, now_ns, &metrics);
        /* The threads spend this share of their busy time on files, which counts as waiting. */
        metrics.values[METRIC_WAIT_SHARE] += file_share * (1 - metrics.values[METRIC_WAIT_SHARE]);
    }
    if (monitor->started_ns == 0)
        monitor->started_ns = now_ns;
    struct status_model *model = status_board_lock(monitor->board);
    struct status_node *local = status_model_find(model, STATUS_LOCAL_ID);
    const double uptime_s = (double)(now_ns - monitor->started_ns) / 1e9;

    if (local && is_due)
        local->metrics = metrics;
    if (local)
        local->age_s = (double)(now_ns - meter->read_ns) / 1e9;
    if (model->is_service)
        model->step = operations;
    if (model->is_service && uptime_s >= model->seconds + 1) {
        model->throughput = ((double)operations - model->samples) / (uptime_s - model->seconds);
        curve_add(&model->curves[CURVE_THROUGHPUT], (uint64_t)uptime_s, model->throughput,
                  uptime_s - model->seconds);
        model->samples = (double)operations;
        model->seconds = uptime_s;
    }
    status_board_unlock(monitor->board);
}

void monitor_set_outcome(struct monitor *monitor, int code)
{
    struct status_model *model = status_board_lock(monitor->board);

    model->time = unix_time();
    status_model_end(model, status_state_of_exit(code));
    status_board_unlock(monitor->board);
}

/* A failure to save loses only the node metrics, since the rest is in the logs. */
void monitor_end(struct monitor *monitor, int code)
{
    monitor_set_outcome(monitor, code);
    if (monitor->dir >= 0 && !history_save(monitor->board, monitor->dir))
        fprintf(stderr, "gradwire-coordinator: warning: cannot write status.json: %s\n",
                strerror(errno));
}

void monitor_close(struct monitor *monitor)
{
    if (!monitor)
        return;
    unix_listener_close(monitor->control);
    status_board_free(monitor->board);
    if (monitor->dir >= 0)
        close(monitor->dir);
    free(monitor);
}
