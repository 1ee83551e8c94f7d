/* SPDX-License-Identifier: MIT */
#include <cluster/access/job_key.h>

#include <cluster/access/key_directory.h>
#include <cluster/access/ticket.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <sodium.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { REASON_MAX = 1024, PURPOSE_MAX = 32 };

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return value && value[0] ? value : NULL;
}

/* Unlike a passphrase that happens to begin with gw1, it has the digits of a whole key. */
static bool is_meant_as_ticket(const char *text)
{
    return ticket_is_word(text) &&
           strspn(text + strlen("gw1"), "abcdefghijklmnopqrstuvwxyz234567") > RDT_KEY_BYTES * 8 / 5;
}

static bool read_file(struct job_key *key, const char *path, char *why, size_t cap)
{
    char text[RDT_SECRET_MAX + 1] = "";
    struct ticket ticket;

    *key = (struct job_key){.source = JOB_KEY_FILE, .path = path};
    if (is_meant_as_ticket(path)) {
        text_format(why, cap, "is a ticket; expected the path of a file that holds it");
        return false;
    }
    const int len = rdt_secret_read((uint8_t *)text, path, why, cap);

    if (len < 0)
        return false;
    const char *problem = ticket_decode(&ticket, text);

    if (!problem)
        memcpy(key->bytes, ticket.key, sizeof key->bytes);
    else if (!is_meant_as_ticket(text))
        problem = rdt_key_derive(key->bytes, text, (size_t)len) < 0 ? "not enough memory" : NULL;
    if (problem)
        text_format(why, cap, "%s: %s", path, problem);
    rdt_wipe(text, sizeof text);
    rdt_wipe(&ticket, sizeof ticket);
    return !problem;
}

bool job_key_choose(struct job_key *key, const char *path, bool is_plain, char *why, size_t cap)
{
    const char *plain = variable(JOB_KEY_PLAIN_VARIABLE);
    const char *file = path || is_plain ? path : variable(JOB_KEY_FILE_VARIABLE);
    char reason[REASON_MAX];

    if (plain && strcmp(plain, "0") != 0 && strcmp(plain, "1") != 0) {
        text_format(why, cap, JOB_KEY_PLAIN_VARIABLE " is \"%.20s\" (allowed: 0 or 1)", plain);
        return false;
    }
    is_plain = is_plain || (plain && plain[0] == '1');
    *key = (struct job_key){.source = is_plain ? JOB_KEY_PLAIN : JOB_KEY_UNDECIDED};
    if (!file || read_file(key, file, reason, sizeof reason))
        return true;
    text_format(why, cap, "%s %s", path ? "key file" : JOB_KEY_FILE_VARIABLE, reason);
    return false;
}

static bool fill_randomly(void *bytes, size_t len, char *why, size_t cap)
{
    if (getrandom(bytes, len, 0) == (ssize_t)len)
        return true;
    text_format(why, cap, "cannot get random bytes: %s", strerror(errno));
    return false;
}

bool job_key_draw(struct job_key *key, char *why, size_t cap)
{
    if (key->source != JOB_KEY_UNDECIDED)
        return true;
    key->source = JOB_KEY_RANDOM;
    return fill_randomly(key->bytes, sizeof key->bytes, why, cap);
}

/* Ranks on many machines may do this at once.  The first to link its file wins, also on NFS. */
static bool create_secret(const char *path, char *why, size_t cap)
{
    char candidate[PATH_MAX];
    uint64_t number;

    if (!fill_randomly(&number, sizeof number, why, cap))
        return false;
    text_format(candidate, sizeof candidate, "%s.%016" PRIx64, path, number);
    if (rdt_key_create(candidate, why, cap) < 0)
        return false;
    const bool exists = link(candidate, path) == 0 || errno == EEXIST;

    if (!exists)
        text_format(why, cap, "%s: %s", path, strerror(errno));
    unlink(candidate);
    return exists;
}

static bool read_secret(uint8_t secret[RDT_KEY_BYTES], char *why, size_t cap)
{
    char path[PATH_MAX], reason[REASON_MAX];

    if (key_directory_path(KEY_DIRECTORY_SECRET, path, reason, sizeof reason) &&
        (access(path, F_OK) == 0 || create_secret(path, reason, sizeof reason)) &&
        rdt_key_read(secret, path, reason, sizeof reason) == 0)
        return true;
    text_format(why, cap,
                "cannot use this user's secret: %s. To use a different one, set XDG_STATE_HOME to "
                "a private directory, "
                "or " JOB_KEY_FILE_VARIABLE " to a file from `gradwire-coordinator keygen`",
                reason);
    return false;
}

static void expand(struct job_key *key, uint8_t secret[RDT_KEY_BYTES], const char *purpose)
{
    static const uint8_t label[crypto_generichash_blake2b_PERSONALBYTES + 1] = "gradwire job key";

    crypto_generichash_blake2b_salt_personal(key->bytes, sizeof key->bytes,
                                             (const uint8_t *)purpose, strlen(purpose), secret,
                                             RDT_KEY_BYTES, NULL, label);
    key->source = JOB_KEY_DERIVED;
    rdt_wipe(secret, RDT_KEY_BYTES);
}

bool job_key_derive(struct job_key *key, const char *purpose, char *why, size_t cap)
{
    uint8_t secret[RDT_KEY_BYTES];

    if (key->source != JOB_KEY_UNDECIDED)
        return true;
    if (!read_secret(secret, why, cap))
        return false;
    expand(key, secret, purpose);
    return true;
}

bool job_key_of_run(struct job_key *key, uint64_t number, bool is_federated, char *why, size_t cap)
{
    char purpose[PURPOSE_MAX];

    text_format(purpose, sizeof purpose, "%s %016" PRIx64, is_federated ? "federated" : "run",
                number);
    return job_key_derive(key, purpose, why, cap);
}

bool job_key_of_owner(struct job_key *key, char *why, size_t cap)
{
    if (key->source != JOB_KEY_UNDECIDED)
        return true;
    key->is_lasting = true;
    return job_key_derive(key, "owner", why, cap);
}

/* The mpirun of Open MPI 4 draws it for each job, and that of Open MPI 5 does so only on Omni-Path.
 * Without mpirun, MPI_Init makes it from the job's number. */
static const char *mpi_secret(void)
{
    return variable("OMPI_COMM_WORLD_RANK") ? variable("OMPI_MCA_orte_precondition_transports")
                                            : NULL;
}

bool job_key_of_ranks(struct job_key *key, uint32_t port, char *why, size_t cap)
{
    const char *drawn = mpi_secret();
    uint8_t secret[RDT_KEY_BYTES];
    char purpose[PURPOSE_MAX];

    if (key->source != JOB_KEY_UNDECIDED)
        return true;
    key->is_of_ranks = key->is_lasting = true;
    text_format(purpose, sizeof purpose, "launched %" PRIu32, port);
    if (!drawn)
        return job_key_derive(key, purpose, why, cap);
    crypto_generichash(secret, sizeof secret, (const uint8_t *)drawn, strlen(drawn), NULL, 0);
    expand(key, secret, purpose);
    return true;
}

const uint8_t *job_key_bytes(const struct job_key *key)
{
    assert(key->source != JOB_KEY_UNDECIDED);
    return key->source == JOB_KEY_PLAIN ? NULL : key->bytes;
}

void job_key_advise(const struct job_key *key, char *out, size_t cap)
{
    char path[PATH_MAX] = KEY_DIRECTORY_SECRET;

    if (key->source == JOB_KEY_FILE) {
        text_format(out, cap, "give all machines the same --token-file or " JOB_KEY_FILE_VARIABLE);
    } else if (key->is_of_ranks && mpi_secret()) {
        text_format(out, cap, "start all ranks with one mpirun, or set " JOB_KEY_FILE_VARIABLE);
    } else if (key->is_of_ranks) {
        key_directory_path(KEY_DIRECTORY_SECRET, path, out, cap);
        text_format(out, cap, "copy %s from rank 0 to all machines, or set " JOB_KEY_FILE_VARIABLE,
                    path);
    } else if (key->source == JOB_KEY_TICKET) {
        text_format(out, cap,
                    "a ticket opens only the run that printed it, so ask for the new one, or for a "
                    "key file");
    } else {
        text_format(out, cap,
                    "join with the ticket (gw1...) or the key file that the job has printed");
    }
}
