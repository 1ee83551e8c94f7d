/* SPDX-License-Identifier: MIT */
#include "cause.h"

#include <errno.h>
#include <rdt/key.h>
#include <rdt/socket.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static _Thread_local char last_error[CAUSE_MAX];

const char *rdt_last_error(void)
{
    return last_error;
}

int cause_record(int err, const char *format, ...)
{
    const int saved = errno;
    va_list arguments;

    if (!err)
        return 0;
    va_start(arguments, format);
    vsnprintf(last_error, sizeof last_error, format, arguments);
    va_end(arguments);
    errno = saved;
    return err;
}

int cause_from_code(int err)
{
    return err ? cause_record(err, "%s", cause_of_code(err)) : 0;
}

const char *cause_of_code(int err)
{
    return err == RDT_ESYS ? strerror(errno) : rdt_strerror(err);
}

const char *cause_of_end(enum rdt_closed reason)
{
    switch (reason) {
    case RDT_CLOSED_LOCAL:
        return "connection closed by this program";
    case RDT_CLOSED_PEER:
        return "connection closed by the peer";
    case RDT_CLOSED_DEAD:
        return "the peer stopped responding";
    case RDT_CLOSED_TIMEOUT:
        return "no response to the handshake";
    case RDT_CLOSED_PROTOCOL:
        return "the peer violated the protocol";
    case RDT_CLOSED_REFUSED:
        return "refused by the peer, which is not listening or has reached connections_max";
    case RDT_CLOSED_RESET:
        return "connection reset: the peer has restarted or forgotten it";
    case RDT_CLOSED_VERSION:
        return "the peer uses a different version of the protocol";
    case RDT_CLOSED_EXITED:
        return "the peer's process has exited";
    case RDT_CLOSED_KEY_MISMATCH:
    case RDT_CLOSED_KEY_REQUIRED:
    case RDT_CLOSED_KEY_UNEXPECTED:
        return rdt_key_problem(reason);
    }
    return rdt_closed_name(reason);
}
