/* SPDX-License-Identifier: MIT */
#include "call.h"

#include "error.h"

#include <assert.h>
#include <cluster/collective/hierarchy.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    DIRECT_EXTRA_MAX = 48 << 10,    /* bytes that a rank sends in addition to save a hop */
    RING_BROADCAST_MIN = 128 << 10, /* bytes per rank; from here the root's link is the limit */
    PIPELINE_DEPTH = 8, /* chunks of a slice, so that totals follow partial sums at once */
    CHUNK_LEN_MIN = 8 << 10,
    /* A GSO batch on Ethernet is 44 packets of 1416 bytes or more, less our header and an ACK. */
    BATCH_CHUNK_LEN = 44 * 1416 - 256,
    RANGE_LEN_MIN = 256 << 10, /* bytes of a block that are worth waking another thread for */
    PAIR_MESH_LEN_MIN = 1 << 20,
    PAIR_MESH_LEN_PER_NS = 8, /* of round-trip time: the work saved then outweighs the extra hop */
    TOPK_PPM_DEFAULT = CODEC_PPM / 100,
    TOPK_TOTAL_FACTOR_MAX = 3,
    ALL_FLAGS = GRADWIRE_COMPRESS_TOTALS | GRADWIRE_WILL_WAIT | GRADWIRE_SAME_DTYPE
};

static const uint64_t block_len_max = (uint64_t)1 << 38;

static_assert((int)GRADWIRE_BOOL == ELEMENT_BOOL, "the enums have the same order");
static_assert((int)GRADWIRE_BXOR == ELEMENT_BXOR, "the enums have the same order");
static_assert(sizeof(struct signature) == 56, "no padding");

static const struct {
    const char *name;
    enum collective_kind engine;
    bool reduces, has_peer;
} kinds[CALL_KINDS] = {
    [CALL_ALL_REDUCE] = {"all_reduce", COLLECTIVE_ALL_REDUCE, true, false},
    [CALL_REDUCE] = {"reduce", COLLECTIVE_REDUCE, true, true},
    [CALL_REDUCE_SCATTER] = {"reduce_scatter", COLLECTIVE_REDUCE_SCATTER, true, false},
    [CALL_ALL_GATHER] = {"all_gather", COLLECTIVE_ALL_GATHER, false, false},
    [CALL_BROADCAST] = {"broadcast", COLLECTIVE_BROADCAST, false, true},
    [CALL_GATHER] = {"gather", COLLECTIVE_EXCHANGE, false, true},
    [CALL_SCATTER] = {"scatter", COLLECTIVE_EXCHANGE, false, true},
    [CALL_ALL_TO_ALL] = {"all_to_all", COLLECTIVE_EXCHANGE, false, false},
    [CALL_BARRIER] = {"barrier", COLLECTIVE_EXCHANGE, false, false},
    [CALL_SEND] = {.name = "send", .has_peer = true},
    [CALL_RECEIVE] = {.name = "receive", .has_peer = true},
    [CALL_CONNECT] = {.name = "connect"},
};

const char *call_name(enum call_kind kind)
{
    return (unsigned)kind < CALL_KINDS ? kinds[kind].name : "unknown";
}

/* ---------- arguments ---------- */

/* A decimal fraction in parts per million, or 0.  strtod would depend on the program's locale. */
static uint32_t parse_ppm(const char *text)
{
    uint32_t ppm = 0;

    if (*text == '0' || *text == '1')
        ppm = *text++ == '1' ? CODEC_PPM : 0;
    if (*text != '\0' && *text++ != '.')
        return 0;
    for (uint32_t unit = CODEC_PPM / 10; *text >= '0' && *text <= '9'; unit /= 10)
        ppm += (uint32_t)(*text++ - '0') * unit;
    return *text == '\0' ? ppm : 0;
}

/* The ranks keep different values, so their total has more that matter. */
static void compress_totals(struct call *call)
{
    struct collective_call *c = &call->collective;
    const uint32_t factor = call->size < TOPK_TOTAL_FACTOR_MAX ? call->size : TOPK_TOTAL_FACTOR_MAX;
    const uint32_t keep_ppm = factor * c->codec.keep_ppm;
    const size_t len = strlen(call->codec);

    c->total_codec = (struct codec){c->codec.kind, keep_ppm < CODEC_PPM ? keep_ppm : CODEC_PPM};
    c->total_residual = c->residual;
    snprintf(call->codec + len, sizeof call->codec - len, " both ways");
}

static bool overlaps_residual(const struct gradwire_args *args, const void *floats)
{
    const uintptr_t a = (uintptr_t)args->residual, b = (uintptr_t)floats;

    return args->residual && floats && (a < b ? b - a : a - b) / sizeof(float) < args->count;
}

static int take_codec(struct call *call, const struct gradwire_args *args)
{
    static const char topk[] = "topk:";
    struct codec codec = {CODEC_TOPK, TOPK_PPM_DEFAULT};
    const bool compresses_totals = args->flags & GRADWIRE_COMPRESS_TOTALS;

    if (!args->codec && compresses_totals)
        return error_set(GRADWIRE_EINVAL, "compressing the totals needs a codec");
    if (!args->codec)
        return args->residual ? error_set(GRADWIRE_EINVAL, "a residual needs a codec") : 0;
    if (call->kind != CALL_ALL_REDUCE || args->dtype != GRADWIRE_F32 ||
        (args->reduction != GRADWIRE_SUM && args->reduction != GRADWIRE_AVG))
        return error_set(GRADWIRE_EINVAL, "a codec needs an all_reduce of f32 with sum or avg");
    if (overlaps_residual(args, args->in) || overlaps_residual(args, args->out))
        return error_set(GRADWIRE_EINVAL, "the residual overlaps the data; give it its own array");
    if (strncmp(args->codec, topk, strlen(topk)) == 0)
        codec.keep_ppm = parse_ppm(args->codec + strlen(topk));
    else if (!codec_parse(args->codec, &codec.kind))
        codec.keep_ppm = 0;
    if (!codec_is_valid(codec)) {
        return error_set(GRADWIRE_EINVAL,
                         "codec is \"%.40s\"; use f32, bf16, f16, int8, topk or topk:F with F from "
                         "0.000001 to 1",
                         args->codec);
    }
    if (codec.kind == CODEC_TOPK)
        snprintf(call->codec, sizeof call->codec, "topk:%u.%06u", codec.keep_ppm / CODEC_PPM,
                 codec.keep_ppm % CODEC_PPM);
    else if (codec.kind != CODEC_F32)
        snprintf(call->codec, sizeof call->codec, "%s", codec_name(codec.kind));
    call->collective.codec = codec;
    call->collective.residual = args->residual;
    if (compresses_totals && codec.kind != CODEC_F32)
        compress_totals(call);
    return 0;
}

static int take_settings(struct call *call, const struct gradwire_args *args)
{
    const char *name = call_name(call->kind);
    struct element_op *op = &call->collective.op;

    if (args->flags & ~(uint64_t)ALL_FLAGS)
        return error_set(GRADWIRE_EINVAL, "flags has %#" PRIx64 "; use those of gradwire_flag",
                         args->flags & ~(uint64_t)ALL_FLAGS);
    call->needs_same_dtype = args->flags & GRADWIRE_SAME_DTYPE;
    call->will_wait = args->flags & GRADWIRE_WILL_WAIT;
    if ((unsigned)args->dtype >= ELEMENT_TYPES || (unsigned)args->reduction >= ELEMENT_REDUCTIONS) {
        return error_set(GRADWIRE_EINVAL,
                         "%s: dtype is %d and reduction is %d; the maxima are %d and %d", name,
                         (int)args->dtype, (int)args->reduction, GRADWIRE_BOOL, GRADWIRE_BXOR);
    }
    if (call->kind != CALL_BARRIER)
        op->type = (enum element_type)args->dtype;
    if (kinds[call->kind].reduces)
        op->reduction = (enum element_reduction)args->reduction;
    if (!element_combiner(*op)) {
        return error_set(GRADWIRE_EINVAL, "%s: %s is not defined for %s", name,
                         element_reduction_name(op->reduction), element_type_name(op->type));
    }
    call->tag = args->tag;
    call->peer = kinds[call->kind].has_peer ? args->peer : 0;
    if ((uint32_t)call->peer >= call->size &&
        (call->kind != CALL_RECEIVE || call->peer != GRADWIRE_ANY_SOURCE)) {
        return error_set(GRADWIRE_EINVAL, "%s: peer is %d; the ranks are 0 to %u", name, call->peer,
                         call->size - 1);
    }
    if (call->kind >= CALL_SEND && (call->size == 1 || (uint32_t)call->peer == call->rank))
        return error_set(GRADWIRE_EINVAL, "%s: rank %u cannot be its own peer", name, call->rank);
    return take_codec(call, args);
}

static int check_buffer(const struct call *call, const char *side, const void *buffer, size_t count)
{
    const size_t width = element_width(call->collective.op.type);
    const char *name = call_name(call->kind);

    if (count > block_len_max / width)
        return error_set(GRADWIRE_EINVAL, "%s: %s has %zu elements; the limit is 256 GiB", name,
                         side, count);
    if (count > 0 && !buffer)
        return error_set(GRADWIRE_EINVAL, "%s: %s is NULL but has %zu elements", name, side, count);
    if (count > 0 && (uintptr_t)buffer % width != 0)
        return error_set(GRADWIRE_EINVAL, "%s: %s is not aligned to %zu bytes", name, side, width);
    return 0;
}

/* Fills in the input of `count` blocks.  This and take_outputs return false after an error. */
static bool take_inputs(const struct call *call, const struct gradwire_args *args,
                        struct collective_block *blocks, uint32_t count)
{
    const uint8_t *next = args->in;

    for (uint32_t i = 0; i < count; i++) {
        blocks[i].count = args->in_counts ? args->in_counts[i] : args->count;
        blocks[i].in = args->in_blocks ? args->in_blocks[i] : next;
        if (check_buffer(call, "in", blocks[i].in, blocks[i].count) < 0)
            return false;
        if (next)
            next += blocks[i].count * element_width(call->collective.op.type);
    }
    return true;
}

static bool take_outputs(const struct call *call, const struct gradwire_args *args,
                         struct collective_block *blocks, uint32_t count)
{
    uint8_t *next = args->out;

    for (uint32_t i = 0; i < count; i++) {
        blocks[i].count = args->out_counts ? args->out_counts[i] : args->count;
        blocks[i].out = args->out_blocks ? args->out_blocks[i] : next;
        if (check_buffer(call, "out", blocks[i].out, blocks[i].count) < 0)
            return false;
        if (next)
            next += blocks[i].count * element_width(call->collective.op.type);
    }
    return true;
}

static bool own_counts_agree(const struct call *call, size_t in_count, size_t out_count)
{
    if (in_count != out_count) {
        error_set(GRADWIRE_EINVAL,
                  "%s: this rank's own block has %zu elements in `in` but %zu in `out`",
                  call_name(call->kind), in_count, out_count);
    }
    return in_count == out_count;
}

static bool take_blocks(const struct call *call, const struct gradwire_args *args)
{
    const struct gradwire_args one = {.in = args->in, .out = args->out, .count = args->count};
    const uint32_t rank = call->rank, n = call->size;
    const bool is_root = (uint32_t)call->peer == rank;
    struct collective_block *blocks = call->collective.blocks;
    bool ok = true;

    switch (call->kind) {
    case CALL_ALL_REDUCE:
        return take_inputs(call, &one, blocks, 1) && take_outputs(call, &one, blocks, 1);
    case CALL_REDUCE:
    case CALL_SEND:
        return take_inputs(call, &one, blocks, 1) &&
               (!is_root || take_outputs(call, &one, blocks, 1));
    case CALL_BROADCAST:
    case CALL_RECEIVE:
        blocks->in = args->out;
        return take_outputs(call, &one, blocks, 1);
    case CALL_REDUCE_SCATTER:
        return take_inputs(call, args, blocks, n) &&
               own_counts_agree(call, blocks[rank].count, one.count) &&
               take_outputs(call, &one, blocks + rank, 1);
    case CALL_ALL_GATHER:
        return take_outputs(call, args, blocks, n) &&
               own_counts_agree(call, one.count, blocks[rank].count) &&
               take_inputs(call, &one, blocks + rank, 1);
    case CALL_GATHER:
        ok = take_inputs(call, &one, blocks + call->peer, 1) &&
             (!is_root || take_outputs(call, args, blocks + n, n));
        break;
    case CALL_SCATTER:
        ok = take_outputs(call, &one, blocks + n + call->peer, 1) &&
             (!is_root || take_inputs(call, args, blocks, n));
        break;
    case CALL_ALL_TO_ALL:
        ok = take_inputs(call, args, blocks, n) && take_outputs(call, args, blocks + n, n);
        break;
    case CALL_BARRIER:
    case CALL_CONNECT:
    case CALL_KINDS:
        break;
    }
    return ok && own_counts_agree(call, blocks[rank].count, blocks[n + rank].count);
}

static bool has_overlap(const struct collective_block *blocks, uint32_t count, size_t width)
{
    for (uint32_t i = 0; i < count; i++) {
        const uintptr_t in = (uintptr_t)blocks[i].in;

        for (uint32_t k = 0; in && k < count; k++) {
            const uintptr_t out = (uintptr_t)blocks[k].out;
            const bool is_in_place = i == k && in == out;

            if (out && !is_in_place && in < out + blocks[k].count * width &&
                out < in + blocks[i].count * width)
                return true;
        }
    }
    return false;
}

static int copy_inputs(struct call *call, uint32_t count, size_t width)
{
    struct collective_block *blocks = call->collective.blocks;
    size_t len = 0;
    uint8_t *next;

    for (uint32_t i = 0; i < count; i++)
        len += blocks[i].in ? blocks[i].count * width : 0;
    next = call->input_copy = malloc(len + 1);
    if (!next)
        return error_set(GRADWIRE_ENOMEM, "not enough memory to copy %zu overlapping bytes", len);
    for (uint32_t i = 0; i < count; i++) {
        if (blocks[i].in) {
            blocks[i].in = memcpy(next, blocks[i].in, blocks[i].count * width);
            next += blocks[i].count * width;
        }
    }
    return 0;
}

/* Uses only what the signatures compare, so all ranks choose alike. */
static void choose_schedule(struct call *call)
{
    struct collective_call *c = &call->collective;
    const uint64_t n = call->size, len = c->blocks->count * element_width(c->op.type);

    c->schedule = n > ROUTE_FULL_MAX ? ROUTE_TREE : ROUTE_MESH;
    if (call->kind == CALL_BROADCAST && len >= n * RING_BROADCAST_MIN)
        c->schedule = ROUTE_RING;
    if (call->kind == CALL_ALL_REDUCE && c->schedule == ROUTE_MESH) {
        const uint64_t encoded = call->codec[0] ? codec_len(c->codec, c->blocks->count) : len;
        const uint64_t total =
            c->total_codec.kind != CODEC_F32 ? codec_len(c->total_codec, c->blocks->count) : len;

        if ((n - 1) * encoded <= (n - 1) * (encoded + total) / n + DIRECT_EXTRA_MAX) {
            c->schedule = ROUTE_DIRECT;
            /* Every rank adds all terms itself, so no total is sent. */
            c->total_codec = (struct codec){CODEC_F32, 0};
            c->total_residual = NULL;
        } else {
            c->chunk_len = len / n / PIPELINE_DEPTH + CHUNK_LEN_MIN;
        }
    }
}

int call_open(struct call *call, const struct gradwire_args *args)
{
    struct collective_call *c = &call->collective;
    const uint32_t count = collective_blocks(kinds[call->kind].engine, call->size);
    const int err = take_settings(call, args);

    if (err < 0)
        return err;
    c->kind = kinds[call->kind].engine;
    c->root = (uint32_t)call->peer;
    c->blocks = calloc(count, sizeof *c->blocks);
    if (!c->blocks)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a call");
    if (!take_blocks(call, args))
        return GRADWIRE_EINVAL;
    choose_schedule(call);
    if (has_overlap(c->blocks, count, element_width(c->op.type)))
        return copy_inputs(call, count, element_width(c->op.type));
    return 0;
}

/* Two ranks send the same bytes with either schedule.  In a mesh each adds only half of them, and
 * need not copy what it sends. */
static bool pair_gains_from_mesh(const struct call *call, uint64_t rtt_ns)
{
    const struct collective_call *c = &call->collective;
    const uint64_t len = c->blocks->count * element_width(c->op.type);

    return call->size == 2 && c->schedule == ROUTE_DIRECT && !call->codec[0] &&
           len >= PAIR_MESH_LEN_MIN && len / PAIR_MESH_LEN_PER_NS >= rtt_ns;
}

/* A tree ignores the layout.  It is needed only where a rank would send to too many others. */
static bool large_group_fits_mesh(const struct call *call, const struct layout *layout)
{
    const struct collective_call *c = &call->collective;

    return c->schedule == ROUTE_TREE && !layout_is_flat(layout, call->size) &&
           hierarchy_fits(layout, call->size);
}

/* Between hosts, a longer chunk needs a second GSO batch.  Over loopback the longest one fills a
 * datagram.  With a codec, the chunks' borders decide the bits. */
static bool gains_from_batch_chunks(const struct call *call, const struct layout *layout)
{
    const size_t chunk_len = call->collective.chunk_len;

    return !call->codec[0] && (chunk_len == 0 || chunk_len > BATCH_CHUNK_LEN) &&
           layout_count(layout, call->size, LAYOUT_HOST) > 1;
}

void call_set_topology(struct call *call, const struct layout *layout, uint64_t pair_rtt_ns)
{
    call->collective.layout = layout;
    if (pair_gains_from_mesh(call, pair_rtt_ns) || large_group_fits_mesh(call, layout))
        call->collective.schedule = ROUTE_MESH;
    if (gains_from_batch_chunks(call, layout))
        call->collective.chunk_len = BATCH_CHUNK_LEN;
}

void call_close(struct call *call)
{
    free(call->collective.blocks);
    free(call->input_copy);
}

/* ---------- parts ---------- */

/* Uses only what the signatures compare.  A codec's bits depend on the borders of its chunks, and
 * in an exchange no rank knows all blocks, so the ranks could not agree on the number of parts. */
static uint32_t ranges_count(const struct call *call, size_t count, uint32_t stripes_count)
{
    const size_t full = count * element_width(call->collective.op.type) / RANGE_LEN_MIN;

    if (full == 0 || call->codec[0] || call->collective.kind == COLLECTIVE_EXCHANGE)
        return 1;
    return full < stripes_count ? (uint32_t)full : stripes_count;
}

uint32_t call_parts_count(const struct call *call, uint32_t stripes_count)
{
    const struct collective_call *c = &call->collective;
    size_t longest = 0;

    for (uint32_t i = 0; i < collective_blocks(c->kind, call->size); i++)
        longest = c->blocks[i].count > longest ? c->blocks[i].count : longest;
    return ranges_count(call, longest, stripes_count);
}

/* Empty if the block has no range with that index. */
static struct collective_block range_of(const struct call *call, struct collective_block block,
                                        uint32_t idx, const struct shares *shares)
{
    const uint32_t count = ranges_count(call, block.count, shares->count);
    const size_t first = shares_border(shares, count, idx, block.count);
    const size_t end = shares_border(shares, count, idx + 1, block.count);
    const size_t offset = first * element_width(call->collective.op.type);

    return (struct collective_block){.in = block.in ? (const uint8_t *)block.in + offset : NULL,
                                     .out = block.out ? (uint8_t *)block.out + offset : NULL,
                                     .count = end - first};
}

int call_open_part(struct call *part, const struct call *whole, uint32_t idx,
                   const struct shares *shares)
{
    const uint32_t count = collective_blocks(whole->collective.kind, whole->size);
    struct collective_block *blocks = calloc(count, sizeof *blocks);

    assert(whole->kind < CALL_SEND);
    if (!blocks)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a call");
    for (uint32_t i = 0; i < count; i++)
        blocks[i] = range_of(whole, whole->collective.blocks[i], idx, shares);
    *part = *whole;
    part->collective.blocks = blocks;
    part->input_copy = NULL;
    part->will_wait = false;
    part->whole = whole;
    part->part_idx = idx;
    return 0;
}

/* ---------- signatures ---------- */

struct signature call_signature(const struct call *call, uint64_t sequence, uint32_t peer)
{
    const struct collective_call *c = &(call->whole ? call->whole : call)->collective;
    struct signature out = {.sequence = sequence,
                            .kind = (uint16_t)call->kind,
                            .dtype = (uint16_t)c->op.type,
                            .reduction = (uint16_t)c->op.reduction,
                            .root = (uint16_t)c->root};
    uint32_t sent = 0, received = 0;

    if (c->kind == COLLECTIVE_REDUCE_SCATTER || c->kind == COLLECTIVE_EXCHANGE) {
        sent = peer;
        received = c->kind == COLLECTIVE_EXCHANGE ? call->size + peer : call->rank;
    } else if (c->kind == COLLECTIVE_ALL_GATHER) {
        sent = call->rank;
        received = peer;
    }
    out.send_count = c->blocks[sent].count;
    out.receive_count = c->blocks[received].count;
    memcpy(out.codec, call->codec, sizeof out.codec);
    return out;
}

bool signature_matches(const struct signature *own, const struct signature *other)
{
    struct signature expected = *own;

    expected.send_count = own->receive_count;
    expected.receive_count = own->send_count;
    return memcmp(&expected, other, sizeof expected) == 0;
}

void signature_format(const struct signature *signature, char text[CALL_TEXT_MAX])
{
    const struct signature *s = signature;
    char counts[64], root[16] = "";

    if (s->kind >= CALL_BARRIER) {
        snprintf(text, CALL_TEXT_MAX, "%s()", call_name(s->kind));
        return;
    }
    if (s->send_count == s->receive_count)
        snprintf(counts, sizeof counts, "%" PRIu64, s->send_count);
    else
        snprintf(counts, sizeof counts, "send %" PRIu64 ", receive %" PRIu64, s->send_count,
                 s->receive_count);
    if (kinds[s->kind].has_peer)
        snprintf(root, sizeof root, ", root %d", s->root);
    snprintf(text, CALL_TEXT_MAX, "%s(%s %s%s%s%s%s%.*s)", call_name(s->kind), counts,
             element_type_name(s->dtype), kinds[s->kind].reduces ? ", " : "",
             kinds[s->kind].reduces ? element_reduction_name(s->reduction) : "", root,
             s->codec[0] ? ", codec " : "", CALL_CODEC_MAX, s->codec);
}
