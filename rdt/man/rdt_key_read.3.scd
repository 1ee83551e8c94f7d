rdt_key_read(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_key_read - keys and encryption

# SYNOPSIS

```
#include <rdt/key.h>

int rdt_key_create(const char *path, char *why, size_t why_cap);
int rdt_key_read(uint8_t key[RDT_KEY_BYTES], const char *path,
        char *why, size_t why_cap);
bool rdt_key_warning(const char *path, char *why, size_t why_cap);
int rdt_secret_read(uint8_t secret[RDT_SECRET_MAX], const char *path,
        char *why, size_t why_cap);
int rdt_key_derive(uint8_t key[RDT_KEY_BYTES], const void *secret,
        size_t len);
int rdt_set_key(struct rdt_endpoint *ep,
        const uint8_t key[RDT_KEY_BYTES]);
bool rdt_next_rejection(struct rdt_endpoint *ep,
        struct rdt_rejection *out);
const char *rdt_key_problem(enum rdt_closed reason);
const char *rdt_cipher_name(enum rdt_cipher cipher);
void rdt_wipe(void *bytes, size_t len);
```

# DESCRIPTION

An endpoint with a _key_ in its configuration encrypts and authenticates every
connection, with forward secrecy, and connects only to peers with the same key.
Its _entropy_ must be secret and fresh for each *rdt_open*(3). Clear your copies
of both with *rdt_wipe*() afterwards. The code has had no outside audit.

*rdt_key_create*() writes a random key to a new file of mode 0600.
*rdt_key_read*() loads a key file in two steps. *rdt_secret_read*() reads 16 to
1024 bytes, ignoring white space at the end. *rdt_key_derive*() takes 64
hexadecimal digits, not all 0, as the key itself, and stretches anything else
with Argon2id.
A weak passphrase can be guessed from a recorded handshake.

A file that all users can write is refused. So is one that they can read, unless
it is on a read-only mount. *rdt_key_warning*() returns true, with a message in
_why_, for a file that is accepted although its mode gives others access. It
makes two exceptions for files that root owns: those on a read-only tmpfs or
ramfs, where Kubernetes and systemd put secrets, and those that a group or an
ACL lets an unprivileged caller read, but not write.

A connection attempt ends with *RDT_CLOSED_KEY_MISMATCH* if the keys differ,
*RDT_CLOSED_KEY_REQUIRED* if only the listener has one, and
*RDT_CLOSED_KEY_UNEXPECTED* if only the caller has one. These reports can be
forged, so never react by dropping the key. On the listening side,
*rdt_next_rejection*() takes the address and reason of the oldest of the latest
16 such attempts. *rdt_key_problem*() explains these reasons, and returns NULL
for others.

*rdt_set_key*() replaces the key of an endpoint that has one. Handshakes that
this side has begun start again with the new key. Open connections continue, but
a peer that restarts with the earlier key can no longer reset them.

*rdt_cipher_name*() names the _cipher_ from *rdt_conn_stats*(3): ChaCha20-Poly1305
if a CPU lacks AES instructions or a side sets _no_aes_, AES-256-GCM if a side
has only libsodium, and otherwise AES-128-GCM.

# RETURN VALUE

0, or the length from *rdt_secret_read*(). On failure *RDT_ESYS*, *RDT_ENOMEM*,
or *RDT_EINVAL* for a wrong length or a refused mode, with a
message in _why_ unless that is NULL. *rdt_set_key*() fails with *RDT_EINVAL* if
the endpoint has no key, or if _key_ is all zeros.

# SEE ALSO

*rdt*(7), *rdt_dial*(3), *rdt-cat*(1)
