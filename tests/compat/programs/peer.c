/* SPDX-License-Identifier: MIT */

/*
 * usage: peer listen|ADDRESS LINK KEY_FILE
 *
 * Both peers send the same messages and check those of the other: first in turns, and then all at
 * once.  The one that listens prints its address first.  KEY_FILE may be empty.
 */

#include <rdt/socket.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MESSAGES = 12, LEN_MAX = 3000000 };

static const size_t lens[MESSAGES] = {70000,   0,     1,    100,    65536,   65537,
                                      LEN_MAX, 70000, 1500, 300000, 1 << 20, 5};
static const uint64_t timeout_ns = UINT64_C(300000000000);

/* Message i starts at byte i of the pattern. */
static uint8_t pattern[LEN_MAX + MESSAGES], received[LEN_MAX];
static size_t received_len;

static void require(bool holds, const char *action)
{
    if (!holds) {
        fprintf(stderr, "librdt %s cannot %s: %s\n", rdt_version(), action, rdt_last_error());
        _Exit(1);
    }
}

static struct rdt_socket *accept_one(const struct rdt_socket_config *config)
{
    struct rdt_listener *listener;
    struct rdt_socket *peer;
    struct rdt_addr bound;
    char address[RDT_ADDR_TEXT_MAX];

    require(rdt_listen(&listener, "127.0.0.1:0", config) == 0, "listen");
    rdt_listener_address(listener, &bound);
    rdt_addr_format(&bound, address);
    puts(address);
    fflush(stdout);
    require(rdt_accept(listener, &peer, timeout_ns) == 0, "accept");
    rdt_listener_close(listener);
    return peer;
}

static void exchange(struct rdt_socket *peer, size_t first, size_t count)
{
    for (size_t i = first; i < first + count; i++)
        require(rdt_socket_send(peer, pattern + i, lens[i], timeout_ns) == 0, "send");
    for (size_t i = first; i < first + count; i++) {
        size_t len;

        require(rdt_socket_receive(peer, received, LEN_MAX, &len, timeout_ns) == 0, "receive");
        require(len == lens[i] && memcmp(received, pattern + i, len) == 0, "deliver the bytes");
        received_len += len;
    }
}

int main(int argc, char **argv)
{
    struct rdt_socket *peer;
    size_t len;

    require(argc == 4, "read the arguments");
    const bool listens = strcmp(argv[1], "listen") == 0;
    const struct rdt_uring_config driver = {.size = sizeof driver, .impair = argv[2]};
    const struct rdt_socket_config config = {.size = sizeof config,
                                             .driver = &driver,
                                             .key_file = argv[3][0] ? argv[3] : NULL,
                                             .dead_ns = timeout_ns / 10};
    for (size_t i = 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i % 251 + i / 251);

    if (listens)
        peer = accept_one(&config);
    else
        require(rdt_dial(&peer, argv[1], &config, timeout_ns) == 0, "dial");
    for (size_t i = 0; i < MESSAGES; i++)
        exchange(peer, i, 1);
    exchange(peer, 0, MESSAGES);

    if (listens) {
        require(rdt_socket_receive(peer, received, 1, &len, timeout_ns) == RDT_ECLOSED, "end");
        rdt_socket_close(peer, timeout_ns);
    } else {
        require(rdt_socket_close(peer, timeout_ns) == 0, "close");
    }
    printf("received %zu bytes\n", received_len);
    return 0;
}
