/* SPDX-License-Identifier: MIT */
/* A rank of libgradwire makes calls and receives arbitrary messages.  It stays inside its buffers
 * and completes every request. */
#include "fuzz.h"

#include <assert.h>
#include <lib/src/member.h>
#include <stdlib.h>
#include <string.h>

enum { RANKS = 3, STEPS_MAX = 24, CHOICES = 20 };

struct started {
    struct gradwire_request *request;
    void *buffer;
};

static struct started start(struct member *member, enum call_kind kind, struct fuzz_input *input)
{
    static const char *const codecs[] = {NULL, "f16", "int8", "topk"};
    struct gradwire_args args = {.count = fuzz_u8(input)};
    struct gradwire_request *request = request_new(kind, 0, RANKS);

    args.dtype = (enum gradwire_dtype)(fuzz_u8(input) % ELEMENT_TYPES);
    args.reduction = (enum gradwire_reduction)(fuzz_u8(input) % ELEMENT_REDUCTIONS);
    args.peer = fuzz_u8(input) % (RANKS + 1) - 1;
    args.codec = codecs[fuzz_u8(input) % 4];
    args.in = args.out =
        calloc(RANKS * args.count * element_width((enum element_type)args.dtype) + 1, 1);
    if (call_open(&request->call, &args) < 0) {
        gradwire_request_free(request);
        return (struct started){NULL, args.out};
    }
    request->references++;
    if (kind == CALL_RECEIVE)
        mailbox_receive(&member->mailbox, request);
    else
        requests_push(kind == CALL_SEND ? &member->mailbox.sends : &member->sequencer.waiting,
                      request);
    return (struct started){request, args.out};
}

/* Only a connected rank's table is read. */
static void take_table(struct member *member, uint32_t rank, const uint8_t *bytes, size_t len)
{
    struct peer *peer = links_peer(&member->links, rank);

    peer->link = member->links.peers.links;
    bootstrap_on_table(&member->bootstrap, rank, bytes, len);
    peer->link = NULL;
}

/* As rank 0 and as another rank, with three I/O threads. */
static void take_sockets(uint32_t rank, const uint8_t *bytes, size_t len)
{
    static struct sockets sockets;
    static struct links links;

    memset(sockets.counts, 0, sizeof sockets.counts);
    sockets.counts[rank] = 2;
    memset(&links, 0, sizeof links);
    links_open(&links, &(struct identity){.size = RANKS, .id = rank}, 1);
    sockets_on_message(&sockets, &links, rank == 0, bytes, len);
    assert(sockets_common_count(&sockets, RANKS) <= 2);
    links_close(&links);
}

static void take_growth(const uint8_t *bytes, size_t len)
{
    static struct growth growth;
    static struct links links;

    memset(&growth, 0, sizeof growth);
    memset(&links, 0, sizeof links);
    links_open(&links, &(struct identity){.size = RANKS}, 1);
    growth_on_message(&growth, &links, 1, bytes, len);
    growth.reports[0] = growth.reports[1];
    assert(growth_threads_count(&growth, 2) >= 1);
    assert(growth_threads_count(&growth, 2) <= GROWTH_THREADS_MAX);
    links_close(&links);
}

/* As rank 0 and as another rank. */
static void take_topology(uint32_t rank, const uint8_t *bytes, size_t len)
{
    static struct links links;
    static struct bootstrap bootstrap = {.links = &links, .is_done = true};
    static struct topology topology;

    memset(&links, 0, sizeof links);
    links_open(&links, &(struct identity){.size = RANKS, .id = rank}, 1);
    if (!topology_open(&topology, &bootstrap))
        abort();
    for (uint32_t sender = 1; rank == 0 && sender < RANKS; sender++)
        topology_on_round_trips(&topology, sender, bytes, len);
    if (rank != 0)
        topology_on_layout(&topology, 0, bytes, len);
    topology_advance(&topology, 0);
    const struct survey *survey = topology_survey(&topology, 0);

    assert(!survey || layout_is_valid(&survey->layout, RANKS));
    topology_close(&topology);
    links_close(&links);
}

static void receive(struct member *member, uint8_t choice, struct fuzz_input *input)
{
    const struct fuzz_input message = fuzz_take(input, fuzz_u8(input));
    const uint32_t rank = 1 + choice % 2u;
    uint8_t *bytes = fuzz_copy(message.at, message.left);
    struct fuzz_input header = message;

    for (uint32_t own = 0; choice == CHOICES - 2 && own < 2; own++) {
        take_sockets(own, bytes, message.left);
        take_topology(own, bytes, message.left);
    }
    if (choice == CHOICES - 2)
        take_growth(bytes, message.left);
    if (choice == CHOICES - 1)
        receipts_on_message(&member->receipts, rank, bytes, message.left);
    else if (choice == CHOICES - 2)
        take_table(member, rank, bytes, message.left);
    else if (choice % 3 == 0)
        collective_on_message_from(member->sequencer.engine, rank, bytes, message.left);
    else if (choice % 3 == 1)
        sequencer_on_signature(&member->sequencer, rank, bytes, message.left);
    else if ((int64_t)fuzz_u64(&header) < 1 << 20) /* libFuzzer treats a large malloc as a fault */
        mailbox_on_fragment(&member->mailbox, rank, bytes, message.left);
    free(bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};
    struct started calls[STEPS_MAX] = {{0}};
    struct member member = {.links.peers.window.min_len = WINDOW_LEN_MAX};

    if (!member_open(&member, &(struct member_config){.size = RANKS, .dead_ns = 1}))
        abort();
    /* Ranks 0 and 1 share a host in the first calls, and all do in the later ones. */
    member.topology.known_count = TOPOLOGY_SURVEYS;
    member.topology.surveys[0].layout.first[LAYOUT_HOST][2] = 2;
    for (int i = 0; i < STEPS_MAX && input.left > 0 && member.links.failure.code == 0; i++) {
        const uint8_t choice = fuzz_u8(&input) % CHOICES;

        if (choice < CALL_CONNECT)
            calls[i] = start(&member, (enum call_kind)choice, &input);
        else
            receive(&member, choice, &input);
        while (sequencer_advance(&member.sequencer) || mailbox_advance(&member.mailbox))
            continue;
        sequencer_collect(&member.sequencer, &member.done);
        mailbox_collect(&member.mailbox);
        receipts_send(&member.receipts);
    }
    member_close(&member);
    for (int i = 0; i < STEPS_MAX; i++) {
        assert(!calls[i].request || gradwire_wait(calls[i].request, 0) != GRADWIRE_PENDING);
        gradwire_request_free(calls[i].request);
        free(calls[i].buffer);
    }
    return 0;
}
