/* SPDX-License-Identifier: MIT */
/*
 * QUIC from ngtcp2, on one bidirectional stream.  --mode names the congestion control: bbr or
 * cubic.
 *
 * It is set up for speed: GSO and GRO, full-sized packets from the start, windows that never limit,
 * AES-128-GCM, and no copy of the stream's bytes.  Like librdt, it has a pre-shared key.  The
 * connection runs only inside the calls of stream.h, which follow each other without a pause.
 */
#include "stream.h"

#include <arpa/inet.h>
#include <errno.h>
#include <gnutls/crypto.h>
#include <netinet/udp.h>
#include <ngtcp2/ngtcp2_crypto.h>
#include <ngtcp2/ngtcp2_crypto_gnutls.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#if NGTCP2_VERSION_NUM < 0x010b00
#error "ngtcp2 1.11 or later is needed"
#endif

enum {
    PACKET_BYTES = 1472,
    BATCH_BYTES = 44 * PACKET_BYTES, /* A GSO batch must fit one UDP datagram. */
    READS_MAX = 32,                  /* After so many reads, acknowledgements get their turn. */
    SOCKET_BYTES = 4 << 20,
    WINDOW_BYTES = 128 << 20,
    CID_BYTES = 8,
    STREAM_ID = 0, /* the client's first bidirectional stream */
};

static ngtcp2_conn *conn; /* A process has one connection. */
static int fd;
static struct sockaddr_in local, remote;
static const ngtcp2_path path = {.local = {(ngtcp2_sockaddr *)&local, sizeof local},
                                 .remote = {(ngtcp2_sockaddr *)&remote, sizeof remote}};
static size_t unsent_len; /* was put, but is in no packet yet */
static size_t unread_len; /* has arrived in order, but no get has returned it */
static bool has_peer_gone;

static void require(bool is_ok, const char *what)
{
    if (is_ok)
        return;
    fprintf(stderr, "peer_quic: cannot %s\n", what);
    exit(1);
}

static ngtcp2_tstamp now_ns(void)
{
    return (ngtcp2_tstamp)(clock_seconds() * 1e9);
}

/* ---------- packets ---------- */

/* The socket's UDP_SEGMENT splits a batch, so only its last packet may be short. */
static void send_batch(const uint8_t *bytes, size_t len)
{
    if (len == 0 || send(fd, bytes, len, 0) >= 0)
        return;
    require(errno == ECONNREFUSED, "send a packet");
    has_peer_gone = true;
}

/* Returns 0 if nothing may be sent now. */
static size_t write_packet(uint8_t *packet, ngtcp2_tstamp now)
{
    static const uint8_t content[PACKET_BYTES];
    const size_t offered = unsent_len < sizeof content ? unsent_len : sizeof content;
    ngtcp2_ssize taken = 0;
    ngtcp2_ssize len = ngtcp2_conn_write_stream(conn, NULL, NULL, packet, PACKET_BYTES, &taken, 0,
                                                offered ? STREAM_ID : -1, content, offered, now);

    if (len == NGTCP2_ERR_STREAM_DATA_BLOCKED)
        len = ngtcp2_conn_write_pkt(conn, NULL, NULL, packet, PACKET_BYTES, now);
    require(len >= 0, "build a packet");
    if (taken > 0)
        unsent_len -= (size_t)taken;
    return (size_t)len;
}

/* Sends as much as ngtcp2's pacing allows at once. */
static void send_packets(void)
{
    static uint8_t batch[BATCH_BYTES];
    const size_t quantum = ngtcp2_conn_get_send_quantum(conn);
    const ngtcp2_tstamp now = now_ns();
    size_t batch_len = 0;
    size_t len;

    for (size_t sent = 0; sent < quantum && (len = write_packet(batch + batch_len, now));
         sent += len) {
        batch_len += len;
        if (len < PACKET_BYTES || batch_len == sizeof batch) {
            send_batch(batch, batch_len);
            batch_len = 0;
        }
    }
    send_batch(batch, batch_len);
    ngtcp2_conn_update_pkt_tx_time(conn, now);
}

/* Returns false if the socket was empty. */
static bool receive_batch(void)
{
    static uint8_t batch[UINT16_MAX];
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    struct iovec piece = {batch, sizeof batch};
    struct msghdr message = {.msg_iov = &piece,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    const int len = (int)recvmsg(fd, &message, MSG_DONTWAIT);
    int segment_len = len;

    if (len < 0) {
        has_peer_gone |= errno == ECONNREFUSED;
        return false;
    }
    if (message.msg_controllen > 0) /* Only UDP_GRO was asked for. */
        memcpy(&segment_len, CMSG_DATA((struct cmsghdr *)control), sizeof segment_len);

    const ngtcp2_tstamp now = now_ns();

    for (int at = 0; at < len; at += segment_len) {
        const size_t packet_len = (size_t)(len - at < segment_len ? len - at : segment_len);

        require(!ngtcp2_conn_read_pkt(conn, &path, NULL, batch + at, packet_len, now),
                "process a packet");
    }
    return true;
}

/* One iteration of the event loop. */
static void iterate(void)
{
    struct pollfd watched = {.fd = fd, .events = POLLIN};

    send_packets();

    const ngtcp2_tstamp expiry = ngtcp2_conn_get_expiry(conn);
    const ngtcp2_tstamp now = now_ns();
    const uint64_t wait_ns = expiry > now && !has_peer_gone ? expiry - now : 0;
    const struct timespec wait = {.tv_sec = (time_t)(wait_ns / NGTCP2_SECONDS),
                                  .tv_nsec = (long)(wait_ns % NGTCP2_SECONDS)};

    if (ppoll(&watched, 1, &wait, NULL) > 0) {
        for (int i = 0; i < READS_MAX && receive_batch(); i++)
            continue;
    }
    if (ngtcp2_conn_get_expiry(conn) <= now_ns())
        has_peer_gone |= ngtcp2_conn_handle_expiry(conn, now_ns()) != 0;
}

/* ---------- TLS ---------- */

static unsigned char key[] = "a public key, only for measuring";

static int find_key(gnutls_session_t session, const char *name, gnutls_datum_t *out)
{
    (void)session;
    (void)name;
    *out = (gnutls_datum_t){gnutls_malloc(sizeof key), sizeof key};
    require(out->data, "copy the key");
    memcpy(out->data, key, sizeof key);
    return 0;
}

static ngtcp2_conn *find_conn(ngtcp2_crypto_conn_ref *reference)
{
    (void)reference;
    return conn;
}

static gnutls_session_t open_server_session(void)
{
    gnutls_psk_server_credentials_t credentials;
    gnutls_session_t session;

    require(!gnutls_init(&session, GNUTLS_SERVER) &&
                !ngtcp2_crypto_gnutls_configure_server_session(session) &&
                !gnutls_psk_allocate_server_credentials(&credentials) &&
                !gnutls_credentials_set(session, GNUTLS_CRD_PSK, credentials),
            "open the server's TLS session");
    gnutls_psk_set_server_credentials_function(credentials, find_key);
    return session;
}

static gnutls_session_t open_client_session(void)
{
    const gnutls_datum_t secret = {key, sizeof key};
    gnutls_psk_client_credentials_t credentials;
    gnutls_session_t session;

    require(
        !gnutls_init(&session, GNUTLS_CLIENT) &&
            !ngtcp2_crypto_gnutls_configure_client_session(session) &&
            !gnutls_psk_allocate_client_credentials(&credentials) &&
            !gnutls_psk_set_client_credentials(credentials, "bench", &secret, GNUTLS_PSK_KEY_RAW) &&
            !gnutls_credentials_set(session, GNUTLS_CRD_PSK, credentials),
        "open the client's TLS session");
    return session;
}

static void attach_session(gnutls_session_t session)
{
    static const char priorities[] = "%DISABLE_TLS13_COMPAT_MODE:NORMAL:-VERS-ALL:+VERS-TLS1.3:"
                                     "-CIPHER-ALL:+AES-128-GCM:+ECDHE-PSK";
    static ngtcp2_crypto_conn_ref reference = {.get_conn = find_conn};

    require(!gnutls_priority_set_direct(session, priorities, NULL), "choose the cipher");
    gnutls_session_set_ptr(session, &reference);
    ngtcp2_conn_set_tls_native_handle(conn, session);
}

/* ---------- the connection ---------- */

static void fill_random(uint8_t *bytes, size_t len, const ngtcp2_rand_ctx *context)
{
    (void)context;
    require(!gnutls_rnd(GNUTLS_RND_NONCE, bytes, len), "get random bytes");
}

static ngtcp2_cid random_cid(size_t len)
{
    ngtcp2_cid cid = {.datalen = len};

    fill_random(cid.data, len, NULL);
    return cid;
}

static int on_new_cid(ngtcp2_conn *c, ngtcp2_cid *cid, uint8_t *token, size_t len, void *user)
{
    (void)c;
    (void)user;
    *cid = random_cid(len);
    fill_random(token, NGTCP2_STATELESS_RESET_TOKENLEN, NULL);
    return 0;
}

static int on_stream_data(ngtcp2_conn *c, uint32_t flags, int64_t stream, uint64_t offset,
                          const uint8_t *bytes, size_t len, void *user, void *stream_user)
{
    (void)flags;
    (void)offset;
    (void)bytes;
    (void)user;
    (void)stream_user;
    unread_len += len;
    ngtcp2_conn_extend_max_offset(c, len);
    return ngtcp2_conn_extend_max_stream_offset(c, stream, len);
}

static const ngtcp2_callbacks callbacks = {
    .client_initial = ngtcp2_crypto_client_initial_cb,
    .recv_client_initial = ngtcp2_crypto_recv_client_initial_cb,
    .recv_crypto_data = ngtcp2_crypto_recv_crypto_data_cb,
    .recv_retry = ngtcp2_crypto_recv_retry_cb,
    .encrypt = ngtcp2_crypto_encrypt_cb,
    .decrypt = ngtcp2_crypto_decrypt_cb,
    .hp_mask = ngtcp2_crypto_hp_mask_cb,
    .update_key = ngtcp2_crypto_update_key_cb,
    .delete_crypto_aead_ctx = ngtcp2_crypto_delete_crypto_aead_ctx_cb,
    .delete_crypto_cipher_ctx = ngtcp2_crypto_delete_crypto_cipher_ctx_cb,
    .get_path_challenge_data = ngtcp2_crypto_get_path_challenge_data_cb,
    .version_negotiation = ngtcp2_crypto_version_negotiation_cb,
    .rand = fill_random,
    .get_new_connection_id = on_new_cid,
    .recv_stream_data = on_stream_data,
};

static ngtcp2_settings fast_settings(const struct args *args)
{
    ngtcp2_settings settings;

    ngtcp2_settings_default(&settings);
    settings.initial_ts = now_ns();
    /* With the default, a lost handshake packet would cost a second of a short measurement. */
    settings.initial_rtt = 100 * NGTCP2_MILLISECONDS;
    settings.cc_algo = args_mode_has(args, "bbr") ? NGTCP2_CC_ALGO_BBR : NGTCP2_CC_ALGO_CUBIC;
    settings.max_tx_udp_payload_size = PACKET_BYTES;
    settings.no_tx_udp_payload_size_shaping = 1;
    settings.no_pmtud = 1;
    return settings;
}

static ngtcp2_transport_params fast_params(void)
{
    ngtcp2_transport_params params;

    ngtcp2_transport_params_default(&params);
    params.initial_max_streams_bidi = 1;
    params.initial_max_data = WINDOW_BYTES;
    params.initial_max_stream_data_bidi_local = WINDOW_BYTES;
    params.initial_max_stream_data_bidi_remote = WINDOW_BYTES;
    params.max_idle_timeout = 60 * NGTCP2_SECONDS;
    /* This delay is part of every probe timeout, so the default of 25 ms lengthens the tail. */
    params.max_ack_delay = NGTCP2_MILLISECONDS;
    return params;
}

static void set_option(int level, int name, int value)
{
    require(!setsockopt(fd, level, name, &value, sizeof value), "set a socket option");
}

static void open_socket(const struct args *args, struct sockaddr_in *server)
{
    *server = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(args->port)};
    require(inet_pton(AF_INET, args->ip, &server->sin_addr) == 1, "read --ip as an IPv4 address");
    fd = socket(AF_INET, SOCK_DGRAM, 0);
    require(fd >= 0, "open a socket");
    set_option(SOL_SOCKET, SO_RCVBUF, SOCKET_BYTES);
    set_option(SOL_SOCKET, SO_SNDBUF, SOCKET_BYTES);
    set_option(SOL_UDP, UDP_SEGMENT, PACKET_BYTES);
    set_option(SOL_UDP, UDP_GRO, 1);
}

static intptr_t accept_one(const struct args *args)
{
    const ngtcp2_cid own = random_cid(CID_BYTES);
    ngtcp2_transport_params params = fast_params();
    socklen_t name_len = sizeof remote;
    uint8_t packet[PACKET_BYTES];
    ngtcp2_pkt_hd header;

    open_socket(args, &local);
    require(!bind(fd, path.local.addr, sizeof local), "bind to --ip and --port");

    const ssize_t len = recvfrom(fd, packet, sizeof packet, MSG_PEEK, path.remote.addr, &name_len);
    const ngtcp2_settings settings = fast_settings(args);

    require(len > 0 && !ngtcp2_accept(&header, packet, (size_t)len), "accept the first packet");
    require(!connect(fd, path.remote.addr, name_len), "connect the socket");
    params.original_dcid = header.dcid;
    params.original_dcid_present = 1;
    require(!ngtcp2_conn_server_new(&conn, &header.scid, &own, &path, header.version, &callbacks,
                                    &settings, &params, NULL, NULL),
            "create the connection");
    attach_session(open_server_session());
    receive_batch();
    return 0;
}

static intptr_t connect_one(const struct args *args)
{
    const ngtcp2_cid own = random_cid(CID_BYTES);
    const ngtcp2_cid other = random_cid(CID_BYTES);
    const ngtcp2_settings settings = fast_settings(args);
    const ngtcp2_transport_params params = fast_params();
    socklen_t name_len = sizeof local;
    int64_t stream;

    open_socket(args, &remote);
    require(!connect(fd, path.remote.addr, sizeof remote), "connect the socket");
    require(!getsockname(fd, path.local.addr, &name_len), "read the socket's address");
    require(!ngtcp2_conn_client_new(&conn, &other, &own, &path, NGTCP2_PROTO_VER_V1, &callbacks,
                                    &settings, &params, NULL, NULL),
            "create the connection");
    attach_session(open_client_session());
    while (!has_peer_gone && !ngtcp2_conn_get_handshake_completed(conn))
        iterate();
    require(!has_peer_gone, "reach the server");
    require(!ngtcp2_conn_open_bidi_stream(conn, &stream, NULL), "open a stream");
    return 0;
}

/* ---------- the stream ---------- */

/* A backlog stays queued, so that a bulk sender never looks limited by its application. */
static long put(intptr_t connection, const char *bytes, size_t len)
{
    (void)connection;
    (void)bytes;
    while (!has_peer_gone && unsent_len > STREAM_CALL_BYTES)
        iterate();
    unsent_len += len;
    return has_peer_gone ? -1 : (long)len;
}

static long get(intptr_t connection, char *bytes, size_t cap)
{
    (void)connection;
    (void)bytes;
    while (!has_peer_gone && unread_len == 0)
        iterate();

    const size_t len = unread_len < cap ? unread_len : cap;

    unread_len -= len;
    return (long)len;
}

int main(int argc, char **argv)
{
    static const struct stream_ops ops = {.program = "peer_quic",
                                          .put_bytes = STREAM_CALL_BYTES,
                                          .accept = accept_one,
                                          .connect = connect_one,
                                          .put = put,
                                          .get = get};
    const struct args args = args_parse(argc, argv);

    if (strcmp(args.mode, "bbr") != 0 && strcmp(args.mode, "cubic") != 0) {
        fprintf(stderr, "peer_quic: --mode is '%s'; choose bbr or cubic\n", args.mode);
        return 2;
    }
    stream_run(&args, &ops);
}
