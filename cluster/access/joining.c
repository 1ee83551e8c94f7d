/* SPDX-License-Identifier: MIT */
#include <cluster/access/joining.h>

#include <cluster/access/ticket.h>
#include <cluster/access/ticket_file.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* Numeric addresses need no resolver.  With a name among them, it gets as many as fit its text. */
static bool take_addresses(struct worker_config *config, const struct ticket *ticket, char *why,
                           size_t cap)
{
    char list[LOOKUP_TEXT_MAX] = "";
    size_t numeric = 0;

    static_assert((int)TICKET_ADDRESSES_MAX <= (int)WORKER_PEERS_MAX, "all addresses fit");
    for (size_t i = 0; i < ticket->count; i++) {
        numeric += rdt_addr_parse(&config->peers[i], ticket->addresses[i]) == 0;
        if (strlen(list) + strlen(ticket->addresses[i]) + 1 < sizeof list)
            text_append(list, sizeof list, "%s%s", list[0] ? "," : "", ticket->addresses[i]);
    }
    if (numeric < ticket->count)
        return worker_config_set_coordinator(config, list, why, cap);
    config->peers_count = numeric;
    text_format(config->coordinator, sizeof config->coordinator, "%s", ticket->addresses[0]);
    return true;
}

static void take_key(struct joining *joining, struct ticket *ticket, enum job_key_source source)
{
    joining->key = (struct job_key){.source = source};
    memcpy(joining->key.bytes, ticket->key, sizeof ticket->key);
    rdt_wipe(ticket->key, sizeof ticket->key);
    if (ticket_is_local(ticket, &joining->bind))
        joining->bind.port = 0;
}

static bool read_ticket(struct joining *joining, struct worker_config *config, char *why,
                        size_t cap)
{
    struct ticket ticket;
    const char *problem = joining->key_file || joining->is_plain
                              ? "a ticket holds the key, so it excludes a key file and --plain"
                              : ticket_decode(&ticket, joining->coordinator);

    if (problem) {
        text_format(why, cap, "%s", problem);
        return false;
    }
    take_key(joining, &ticket, JOB_KEY_TICKET);
    return take_addresses(config, &ticket, why, cap);
}

static bool find_key(uint8_t key[RDT_KEY_BYTES], const char *folder, const char *address)
{
    struct ticket ticket;

    if (!ticket_file_find(&ticket, folder, address))
        return false;
    memcpy(key, ticket.key, sizeof ticket.key);
    rdt_wipe(ticket.key, sizeof ticket.key);
    return true;
}

static_assert(KEY_FOLDER_MAX == PATH_MAX, "the folder of the ticket files fits");
static const struct key_finder own_job = {ticket_file_folder, find_key, ticket_file_next_key,
                                          false};
static const struct key_finder own_jobs = {ticket_file_folder, find_key, ticket_file_next_key,
                                           true};

static bool read_addresses(struct joining *joining, struct worker_config *config, char *why,
                           size_t cap)
{
    struct job_key *key = &joining->key;
    const char *rest = joining->coordinator;
    char first[LOOKUP_TEXT_MAX], folder[PATH_MAX];
    struct ticket ticket;

    if (!worker_config_set_coordinator(config, joining->coordinator, why, cap) ||
        !job_key_choose(key, joining->key_file, joining->is_plain, why, cap))
        return false;
    lookup_take_entry(&rest, first);
    const uint32_t port = (uint32_t)strtoul(strrchr(first, ':') + 1, NULL, 10);

    if (joining->is_launched)
        return job_key_of_ranks(key, port, why, cap);
    if (key->source != JOB_KEY_UNDECIDED)
        return true;
    joining->key_finder = joining->stays ? &own_jobs : &own_job;
    if (ticket_file_folder(folder) && ticket_file_find(&ticket, folder, first))
        take_key(joining, &ticket, JOB_KEY_DERIVED);
    if (joining->stays)
        *key = (struct job_key){.source = JOB_KEY_UNDECIDED};
    return job_key_of_owner(key, why, cap);
}

bool joining_read(struct joining *joining, struct worker_config *config, char *why, size_t cap)
{
    const bool is_read = ticket_is_word(joining->coordinator)
                             ? read_ticket(joining, config, why, cap)
                             : read_addresses(joining, config, why, cap);

    if (is_read)
        job_key_advise(&joining->key, config->key_advice, sizeof config->key_advice);
    return is_read;
}
