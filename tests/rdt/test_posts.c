/* SPDX-License-Identifier: MIT */
#include "rdt/core/msg/posts.h"
#include "suite.h"

enum {
    POSTS = 5,
};

static struct posts posts;
static void *memory;

static void set_up(void)
{
    memory = malloc(posts_bytes(POSTS));
    ck_assert_ptr_nonnull(memory);
    memset(memory, 0xCC, posts_bytes(POSTS));
    posts_init(&posts, memory, POSTS);
}

static int add(uint16_t channel, uint64_t tag)
{
    const struct rdt_landing landing = {.channel = channel, .tag = tag, .cap = (size_t)tag};

    return posts_add(&posts, &landing);
}

START_TEST(posts__nothing_is_known_at_first)
{
    set_up();
    ck_assert_ptr_null(posts_find(&posts, 0, 0));
    free(memory);
}
END_TEST

START_TEST(posts__channel_and_tag_name_one)
{
    set_up();
    ck_assert_int_eq(add(1, 7), 0);
    ck_assert_int_eq(add(2, 7), 0);
    ck_assert_int_eq(add(1, 8), 0);
    ck_assert_uint_eq(posts_find(&posts, 2, 7)->channel, 2);
    ck_assert_uint_eq(posts_take(&posts, 1, 7).tag, 7);
    ck_assert_ptr_null(posts_find(&posts, 1, 7));
    ck_assert_uint_eq(posts_find(&posts, 1, 8)->cap, 8);
    ck_assert_uint_eq(posts_find(&posts, 2, 7)->tag, 7);
    free(memory);
}
END_TEST

/* Slots come and go in any order; full is an answer. */
START_TEST(posts__full_until_one_is_taken)
{
    set_up();
    for (uint64_t round = 0; round < 100; round++) {
        for (uint64_t i = 0; i < POSTS; i++)
            ck_assert_int_eq(add((uint16_t)(i % 2), round * 1000 + i), 0);
        ck_assert_int_eq(add(9, 9), RDT_ELIMIT);
        for (uint64_t i = 0; i < POSTS; i++) {
            const uint64_t which = (i * 3 + round) % POSTS;

            ck_assert_uint_eq(posts_take(&posts, (unsigned)which % 2, round * 1000 + which).cap,
                              round * 1000 + which);
        }
    }
    free(memory);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        posts__nothing_is_known_at_first,
        posts__channel_and_tag_name_one,
        posts__full_until_one_is_taken,
    };

    return SUITE_MAIN(argc, argv, "posts", tests);
}
