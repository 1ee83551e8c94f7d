/* SPDX-License-Identifier: MIT */
/* What members of an elastic group read from each other, their coordinator and checkpoints.  The
 * first byte selects the format.  What is accepted is written back as the same bytes, or used. */
#include "fuzz.h"

#include <cluster/proto/split.h>
#include <lib/src/elastic/transfer.h>
#include <lib/src/split/post.h>

#include <stdlib.h>

enum { FLOATS = 4, BLOCK_LEN_MAX = 1 << 16 };
enum format {
    MODEL,
    REPORT,
    VIEW,
    ENTRY,
    SNAPSHOT,
    PIECES,
    RESULT,
    STAGE,
    RANKS,
    PARCELS,
    FORMATS
};

static void round_trip(enum format format, const uint8_t *bytes, size_t len)
{
    static uint8_t written[ELASTIC_BODY_MAX];
    struct wire_cursor cursors[] = {wire_reader(bytes, len), wire_writer(written, sizeof written)};
    struct elastic_model model = {.count = 0};
    struct elastic_report report = {.installed = 0};
    struct elastic_view view = {.count = 0};
    struct elastic_result result = {.is_saved = false};
    struct split_report stage = {.stage = 0};
    struct split_view ranks = {.size = 0};

    for (size_t i = 0; i < 2; i++) {
        if (format == MODEL)
            wire_elastic_model(&cursors[i], &model);
        else if (format == REPORT)
            wire_elastic_report(&cursors[i], &report);
        else if (format == RESULT)
            wire_elastic_result(&cursors[i], &result);
        else if (format == STAGE)
            wire_split_report(&cursors[i], &stage);
        else if (format == RANKS)
            wire_split_view(&cursors[i], &ranks);
        else
            wire_elastic_view(&cursors[i], &view);
        if (!read_done(&cursors[0]))
            return;
    }
    assert(cursors[1].len == len && memcmp(written, bytes, len) == 0);
}

/* The caller's state is taken as the contributions to further exchanges. */
static void continue_snapshot(const struct block *block)
{
    static struct progress progress;
    struct snapshot snapshot;

    if (!snapshot_read(&snapshot, &progress, block, FLOATS))
        return;
    struct wire_cursor r = wire_reader(block->bytes, snapshot.state_len);

    for (;;) {
        struct contribution list[2] = {{.serial = 0}, {.serial = 0}};
        const uint64_t samples = progress.samples;
        const bool was_stopped = progress.is_stopped;

        progress_totals(&progress);
        wire_contribution(&r, &list[0]);
        wire_contribution(&r, &list[1]);
        if (r.failed || list[0].content != list[1].content ||
            list[0].is_local != list[1].is_local || !progress_apply(&progress, list, 2))
            break;
        assert(progress.free.count + progress.leases.count <= PROGRESS_RANGES_MAX);
        const bool counts = list->content == CONTENT_DELTA
                                ? !was_stopped && contribution_alarm(list, 2) == ALARM_NONE
                                : list->content == CONTENT_GRADIENT && !progress.is_stopped;

        assert(progress.samples == samples + (counts ? list[0].samples + list[1].samples : 0));
    }
    progress_free_leases(&progress);
}

static void assemble(struct fuzz_input input)
{
    static const struct update_log log = {.large_len = SIZE_MAX};
    struct follower follower = {.transfer = 1};
    enum block_kind kind;

    while (input.left > 0) {
        const struct fuzz_input piece = fuzz_take(&input, fuzz_u8(&input));
        struct wire_cursor r = wire_reader(piece.at, piece.left);
        struct fuzz_input header = piece;

        if (follower_on_rate(&follower, &r))
            continue;
        r = wire_reader(piece.at, piece.left);
        fuzz_take(&header, 2 * sizeof(uint64_t));
        if (fuzz_u64(&header) > BLOCK_LEN_MAX || !follower_on_piece(&follower, &log, &r))
            break;
        block_release(follower_next(&follower, &kind));
    }
    follower_set_transfer(&follower, 0, 0);
}

static void assemble_parcels(struct fuzz_input input)
{
    enum { RANKS_COUNT = 2 };
    static struct post post;

    while (input.left > 0) {
        const struct fuzz_input fragment = fuzz_take(&input, fuzz_u8(&input));
        struct wire_cursor r = wire_reader(fragment.at, fragment.left);
        struct fuzz_input header = fragment;

        fuzz_take(&header, 3 * sizeof(uint64_t));
        if (fuzz_u64(&header) > BLOCK_LEN_MAX || !post_on_chunk(&post, RANKS_COUNT, &r))
            break;
        free(post_take(&post, 0, POST_CONTROL));
    }
    post_clear(&post);
}

static void decode_entry(const struct block *block)
{
    struct buckets buckets, fine;
    struct entry entry;
    float values[FLOATS];
    const bool is_open = buckets_open(&buckets, FLOATS, NULL, 0, FLOATS - 1) &&
                         buckets_open_fine(&fine, &buckets, FLOATS - 1, true);

    assert(is_open);
    if (entry_read(&entry, block, &buckets, &fine) && entry_has_total(&entry)) {
        const uint8_t *total = block->bytes + entry_head_len(entry.count);

        if (codec_is_rotated(entry.codec))
            entry_decode_total((struct compressed_total){total, entry.codec, 0}, &fine, values);
        for (size_t i = 0; codec_is_dense(entry.codec) && i < buckets.count; i++)
            tile_decode(buckets_whole(&buckets, i), entry.codec, total, values);
    }
    buckets_close(&buckets);
    buckets_close(&fine);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {bytes, len};
    const enum format format = (enum format)(fuzz_u8(&input) % FORMATS);
    struct block *block = block_new(input.left);

    assert(block);
    if (input.left > 0)
        memcpy(block->bytes, input.at, input.left);
    if (format <= VIEW || format == RESULT || format == STAGE || format == RANKS)
        round_trip(format, block->bytes, block->len);
    else if (format == PARCELS)
        assemble_parcels(input);
    else if (format == SNAPSHOT)
        continue_snapshot(block);
    else if (format == PIECES)
        assemble(input);
    else
        decode_entry(block);
    block_release(block);
    return 0;
}
