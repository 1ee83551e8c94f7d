/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/top.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/status/view.h>

#include <curses.h>
#include <jansson.h>
#include <locale.h>
#include <math.h>
#include <time.h>
#include <unistd.h>

enum { KEY_WAIT_MS = 200, AXIS_WIDTH = 10, PLOT_ROWS_MIN = 4, ADVICE_ROWS = 2 };

struct top {
    struct status_source source;
    json_t *document;
    char problem[VIEW_LINE_MAX]; /* why the document is out of date; "": it is not */
    int first_node, node_rows;
};

static int clamp(int value, int min, int max)
{
    return value < min || max < min ? min : value > max ? max : value;
}

/* No character is wider than its bytes, so the line cannot wrap. */
static void put_line(int row, attr_t style, const char *text)
{
    attr_set(style, 0, NULL);
    mvhline(row, 0, ' ', COLS);
    mvaddnstr(row, 0, text, COLS);
    attr_set(A_NORMAL, 0, NULL);
}

static double coordinate(const json_t *points, size_t idx, size_t axis)
{
    return json_number_value(json_array_get(json_array_get(points, idx), axis));
}

static double column_mean(const json_t *points, int column, int width)
{
    const size_t count = json_array_size(points), first = count * (size_t)column / (size_t)width;
    size_t end = first;
    double sum = 0;

    do
        sum += coordinate(points, end++, 1);
    while (end < count * ((size_t)column + 1) / (size_t)width);
    return sum / (double)(end - first);
}

/* Three marks of different heights triple the resolution in any terminal. */
static void draw_curve(const json_t *document, int row, int rows)
{
    const bool is_service = strcmp(status_text(document, "job"), "serve") == 0;
    const bool is_product = status_is_product(document);
    const json_t *points = json_object_get(json_object_get(document, "curves"),
                                           is_service || is_product ? "throughput" : "loss");
    const int width = COLS - AXIS_WIDTH, levels = 3 * (rows - 1);
    double low = HUGE_VAL, high = -HUGE_VAL;
    char title[VIEW_COLUMNS];

    text_format(title, sizeof title, "%s 0 to %.0f",
                is_service   ? "OPERATIONS/S, seconds"
                : is_product ? "GFLOP/S, seconds"
                             : "LOSS, steps",
                coordinate(points, json_array_size(points) - 1, 0));
    put_line(row, A_REVERSE, title);
    if (json_array_size(points) == 0 || width < 1)
        return;
    for (int i = 0; i < width; i++) {
        low = fmin(low, column_mean(points, i, width));
        high = fmax(high, column_mean(points, i, width));
    }
    mvprintw(row + 1, 0, "%8.3g", high);
    mvprintw(row + rows - 1, 0, "%8.3g", low);
    mvvline(row + 1, AXIS_WIDTH - 1, '|', rows - 1);
    for (int i = 0; i < width; i++) {
        const double height = high > low ? (column_mean(points, i, width) - low) / (high - low) : 0;
        const int level = (int)fmin(fmax(height * levels, 0), levels - 1);

        mvaddch(row + rows - 1 - level / 3, AXIS_WIDTH + i, (chtype)("_-'"[level % 3]));
    }
}

static void draw_nodes(const struct top *top, const json_t *nodes, int row)
{
    const char *blamed = status_text(json_object_get(top->document, "bottleneck"), "node");
    const struct view_table table = view_table(top->document, COLS);
    char line[VIEW_LINE_MAX];

    view_node(table, NULL, line);
    put_line(row, A_REVERSE, line);
    for (int i = 0; i < top->node_rows; i++) {
        const json_t *node = json_array_get(nodes, (size_t)top->first_node + (size_t)i);

        view_node(table, node, line);
        put_line(++row, strcmp(status_text(node, "name"), blamed) == 0 ? A_BOLD : A_NORMAL, line);
    }
}

/* Of the nodes that are shown, as far as they fit above the last line.  Returns the next row. */
static int draw_cards(const struct top *top, const json_t *nodes, int row)
{
    char line[VIEW_LINE_MAX];

    for (int i = 0; i < top->node_rows && row < LINES - 1; i++) {
        view_card(json_array_get(nodes, (size_t)top->first_node + (size_t)i), line);
        if (line[0])
            put_line(row++, A_NORMAL, line);
    }
    return row;
}

static void draw_events(const json_t *events, int row)
{
    const int count = (int)json_array_size(events);
    char line[VIEW_LINE_MAX];

    put_line(row++, A_REVERSE, "EVENTS");
    for (int i = count - clamp(LINES - 1 - row, 0, count); i < count; i++) {
        view_event(json_array_get(events, (size_t)i), line);
        put_line(row++, A_NORMAL, line);
    }
}

static void draw(struct top *top)
{
    const json_t *nodes = json_object_get(top->document, "nodes");
    const char *advice = top->problem[0]
                             ? top->problem
                             : status_text(json_object_get(top->document, "bottleneck"), "text");
    const int count = (int)json_array_size(nodes);
    char line[VIEW_LINE_MAX];
    int row = 0;

    erase();
    for (; row < VIEW_SUMMARY_LINES; row++) {
        view_summary(top->document, row, COLS, line);
        put_line(row, row == 0 ? A_BOLD : A_NORMAL, line);
    }
    for (int i = 0; i < ADVICE_ROWS || *advice; i++) {
        advice = view_wrap(advice, COLS, line);
        put_line(row++, A_BOLD, line);
    }
    const int spare = LINES - row - 2; /* without the nodes' heading and the last line */
    top->node_rows = clamp(spare / 2, 0, count);
    top->first_node = clamp(top->first_node, 0, count - top->node_rows);
    const int plot_rows = (spare - top->node_rows) * 3 / 5;
    if (plot_rows >= PLOT_ROWS_MIN) {
        draw_curve(top->document, row, plot_rows);
        row += plot_rows;
    }
    draw_nodes(top, nodes, row);
    row = draw_cards(top, nodes, row + 1 + top->node_rows);
    draw_events(json_object_get(top->document, "events"), row);
    text_format(line, sizeof line, "q: quit this view");
    if (top->node_rows < count)
        text_append(line, sizeof line, "  Up, Down, PgUp, PgDn: scroll (nodes %d-%d of %d)",
                    top->first_node + 1, top->first_node + top->node_rows, count);
    put_line(LINES - 1, A_DIM, line);
    refresh();
}

/* The files of a run that has ended are read once, but the run may be resumed. */
static void update(struct top *top)
{
    json_t *document;

    if (!json_is_true(json_object_get(top->document, "live"))) {
        document = control_socket_ask(top->source.dir, "status 0", top->source.timeout_s);
        if (!document)
            return;
        json_decref(document);
    }
    document = status_source_read(&top->source, STATUS_CURVES | STATUS_EVENTS, top->problem,
                                  sizeof top->problem);
    if (!document)
        return;
    json_decref(top->document);
    top->document = document;
    top->problem[0] = '\0';
}

/* A terminal that has hung up is no longer a tty. */
static void interact(struct top *top)
{
    time_t updated = time(NULL);

    draw(top);
    for (int key; (key = getch()) != 'q' && !process_stop_requested() && isatty(STDIN_FILENO);) {
        if (key == ERR && time(NULL) == updated)
            continue;
        if (key == ERR) {
            update(top);
            updated = time(NULL);
        }
        top->first_node += (key == KEY_DOWN) - (key == KEY_UP) +
                           ((key == KEY_NPAGE) - (key == KEY_PPAGE)) * top->node_rows;
        draw(top);
    }
}

int top_run(const struct status_source *source, json_t *first, char *why, size_t cap)
{
    struct top top = {.source = *source};

    top.source.timeout_s = 1;
    text_format(why, cap, "top needs a terminal that TERM describes; use status instead");
    if (!isatty(STDIN_FILENO) || !isatty(STDOUT_FILENO))
        return EXIT_USAGE;
    setlocale(LC_CTYPE, "");
    process_defer_stop(NULL);
    SCREEN *screen = newterm(NULL, stdout, stdin);
    if (!screen)
        return EXIT_USAGE;
    const bool has_cursor = tigetstr("cup") != NULL;
    if (has_cursor) {
        cbreak();
        noecho();
        curs_set(0);
        keypad(stdscr, TRUE);
        timeout(KEY_WAIT_MS);
        top.document = json_incref(first);
        interact(&top);
        json_decref(top.document);
    }
    endwin();
    delscreen(screen);
    return has_cursor ? EXIT_DONE : EXIT_USAGE;
}
