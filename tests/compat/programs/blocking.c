/* SPDX-License-Identifier: MIT */
/*
 * "blocking KEY_FILE OTHER_KEY_FILE" prints both keys, and what the calls of rdt/socket.h return
 * on a connection to itself.  It uses only what release 0.2.0 declares.
 */
#include <rdt/key.h>
#include <rdt/socket.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LARGE = 1 << 20 };

static const uint64_t timeout_ns = UINT64_C(60000000000);

static void check(int err)
{
    if (err) {
        fprintf(stderr, "%s\n", rdt_strerror(err));
        _Exit(1);
    }
}

static void print_key(const char *path)
{
    uint8_t key[RDT_KEY_BYTES];

    check(rdt_key_read(key, path, NULL, 0));
    printf("%s: ", path);
    for (size_t i = 0; i < sizeof key; i++)
        printf("%02x", key[i]);
    printf("\n");
}

static void exchange(struct rdt_socket *from, struct rdt_socket *to)
{
    static const size_t lens[] = {0, 5, LARGE};
    static uint8_t sent[LARGE], received[LARGE];
    size_t len = 0;

    for (size_t i = 0; i < LARGE; i++)
        sent[i] = (uint8_t)(i % 251);
    printf("receive before a send: %d\n", rdt_socket_receive(to, received, LARGE, &len, 0));
    for (size_t i = 0; i < sizeof lens / sizeof lens[0]; i++)
        check(rdt_socket_send(from, sent, lens[i], timeout_ns));
    for (size_t i = 0; i < sizeof lens / sizeof lens[0]; i++) {
        if (lens[i] > 0) {
            const int err = rdt_socket_receive(to, received, 1, &len, timeout_ns);

            printf("receive %zu into 1: %d, length %zu\n", lens[i], err, len);
        }
        check(rdt_socket_receive(to, received, LARGE, &len, timeout_ns));
        printf("receive %zu: length %zu, %s\n", lens[i], len,
               memcmp(sent, received, len) == 0 ? "equal" : "different");
    }
    printf("flush: %d\n", rdt_socket_flush(from, timeout_ns));
}

int main(int argc, char **argv)
{
    if (argc != 3)
        return 2;
    const struct rdt_socket_config config = {.size = sizeof config, .key_file = argv[1]};
    const struct rdt_socket_config other = {.size = sizeof other, .key_file = argv[2]};
    struct rdt_listener *listener = NULL;
    struct rdt_socket *client = NULL, *server = NULL;
    char address[RDT_ADDR_TEXT_MAX], byte;
    struct rdt_addr bound;
    size_t len = 0;

    print_key(argv[1]);
    print_key(argv[2]);
    check(rdt_listen(&listener, "127.0.0.1:0", &config));
    rdt_listener_address(listener, &bound);
    rdt_addr_format(&bound, address);
    printf("accept before a dial: %d\n", rdt_accept(listener, &server, 0));
    printf("dial with a different key: %d\n", rdt_dial(&client, address, &other, timeout_ns));
    check(rdt_dial(&client, address, &config, timeout_ns));
    check(rdt_accept(listener, &server, timeout_ns));
    rdt_listener_close(listener);
    exchange(client, server);
    printf("close: %d\n", rdt_socket_close(client, timeout_ns));
    printf("receive after the close: %d\n", rdt_socket_receive(server, &byte, 1, &len, timeout_ns));
    rdt_socket_close(server, timeout_ns);
    return 0;
}
