/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/dashboard/dashboard.h>

#include <cluster/util/text.h>
#include <coordinator/driver/progress.h>
#include <coordinator/serve/dashboard/page.h>
#include <coordinator/serve/dashboard/prometheus.h>
#include <coordinator/status/finetune_status.h>

#include <string.h>

static json_t *current_status(const struct dashboard *dashboard, unsigned parts)
{
    struct status_board *board = dashboard->board;

    if (!board)
        return json_pack("{ss}", "state", "starting");
    json_t *document = status_board_json(board, parts);

    if (dashboard->finetune_dir)
        finetune_status_add(document, dirfd(dashboard->finetune_dir));
    return document;
}

static char *status_line(void *dashboard)
{
    json_t *status = current_status(dashboard, STATUS_ALL);
    char *line = status_dump(status);

    json_decref(status);
    return line;
}

static void reply(struct http_request *request, const char *type, char *text)
{
    if (text)
        http_reply(request, HTTP_OK, type, text, strlen(text));
    else
        http_fail(request, HTTP_UNAVAILABLE, "not enough memory for the response");
    http_reply_header(request, "Cache-Control", "no-store");
}

static void on_page(void *dashboard, struct http_request *request)
{
    (void)dashboard;
    reply(request, "text/html; charset=utf-8", strdup((const char *)page_bytes));
    /* The rest of the policy is in the page, where it also covers reports. */
    http_reply_header(request, "Content-Security-Policy", "frame-ancestors 'none'");
}

static void on_status(void *dashboard, struct http_request *request)
{
    reply(request, "application/json", status_line(dashboard));
}

static void on_stream(void *dashboard, struct http_request *request)
{
    (void)dashboard;
    http_reply_events(request, status_line);
}

static void on_metrics(void *dashboard, struct http_request *request)
{
    json_t *status = current_status(dashboard, 0);

    reply(request, "text/plain; version=0.0.4; charset=utf-8",
          status ? prometheus_text(status, http_counters(request)) : NULL);
    json_decref(status);
}

/* The page is public because it holds no data and has to ask for the token. */
const struct http_route dashboard_routes[] = {{"GET", "/", on_page, true},
                                              {"GET", "/status", on_status, false},
                                              {"GET", "/status/stream", on_stream, false},
                                              {"GET", "/metrics", on_metrics, false},
                                              {NULL, NULL, NULL, false}};

int dashboard_listen(struct dashboard *dashboard, struct http **out, const struct args *args,
                     char *why, size_t cap)
{
    const struct http_config config = {.address = args->http,
                                       .token_file = args->http_token_file,
                                       .apis = {{dashboard_routes, dashboard, true}}};

    if (!args->http)
        return 0;
    const int code = http_open(out, &config, why, cap);
    if (code == 0)
        dashboard_announce(*out, args->json);
    return code;
}

void dashboard_announce(const struct http *http, bool json)
{
    char line[2 * RDT_ADDR_TEXT_MAX];
    struct progress progress;

    text_format(line, sizeof line, "dashboard at http://%s/", http_address(http));
    progress_init(&progress, json, 0, 0);
    progress_event(&progress, "dashboard", line);
}
