/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: no wake-up is lost, because both sides store first and load second, with sequentially
 * consistent atomics.  A sleeper stores its request and then loads the positions.  A publisher
 * stores its positions and then loads the request.  So at least one of them sees the other's store.
 */
#include <cluster/collective/shared_queues.h>

#include <assert.h>
#include <stdatomic.h>
#include <string.h>

enum {
    LINE_LEN = 64,
    SIDES_LEN = 4096,
    /* With a collective's own header of 32 bytes, its values then start on a cache line. */
    HEADER_LEN = 32,
    TAG_WRAP = 0, /* the next record is at the start of the queue */
    BULK_FRACTION = 4
};

enum { WAKE_FOR_MESSAGE = 1, WAKE_FOR_CAPACITY = 2, WAKE_FOR_BACKLOG = 4 };

/* Only its side writes to it, except that the other side clears `wake_request`. */
struct shared_side {
    _Alignas(LINE_LEN) _Atomic uint64_t written;
    _Alignas(LINE_LEN) _Atomic uint64_t read;
    _Atomic uint64_t read_ns;
    _Alignas(LINE_LEN) _Atomic uint32_t wake_request;
};

static_assert(sizeof(struct shared_side) == 192, "as in the protocol");
static_assert(sizeof(struct shared_header) == 24, "no padding");
static_assert(ATOMIC_LLONG_LOCK_FREE == 2, "a lock would be private to one process");

bool shared_queues_len_is_valid(uint32_t queue_len)
{
    return queue_len >= SHARED_QUEUE_LEN_MIN && queue_len <= SHARED_QUEUE_LEN_MAX &&
           (queue_len & (queue_len - 1)) == 0;
}

size_t shared_queues_memory_len(uint32_t queue_len)
{
    return SIDES_LEN + 2 * (size_t)queue_len;
}

void shared_queues_init(struct shared_queues *queues, void *memory, uint32_t queue_len,
                        uint32_t side)
{
    struct shared_side *sides = memory;
    uint8_t *first_queue = (uint8_t *)memory + SIDES_LEN;

    assert(shared_queues_len_is_valid(queue_len));
    assert(side <= 1);
    *queues = (struct shared_queues){.own = &sides[side],
                                     .other = &sides[1 - side],
                                     .outgoing = first_queue + (size_t)side * queue_len,
                                     .incoming = first_queue + (size_t)(1 - side) * queue_len,
                                     .queue_len = queue_len};
}

static uint64_t record_len(uint32_t message_len)
{
    return ((uint64_t)HEADER_LEN + message_len + LINE_LEN - 1) / LINE_LEN * LINE_LEN;
}

static uint32_t offset_of(const struct shared_queues *queues, uint64_t position)
{
    return (uint32_t)(position & (queues->queue_len - 1));
}

uint8_t *shared_queues_add(struct shared_queues *queues, struct shared_header header)
{
    const uint64_t len = record_len(header.len);
    const uint32_t len_to_end = queues->queue_len - offset_of(queues, queues->written);
    const uint32_t skipped_len = len > len_to_end ? len_to_end : 0;

    assert(header.tag != TAG_WRAP);
    if (shared_queues_unread_len(queues) + skipped_len + len > queues->queue_len)
        return NULL;
    if (skipped_len > 0)
        memset(queues->outgoing + offset_of(queues, queues->written), 0, HEADER_LEN);
    uint8_t *record = queues->outgoing + offset_of(queues, queues->written + skipped_len);

    memcpy(record, &header, sizeof header);
    queues->written += skipped_len + len;
    return record + HEADER_LEN;
}

void shared_queues_look(struct shared_queues *queues)
{
    queues->visible = atomic_load(&queues->other->written);
    if (queues->visible - queues->read > queues->queue_len)
        queues->is_malformed = true;
}

const uint8_t *shared_queues_next(struct shared_queues *queues, struct shared_header *out)
{
    while (!queues->is_malformed && queues->read < queues->visible) {
        const uint32_t offset = offset_of(queues, queues->read);
        const uint32_t len_to_end = queues->queue_len - offset;

        memcpy(out, queues->incoming + offset, sizeof *out);
        const uint64_t len = out->tag == TAG_WRAP ? len_to_end : record_len(out->len);

        if (len > len_to_end || len > queues->visible - queues->read) {
            queues->is_malformed = true;
            return NULL;
        }
        queues->read += len;
        if (out->tag != TAG_WRAP)
            return queues->incoming + offset + HEADER_LEN;
    }
    return NULL;
}

bool shared_queues_publish(struct shared_queues *queues, uint64_t now_ns)
{
    uint32_t reasons = 0;

    if (queues->written != queues->published_written) {
        queues->published_written = queues->written;
        atomic_store(&queues->own->written, queues->written);
        reasons |= WAKE_FOR_MESSAGE;
        if (shared_queues_unread_len(queues) >= shared_queues_bulk_len(queues))
            reasons |= WAKE_FOR_BACKLOG;
    }
    if (queues->read != queues->published_read) {
        queues->published_read = queues->read;
        atomic_store_explicit(&queues->own->read_ns, now_ns, memory_order_relaxed);
        atomic_store(&queues->own->read, queues->read);
        /* A sender that is woken should have capacity for more than one chunk. */
        if (queues->visible - queues->read <= shared_queues_bulk_len(queues) / 2)
            reasons |= WAKE_FOR_CAPACITY;
    }
    return reasons != 0 && (atomic_load(&queues->other->wake_request) & reasons) != 0 &&
           atomic_exchange(&queues->other->wake_request, 0) != 0;
}

/* An impossible position makes the queue look full. */
uint64_t shared_queues_unread_len(const struct shared_queues *queues)
{
    const uint64_t len = queues->written - atomic_load(&queues->other->read);

    return len < queues->queue_len ? len : queues->queue_len;
}

uint64_t shared_queues_read_ns(const struct shared_queues *queues)
{
    return atomic_load_explicit(&queues->other->read_ns, memory_order_relaxed);
}

uint32_t shared_queues_bulk_len(const struct shared_queues *queues)
{
    return queues->queue_len / BULK_FRACTION;
}

static void set_wake_request(struct shared_queues *queues, uint32_t request)
{
    if (atomic_load(&queues->own->wake_request) != request)
        atomic_store(&queues->own->wake_request, request);
}

void shared_queues_request_wake(struct shared_queues *queues, bool needs_capacity)
{
    set_wake_request(queues, WAKE_FOR_MESSAGE | (needs_capacity ? WAKE_FOR_CAPACITY : 0));
}

/* A request that has been answered must be renewed, even if its cause has been dealt with. */
bool shared_queues_is_due(const struct shared_queues *queues)
{
    const uint32_t request = atomic_load(&queues->own->wake_request);
    const bool awaits_capacity = request & WAKE_FOR_CAPACITY;
    const uint64_t backlog_len = atomic_load(&queues->other->written) - queues->read;

    if (request == WAKE_FOR_BACKLOG)
        return backlog_len >= shared_queues_bulk_len(queues);
    return request == 0 || backlog_len > 0 ||
           (awaits_capacity && shared_queues_unread_len(queues) < shared_queues_bulk_len(queues));
}

void shared_queues_request_backlog_wake(struct shared_queues *queues)
{
    set_wake_request(queues, WAKE_FOR_BACKLOG);
}

void shared_queues_cancel_wake(struct shared_queues *queues)
{
    set_wake_request(queues, 0);
}
