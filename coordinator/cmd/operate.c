/* SPDX-License-Identifier: MIT */
/* `status`, `top`, `stop`, `drain` and `report`: the commands that use the status of a run. */
#include <coordinator/cmd/command.h>

#include <cluster/util/text.h>
#include <coordinator/cmd/top.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/serve/dashboard/report.h>
#include <coordinator/status/view.h>
#include <coordinator/store/product_dir.h>

#include <errno.h>
#include <jansson.h>
#include <poll.h>
#include <unistd.h>

enum { EVENTS_SHOWN = 5, DRAIN_POLL_MS = 100 };

extern const struct command top_command, stop_command, drain_command;

static void print_wrapped(const char *text)
{
    char line[VIEW_LINE_MAX];

    while (*text) {
        text = view_wrap(text, VIEW_COLUMNS, line);
        puts(line);
    }
}

static void print_stages(const json_t *nodes)
{
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);

        if (status_number(node, "stage") > 0 && strcmp(status_text(node, "state"), "active") == 0)
            printf("stage %.0f on %s: %s\n", status_number(node, "stage"),
                   status_text(node, "name"), status_text(node, "layers"));
    }
}

static void print_status(const json_t *document)
{
    const json_t *nodes = json_object_get(document, "nodes");
    const json_t *events = json_object_get(document, "events");
    const struct view_table table = view_table(document, VIEW_LINE_MAX);
    const size_t end = json_array_size(events);
    char line[VIEW_LINE_MAX];

    for (int i = 0; i < VIEW_SUMMARY_LINES; i++) {
        view_summary(document, i, VIEW_LINE_MAX, line);
        if (line[0])
            puts(line);
    }
    print_wrapped(status_text(json_object_get(document, "bottleneck"), "text"));
    print_wrapped(status_text(document, "advice"));
    view_node(table, NULL, line);
    if (json_array_size(nodes) > 0)
        printf("\n%s\n", line);
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        view_node(table, json_array_get(nodes, i), line);
        puts(line);
    }
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        view_card(json_array_get(nodes, i), line);
        print_wrapped(line);
    }
    for (int zone = 1, zones = view_zones_count(document); zone <= zones; zone++) {
        view_zone(document, zone, line);
        print_wrapped(line);
    }
    print_stages(nodes);
    if (end > 0)
        putchar('\n');
    for (size_t i = end > EVENTS_SHOWN ? end - EVENTS_SHOWN : 0; i < end; i++) {
        view_event(json_array_get(events, i), line);
        puts(line);
    }
}

static int show(const struct status_source *source, const struct args *args, char *why, size_t cap)
{
    json_t *document = status_source_read(source, STATUS_ALL, why, cap);
    int code = EXIT_DONE;

    if (!document)
        return errno == ENOENT ? EXIT_USAGE : EXIT_OTHER;
    if (args->command == &top_command) {
        code = top_run(source, document, why, cap);
    } else if (args->json) {
        char *text = status_dump(document);

        text_format(why, cap, "not enough memory");
        code = text ? EXIT_DONE : EXIT_OTHER;
        if (text)
            puts(text);
        free(text);
    } else {
        print_status(document);
    }
    json_decref(document);
    return code;
}

/* A killed coordinator leaves its socket behind. */
static bool was_killed(const struct status_source *source)
{
    return faccessat(source->dir, "control.sock", F_OK, 0) == 0;
}

static int stop(const struct status_source *source, char *why, size_t cap)
{
    const uint64_t old_output = product_dir_output_inode(source->name);
    json_t *reply = status_source_ask(source, "stop", why, cap);
    const bool was_running = reply != NULL;
    /* A run that stops while it gathers leaves the state that an earlier process saved. */
    const bool had_started = reply && !json_is_true(json_object_get(reply, "gathering"));
    char line[VIEW_LINE_MAX] = "stopped before the first step; nothing was saved";

    if (!reply && errno != ENOENT)
        return EXIT_OTHER;
    json_decref(reply);
    text_format(why, cap, "the coordinator was killed before it could stop cleanly");
    if (was_running && was_killed(source))
        return EXIT_OTHER;
    json_t *document = status_source_read(source, 0, why, cap);
    if (!document && !was_running)
        return EXIT_USAGE;
    const char *state = status_text(document, "state");
    const bool failed = strcmp(state, "failed") == 0 || strcmp(state, "interrupted") == 0;
    if (document)
        view_summary(document, 0, VIEW_LINE_MAX, line);
    else if (source->is_product && product_dir_output_inode(source->name) != old_output)
        text_format(line, sizeof line, "%s finished before it could stop; the result is written",
                    source->command);
    else if (source->is_product)
        text_format(line, sizeof line, "stopped before any tile was saved; nothing was written");
    json_decref(document);
    printf("%s%s\n", was_running ? "" : "nothing to stop; ", line);
    text_format(why, cap, "the run did not stop cleanly; see the coordinator's output");
    return had_started && failed ? EXIT_OTHER : EXIT_DONE;
}

static const char *state_of(const json_t *document, const json_t *id)
{
    const json_t *nodes = json_object_get(document, "nodes");

    for (size_t i = 0; i < json_array_size(nodes); i++)
        if (json_equal(json_object_get(json_array_get(nodes, i), "id"), id))
            return status_text(json_array_get(nodes, i), "state");
    return "left";
}

/* The end of the run releases the node as well. */
static int after_end(const struct status_source *source, char *why, size_t cap)
{
    text_format(why, cap, "the coordinator was killed; the node may still be running");
    return was_killed(source) ? EXIT_OTHER : EXIT_DONE;
}

static int wait_until_gone(const struct status_source *source, const json_t *id, char *why,
                           size_t cap)
{
    for (;;) {
        json_t *document = status_source_ask(source, "status 0", why, cap);

        if (!document)
            return errno == ENOENT ? after_end(source, why, cap) : EXIT_OTHER;
        const bool has_left = strcmp(state_of(document, id), "left") == 0;
        const bool is_lost = strcmp(state_of(document, id), "lost") == 0;
        json_decref(document);
        text_format(why, cap, "the node was lost before it could leave, and may join again");
        if (has_left || is_lost)
            return has_left ? EXIT_DONE : EXIT_OTHER;
        poll(NULL, 0, DRAIN_POLL_MS);
    }
}

static int drain(const struct status_source *source, const char *node, char *why, size_t cap)
{
    char request[CONTROL_REQUEST_MAX];

    text_format(request, sizeof request, "drain %s", node);
    json_t *reply = status_source_ask(source, request, why, cap);
    if (!reply)
        return EXIT_OTHER;
    const json_t *id = json_object_get(reply, "id");
    text_format(why, cap, "%s", status_text(reply, "error"));
    const int code = id ? wait_until_gone(source, id, why, cap) : EXIT_USAGE;
    json_decref(reply);
    if (code == EXIT_DONE)
        printf("%s has left\n", node);
    return code;
}

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    const size_t cap = COMMAND_WHY_MAX;
    struct status_source source;

    if (!status_source_open(&source, args->first, why, cap))
        return EXIT_USAGE;
    const int code = args->command == &stop_command    ? stop(&source, why, cap)
                     : args->command == &drain_command ? drain(&source, args->second, why, cap)
                                                       : show(&source, args, why, cap);
    close(source.dir);
    return code;
}

static int report(struct args *args, char why[COMMAND_WHY_MAX])
{
    const char *path = args->out ? args->out : "report.html";
    char line[COMMAND_WHY_MAX];
    const int code = report_write(path, args->operands, args->operands_count, why, COMMAND_WHY_MAX);

    if (code != 0)
        return code;
    text_format(line, sizeof line, "wrote %s", path);
    puts(line);
    return 0;
}

const struct command status_command = {
    .name = "status",
    .summary = "  status DIR           print a run's progress, node metrics and bottleneck\n",
    .operands = {1, 1, "DIR"},
    .shared = "--json",
    .run = run,
};

const struct command top_command = {
    .name = "top",
    .summary = "  top DIR              watch a run in the terminal\n",
    .operands = {1, 1, "DIR"},
    .run = run,
};

const struct command stop_command = {
    .name = "stop",
    .summary = "  stop DIR             stop a run with a checkpoint, and wait for it\n",
    .operands = {1, 1, "DIR"},
    .run = run,
};

const struct command drain_command = {
    .name = "drain",
    .summary = "  drain DIR NODE       take a node out of a run without losing work\n",
    .operands = {2, 2, "DIR and NODE"},
    .run = run,
};

const struct command report_command = {
    .name = "report",
    .summary = "  report DIR...        write an HTML page that shows or compares up to 16 runs\n",
    .operands = {1, ARGS_OPERANDS_MAX, "at least one DIR"},
    .shared = "-o",
    .help = "report options:\n"
            "  -o OUT.html          output file (default report.html)\n",
    .run = report,
};
