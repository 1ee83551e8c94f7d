/* SPDX-License-Identifier: MIT */
/* "message" prints its address, and the message that comes.  "message ADDRESS TEXT" sends one. */
#include <rdt/uring.h>
#include <stdio.h>
#include <string.h>

/* Until the connection has ended; 0 when the message arrived, 3 when nobody answered. */
static int run(struct rdt_uring *u, struct rdt_endpoint *ep, struct rdt_conn conn)
{
    struct rdt_event event;
    int status = 1;

    while (rdt_uring_turn(u, ep, UINT64_MAX, true) == 0) {
        while (rdt_next_event(ep, &event)) {
            if (event.kind == RDT_EV_CLOSED)
                return event.reason == RDT_CLOSED_TIMEOUT ? 3 : status;
            if (event.kind == RDT_EV_MESSAGE) {
                status = printf("%.*s\n", (int)event.len, (const char *)event.bytes) < 0;
                rdt_release(ep, event.bytes, rdt_uring_now(u));
            } else if (event.kind == RDT_EV_OFFER) { /* hello.c takes it, we say no */
                rdt_refuse(ep, event.conn, event.channel, event.tag, rdt_uring_now(u));
            } else if (event.kind == RDT_EV_RELEASED) {
                rdt_close(ep, conn, 0, rdt_uring_now(u));
                status = event.status != RDT_OK;
            }
        }
    }
    return 1;
}

int main(int argc, char **argv)
{
    struct rdt_config config = {.size = sizeof config, .listen = argc == 1};
    struct rdt_uring_config driver = {.size = sizeof driver, .bind = rdt_addr_v4(127, 0, 0, 1, 0)};
    struct rdt_message message = {.body = argv[argc - 1], .body_len = strlen(argv[argc - 1])};
    char text[RDT_ADDR_TEXT_MAX];
    struct rdt_conn conn = {0};
    struct rdt_endpoint *ep;
    struct rdt_uring *u;
    struct rdt_addr addr;

    if (rdt_uring_entropy(config.entropy) || rdt_open(&ep, &config) || rdt_uring_open(&u, &driver))
        return perror(argv[0]), 1;
    if (argc == 1) {
        addr = rdt_uring_local(u);
        rdt_addr_format(&addr, text);
        printf("%s\n", text);
        fflush(stdout);
    } else if (argc != 3 || message.body_len > 65536 || rdt_addr_parse(&addr, argv[1]) ||
               rdt_connect(ep, &addr, rdt_uring_now(u), &conn) ||
               rdt_send(ep, conn, &message, rdt_uring_now(u)))
        return fprintf(stderr, "usage: %s [ADDRESS:PORT TEXT], up to 64 KiB\n", argv[0]), 2;
    const int status = run(u, ep, conn);
    if (status == 3)
        fprintf(stderr, "no response from %s; check the listener, port and firewall\n", argv[1]);
    rdt_uring_free(u);
    rdt_free(ep);
    return status;
}
