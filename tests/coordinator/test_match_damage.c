/* SPDX-License-Identifier: MIT */
/* Random searches are interrupted, damaged and resumed.  A test's index is its seed. */
#include <coordinator/search/match_store.h>

#include <nn/nn.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { SIDE = 45, EDGE = 8, TILES_MAX = 36, FILE_LEN_MAX = 1 << 17, SLOT_LEN = 16, ROUNDS = 3 };
enum damage { NONE, ONE_BIT, ZEROS, MOVED, TRUNCATED, OLDER_FILE, OTHER_SEARCH, DAMAGES };

static struct match_store_config config;
static struct match_store *store;
static bool is_stored[TILES_MAX];
static uint64_t flags[TILES_MAX], tiles;
static unsigned seed;

static size_t below(size_t limit)
{
    return (size_t)rand_r(&seed) % limit;
}

static double score_of(uint32_t row, uint32_t column)
{
    const uint64_t pair[] = {row + column, (uint64_t)row * column, config.salt};

    return ldexp((double)nn_hash64(pair, sizeof pair), -63) - 1;
}

static bool is_candidate(uint32_t row, uint32_t column)
{
    return (!config.block.symmetric || row != column) &&
           (config.block.search.top > 0 || score_of(row, column) >= 0);
}

static bool covers(const struct tile *tile, uint32_t down, uint32_t across)
{
    return down - tile->first < tile->block.m && across - tile->first_column < tile->block.n;
}

/* Like a node, it leaves out what is below the store's bounds. */
static void add_tile(uint64_t idx, bool records)
{
    const struct tile tile = tiling_at(&config.block, config.tiling, idx);
    const struct match_io io = match_store_io(store);
    const bool has_top = config.block.search.top > 0, is_symmetric = config.block.symmetric;
    struct match matches[2 * EDGE * EDGE];
    size_t count = 0;

    for (uint32_t row = 0; row < SIDE; row++) {
        float bound = 0;

        if (has_top)
            io.bounds(io.context, row, 1, &bound);
        for (uint32_t column = is_symmetric && !has_top ? row : 0; column < SIDE; column++) {
            const bool is_inside =
                covers(&tile, row, column) || (is_symmetric && covers(&tile, column, row));

            if (is_inside && is_candidate(row, column) && score_of(row, column) >= (double)bound)
                matches[count++] = (struct match){row, column, score_of(row, column)};
        }
    }
    ck_assert_ptr_null(io.add(io.context, matches, count));
    is_stored[idx] = records;
    flags[idx] = tile_flags_with_summary(0, match_store_summary(store, idx));
}

static void add_some(size_t one_in, bool records)
{
    for (uint64_t idx = 0; idx < tiles; idx++)
        if (!is_stored[idx] && below(one_in) == 0)
            add_tile(idx, records);
}

static size_t stored_count(void)
{
    size_t count = 0;

    for (uint64_t idx = 0; idx < tiles; idx++)
        count += is_stored[idx];
    return count;
}

/* Adds more tiles, of which the last are not recorded, and then damages the file. */
static void crash(enum damage damage)
{
    static uint8_t bytes[FILE_LEN_MAX];
    size_t len = (size_t)pread(config.fd, bytes, sizeof bytes, 0);

    add_some(3, true);
    add_some(4, false);
    if (damage != OLDER_FILE)
        len = (size_t)pread(config.fd, bytes, sizeof bytes, 0);
    const size_t slots = len / SLOT_LEN, at = SLOT_LEN * below(slots + 1);
    const size_t damaged_len = SLOT_LEN * (1 + below(40));
    ck_assert_uint_lt(len + damaged_len, sizeof bytes);

    if (damage == ONE_BIT)
        bytes[at + below(SLOT_LEN)] ^= (uint8_t)(1 << below(8));
    if (damage == ZEROS)
        memset(bytes + at, 0, damaged_len);
    if (damage == MOVED)
        memmove(bytes + at, bytes + SLOT_LEN * below(slots + 1), damaged_len);
    if (damage == TRUNCATED)
        len = below(len + 1);
    config.salt += damage == OTHER_SEARCH;
    ck_assert_int_eq(ftruncate(config.fd, (off_t)len), 0);
    ck_assert_int_eq(pwrite(config.fd, bytes, len, 0), (ssize_t)len);
    match_store_close(store);
}

static int best_first(const void *a, const void *b)
{
    const struct match *left = a, *right = b;

    return (left->score < right->score) - (left->score > right->score);
}

static void assert_brute_force(void)
{
    static struct match expected[SIDE * SIDE], found[SIDE * SIDE];
    uint64_t count = 0, found_count;

    for (uint32_t row = 0; row < SIDE; row++) {
        const size_t first = count;

        for (uint32_t column = 0; column < SIDE; column++)
            if (is_candidate(row, column))
                expected[count++] = (struct match){row, column, score_of(row, column)};
        if (config.block.search.top > 0) {
            qsort(expected + first, count - first, sizeof *expected, best_first);
            count = first + config.block.search.top;
        }
    }
    ck_assert_int_eq(match_store_finish(store, &found_count), 0);
    ck_assert_uint_eq(found_count, count);
    ck_assert_int_eq(match_store_read(store, 0, count, found), 0);
    ck_assert_mem_eq(found, expected, count * sizeof *found);
}

START_TEST(verify__damaged_tiles_are_added_again_and_the_others_kept)
{
    static const uint32_t tops[] = {0, 1, 5, 20, SIDE - 1};
    const uint32_t top = tops[_i % 5];
    const enum damage damage = (enum damage)(_i % DAMAGES);

    seed = (unsigned)_i;
    config = (struct match_store_config){.block = {.op = BLOCK_SEARCH,
                                                   .batch = 1,
                                                   .m = SIDE,
                                                   .n = SIDE,
                                                   .k = 1,
                                                   .symmetric = _i % 2,
                                                   .search.top = top},
                                         .fd = memfd_create("matches", 0),
                                         .scratch_fd = memfd_create("scratch", 0),
                                         .tiling = {.batch = 1, .m = EDGE, .n = EDGE},
                                         .salt = seed};
    tiles = tiling_count(&config.block, config.tiling);
    memset(is_stored, 0, sizeof is_stored);
    ck_assert_int_eq(match_store_open(&store, &config), 0);
    for (int round = 0; round < ROUNDS; round++) {
        crash(damage);
        const size_t recorded = stored_count(), band_tiles = (SIDE + EDGE - 1) / EDGE;

        ck_assert_int_eq(match_store_open(&store, &config), 0);
        ck_assert_int_eq(match_store_verify(store, &(struct stored_tiles){is_stored, flags}), 0);
        if (damage == NONE)
            ck_assert_uint_eq(stored_count(), recorded);
        if (damage == ONE_BIT)
            ck_assert_uint_le(recorded - stored_count(), top > 0 ? band_tiles : 1);
    }
    add_some(1, true);
    assert_brute_force();
    match_store_close(store);
    close(config.fd);
    close(config.scratch_fd);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("match_damage");
    TCase *tcase = tcase_create("match_damage");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, verify__damaged_tiles_are_added_again_and_the_others_kept, 0, 700);
    srunner_set_fork_status(runner, CK_NOFORK);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
