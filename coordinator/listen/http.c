/* SPDX-License-Identifier: MIT */
#include <coordinator/listen/http.h>

#include <cluster/runtime/host.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>

#include <errno.h>
#include <microhttpd.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

enum {
    CONNECTIONS_REFUSED = 64, /* beyond the limit: accepted only to be told 429 */
    DISCARD_MAX = 1 << 20,    /* a refused body up to this size is read before the answer */
    NAME_BYTES = 256,
    ERROR_BYTES = 1024
};

static const uint8_t no_seed[TOKEN_SEED]; /* no nonces are drawn */
static const uint8_t v4_prefix[12] = {[10] = 0xff, 0xff};

struct http {
    struct http_config config;
    struct MHD_Daemon *daemon;
    struct token token;
    char address[RDT_ADDR_TEXT_MAX];
    _Atomic size_t connections, requests, buffered;
    _Atomic bool draining;
};

struct http_request {
    struct MHD_Connection *connection;
    const struct http_route *route;
    char wildcard[NAME_BYTES];
    char *body;
    size_t len, cap, discarded;
    bool admitted;
    unsigned status; /* 0: no reply yet */
    struct MHD_Response *response;
};

const char *http_wildcard(const struct http_request *request)
{
    return request->wildcard;
}

const char *http_header(const struct http_request *request, const char *name)
{
    return MHD_lookup_connection_value(request->connection, MHD_HEADER_KIND, name);
}

const char *http_body(const struct http_request *request, size_t *len)
{
    *len = request->len;
    return request->body ? request->body : "";
}

void http_reply_header(struct http_request *request, const char *name, const char *value)
{
    if (request->response)
        MHD_add_response_header(request->response, name, value);
}

void http_reply(struct http_request *request, enum http_status status, const char *type, void *body,
                size_t len)
{
    assert(request->status == 0);
    request->status = status;
    request->response = MHD_create_response_from_buffer(len, body, MHD_RESPMEM_MUST_FREE);
    if (!request->response)
        free(body);
    http_reply_header(request, "Content-Type", type);
    http_reply_header(request, "X-Content-Type-Options", "nosniff");
}

json_t *http_json_text(char *text)
{
    json_t *string = json_string(text);

    for (char *at = text; !string && *at; at++)
        *at = *at & 0x80 ? '?' : *at;
    return string ? string : json_string(text);
}

void http_fail(struct http_request *request, enum http_status status, const char *format, ...)
{
    char text[ERROR_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    json_t *error = json_pack("{so}", "error", http_json_text(text));
    char *body = json_dumps(error, 0);
    json_decref(error);
    http_reply(request, status, "application/json", body, body ? strlen(body) : 0);
    if (status == HTTP_TOO_MANY)
        http_reply_header(request, "Retry-After", "1");
}

/* ---------- admission ---------- */

static bool is_loopback(const struct rdt_addr *addr)
{
    return memcmp(addr->ip, &in6addr_loopback, sizeof addr->ip) == 0 ||
           (memcmp(addr->ip, v4_prefix, sizeof v4_prefix) == 0 && addr->ip[12] == IN_LOOPBACKNET);
}

static bool is_local_request(const struct http_request *request)
{
    const char *host = http_header(request, "Host"), *origin = http_header(request, "Origin");
    char text[NAME_BYTES];
    struct rdt_addr addr;

    if (!host)
        return !origin;
    text_format(text, sizeof text, "http://%s", host);
    if (origin && strcmp(origin, text) != 0)
        return false;
    text_format(text, sizeof text, "%.*s:1",
                (int)(host[0] == '[' ? strcspn(host, "]") + 1 : strcspn(host, ":")), host);
    return strcasecmp(text, "localhost:1") == 0 ||
           (rdt_addr_parse(&addr, text) == 0 && is_loopback(&addr));
}

static bool has_token(const struct http *http, const struct http_request *request)
{
    static const char scheme[] = "Bearer ";
    static const struct token_nonces nonces;
    const char *value = http_header(request, "Authorization");
    uint8_t proof[TOKEN_PROOF];
    struct token given;

    if (!value || strncasecmp(value, scheme, strlen(scheme)) != 0)
        return false;
    value += strlen(scheme);
    token_init(&given, value, strlen(value), no_seed);
    token_prove(&given, TOKEN_PEER, &nonces, NULL, 0, proof);
    token_fini(&given);
    return token_proves(&http->token, TOKEN_PEER, &nonces, NULL, 0, proof);
}

static bool matches(const char *pattern, const char *path, char wildcard[NAME_BYTES])
{
    for (; *pattern; pattern++) {
        if (*pattern == '*') {
            const size_t len = strcspn(path, "/");

            text_format(wildcard, NAME_BYTES, "%.*s", (int)len, path);
            path += len;
        } else if (*pattern != *path++) {
            return false;
        }
    }
    return *path == '\0' || strcmp(path, "/") == 0;
}

static size_t declared_len(const struct http_request *request)
{
    const char *value = http_header(request, "Content-Length");

    return value ? strtoull(value, NULL, 10) : 0;
}

static void fail_too_large(const struct http *http, struct http_request *request)
{
    http_fail(request, HTTP_TOO_LARGE, "the request body is too large; the maximum is %zu bytes",
              http->config.body_max);
}

static void admit(struct http *http, struct http_request *request, const char *method,
                  const char *path)
{
    const char *encoding = http_header(request, "Content-Encoding");
    const struct http_route *route = NULL;
    bool allowed = false;

    for (const struct http_route *at = http->config.routes; at->method && !allowed; at++) {
        if (!matches(at->path, path, request->wildcard))
            continue;
        request->route = route = at;
        allowed = strcmp(at->method, strcmp(method, "HEAD") == 0 ? "GET" : method) == 0;
    }
    http->requests++; /* before `draining` is read, so that http_drain cannot miss it */
    if (!MHD_get_connection_info(request->connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)
             ->socket_context) {
        http_fail(request, HTTP_TOO_MANY, "too many connections; the maximum is %d",
                  HTTP_CONNECTIONS_MAX);
        http_reply_header(request, "Connection", "close");
    } else if (!http->config.token_file && !is_local_request(request)) {
        http_fail(request, HTTP_FORBIDDEN, "without a token, Host and Origin must be localhost");
    } else if (http->config.token_file && !(route && route->is_public) &&
               !has_token(http, request)) {
        http_fail(request, HTTP_UNAUTHORIZED, "expected the header Authorization: Bearer TOKEN");
        http_reply_header(request, "WWW-Authenticate", "Bearer");
        http_reply_header(request, "Connection", "close");
    } else if (http->draining) {
        http_fail(request, HTTP_UNAVAILABLE, "the server is stopping");
    } else if (!route) {
        http_fail(request, HTTP_NOT_FOUND, "%.200s: not found", path);
    } else if (!allowed) {
        http_fail(request, HTTP_BAD_METHOD, "%.200s: expected %s", path, route->method);
        http_reply_header(request, "Allow", route->method);
    } else if (encoding && strcasecmp(encoding, "identity") != 0) {
        http_fail(request, HTTP_BAD_ENCODING, "compressed requests are not supported");
    } else if (declared_len(request) > http->config.body_max) {
        fail_too_large(http, request);
    }
    request->admitted = request->status == 0;
    http->requests -= !request->admitted;
}

/* ---------- libmicrohttpd's callbacks ---------- */

/* Memory follows the bytes received, not those declared, so a slow client holds little. */
static void append(struct http *http, struct http_request *request, const char *bytes, size_t len)
{
    const size_t total = request->len + len;

    if (total > http->config.body_max) {
        fail_too_large(http, request);
        return;
    }
    if (total > request->cap) {
        char *body = realloc(request->body, 2 * total);

        request->cap = body ? 2 * total : request->cap;
        request->body = body ? body : request->body;
    }
    if (total > request->cap || (total > DISCARD_MAX && http->buffered > HTTP_BUFFERED_MAX)) {
        http_fail(request, HTTP_TOO_MANY, "too many large requests at once; the maximum is %d MiB",
                  HTTP_BUFFERED_MAX >> 20);
        return;
    }
    memcpy(request->body + request->len, bytes, len);
    request->len = total;
    http->buffered += len;
}

/* NOLINTNEXTLINE(readability-function-size): libmicrohttpd fixes the parameters. */
static enum MHD_Result on_request(void *context, struct MHD_Connection *connection,
                                  const char *path, const char *method, const char *version,
                                  const char *bytes, size_t *len, void **state)
{
    struct http *http = context;
    struct http_request *request = *state;

    (void)version;
    if (!request) {
        *state = request = calloc(1, sizeof *request);
        if (!request)
            return MHD_NO;
        request->connection = connection;
        admit(http, request, method, path);
        if (request->admitted || declared_len(request) <= DISCARD_MAX)
            return MHD_YES;
    } else if (*len > 0) { /* no answer can be sent during an upload */
        if (request->status == 0 && strcmp(request->route->method, "GET") != 0)
            append(http, request, bytes, *len);
        else
            request->discarded += *len;
        *len = 0;
        return request->discarded <= http->config.body_max + DISCARD_MAX ? MHD_YES : MHD_NO;
    } else if (request->status == 0) {
        request->route->handle(http->config.context, request);
    }
    return MHD_queue_response(connection, request->status, request->response);
}

static void on_completed(void *context, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode code)
{
    struct http *http = context;
    struct http_request *request = *state;

    (void)connection;
    (void)code;
    if (!request)
        return;
    http->buffered -= request->len;
    http->requests -= request->admitted;
    if (request->response)
        MHD_destroy_response(request->response);
    free(request->body);
    free(request);
    *state = NULL;
}

/* Only connections within the limit get a context. */
static void on_connection(void *context, struct MHD_Connection *connection, void **state,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http *http = context;

    (void)connection;
    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
        http->connections -= *state != NULL;
    } else if (http->connections < HTTP_CONNECTIONS_MAX) {
        http->connections++;
        *state = http;
    }
}

/* ---------- open and close ---------- */

/* Returns the socket and sets the port that it got; -1 with errno. */
static int listen_at(struct rdt_addr *addr)
{
    const bool is_v4 = memcmp(addr->ip, v4_prefix, sizeof v4_prefix) == 0;
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(addr->port)};
    struct sockaddr_in6 v6 = {
        .sin6_family = AF_INET6, .sin6_port = v4.sin_port, .sin6_scope_id = addr->scope_id};
    struct sockaddr *name = is_v4 ? (struct sockaddr *)&v4 : (struct sockaddr *)&v6;
    socklen_t len = is_v4 ? sizeof v4 : sizeof v6;
    const int fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;

    if (fd < 0)
        return -1;
    memcpy(&v4.sin_addr, addr->ip + sizeof v4_prefix, sizeof v4.sin_addr);
    memcpy(&v6.sin6_addr, addr->ip, sizeof v6.sin6_addr);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(fd, name, len) < 0 || listen(fd, SOMAXCONN) < 0 || getsockname(fd, name, &len) < 0) {
        close(fd);
        return -1;
    }
    addr->port = ntohs(is_v4 ? v4.sin_port : v6.sin6_port);
    return fd;
}

static int start(struct http *http, char *why, size_t cap)
{
    const char *address = http->config.address, *token_file = http->config.token_file;
    const char *port = address + (address[0] == ':');
    const bool is_port = port[strspn(port, "0123456789")] == '\0';
    char text[ERROR_BYTES];
    struct rdt_addr addr;

    text_format(text, sizeof text, "127.0.0.1:%s", port);
    if (host_resolve(&addr, 1, is_port ? text : address, why, cap) < 0)
        return EXIT_USAGE;
    if (token_file && token_read(&http->token, token_file, no_seed, text, sizeof text) < 0) {
        text_format(why, cap, "--http%s", text + 1); /* it begins with "--token-file" */
        return EXIT_USAGE;
    }
    if (!token_file && !is_loopback(&addr)) {
        text_format(why, cap, "--http %s: an address other than loopback needs --http-token-file",
                    address);
        return EXIT_USAGE;
    }
    const int fd = listen_at(&addr);
    rdt_addr_format(&addr, http->address);
    if (fd >= 0) {
        http->daemon = MHD_start_daemon(
            MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC, 0, NULL,
            NULL, on_request, http, MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_CONNECTION_LIMIT,
            (unsigned)HTTP_CONNECTIONS_MAX + CONNECTIONS_REFUSED, MHD_OPTION_CONNECTION_TIMEOUT,
            (unsigned)HTTP_IDLE_S, MHD_OPTION_NOTIFY_COMPLETED, on_completed, http,
            MHD_OPTION_NOTIFY_CONNECTION, on_connection, http, MHD_OPTION_END);
    }
    if (http->daemon)
        return 0;
    text_format(why, cap, "cannot serve HTTP at %s: %s", http->address, strerror(errno));
    return EXIT_NOT_STARTED;
}

int http_open(struct http **out, const struct http_config *config, char *why, size_t cap)
{
    struct http *http = calloc(1, sizeof *http);

    if (!http) {
        text_format(why, cap, "not enough memory");
        return EXIT_OTHER;
    }
    http->config = *config;
    json_object_seed(0);
    const int code = start(http, why, cap);
    if (code == 0)
        *out = http;
    else
        http_close(http);
    return code;
}

const char *http_address(const struct http *http)
{
    return http->address;
}

bool http_drain(struct http *http)
{
    http->draining = true;
    return http->requests == 0;
}

void http_close(struct http *http)
{
    if (!http)
        return;
    if (http->daemon)
        MHD_stop_daemon(http->daemon);
    token_fini(&http->token);
    free(http);
}
