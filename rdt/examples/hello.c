/* SPDX-License-Identifier: MIT */
/*
 * One message from here to there, of any size.
 *
 *     hello listen 127.0.0.1:7700 > copy          waits for one message and prints it
 *     hello send 127.0.0.1:7700 < file            sends what it reads
 *
 * Exit codes: 0 done, 1 anything else, 2 usage, 3 nobody answered.
 */
#include <rdt/rdt.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Who has not heard our goodbye by then takes us for dead soon, see `dead_ns`. */
static const uint64_t goodbye_ns = 2000000000;

static void die(const char *what, int err)
{
    if (err == RDT_ESYS)
        perror(what);
    else
        fprintf(stderr, "%s: %s\n", what, rdt_strerror(err));
    exit(1);
}

/* Ten seconds have passed, see `handshake_ns`. */
static void die_unanswered(const struct rdt_addr *peer)
{
    char text[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(peer, text);
    fprintf(stderr,
            "no response from %s; check that \"hello listen\" is running on that port and the "
            "firewall allows UDP\n",
            text);
    exit(3);
}

static void die_closed(enum rdt_closed reason)
{
    fprintf(stderr, "connection closed before the message was delivered: %s\n",
            rdt_closed_name(reason));
    exit(1);
}

/* The protocol, and the socket it runs over. */
struct node {
    struct rdt_endpoint *ep;
    struct rdt_uring *u;
    void *posted;           /* where a large message lands; NULL: none is under way */
    struct rdt_conn sender; /* of that */
};

static struct node open_node(struct rdt_addr bind, bool listen)
{
    struct rdt_config config = {.size = sizeof config, .listen = listen};
    struct rdt_uring_config driver = {.size = sizeof driver, .bind = bind};
    struct node n = {.posted = NULL};
    int err = rdt_uring_entropy(config.entropy);

    if (err)
        die("entropy", err);
    err = rdt_uring_open(&n.u, &driver);
    if (err)
        die("rdt_uring_open", err);
    config.receive_buffer_bytes = rdt_uring_receive_buffer(n.u);
    err = rdt_open(&n.ep, &config);
    if (err)
        die("rdt_open", err);
    return n;
}

static void free_posted(struct node *n)
{
    free(n->posted);
    n->posted = NULL;
}

static void close_node(struct node *n)
{
    rdt_free(n->ep);
    rdt_uring_free(n->u);
    free_posted(n); /* no event gives it back when the connection ends */
}

/* The next event, however long it takes. */
static struct rdt_event wait_for_event(struct node *n)
{
    struct rdt_event event;

    while (!rdt_next_event(n->ep, &event)) {
        int err = rdt_uring_turn(n->u, n->ep, UINT64_MAX, true);

        if (err)
            die("rdt_uring_turn", err);
    }
    return event;
}

/* ---------- listen ---------- */

/* A message larger than the pool takes waits until it is told where to land.  We take one. */
static void accept_offer(struct node *n, const struct rdt_event *event)
{
    if (n->posted) {
        rdt_refuse(n->ep, event->conn, event->channel, event->tag, rdt_uring_now(n->u));
        return;
    }
    n->posted = malloc(event->len);
    struct rdt_landing landing = {
        .buf = n->posted, .cap = event->len, .channel = event->channel, .tag = event->tag};
    int err = n->posted ? rdt_post(n->ep, event->conn, &landing, rdt_uring_now(n->u)) : RDT_ENOMEM;

    if (err)
        die("cannot post a receive buffer", err);
    n->sender = event->conn;
}

static void print_message(struct node *n, const struct rdt_event *event)
{
    if (fwrite(event->bytes, 1, event->len, stdout) < event->len || fflush(stdout))
        die("standard output", RDT_ESYS);
    if (event->pooled)
        rdt_release(n->ep, event->bytes, rdt_uring_now(n->u));
    else
        free_posted(n);
}

/* Others may come and go while a large message lands. */
static bool is_last(const struct node *n, const struct rdt_event *event)
{
    return event->kind == RDT_EV_CLOSED && (!n->posted || event->conn.slot == n->sender.slot);
}

static void listen_at(struct rdt_addr addr)
{
    struct node n = open_node(addr, true);
    struct rdt_event event;
    bool arrived = false;

    do {
        event = wait_for_event(&n);
        if (event.kind == RDT_EV_OFFER)
            accept_offer(&n, &event);
        else if (event.kind == RDT_EV_MESSAGE)
            print_message(&n, &event);
        else if (event.kind == RDT_EV_CANCELLED)
            free_posted(&n);
        arrived = arrived || event.kind == RDT_EV_MESSAGE;
    } while (!is_last(&n, &event));
    close_node(&n);
    if (!arrived)
        die_closed(event.reason);
}

/* ---------- send ---------- */

/* Our goodbye may be lost.  It is repeated as long as there are turns, until the peer has answered:
 * then nothing is due any more. */
static void say_goodbye(struct node *n)
{
    const uint64_t until = rdt_uring_now(n->u) + goodbye_ns;
    int err = 0;

    while (!err && rdt_deadline(n->ep) != UINT64_MAX && rdt_uring_now(n->u) < until)
        err = rdt_uring_turn(n->u, n->ep, until, true);
}

static void send_to(struct rdt_addr addr, const void *bytes, size_t len)
{
    struct node n = open_node((struct rdt_addr){.port = 0}, false);
    struct rdt_message message = {.body = bytes, .body_len = len};
    struct rdt_event event;
    struct rdt_conn conn;
    int status = RDT_ABORTED;
    int err = rdt_connect(n.ep, &addr, rdt_uring_now(n.u), &conn);

    if (!err)
        err = rdt_send(n.ep, conn, &message, rdt_uring_now(n.u));
    if (err)
        die("send", err);
    do {
        event = wait_for_event(&n);
        if (event.kind == RDT_EV_RELEASED) {
            status = event.status; /* and the bytes are ours again */
            rdt_close(n.ep, conn, 0, rdt_uring_now(n.u));
        }
    } while (event.kind != RDT_EV_CLOSED);
    say_goodbye(&n);
    close_node(&n);
    if (event.reason == RDT_CLOSED_TIMEOUT)
        die_unanswered(&addr);
    if (status == RDT_ABORTED)
        die_closed(event.reason);
    if (status)
        die("send", status);
}

static void *read_all(size_t *len)
{
    size_t cap = 1 << 16;
    char *bytes = malloc(cap);
    size_t n;

    *len = 0;
    while (bytes && (n = fread(bytes + *len, 1, cap - *len, stdin)) > 0) {
        *len += n;
        if (*len == cap)
            bytes = realloc(bytes, cap *= 2);
    }
    if (!bytes)
        die("standard input", RDT_ENOMEM);
    return bytes;
}

int main(int argc, char **argv)
{
    const bool listens = argc == 3 && strcmp(argv[1], "listen") == 0;
    const bool sends = argc == 3 && strcmp(argv[1], "send") == 0;
    struct rdt_addr addr;

    if (!(listens || sends) || rdt_addr_parse(&addr, argv[2])) {
        fprintf(stderr, "usage: %s listen|send ADDRESS:PORT\n", argv[0]);
        return 2;
    }
    if (listens) {
        listen_at(addr);
    } else {
        size_t len;
        void *bytes = read_all(&len);

        send_to(addr, bytes, len);
        free(bytes);
    }
    return 0;
}
