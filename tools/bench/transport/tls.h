/* SPDX-License-Identifier: MIT */
#ifndef BENCH_TRANSPORT_TLS_H
#define BENCH_TRANSPORT_TLS_H

#include "stream.h"

/* stream_run with OpenSSL's TLS 1.3 and AES-256-GCM over the sockets that `tcp` opens. */
__attribute__((noreturn)) void tls_run(const struct args *args, const struct stream_ops *tcp);

#endif
