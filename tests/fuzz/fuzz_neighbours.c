/* SPDX-License-Identifier: MIT */
/* A member gets arbitrary handshake messages, and its neighbour writes anything to their memory.
 * It stays inside that memory, and releases it. */
#include "fuzz.h"

#include <assert.h>
#include <cluster/group/neighbours.h>
#include <stdlib.h>
#include <string.h>

enum { STEPS_MAX = 32, SIDES_LEN = 384, QUEUES_OFFSET = 4096, TAG = PEERS_TAG_USER };
enum choice { HANDSHAKE, WRITE_SIDES, WRITE_QUEUE, READ, SEND, CHOICES };

static uint8_t *new_message(void *context, const struct peers_message *message)
{
    static uint8_t body[64];

    (void)context;
    assert(message->len <= sizeof body);
    return body;
}

static bool succeed(struct attachment *attachment)
{
    return attachment != NULL;
}

static bool map(struct attachment *attachment)
{
    attachment->memory = aligned_alloc(64, attachment->memory_len);
    return attachment->memory && memset(attachment->memory, 0, attachment->memory_len);
}

static void wake(const struct attachment *attachment)
{
    assert(attachment->memory);
}

static void release(struct attachment *attachment)
{
    free(attachment->memory);
}

/* Some bytes at a chosen offset in a region of the memory. */
static void overwrite(const struct attachment *attachment, size_t first, size_t len,
                      struct fuzz_input *input)
{
    const size_t offset = fuzz_u64(input) % len;
    const struct fuzz_input bytes = fuzz_take(input, fuzz_u8(input));

    if (attachment->memory && bytes.left > 0 && bytes.left <= len - offset)
        memcpy((uint8_t *)attachment->memory + first + offset, bytes.at, bytes.left);
}

static void read_all(struct neighbours *neighbours)
{
    const struct attachment attachment = neighbours->list[0].attachment;
    const uint8_t *memory = attachment.memory;

    for (struct neighbour_message message; neighbours_next(neighbours, &message);) {
        assert(!message.bytes || message.bytes >= memory + QUEUES_OFFSET);
        assert(!message.bytes ||
               message.bytes + message.header.len <= memory + attachment.memory_len);
    }
}

static void act(struct neighbours *neighbours, enum choice choice, struct fuzz_input *input)
{
    struct peers *peers = neighbours->peers;
    const struct attachment *attachment = &neighbours->list[0].attachment;

    if (choice == HANDSHAKE) {
        const struct fuzz_input message = fuzz_take(input, fuzz_u8(input));
        uint8_t *bytes = fuzz_copy(message.at, message.left);

        neighbours_on_message(neighbours, peers->links, bytes, message.left);
        free(bytes);
    } else if (choice == SEND) {
        const struct shared_header header = {.len = fuzz_u8(input) * 256U, .tag = TAG};
        uint8_t *bytes = neighbours_send(neighbours, peers->list, header);

        if (bytes)
            memset(bytes, 1, header.len);
        neighbours_have_capacity(neighbours);
    } else if (choice == READ) {
        read_all(neighbours);
    } else if (neighbours->count > 0 && choice == WRITE_SIDES) {
        overwrite(attachment, 0, SIDES_LEN, input);
    } else if (neighbours->count > 0) {
        overwrite(attachment, QUEUES_OFFSET, attachment->memory_len - QUEUES_OFFSET, input);
    }
    neighbours_end_step(neighbours);
    neighbours_are_due(neighbours);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static const struct attachment_system system = {succeed, map, map, succeed, wake, release};
    static struct peers peers;
    struct fuzz_input input = {.at = bytes, .left = len};
    struct neighbours neighbours = {.peers = &peers, .tag = TAG, .system = &system};
    const uint32_t id = fuzz_u8(&input) % 2;

    memset(&peers, 0, sizeof peers);
    peers.transport.message = new_message;
    peers.self.id = id;
    peers.count = 1;
    peers.list[0] = (struct peer){.id = 1 - id, .link = peers.links};
    peers.links[0] = (struct peer_link){.state = LINK_OPEN,
                                        .addr = rdt_addr_v4(127, 0, 0, 1, 1),
                                        .is_verified = true,
                                        .id = 1 - id,
                                        .peer = peers.list};
    neighbours_offer(&neighbours);
    for (int i = 0; i < STEPS_MAX && input.left > 0; i++)
        act(&neighbours, (enum choice)(fuzz_u8(&input) % CHOICES), &input);
    neighbours_close(&neighbours);
    assert(!peers.links[0].shares_memory);
    return 0;
}
