/* SPDX-License-Identifier: MIT */
#include <coordinator/status/view.h>

#include <cluster/util/text.h>

#include <jansson.h>
#include <math.h>
#include <time.h>

enum { CELL_MAX = 16, NAME_MIN = 4, STATE_WIDTH = 8 };

static const struct column {
    const char *title, *key;
    int width;
    enum { AS_AMOUNT, AS_TIME, AS_PERCENT } format;
} columns[] = {
    {"GF/s", "gflops", 4, AS_AMOUNT},
    {"P50", "step_p50_s", 5, AS_TIME},
    {"P99", "step_p99_s", 5, AS_TIME},
    {"WAIT", "wait_share", 4, AS_PERCENT},
    {"CPU", "cpu_cores", 3, AS_AMOUNT},
    {"RES", "resident_bytes", 4, AS_AMOUNT},
    {"FREE", "free_bytes", 4, AS_AMOUNT},
    {"IN", "goodput_in_bytes_per_s", 4, AS_AMOUNT},
    {"OUT", "goodput_out_bytes_per_s", 4, AS_AMOUNT},
    {"RTT", "rtt_s", 5, AS_TIME},
    {"LOSS", "packet_loss", 4, AS_PERCENT},
    {"STL", "staleness_steps", 3, AS_AMOUNT},
    {"W", "power_watts", 3, AS_AMOUNT},
};

enum { COLUMNS = sizeof columns / sizeof *columns };

static void append_known(char *out, const char *before, double value, int decimals,
                         const char *after)
{
    if (isfinite(value))
        text_append(out, VIEW_LINE_MAX, "%s%.*f%s", before, decimals, value, after);
}

static void append_duration(char *out, const char *before, double seconds)
{
    if (seconds >= 0 && seconds < 1e9)
        text_append(out, VIEW_LINE_MAX, "%s%d:%02d:%02d", before, (int)seconds / 3600,
                    (int)seconds / 60 % 60, (int)seconds % 60);
}

/* Names differ at their ends, so a long one loses its start. */
static void append_tail(char *out, const char *text, int width)
{
    const bool is_cut = strlen(text) > (size_t)width;
    const char *tail = is_cut ? text + strlen(text) - (width - 1) : text;

    while (((unsigned char)*tail & 0xc0) == 0x80)
        tail++;
    text_append(out, VIEW_LINE_MAX, "%s%s", is_cut ? "~" : "", tail);
}

static void write_progress(const json_t *document, int width, char *out)
{
    const double step = status_number(document, "step"), steps = status_number(document, "steps");
    const bool is_product = status_is_product(document);
    const double left_s = is_product ? status_number(document, "eta_s")
                                     : (steps - step) * status_number(document, "step_s");
    const double seconds = status_number(document, "seconds");
    const bool is_untimed = strcmp(status_text(document, "job"), "group") == 0 && seconds <= 0;
    const bool is_stalled = !is_product && status_number(document, "throughput") <= 0;
    char rest[VIEW_LINE_MAX];

    text_format(rest, sizeof rest, ": %s", status_text(document, "state"));
    if (strcmp(status_text(document, "job"), "serve") == 0)
        append_known(rest, "  ", step, 0, " operations");
    else
        append_known(rest, is_product ? "  tile " : "  step ", step, 0, "");
    append_known(rest, "/", steps, 0, "");
    append_known(rest, "  ", floor(100 * status_number(document, "progress")), 0, " %");
    const bool is_fractional = status_number(document, "epochs_done") >= 0;
    const double epoch = status_number(document, is_fractional ? "epochs_done" : "epoch");

    append_known(rest, "  epoch ", epoch, is_fractional ? 2 : 0, "");
    if (epoch > 0)
        append_known(rest, "/", status_number(document, "epochs"), is_fractional ? 2 : 0, "");
    if (!is_untimed)
        append_duration(rest, "  ", seconds);
    if (strcmp(status_text(document, "state"), "running") == 0 && !is_stalled)
        append_duration(rest, "  ETA ", left_s);
    width -= (int)strlen(rest);
    append_tail(out, status_text(document, "name"), width > NAME_MIN ? width : NAME_MIN);
    text_append(out, VIEW_LINE_MAX, "%s", rest);
}

static void write_results(const json_t *document, char *out)
{
    const double rate = status_number(document, "throughput");
    const double loss = status_number(document, "loss"),
                 test = status_number(document, "test_loss");

    text_format(out, VIEW_LINE_MAX, "%s", status_text(document, "strategy"));
    append_known(out, "  ", status_number(document, "gradient_bits"), 0, "-bit gradients");
    if (!isnan(rate))
        text_append(out, VIEW_LINE_MAX, "%s%.*f %s", out[0] ? "  " : "", rate < 10, rate,
                    status_text(document, "throughput_unit"));
    append_known(out, "  ", status_number(document, "tokens_per_s"), 0, " tokens/s");
    if (!isnan(loss))
        text_append(out, VIEW_LINE_MAX, "  loss %.4g", loss);
    if (!isnan(test))
        text_append(out, VIEW_LINE_MAX, "  %s loss %.4g",
                    *status_text(document, "model") ? "validation" : "test", test);
    append_known(out, "  accuracy ", 100 * status_number(document, "test_accuracy"), 2, " %");
}

void view_summary(const json_t *document, int idx, int width, char out[VIEW_LINE_MAX])
{
    const json_t *split = json_object_get(document, "split");

    out[0] = '\0';
    if (idx == 0) {
        write_progress(document, width, out);
    } else if (idx == 1) {
        write_results(document, out);
    } else {
        append_known(out, "compute ", 100 * status_number(split, "compute"), 0, " %");
        append_known(out, "  network ", 100 * status_number(split, "network"), 0, " %");
        append_known(out, "  waiting ", 100 * status_number(split, "waiting"), 0, " %");
    }
}

struct view_table view_table(const json_t *document, int width)
{
    const json_t *nodes = json_object_get(document, "nodes");
    struct view_table table = {.name_width = NAME_MIN,
                               .has_ended = json_is_false(json_object_get(document, "live"))};

    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        const int len = (int)strnlen(status_text(node, "name"), BODY_NAME_MAX);

        table.name_width = len > table.name_width ? len : table.name_width;
        table.has_power |= !isnan(status_number(node, "power_watts"));
    }
    width -= 1 + STATE_WIDTH;
    for (int i = 0; i < COLUMNS - !table.has_power; i++)
        width -= 1 + columns[i].width;
    if (table.name_width > width)
        table.name_width = width > NAME_MIN ? width : NAME_MIN;
    return table;
}

/* At most three digits and a unit. */
static void write_cell(const struct column *column, double value, char out[CELL_MAX])
{
    static const char *const units[][6] = {[AS_AMOUNT] = {"", "k", "M", "G", "T"},
                                           [AS_TIME] = {"us", "ms", "s"},
                                           [AS_PERCENT] = {"%"}};
    static const double scales[] = {[AS_AMOUNT] = 1, [AS_TIME] = 1e6, [AS_PERCENT] = 100};
    const char *const *unit = units[column->format];

    for (value *= scales[column->format]; value >= 999.5 && unit[1]; unit++)
        value /= 1000;
    if (isnan(value))
        text_format(out, CELL_MAX, "-");
    else
        text_format(out, CELL_MAX, "%.*f%s", value > 0 && value < 9.95, value, *unit);
}

void view_node(struct view_table table, const json_t *node, char out[VIEW_LINE_MAX])
{
    char name[VIEW_LINE_MAX] = "", cell[CELL_MAX];
    const char *state = node ? status_text(node, "state") : "STATE";

    if (table.has_ended && strcmp(state, "active") == 0)
        state = "ended";
    append_tail(name, node ? status_text(node, "name") : "NODE", table.name_width);
    text_format(out, VIEW_LINE_MAX, "%-*s %-*s", table.name_width, name, STATE_WIDTH, state);
    for (int i = 0; i < COLUMNS - !table.has_power; i++) {
        write_cell(&columns[i], status_number(node, columns[i].key), cell);
        text_append(out, VIEW_LINE_MAX, " %*s", columns[i].width, node ? cell : columns[i].title);
    }
}

void view_card(const json_t *node, char out[VIEW_LINE_MAX])
{
    const char *card = status_text(node, "card"), *state = status_text(node, "state");
    const double gib = 1 << 30;

    out[0] = '\0';
    if (!card[0] || strcmp(state, "left") == 0 || strcmp(state, "lost") == 0)
        return;
    text_format(out, VIEW_LINE_MAX, "%s: %s", status_text(node, "name"), card);
    append_known(out, ", memory ", status_number(node, "card_used_bytes") / gib, 2, "");
    append_known(out, " of ", status_number(node, "card_memory_bytes") / gib, 1, " GiB");
    append_known(out, ", load ", 100 * status_number(node, "card_load"), 0, " %");
}

/* 0: the node is not in the layout. */
static int place_of(const json_t *nodes, size_t idx, const char *level)
{
    const double place = status_number(json_array_get(nodes, idx), level);

    return place >= 1 && place <= STATUS_NODES_MAX ? (int)place : 0;
}

int view_zones_count(const json_t *document)
{
    const json_t *nodes = json_object_get(document, "nodes");
    bool is_host[STATUS_NODES_MAX + 1] = {false};
    int placed = 0, hosts = 0, zones = 0;

    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const int host = place_of(nodes, i, "host"), zone = place_of(nodes, i, "zone");

        placed += host > 0;
        hosts += host > 0 && !is_host[host];
        is_host[host] = true;
        zones = zone > zones ? zone : zones;
    }
    return zones > 1 || (hosts > 1 && hosts < placed) ? zones : 0;
}

/* Appends the nodes that share a host with node `first`, which is the first of them. */
static void append_host(char *out, const json_t *nodes, size_t first)
{
    for (size_t i = first; i < json_array_size(nodes); i++)
        if (place_of(nodes, i, "host") == place_of(nodes, first, "host"))
            text_append(out, VIEW_LINE_MAX, "%s%s", i > first ? "+" : "",
                        status_text(json_array_get(nodes, i), "name"));
}

void view_zone(const json_t *document, int zone, char out[VIEW_LINE_MAX])
{
    const json_t *nodes = json_object_get(document, "nodes");
    bool is_listed[STATUS_NODES_MAX + 1] = {false};

    out[0] = '\0';
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const char *name = status_text(json_array_get(nodes, i), "zone_name");
        const int host = place_of(nodes, i, "host");

        if (place_of(nodes, i, "zone") != zone || is_listed[host])
            continue;
        if (out[0])
            text_append(out, VIEW_LINE_MAX, ", ");
        else if (name[0])
            text_format(out, VIEW_LINE_MAX, "zone %d (%s): ", zone, name);
        else
            text_format(out, VIEW_LINE_MAX, "zone %d: ", zone);
        is_listed[host] = true;
        append_host(out, nodes, i);
    }
}

void view_event(const json_t *event, char out[VIEW_LINE_MAX])
{
    const time_t time = (time_t)fmin(fmax(status_number(event, "time"), 0), 1e11);
    struct tm tm = {.tm_sec = 0};

    localtime_r(&time, &tm);
    text_format(out, VIEW_LINE_MAX, "%02d:%02d:%02d %s", tm.tm_hour, tm.tm_min, tm.tm_sec,
                status_text(event, "text"));
}

const char *view_wrap(const char *text, int width, char out[VIEW_LINE_MAX])
{
    size_t len = strcspn(text, " ");

    while (text[len]) {
        const size_t longer = len + 1 + strcspn(text + len + 1, " ");

        if (longer > (size_t)width)
            break;
        len = longer;
    }
    text_format(out, VIEW_LINE_MAX, "%.*s", (int)len, text);
    return text + len + (text[len] != '\0');
}
