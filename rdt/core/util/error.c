/* SPDX-License-Identifier: MIT */

/* Names of errors and of reasons a connection ended. */

#include <rdt/rdt.h>

const char *rdt_strerror(int err)
{
    switch (err) {
    case RDT_OK:
        return "success";
    case RDT_EAGAIN:
        return "send queue full; retry when writable";
    case RDT_EINVAL:
        return "invalid argument";
    case RDT_ENOMEM:
        return "out of memory";
    case RDT_ECONN:
        return "no such connection";
    case RDT_EMSGSIZE:
        return "message too large";
    case RDT_ESYS:
        return "system call failed";
    case RDT_ELIMIT:
        return "configured limit reached";
    case RDT_EEXIST:
        return "a buffer is already posted for this channel and tag";
    case RDT_ABORTED:
        return "cancelled, or connection ended before the message was acknowledged";
    case RDT_EREFUSED:
        return "refused by the peer";
    case RDT_ELOST:
        return "message abandoned before enough of it was acknowledged";
    case RDT_ETIMEDOUT:
        return "timed out";
    case RDT_ECLOSED:
        return "connection closed";
    case RDT_ERESOLVE:
        return "cannot resolve the host name";
    case RDT_EFORKED:
        return "the handle belongs to the parent process; open a new one after fork";
    case RDT_EINTR:
        return "interrupted by another thread";
    default:
        return "unknown error";
    }
}

const char *rdt_closed_name(enum rdt_closed reason)
{
    switch (reason) {
    case RDT_CLOSED_LOCAL:
        return "local";
    case RDT_CLOSED_PEER:
        return "peer";
    case RDT_CLOSED_DEAD:
        return "dead";
    case RDT_CLOSED_TIMEOUT:
        return "timeout";
    case RDT_CLOSED_PROTOCOL:
        return "protocol";
    case RDT_CLOSED_REFUSED:
        return "refused";
    case RDT_CLOSED_RESET:
        return "reset";
    case RDT_CLOSED_VERSION:
        return "version";
    case RDT_CLOSED_KEY_MISMATCH:
        return "key-mismatch";
    case RDT_CLOSED_KEY_REQUIRED:
        return "key-required";
    case RDT_CLOSED_KEY_UNEXPECTED:
        return "key-unexpected";
    case RDT_CLOSED_EXITED:
        return "exited";
    }
    return "unknown";
}
