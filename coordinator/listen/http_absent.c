/* SPDX-License-Identifier: MIT */
/* Replaces http.c in the core build.  No server opens, so no handler ever has a request. */
#include <coordinator/listen/http.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>

#include <stdlib.h>

const char *http_absence(void)
{
    return "this core build has no HTTP server; install libmicrohttpd-dev and make the default "
           "build";
}

int http_open(struct http **out, const struct http_config *config, char *why, size_t cap)
{
    (void)out;
    (void)config;
    text_format(why, cap, "%s", http_absence());
    return EXIT_USAGE;
}

const char *http_address(const struct http *http)
{
    (void)http;
    abort();
}

bool http_drain(struct http *http)
{
    (void)http;
    abort();
}

void http_close(struct http *http)
{
    (void)http;
}

struct http_counters http_counters(const struct http_request *request)
{
    (void)request;
    abort();
}

enum http_status http_reserve(struct http_request *request, size_t len)
{
    (void)request;
    (void)len;
    abort();
}

void http_release(struct http_request *request, size_t len)
{
    (void)request;
    (void)len;
    abort();
}

const char *http_wildcard(const struct http_request *request)
{
    (void)request;
    abort();
}

const char *http_header(const struct http_request *request, const char *name)
{
    (void)request;
    (void)name;
    abort();
}

/* NOLINTNEXTLINE(readability-non-const-parameter): the header declares it so. */
const char *http_body(const struct http_request *request, size_t *len)
{
    (void)request;
    (void)len;
    abort();
}

/* NOLINTNEXTLINE(readability-non-const-parameter): the header declares it so. */
json_t *http_json_text(char *text)
{
    (void)text;
    abort();
}

void http_reply(struct http_request *request, enum http_status status, const char *type, void *body,
                size_t len)
{
    (void)request;
    (void)status;
    (void)type;
    (void)body;
    (void)len;
    abort();
}

void http_reply_header(struct http_request *request, const char *name, const char *value)
{
    (void)request;
    (void)name;
    (void)value;
    abort();
}

void http_fail(struct http_request *request, enum http_status status, const char *format, ...)
{
    (void)request;
    (void)status;
    (void)format;
    abort();
}

void http_reply_events(struct http_request *request, char *(*next)(void *context))
{
    (void)request;
    (void)next;
    abort();
}
