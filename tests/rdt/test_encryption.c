/* SPDX-License-Identifier: MIT */
/* Encrypted endpoints on a path that reads, alters, replays and reflects their packets. */
#define _GNU_SOURCE /* memmem */
#include "rdt/core/endpoint/endpoint.h"
#include "suite.h"
#include "town.h"

#include <sodium.h>
#include <sys/resource.h>

enum { SEEN_MAX = 256, TYPE_AT = 8, FLOOD = 5000 };

static const uint8_t key[RDT_KEY_BYTES] = "the key that both sides share..";
static const uint8_t other_key[RDT_KEY_BYTES] = "the key of a different cluster.";
static const char secret[] = "a sample that must stay private";

static struct town *town;
static struct party *client, *server;
static struct letter seen[SEEN_MAX];
static size_t seen_count;

static enum rdt_cipher sodium_best_cipher(void)
{
    ck_assert_int_ge(sodium_init(), 0);
    return crypto_aead_aes256gcm_is_available() ? RDT_CIPHER_AES256_GCM
                                                : RDT_CIPHER_CHACHA20_POLY1305;
}

static bool capture(struct town *unused, const struct letter *letter)
{
    (void)unused;
    if (seen_count < SEEN_MAX)
        seen[seen_count++] = *letter;
    return true;
}

static struct letter last_seen(enum frame_type type)
{
    for (size_t i = seen_count; i-- > 0;)
        if (seen[i].bytes[TYPE_AT] == type)
            return seen[i];
    ck_abort_msg("no packet of type %d", type);
}

static void prepare(const uint8_t *client_key, const uint8_t *server_key)
{
    town = town_make();
    town->on_letter = capture;
    town->now_ns = TOWN_MS(1);
    seen_count = 0;
    client = &town->party[CLIENT];
    server = &town->party[SERVER];
    client->config.key = client_key;
    client->config.listen = true;
    server->config.key = server_key;
    server->config.reset_key[0] = 1;
}

static void dial(uint64_t ms)
{
    town_start(town, CLIENT);
    town_start(town, SERVER);
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(ms));
}

/* One message each way, on the only connection that either side has had. */
static void exchange(void)
{
    const struct rdt_message message = {.body = secret, .body_len = sizeof secret};
    const unsigned before = server->messages;

    ck_assert_int_eq(rdt_send(client->ep, client->conn, &message, town->now_ns), 0);
    ck_assert_int_eq(rdt_send(server->ep, server->conn, &message, town->now_ns), 0);
    town_run(town, TOWN_MS(200));
    ck_assert(client->connected == 1 && server->connected == 1);
    ck_assert(client->closed == 0 && server->closed == 0);
    ck_assert(client->messages == before + 1 && server->messages == before + 1);
}

static unsigned receiver_of(const struct letter *letter)
{
    return rdt_addr_equal(&letter->to, &server->addr) ? SERVER : CLIENT;
}

/* Repairs the checksum of the public types, as anyone can. */
static void inject(struct letter letter)
{
    if (letter.len >= FRAME_PREFIX && frame_is_public((enum frame_type)letter.bytes[TYPE_AT]))
        frame_seal(&client->ep->env.public_key, letter.bytes, letter.len);
    town_throw(town, receiver_of(&letter), &letter.from, letter.bytes, letter.len);
}

START_TEST(encryption__packets_hold_no_plaintext)
{
    for (int has_key = 0; has_key < 2; has_key++) {
        unsigned found = 0;

        prepare(has_key ? key : NULL, has_key ? key : NULL);
        dial(100);
        exchange();
        for (size_t i = 0; i < seen_count; i++)
            found += memmem(seen[i].bytes, seen[i].len, secret, 8) != NULL;
        ck_assert_uint_eq(found, has_key ? 0 : 2);
        town_free(town);
    }
}
END_TEST

START_TEST(encryption__aes_needs_both_sides)
{
    for (unsigned without = 0; without < 4; without++) {
        struct rdt_stats stats = {.size = sizeof stats};

        prepare(key, key);
        client->config.no_aes = without & 1;
        server->config.no_aes = without & 2;
        dial(100);
        exchange();
        ck_assert_int_eq(rdt_conn_stats(client->ep, client->conn, &stats), 0);
        if (without)
            ck_assert_uint_eq(stats.cipher, RDT_CIPHER_CHACHA20_POLY1305);
        else
            ck_assert_uint_eq(stats.cipher, client->ep->env.psk.gcm ? RDT_CIPHER_AES128_GCM
                                                                    : sodium_best_cipher());
        town_free(town);
    }
}
END_TEST

START_TEST(encryption__both_sides_take_the_fastest_common_cipher)
{
    const enum rdt_cipher ciphers[] = {RDT_CIPHER_CHACHA20_POLY1305, RDT_CIPHER_AES256_GCM,
                                       RDT_CIPHER_AES128_GCM};

    for (size_t i = 0; i < 9; i++) {
        const enum rdt_cipher ours = ciphers[i / 3], theirs = ciphers[i % 3];

        prepare(key, key);
        town_start(town, CLIENT);
        town_start(town, SERVER);
        if (ours <= client->ep->env.psk.cipher && theirs <= server->ep->env.psk.cipher) {
            client->ep->env.psk.cipher = ours;
            server->ep->env.psk.cipher = theirs;
            town_connect(town, CLIENT, SERVER);
            town_run(town, TOWN_MS(100));
            exchange();
            ck_assert_uint_eq(client->ep->conns->stats.cipher, ours < theirs ? ours : theirs);
            ck_assert_uint_eq(server->ep->conns->stats.cipher, client->ep->conns->stats.cipher);
        }
        town_free(town);
    }
}
END_TEST

/* The reference is libsodium.  noise_peer.py checks AES-128-GCM, which that lacks. */
static void compare_sealing(struct traffic *tested, const uint8_t *used_key, size_t body_len)
{
    const size_t len = FRAME_PREFIX_ENCRYPTED + body_len;
    uint8_t plain[2048], expected[2048], packet[2048];
    struct traffic reference;

    for (size_t i = 0; i < sizeof plain; i++)
        plain[i] = (uint8_t)(i * 7);
    store_le64(plain, TRAFFIC_EPOCH_PACKETS - 100 + body_len); /* includes a key update */
    memcpy(expected, plain, len);
    memcpy(packet, plain, len);
    traffic_init(&reference, tested->tx.cipher, NULL, used_key, used_key);
    traffic_seal(&reference, expected, len);
    traffic_seal(tested, packet, len);
    ck_assert(memcmp(packet, expected, len) == 0 && traffic_open(tested, packet, len) &&
              memcmp(packet + len - body_len, plain + len - body_len, body_len) == 0);
    expected[FRAME_PREFIX_ENCRYPTED - 1] ^= 1;
    ck_assert(!traffic_open(tested, expected, len));
    ck_assert(body_len < 8 || memcmp(expected + len - 8, plain + len - 8, 8) != 0);
}

/* Two connections take turns, since they share the library's state. */
START_TEST(encryption__a_packet_is_the_same_for_every_library)
{
    struct traffic first, second;

    prepare(key, key);
    town_start(town, CLIENT);
    const struct psk *psk = &client->ep->env.psk;

    traffic_init(&first, sodium_best_cipher(), psk->gcm, key, key);
    traffic_init(&second, sodium_best_cipher(), psk->gcm, other_key, other_key);
    for (size_t len = 0; len < 1800; len++) {
        compare_sealing(&first, key, len);
        compare_sealing(&second, other_key, len);
    }
    town_free(town);
}
END_TEST

/* This test comes first, so that no earlier endpoint can have loaded intel-ipsec-mb. */
START_TEST(encryption__an_endpoint_opens_no_file)
{
    const struct rdt_config config = {.size = sizeof config, .key = key, .entropy = {1}};
    struct rdt_endpoint *ep;
    struct rlimit files;

    ck_assert_int_ge(sodium_init(), 0);
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &files), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){.rlim_max = files.rlim_max}), 0);
    const int err = rdt_open(&ep, &config);

    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
    ck_assert_int_eq(err, 0);
    ck_assert_int_eq(ep->env.psk.gcm != NULL,
                     HAS_GCM_LIBRARY && ep->env.psk.cipher >= RDT_CIPHER_AES256_GCM);
    rdt_free(ep);
}
END_TEST

static void expect_rejection(const uint8_t *client_key, const uint8_t *server_key,
                             enum rdt_closed reason)
{
    struct rdt_rejection rejection;

    prepare(client_key, server_key);
    dial(600);
    ck_assert(client->connected == 0 && server->connected == 0 && client->closed == 1);
    ck_assert_int_eq(client->reason, reason);
    ck_assert(rdt_next_rejection(server->ep, &rejection));
    ck_assert(rejection.reason == reason && rdt_addr_equal(&rejection.peer, &client->addr));
    ck_assert(!rdt_next_rejection(server->ep, &rejection));
    town_free(town);
}

START_TEST(encryption__both_sides_learn_what_is_wrong_with_the_key)
{
    expect_rejection(key, other_key, RDT_CLOSED_KEY_MISMATCH);
    expect_rejection(NULL, key, RDT_CLOSED_KEY_REQUIRED);
    expect_rejection(key, NULL, RDT_CLOSED_KEY_UNEXPECTED);
}
END_TEST

START_TEST(encryption__a_new_key_applies_to_a_begun_handshake_and_spares_open_connections)
{
    static const uint8_t zeros[RDT_KEY_BYTES];
    struct rdt_rejection rejection;

    prepare(other_key, key);
    dial(0);
    ck_assert_int_eq(rdt_set_key(client->ep, zeros), RDT_EINVAL);
    ck_assert_int_eq(rdt_set_key(client->ep, key), 0);
    town_run(town, TOWN_MS(100));
    ck_assert(!rdt_next_rejection(server->ep, &rejection));
    ck_assert_int_eq(rdt_set_key(server->ep, other_key), 0);
    exchange();
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(600));
    ck_assert_int_eq(client->reason, RDT_CLOSED_KEY_MISMATCH);
    town_free(town);

    prepare(NULL, NULL);
    dial(0);
    ck_assert_int_eq(rdt_set_key(client->ep, key), RDT_EINVAL);
    town_free(town);
}
END_TEST

/* Altered and truncated copies overtake each packet; none may change the connection. */
static bool alter(struct town *unused, const struct letter *letter)
{
    const uint8_t type = letter->bytes[TYPE_AT];
    const struct conn *c = town->party[receiver_of(letter)].ep->conns;
    static struct conn before;

    if (type != FRAME_ACCEPT && frame_is_public((enum frame_type)type))
        return true;
    memcpy(&before, c, sizeof before);
    for (size_t at = type == FRAME_ACCEPT ? FRAME_PREFIX : 0; at < letter->len && at < 300; at++) {
        struct letter copy = *letter;

        copy.len = at;
        inject(copy);
        copy.len = letter->len;
        copy.bytes[at] ^= (uint8_t)(1u << (at + seen_count) % 8);
        inject(copy);
    }
    before.stats = c->stats;
    before.is_queued = c->is_queued;
    before.queue_next = c->queue_next;
    ck_assert_mem_eq(&before, c, sizeof before);
    return capture(unused, letter);
}

START_TEST(encryption__altered_packets_of_every_type_change_nothing)
{
    const enum frame_type types[] = {FRAME_DATA, FRAME_ACK,   FRAME_PING,   FRAME_PROBE,
                                     FRAME_PATH, FRAME_CLOSE, FRAME_CONFIRM};

    for (int no_aes = 0; no_aes < 2; no_aes++) {
        prepare(key, key);
        client->config.no_aes = no_aes;
        client->config.datagram_fixed = false;
        town->on_letter = alter;
        dial(700);
        client->addr.port++;
        exchange();
        ck_assert_uint_eq(town_stats(town, SERVER).paths_changed, 1);
        town_say(town, CLIENT, 6000);
        rdt_close(client->ep, client->conn, RDT_FOREVER, town->now_ns);
        town_run(town, TOWN_MS(200));
        ck_assert(server->messages == 2 && server->reason == RDT_CLOSED_PEER);
        for (size_t i = 0; i < sizeof types / sizeof *types; i++)
            ck_assert(last_seen(types[i]).bytes[TYPE_AT + 1] & FRAME_ENCRYPTED);
        town_free(town);
    }
}
END_TEST

START_TEST(encryption__an_altered_init_starts_nothing)
{
    const size_t len = HANDSHAKE_INIT_FIXED + COOKIE_BYTES + HANDSHAKE_NOISE + HANDSHAKE_MAC;

    prepare(key, key);
    dial(12); /* the INIT with the cookie is in flight */
    for (size_t bit = 0; bit < 8 * len; bit++) {
        struct letter init = last_seen(FRAME_INIT);

        init.bytes[FRAME_PREFIX + bit / 8] ^= (uint8_t)(1u << bit % 8);
        inject(init);
    }
    ck_assert_uint_eq(server->ep->touched, 0);
    town_run(town, TOWN_MS(100)); /* the refusals arrive first and are overruled */
    exchange();
    town_free(town);
}
END_TEST

START_TEST(encryption__a_plain_accept_is_no_downgrade)
{
    struct handshake_accept accept;
    struct letter forged;
    struct writer w = writer_make(forged.bytes + FRAME_PREFIX, HANDSHAKE_ACCEPT_BYTES);

    prepare(key, key);
    dial(17); /* ACCEPT is in flight */
    forged = last_seen(FRAME_ACCEPT);
    forged.len = HANDSHAKE_ACCEPT_BYTES;
    accept = conn_own_accept(server->ep->conns);
    handshake_encode_accept(&w, &accept);
    inject(forged);
    ck_assert(!rdt_has_events(client->ep));
    town_run(town, TOWN_MS(100));
    exchange();
    town_free(town);
}
END_TEST

START_TEST(encryption__replays_deliver_nothing_and_keep_nothing_alive)
{
    prepare(key, key);
    dial(100);
    exchange();
    town->on_letter = NULL;
    for (size_t i = 0; i < seen_count; i++) {
        struct letter moved = seen[i];

        moved.from.port++;
        inject(moved);
        inject(seen[i]);
    }
    exchange();
    ck_assert(!server->ep->conns->path.is_asked && town_stats(town, SERVER).key_exchanges == 1);
    town_kill(town, SERVER);
    for (int round = 0; round < 26; round++) {
        for (size_t i = 0; i < seen_count; i++)
            if (receiver_of(&seen[i]) == CLIENT)
                inject(seen[i]);
        town_run(town, TOWN_MS(100));
    }
    ck_assert(client->reason == RDT_CLOSED_DEAD && client->messages == 2);
    town_free(town);
}
END_TEST

START_TEST(encryption__a_replayed_session_does_not_connect)
{
    prepare(key, key);
    dial(100);
    exchange();
    rdt_abort(client->ep, client->conn, town->now_ns);
    town_run(town, TOWN_MS(1000));
    town->on_letter = NULL;
    for (size_t i = 0; i < seen_count; i++)
        inject(seen[i]);
    town_run(town, TOWN_MS(11000));
    ck_assert(server->connected == 1 && server->messages == 1 && server->ep->half_open == 0);
    town_free(town);
}
END_TEST

static bool reflect(struct town *unused, const struct letter *letter)
{
    struct letter back = *letter;

    back.to = letter->from;
    back.from = letter->to;
    inject(back);
    return capture(unused, letter);
}

START_TEST(encryption__reflected_packets_change_nothing)
{
    struct letter data;

    prepare(key, key);
    town->on_letter = reflect;
    dial(100);
    exchange();
    ck_assert_uint_eq(town_stats(town, CLIENT).key_exchanges, 0);
    data = last_seen(FRAME_DATA); /* even if both sides had the same CID */
    ck_assert(!traffic_open(&town->party[!receiver_of(&data)].ep->conns->session->traffic,
                            data.bytes, data.len));
    town_free(town);
}
END_TEST

START_TEST(encryption__only_a_restarted_peer_can_reset)
{
    struct letter reset;

    prepare(key, key);
    dial(100);
    exchange();
    reset = (struct letter){.from = server->addr, .to = client->addr, .len = RESET_BYTES};
    frame_encode(&(struct frame){.type = FRAME_RESET, .cid = server->ep->conns->cid}, reset.bytes);
    memcpy(reset.bytes + FRAME_PREFIX, client->ep->conns->peer_identity.token, HANDSHAKE_TOKEN);
    inject(reset);
    exchange();
    town_kill(town, SERVER);
    town_start(town, SERVER);
    town_say(town, CLIENT, 50000);
    town_run(town, TOWN_MS(200));
    ck_assert_int_eq(client->reason, RDT_CLOSED_RESET);
    town_free(town);
}
END_TEST

/* A recorded INIT from many addresses, first with its old cookie and then with a valid one. */
START_TEST(encryption__a_flood_gets_no_state_and_no_diffie_hellman)
{
    struct rdt_rejection rejection;
    struct letter recorded;
    unsigned kept = 0;

    prepare(key, key);
    server->config.cookies = RDT_COOKIES_NEVER;
    dial(100);
    recorded = last_seen(FRAME_INIT);
    for (unsigned i = 0; i < FLOOD; i++) {
        struct letter init = recorded;

        seen_count = 0;
        init.from = rdt_addr_v4(10, 9, 9, 9, (uint16_t)(i + 1));
        inject(init);
        town_run(town, 0);
        const struct letter cookie = last_seen(FRAME_COOKIE);

        memcpy(init.bytes + FRAME_PREFIX + HANDSHAKE_INIT_FIXED,
               cookie.bytes + FRAME_PREFIX + FRAME_NONCE, COOKIE_BYTES);
        inject(init);
    }
    while (rdt_next_rejection(server->ep, &rejection))
        kept++;
    ck_assert(kept == REJECTIONS_MAX && town_stats(town, SERVER).handshakes_rejected == FLOOD);
    ck_assert(town_stats(town, SERVER).key_exchanges == 1 && server->ep->touched == 1);
    ck_assert_uint_lt(town->longest_to_strangers, HANDSHAKE_PAD_SMALL);
    exchange();
    town_free(town);
}
END_TEST

START_TEST(encryption__a_peer_that_gets_no_cookie_is_listed_as_unreached)
{
    struct rdt_addr peers[2];

    prepare(key, key);
    town->lost_type = FRAME_COOKIE + 1;
    dial(2000);
    ck_assert_uint_eq(rdt_unreached_peers(server->ep, peers, 2), 1);
    ck_assert(rdt_addr_equal(peers, &client->addr));
    town->lost_type = 0;
    town_run(town, TOWN_MS(3000));
    ck_assert_uint_eq(rdt_unreached_peers(server->ep, peers, 2), 0);
    town_free(town);
}
END_TEST

START_TEST(encryption__queued_inits_do_not_list_a_peer_as_unreached)
{
    struct rdt_addr peers[2];

    prepare(key, key);
    town->lost_type = FRAME_COOKIE + 1;
    dial(0);
    const struct letter init = last_seen(FRAME_INIT);

    for (int i = 0; i < 10; i++)
        inject(init);
    town_run(town, 0);
    ck_assert_uint_eq(rdt_unreached_peers(server->ep, peers, 2), 0);
    town_free(town);
}
END_TEST

static bool opens(struct traffic *rx, uint64_t seq, uint8_t damage)
{
    uint8_t packet[64] = {0};
    struct traffic tx;

    traffic_init(&tx, rx->rx.cipher, NULL, key, other_key);
    store_le64(packet, seq);
    traffic_seal(&tx, packet, sizeof packet);
    packet[sizeof packet - 1] ^= damage;
    return traffic_open(rx, packet, sizeof packet);
}

START_TEST(encryption__key_updates_survive_reordering_and_forget_old_keys)
{
    const uint64_t epoch = TRAFFIC_EPOCH_PACKETS;
    struct traffic rx;

    traffic_init(&rx, sodium_best_cipher(), NULL, other_key, key);
    ck_assert(!opens(&rx, 3 * epoch, 1) && opens(&rx, 5, 0));
    ck_assert(opens(&rx, epoch, 0) && opens(&rx, epoch - 1, 0));
    ck_assert(opens(&rx, epoch + epoch / 2, 0) && !opens(&rx, epoch - 2, 0));
    ck_assert_ptr_null(memmem(&rx, sizeof rx, key, sizeof key));
    ck_assert(!opens(&rx, 10 * epoch, 0) && opens(&rx, 9 * epoch, 0));
    ck_assert(opens(&rx, 9 * epoch - 1, 0) && !opens(&rx, 8 * epoch - 1, 0));
}
END_TEST

/* Both sides would agree on a nonce that ignores part of SEQ, so delivery cannot show it. */
START_TEST(encryption__no_two_packets_share_a_key_stream)
{
    enum { PACKETS = 20, TEXT_AT = FRAME_PREFIX_ENCRYPTED, TEXT_LEN = 16 };

    for (enum rdt_cipher cipher = sodium_best_cipher(); cipher != RDT_CIPHER_NONE; cipher--) {
        uint8_t packets[PACKETS][TEXT_AT + TEXT_LEN] = {{0}};
        struct traffic tx;

        traffic_init(&tx, cipher, NULL, key, other_key);
        for (size_t i = 0; i < PACKETS; i++) {
            store_le64(packets[i], (UINT64_C(1) << i) / 2); /* 0, then one bit at a time */
            traffic_seal(&tx, packets[i], sizeof packets[i]);
            for (size_t j = 0; j < i; j++)
                ck_assert_mem_ne(packets[i] + TEXT_AT, packets[j] + TEXT_AT, TEXT_LEN);
        }
    }
}
END_TEST

/* Forward secrecy: the observer has the shared key and both messages, but no ephemeral key. */
START_TEST(encryption__a_leaked_key_does_not_open_a_recorded_handshake)
{
    struct nnpsk0 initiator, responder, observer;
    struct nnpsk0 *const parties[] = {&initiator, &responder, &observer};
    uint8_t first[NNPSK0_OVERHEAD], second[NNPSK0_OVERHEAD];

    for (int i = 0; i < 3; i++) {
        nnpsk0_init(parties[i], key, (const uint8_t *)"", 0);
        memset(parties[i]->private_key, i + 1, NNPSK0_KEY);
    }
    ck_assert(nnpsk0_write(&initiator, first, sizeof first));
    ck_assert(nnpsk0_read(&responder, first, sizeof first));
    ck_assert(nnpsk0_write(&responder, second, sizeof second));
    ck_assert(nnpsk0_read(&initiator, second, sizeof second));
    ck_assert(nnpsk0_read(&observer, first, sizeof first));
    ck_assert(!nnpsk0_read(&observer, second, sizeof second));
}
END_TEST

static _Alignas(64) uint8_t region[8 << 20];

static void *take_region(void *ctx, size_t size)
{
    return size <= sizeof region ? ctx : NULL;
}

static void keep_region(void *ctx, void *bytes)
{
    ck_assert_ptr_eq(ctx, bytes);
}

static bool holds(const uint8_t bytes[RDT_KEY_BYTES])
{
    return memmem(region, sizeof region, bytes, RDT_KEY_BYTES) != NULL;
}

START_TEST(encryption__keys_are_wiped_after_use)
{
    struct session copy;
    struct psk psk;

    prepare(key, key);
    client->config.connections_max = 1;
    client->config.messages_max = 16;
    client->config.allocator = (struct rdt_allocator){take_region, keep_region, region};
    dial(1);
    copy = *client->ep->conns->session;
    psk = client->ep->env.psk;
    ck_assert(holds(copy.noise.private_key) && !holds(client->config.entropy));
    town_run(town, TOWN_MS(100));
    ck_assert(!holds(copy.noise.private_key));
    copy = *client->ep->conns->session;
    rdt_abort(client->ep, client->conn, town->now_ns);
    town_run(town, TOWN_MS(100));
    ck_assert(!holds(copy.traffic.tx.key) && !holds(copy.traffic.rx.key));
    town_connect(town, CLIENT, SERVER);
    town_run(town, TOWN_MS(100));
    ck_assert(!holds(psk.generator.key) && !holds(copy.traffic.tx.key));
    copy = *client->ep->conns->session;
    town_free(town);
    ck_assert(!holds(copy.traffic.tx.key) && !holds(psk.noise.key) && !holds(key));
}
END_TEST

START_TEST(encryption__needs_a_key_and_entropy_that_are_filled_in)
{
    struct rdt_config config = {.size = sizeof config, .key = key};
    struct rdt_endpoint *ep;

    ck_assert_int_eq(rdt_open(&ep, &config), RDT_EINVAL);
    config.entropy[0] = 1;
    config.key = (const uint8_t[RDT_KEY_BYTES]){0};
    ck_assert_int_eq(rdt_open(&ep, &config), RDT_EINVAL);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        encryption__an_endpoint_opens_no_file,
        encryption__packets_hold_no_plaintext,
        encryption__aes_needs_both_sides,
        encryption__both_sides_take_the_fastest_common_cipher,
        encryption__a_packet_is_the_same_for_every_library,
        encryption__both_sides_learn_what_is_wrong_with_the_key,
        encryption__a_new_key_applies_to_a_begun_handshake_and_spares_open_connections,
        encryption__altered_packets_of_every_type_change_nothing,
        encryption__an_altered_init_starts_nothing,
        encryption__a_plain_accept_is_no_downgrade,
        encryption__replays_deliver_nothing_and_keep_nothing_alive,
        encryption__a_replayed_session_does_not_connect,
        encryption__reflected_packets_change_nothing,
        encryption__only_a_restarted_peer_can_reset,
        encryption__a_flood_gets_no_state_and_no_diffie_hellman,
        encryption__a_peer_that_gets_no_cookie_is_listed_as_unreached,
        encryption__queued_inits_do_not_list_a_peer_as_unreached,
        encryption__key_updates_survive_reordering_and_forget_old_keys,
        encryption__no_two_packets_share_a_key_stream,
        encryption__a_leaked_key_does_not_open_a_recorded_handshake,
        encryption__keys_are_wiped_after_use,
        encryption__needs_a_key_and_entropy_that_are_filled_in,
    };

    return SUITE_MAIN(argc, argv, "encryption", tests);
}
