/* SPDX-License-Identifier: MIT */
#include "sequencer.h"

#include <assert.h>
#include <inttypes.h>
#include <string.h>

/* Early data hides no delay on one host, and its receiver would have to copy it once more. */
enum { SHARED_EARLY_LEN_MAX = 256 << 10 };

struct early_signature {
    struct early_signature *next;
    uint32_t rank;
    struct signature signature;
};

static uint8_t *new_chunk(void *links, uint32_t rank, size_t len)
{
    return links_message(links, rank, LINK_CHUNK, len);
}

static void lend_chunk(void *links, uint8_t *message, const void *values, uint64_t sequence)
{
    links_borrow(links, message, COLLECTIVE_HEADER, values, sequence);
}

bool sequencer_open(struct sequencer *sequencer, struct receipts *receipts,
                    const struct topology *topology)
{
    struct links *links = receipts->links;
    const struct collective_config config = {
        {ROUTE_MESH, links->rank, links->size}, new_chunk, links, lend_chunk};

    *sequencer = (struct sequencer){.links = links, .receipts = receipts, .topology = topology};
    return collective_open(&sequencer->engine, &config) == 0;
}

void sequencer_close(struct sequencer *sequencer)
{
    links_return_borrowed(sequencer->links, UINT64_MAX);
    collective_free(sequencer->engine);
    sequencer->engine = NULL;
    requests_complete(&sequencer->active, &sequencer->links->failure);
    requests_complete(&sequencer->waiting, &sequencer->links->failure);
}

static void compare(struct links *links, struct gradwire_request *request, uint32_t rank,
                    const struct signature *other)
{
    const struct signature own = call_signature(&request->call, other->sequence, rank);
    char own_text[CALL_TEXT_MAX], other_text[CALL_TEXT_MAX];

    if (signature_matches(&own, other)) {
        request->matched_count += !request->matched[rank];
        request->matched[rank] = true;
        assert(request->matched_count <= links->size);
        return;
    }
    if (request->call.part_idx > 0) /* the first stripe sees every call, and reports it */
        return;
    signature_format(&own, own_text);
    signature_format(other, other_text);
    failure_set(&links->failure, GRADWIRE_EMISMATCH,
                "mismatch in collective %" PRIu64 ": rank %u called %s but rank %u called %s",
                own.sequence + 1, links->rank, own_text, rank, other_text);
}

void sequencer_on_signature(struct sequencer *sequencer, uint32_t rank, const uint8_t *bytes,
                            size_t len)
{
    struct links *links = sequencer->links;
    struct signature signature = {.sequence = UINT64_MAX};

    if (len == sizeof signature)
        memcpy(&signature, bytes, len);
    if (signature.sequence < sequencer->completed ||
        signature.sequence >= sequencer->started + SEQUENCER_ACTIVE_MAX) {
        links_on_malformed(links, rank);
    } else if (signature.sequence < sequencer->started) {
        struct gradwire_request *request = sequencer->active.head;

        for (uint64_t i = sequencer->completed; i < signature.sequence; i++)
            request = request->next;
        compare(links, request, rank, &signature);
    } else {
        struct early_signature **list =
            &sequencer->early[signature.sequence % SEQUENCER_ACTIVE_MAX];
        struct early_signature *early = buffers_take(&links->buffers, sizeof *early);

        if (!early) {
            links_on_no_memory(links);
            return;
        }
        *early = (struct early_signature){*list, rank, signature};
        *list = early;
    }
}

static bool may_start(const struct sequencer *sequencer, const struct gradwire_request *request)
{
    return request && sequencer->started - sequencer->completed < SEQUENCER_ACTIVE_MAX &&
           topology_survey(sequencer->topology, sequencer->started);
}

static void start(struct sequencer *sequencer, struct gradwire_request *request)
{
    struct early_signature **list = &sequencer->early[sequencer->started % SEQUENCER_ACTIVE_MAX];
    const struct survey *survey = topology_survey(sequencer->topology, sequencer->started);
    struct links *links = sequencer->links;

    assert(request->call.kind < CALL_SEND);
    assert(request->matched_count == 0);
    requests_push(&sequencer->active, request);
    request->matched[links->rank] = true;
    request->matched_count = 1;
    for (uint32_t r = 0; r < links->size; r++) {
        const struct signature signature = call_signature(&request->call, sequencer->started, r);

        if (r != links->rank)
            links_send(links, r, LINK_SIGNATURE, &signature, sizeof signature);
    }
    while (*list) {
        struct early_signature *early = *list;

        *list = early->next;
        compare(links, request, early->rank, &early->signature);
        buffers_give(&links->buffers, early);
    }
    sequencer->started++;
    call_set_topology(&request->call, &survey->layout, survey->pair_rtt_ns);
    collective_start(sequencer->engine, &request->call.collective);
}

static bool allows_early(const struct peers *peers)
{
    return window_allows_early(&peers->window) &&
           (peers->window.early_len < SHARED_EARLY_LEN_MAX || !peers_all_share_memory(peers));
}

/* The limit on early data applies only while a rank has not started the oldest call.  That rank
 * needs nothing more from this one to get there, so waiting for it cannot deadlock. */
static bool may_send(struct sequencer *sequencer)
{
    struct links *links = sequencer->links;
    struct window *window = &links->peers.window;
    const struct requests *active = &sequencer->active;
    const bool catches_up = links->failure.code == 0 && collective_is_behind(sequencer->engine) &&
                            window_allows_catch_up(window);

    window_on_packed(window, collective_take_saved_len(sequencer->engine));
    window_set_ahead(window, active->head && active->tail->matched_count < links->size);
    return active->head && (links_has_capacity(links) || catches_up) &&
           (active->head->matched_count == links->size || allows_early(&links->peers)) &&
           neighbours_have_capacity(&links->neighbours);
}

/* Bounds what the other ranks store while they wait for the slowest one. */
static bool is_too_far_ahead(const struct sequencer *sequencer)
{
    const uint64_t sent_len = collective_sent_len(sequencer->engine);
    const uint64_t used_len = sequencer->receipts->chunk_len;

    return sent_len > used_len && sent_len - used_len >= RECEIPTS_AHEAD_LEN;
}

void sequencer_start_waiting(struct sequencer *sequencer)
{
    collective_set_packer(sequencer->engine,
                          packing_review(&sequencer->packing, &sequencer->links->peers));
    while (may_start(sequencer, sequencer->waiting.head))
        start(sequencer, requests_pop(&sequencer->waiting));
}

bool sequencer_advance(struct sequencer *sequencer)
{
    assert(sequencer->engine);
    assert(!sequencer->active.head == (sequencer->started == sequencer->completed));
    sequencer_start_waiting(sequencer);
    if (!may_send(sequencer))
        return false;
    if (is_too_far_ahead(sequencer))
        return collective_take_early(sequencer->engine);
    return collective_advance(sequencer->engine);
}

static void update_receipts(struct sequencer *sequencer)
{
    struct receipt *due = sequencer->receipts->due;

    for (uint32_t r = 0; r < sequencer->links->size; r++) {
        due[r].collectives = sequencer->completed;
        due[r].chunk_len = collective_used_len(sequencer->engine, r);
    }
}

void sequencer_collect(struct sequencer *sequencer, struct requests *done)
{
    struct links *links = sequencer->links;
    const int err = collective_status(sequencer->engine);
    bool all_matched = true;

    assert(sequencer->completed <= collective_finished(sequencer->engine));
    assert(collective_finished(sequencer->engine) <= sequencer->started);
    while (err == 0 && sequencer->completed < collective_finished(sequencer->engine) &&
           sequencer->active.head->matched_count == links->size) {
        requests_push(done, requests_pop(&sequencer->active));
        links_return_borrowed(links, ++sequencer->completed);
        links->chunk_ns = links->peers.now_ns;
    }
    update_receipts(sequencer);
    if (err == 0 && links->relay.left_count == 0)
        return;
    for (const struct gradwire_request *at = sequencer->active.head; at; at = at->next) {
        all_matched = all_matched && at->matched_count == links->size;
        for (uint32_t r = 0; r < links->size; r++) {
            /* A rank that exits in good order first waits until this one has its results. */
            if (links->has_exited[r] || (!at->matched[r] && links_has_left(links, r)))
                links_blame_departure(links, r);
        }
    }
    /* A chunk that does not fit usually means a mismatch, which a signature will explain better. */
    if (err == COLLECTIVE_ENOMEM)
        links_on_no_memory(links);
    else if (err < 0 && all_matched)
        failure_set(&links->failure, GRADWIRE_EMISMATCH,
                    "rank %u received data that does not fit its calls", links->rank);
}
