/* SPDX-License-Identifier: MIT */
/*
 * The file of a search's matches: whatever it holds, the result is an error or in order.
 *
 * The input is `top`, flags, two lists of matches, and then bytes that are XORed into the file
 * between the lists.  So the damage starts from valid checksums.
 */
#include "fuzz.h"

#include <coordinator/search/match_store.h>

#include <assert.h>
#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

enum { ROWS = 4, COLUMNS = 64, FILE_LEN_MAX = 8192 };

/* Each byte is a pair. */
static void add_matches(struct match_store *store, const struct block *block,
                        struct fuzz_input list)
{
    const struct match_io io = match_store_io(store);

    while (list.left > 0) {
        const uint32_t pair = fuzz_u8(&list);
        const struct match match = {pair % ROWS, pair / ROWS % (uint32_t)block->n,
                                    (double)(pair % 7) - 3};

        if (io.add(io.context, &match, 1))
            assert(match_store_error(store) == EIO);
    }
}

static void damage(int fd, struct fuzz_input changes)
{
    uint8_t bytes[FILE_LEN_MAX] = {0};
    const ssize_t got = pread(fd, bytes, changes.left, 0);

    assert(got >= 0);
    for (size_t i = 0; i < changes.left; i++)
        bytes[i] ^= changes.at[i];
    const ssize_t written = pwrite(fd, bytes, changes.left, 0);
    assert(written == (ssize_t)changes.left);
}

static void check_result(struct match_store *store, const struct block *block)
{
    const uint32_t top = block->search.top;
    struct match all[ROWS * COLUMNS];
    uint64_t count = 0;
    int err = match_store_finish(store, &count);

    assert(count <= block->m * block->n);
    if (err == 0)
        err = match_store_read(store, 0, count, all);
    assert(err == 0 || (err == EIO && top > 0));
    for (size_t i = 0; i < count && err == 0; i++) {
        assert(all[i].row < block->m);
        assert(all[i].column < block->n);
        assert(top == 0 || all[i].row == i / top);
        if (i == 0 || all[i - 1].row < all[i].row)
            continue;
        assert(all[i - 1].row == all[i].row);
        assert(top > 0 ? !match_is_better(all[i], all[i - 1]) : all[i - 1].column < all[i].column);
    }
}

/* Every other tile claims to be recorded. */
static void verify(struct match_store *store, uint8_t flags)
{
    bool is_stored[COLUMNS];
    uint64_t recorded[COLUMNS];

    for (size_t i = 0; i < COLUMNS; i++) {
        is_stored[i] = i % 2 == 0;
        recorded[i] = flags | i << TILE_SUMMARY_SHIFT;
    }
    const int err = match_store_verify(store, &(struct stored_tiles){is_stored, recorded});
    assert(err == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {bytes, len};
    const uint32_t top = fuzz_u8(&input) % COLUMNS;
    const uint8_t flags = fuzz_u8(&input);
    const bool symmetric = (flags & 1) && top < ROWS;
    const struct fuzz_input before = fuzz_take(&input, fuzz_u8(&input));
    const struct fuzz_input after = fuzz_take(&input, fuzz_u8(&input));
    const struct match_store_config config = {.block = {.op = BLOCK_SEARCH,
                                                        .batch = 1,
                                                        .k = 1,
                                                        .m = ROWS,
                                                        .n = symmetric ? ROWS : COLUMNS,
                                                        .symmetric = symmetric,
                                                        .search.top = top},
                                              .tiling = {.batch = 1, .m = 2, .n = 2},
                                              .fd = memfd_create("matches", 0),
                                              .scratch_fd = memfd_create("scratch", 0)};
    struct match_store *store;
    int err = match_store_open(&store, &config);

    assert(err == 0);
    add_matches(store, &config.block, before);
    match_store_close(store);
    damage(config.fd, fuzz_take(&input, FILE_LEN_MAX));
    err = match_store_open(&store, &config);
    assert(err == 0);
    if (!(flags & 2))
        verify(store, flags);
    add_matches(store, &config.block, after);
    check_result(store, &config.block);
    match_store_close(store);
    close(config.fd);
    close(config.scratch_fd);
    return 0;
}
