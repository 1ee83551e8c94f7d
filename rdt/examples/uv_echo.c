/* SPDX-License-Identifier: MIT */
/* "uv_echo [HOST]:PORT" returns every message of up to 64 KiB to its sender, in a libuv loop. */
#include <rdt/uring.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

struct server {
    struct rdt_uring *driver;
    struct rdt_endpoint *ep;
    uv_poll_t readable;
    uv_timer_t timer;
    uv_prepare_t before_sleep;
};

/* The reply borrows the received bytes, which go back to the pool when it is released. */
static void echo(struct rdt_endpoint *ep, const struct rdt_event *event, uint64_t now)
{
    const struct rdt_message reply = {
        .body = event->bytes, .body_len = event->len, .ordered = true, .user = event->bytes};
    size_t *count = rdt_user(ep, event->conn);

    if (count && rdt_send(ep, event->conn, &reply, now) == 0) {
        ++*count;
    } else {
        rdt_release(ep, event->bytes, now);
        rdt_abort(ep, event->conn, now);
    }
}

static void on_event(struct rdt_endpoint *ep, const struct rdt_event *event, uint64_t now)
{
    if (event->kind == RDT_EV_CONNECTED) {
        rdt_set_user(ep, event->conn, calloc(1, sizeof(size_t)));
    } else if (event->kind == RDT_EV_MESSAGE) {
        echo(ep, event, now);
    } else if (event->kind == RDT_EV_RELEASED) {
        rdt_release(ep, event->user, now);
    } else if (event->kind == RDT_EV_OFFER) {
        rdt_refuse(ep, event->conn, event->channel, event->tag, now);
    } else if (event->kind == RDT_EV_CLOSED && event->user) {
        fprintf(stderr, "connection closed; messages: %zu\n", *(size_t *)event->user);
        free(event->user);
    }
}

static void serve(uv_loop_t *loop)
{
    struct server *s = loop->data;
    struct rdt_event event;

    if (rdt_uring_turn(s->driver, s->ep, 0, false))
        uv_stop(loop);
    while (rdt_next_event(s->ep, &event))
        on_event(s->ep, &event, rdt_uring_now(s->driver));
}

static void on_readable(uv_poll_t *handle, int status, int events)
{
    (void)events;
    if (status < 0)
        uv_stop(handle->loop);
    serve(handle->loop);
}

static void on_timer(uv_timer_t *handle)
{
    serve(handle->loop);
}

static void on_before_sleep(uv_prepare_t *handle)
{
    struct server *s = handle->loop->data;
    const int timeout_ms = rdt_uring_timeout_ms(s->driver, s->ep);

    if (timeout_ms < 0)
        uv_timer_stop(&s->timer);
    else
        uv_timer_start(&s->timer, on_timer, (uint64_t)timeout_ms, 0);
}

static bool open_server(struct server *s, const char *address, char *why, size_t why_cap)
{
    struct rdt_uring_config driver = {.size = sizeof driver, .why = why, .why_cap = why_cap};
    /* There is a slot for the reply to every message that the peer may send. */
    struct rdt_config config = {
        .size = sizeof config, .listen = true, .incoming_max = 256, .messages_max = 512};

    if (rdt_resolve(&driver.bind, 1, address, why, why_cap) < 0 ||
        rdt_uring_open(&s->driver, &driver))
        return false;
    config.receive_buffer_bytes = rdt_uring_receive_buffer(s->driver);
    return rdt_uring_entropy(config.entropy) == 0 && rdt_open(&s->ep, &config) == 0;
}

int main(int argc, char **argv)
{
    static struct server s;
    char text[256] = "cannot open the endpoint";
    uv_loop_t *loop = uv_default_loop();
    struct rdt_addr local;

    if (argc != 2 || !open_server(&s, argv[1], text, sizeof text) ||
        uv_poll_init(loop, &s.readable, rdt_uring_fd(s.driver))) {
        fprintf(stderr, "%s\n", argc != 2 ? "usage: uv_echo [HOST]:PORT" : text);
        return 2;
    }
    loop->data = &s;
    uv_poll_start(&s.readable, UV_READABLE, on_readable);
    uv_timer_init(loop, &s.timer);
    uv_prepare_init(loop, &s.before_sleep);
    uv_prepare_start(&s.before_sleep, on_before_sleep);
    local = rdt_uring_local(s.driver);
    rdt_addr_format(&local, text);
    fprintf(stderr, "listening on %s\n", text);
    uv_run(loop, UV_RUN_DEFAULT);
    fprintf(stderr, "the socket failed\n");
    return 1;
}
