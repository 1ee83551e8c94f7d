/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_TOWN_H
#define TESTS_RDT_TOWN_H

/*
 * A few endpoints that come and go, in virtual time, and a path of fixed delay between any two:
 * for what sim_pair, with its two that stay, cannot play.  Every party may have a clock of its own.
 */

#include <rdt/rdt.h>

#define TOWN_MS(n) ((uint64_t)(n)*1000000u)

/* Parties: only SERVER listens. */
enum { CLIENT, SERVER, STRANGER };

enum {
    TOWN_PARTIES = 3,
    TOWN_DELAY_NS = 5000000,
    TOWN_BYTES = 2048,
};

struct party {
    struct rdt_endpoint *ep; /* NULL: killed */
    struct rdt_addr addr;
    struct rdt_config config;
    uint64_t clock_ns;    /* ahead of the town's */
    struct rdt_conn conn; /* the last that was opened */
    unsigned connected, closed, messages, released, moved;
    uint64_t connected_ns, closed_ns; /* the town's time, of the last */
    enum rdt_closed reason;
    uint32_t version;
    struct rdt_conn closed_conn;
    struct rdt_addr closed_peer;
};

/* A datagram under way, or one that was recorded. */
struct letter {
    uint64_t due_ns;
    struct rdt_addr from, to;
    struct rdt_addr source; /* that the sender asked for; all zero: any */
    bool is_batched;
    size_t len;
    uint8_t bytes[TOWN_BYTES];
};

struct town {
    uint64_t now_ns;
    struct party party[TOWN_PARTIES];
    unsigned next_entropy;
    struct letter *mail; /* in the order of their time */
    unsigned mail_first, mail_count;
    bool (*on_letter)(struct town *town, const struct letter *letter); /* false: it is lost */
    unsigned lost_type;    /* TYPE + 1 of datagrams that are lost; 0: none */
    struct letter *record; /* all that was sent to the server */
    unsigned record_count;
    bool is_recording;
    uint64_t bytes_to_strangers;
    unsigned letters_to_strangers;
    size_t longest_to_strangers;
};

struct town *town_make(void);

/* With client and server, each with a key for RESET; the same, and connected. */
struct town *town_open(enum rdt_cookies cookies);
struct town *town_open_connected(enum rdt_cookies cookies);
void town_free(struct town *town);

/* Opens (again, with other entropy) what party `idx` is; kills it without a word. */
void town_start(struct town *town, unsigned idx);
void town_kill(struct town *town, unsigned idx);

/* Party `from` connects to party `to`, or sends it so many bytes over its newest connection. */
void town_connect(struct town *town, unsigned from, unsigned to);
void town_say(struct town *town, unsigned from, size_t len);

void town_run(struct town *town, uint64_t for_ns);

/* Gives party `idx` a datagram, now. */
void town_throw(struct town *town, unsigned idx, const struct rdt_addr *from, const void *bytes,
                size_t len);

/* An INIT as it leaves a client with this nonce, of a version; its length. */
size_t town_write_init(uint8_t bytes[TOWN_BYTES], uint64_t nonce, uint32_t version);

struct rdt_stats town_stats(const struct town *town, unsigned idx);

#endif
