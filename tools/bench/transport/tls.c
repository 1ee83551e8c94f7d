/* SPDX-License-Identifier: MIT */
#include "tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>

static const struct stream_ops *plain;
static SSL *ssl; /* a process has one connection */

static void require(bool ok)
{
    if (ok)
        return;
    ERR_print_errors_fp(stderr);
    exit(1);
}

static void use_throwaway_certificate(void)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    X509 *certificate = X509_new();

    require(key && certificate && X509_gmtime_adj(X509_getm_notBefore(certificate), 0) &&
            X509_gmtime_adj(X509_getm_notAfter(certificate), 3600) &&
            X509_set_pubkey(certificate, key) && X509_sign(certificate, key, NULL) &&
            SSL_use_certificate(ssl, certificate) && SSL_use_PrivateKey(ssl, key));
}

/* Buffers in both directions, so that one system call moves many records. */
static intptr_t handshake(intptr_t fd, int (*role)(SSL *))
{
    BIO *buffer = BIO_new(BIO_f_buffer());

    require(buffer && BIO_set_write_buffer_size(buffer, 2L * STREAM_CALL_BYTES));
    SSL_set_bio(ssl, BIO_new_socket((int)fd, BIO_NOCLOSE),
                BIO_push(buffer, BIO_new_socket((int)fd, BIO_NOCLOSE)));
    SSL_set_read_ahead(ssl, 1);
    SSL_set_default_read_buffer_len(ssl, STREAM_CALL_BYTES);
    require(role(ssl) == 1);
    return fd;
}

static intptr_t accept_one(const struct args *args)
{
    use_throwaway_certificate();
    return handshake(plain->accept(args), SSL_accept);
}

static intptr_t connect_one(const struct args *args)
{
    return handshake(plain->connect(args), SSL_connect);
}

static long put(intptr_t fd, const char *bytes, size_t len)
{
    const int written = SSL_write(ssl, bytes, (int)len);

    (void)fd;
    return BIO_flush(SSL_get_wbio(ssl)) > 0 ? written : -1;
}

static long get(intptr_t fd, char *bytes, size_t room)
{
    (void)fd;
    return SSL_read(ssl, bytes, (int)room);
}

void tls_run(const struct args *args, const struct stream_ops *tcp)
{
    const struct stream_ops ops = {.program = "peer_tls",
                                   .put_bytes = tcp->put_bytes,
                                   .accept = accept_one,
                                   .connect = connect_one,
                                   .put = put,
                                   .get = get,
                                   .limit = tcp->limit,
                                   .shut = tcp->shut};

    signal(SIGPIPE, SIG_IGN);
    plain = tcp;
    ssl = SSL_new(SSL_CTX_new(TLS_method()));
    require(ssl && SSL_set_min_proto_version(ssl, TLS1_3_VERSION) &&
            SSL_set_ciphersuites(ssl, "TLS_AES_256_GCM_SHA384") && SSL_set_num_tickets(ssl, 0));
    stream_run(args, &ops);
}
