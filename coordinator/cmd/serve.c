/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/serve.h>

#include <cluster/util/json_writer.h>
#include <cluster/util/memory.h>
#include <cluster/util/text.h>
#include <coordinator/inference/inference_api.h>
#include <coordinator/inference/models.h>
#include <coordinator/inference/tensors.h>
#include <coordinator/listen/unix_listener.h>
#include <coordinator/serve/dashboard/dashboard.h>
#include <coordinator/serve/matrix_client.h>

enum { DEFAULT_QUEUE = 128 };

static const char default_socket[] = "gradwire.sock", default_http[] = "127.0.0.1:8000";
static const uint64_t drain_ns = UINT64_C(60000000000);

struct server {
    struct progress progress;
    struct monitor *monitor;
    struct dispatch_loop *loop;
    struct matrix_service matrices;
    struct models models;
    struct dashboard dashboard;
    const char *socket; /* NULL: none, like the next two */
    struct unix_listener *listener;
    struct http *http;
    uint64_t stop_ns; /* when draining is given up; 0: it has not begun */
};

static void announce(const struct server *server, uint32_t nodes)
{
    const bool json = server->progress.json;

    printf(json ? "{\"ready\": true, \"nodes\": %u" : "ready nodes=%u", nodes);
    if (server->http)
        printf(json ? ", \"http\": \"%s\"" : " http=%s", http_address(server->http));
    if (server->socket && json) {
        fputs(", \"socket\": ", stdout);
        json_text_quote(stdout, server->socket, strlen(server->socket));
    } else if (server->socket) {
        printf(" socket=%s", server->socket);
    }
    puts(json ? "}" : "");
    fflush(stdout);
}

static void on_turn(void *context, struct dispatcher *dispatcher, uint64_t now_ns)
{
    struct server *server = context;
    struct lifecycle *life = dispatcher_lifecycle(dispatcher);
    const struct dispatcher_status status = dispatcher_status(dispatcher);

    if (!server->models.is_ready && life->phase == LIFECYCLE_RUN) {
        server->models.is_ready = true;
        announce(server, status.ready);
    }
    if (!status.stopping)
        return;
    if (server->stop_ns == 0)
        server->stop_ns = now_ns + drain_ns;
    const bool http_idle = !server->http || http_drain(server->http);
    if ((!server->listener || unix_listener_drain(server->listener)) && http_idle)
        lifecycle_fail(life, EXIT_DONE, "drained");
    else if (now_ns >= server->stop_ns || !server->models.is_ready)
        lifecycle_fail(life, EXIT_STOPPED, "stopped before all requests were answered");
}

static int open_interfaces(struct server *server, const struct args *args, uint32_t threads,
                           char why[SETUP_WHY_MAX])
{
    const enum operation_where where = args->distribute ? OPERATION_NODES : OPERATION_AUTO;
    const struct unix_listener_config socket = {server->socket, matrix_client_serve,
                                                matrix_client_refuse, &server->matrices};
    const struct http_config http = {
        args->http ? args->http : default_http,
        args->http_token_file,
        {{inference_routes, &server->models, false}, {dashboard_routes, &server->dashboard, true}},
        TENSORS_BODY_MAX};

    server->dashboard.board = monitor_board(server->monitor);
    server->matrices = (struct matrix_service){.loop = server->loop,
                                               .where = where,
                                               .check = args->check,
                                               .memory = (uint64_t)memory_here()};
    server->models = (struct models){.loop = server->loop,
                                     .where = where,
                                     .threads = threads,
                                     .queue_max = args->queue ? args->queue : DEFAULT_QUEUE};
    int code = models_open(&server->models, args, why);
    if (code == 0 && (args->http || args->models_count > 0))
        code = http_open(&server->http, &http, why, SETUP_WHY_MAX);
    if (code == 0 && server->socket)
        code = unix_listener_open(&server->listener, &socket, why, SETUP_WHY_MAX);
    return code;
}

int serve_run(const struct args *args, struct standalone *nodes, char why[SETUP_WHY_MAX])
{
    struct server server = {.socket = args->socket || args->models_count > 0 ? args->socket
                                                                             : default_socket};
    struct dispatch_loop_config config = {
        .args = args,
        .nodes = nodes,
        .progress = &server.progress,
        .threads = args_threads(&(struct args){.threads = args->threads}), /* not a node's share */
        .is_service = true,
        .context = &server,
        .on_turn = on_turn};
    struct nn_error error;

    if (nn_blas_open(NULL, &error) < 0) {
        text_format(why, SETUP_WHY_MAX, "%s", error.text);
        return EXIT_NOT_STARTED;
    }
    progress_init(&server.progress, args->json, 0, 0);
    int code = monitor_open_service(&server.monitor, args->out, config.threads, why, SETUP_WHY_MAX);
    config.monitor = server.monitor;
    if (code == 0)
        code = dispatch_loop_open(&server.loop, &config, why, SETUP_WHY_MAX);
    if (code == 0)
        code = open_interfaces(&server, args, config.threads, why);
    if (code == 0)
        code = dispatch_loop_listen(server.loop, why, SETUP_WHY_MAX);
    if (code == 0) {
        progress_say(&server.progress, nn_blas_note());
        if (server.http) {
            text_format(why, SETUP_WHY_MAX, "serving at http://%s/v2", http_address(server.http));
            progress_say(&server.progress, why);
            dashboard_announce(server.http, args->json);
        }
        code = dispatch_loop_run(server.loop, why, SETUP_WHY_MAX);
        monitor_end(server.monitor, code);
    }
    dispatch_loop_stop(server.loop);
    http_close(server.http);
    unix_listener_close(server.listener);
    models_close(&server.models);
    code = dispatch_loop_close(server.loop, code, why, SETUP_WHY_MAX);
    monitor_close(server.monitor);
    return code;
}
