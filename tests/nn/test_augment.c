/* SPDX-License-Identifier: MIT */
#include "nn/nn.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum {
    CHANNELS = 2,
    HEIGHT = 4,
    WIDTH = 5,
    PIXELS = HEIGHT * WIDTH,
    SAMPLE = CHANNELS * PIXELS,
    COUNT = 400,
    SHIFT = 2,
    WAYS = 2 * SHIFT + 1
};

static const struct nn_normalize normalize = {.scale = 1, .mean = 3, .deviation = 2};
static const float blank = -1.5f;

/* Every pixel of every sample is another number. */
static void fill(float *x, const uint64_t *ids, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        for (size_t j = 0; j < SAMPLE; j++)
            x[j * count + i] = (float)(ids[i] * SAMPLE + j);
    }
}

static void take(const float *x, size_t count, size_t i, float sample[SAMPLE])
{
    for (size_t j = 0; j < SAMPLE; j++)
        sample[j] = x[j * count + i];
}

/* What sample id is when it has moved. */
static void expected(uint64_t id, bool mirrored, int down, int right, float out[SAMPLE])
{
    for (int i = 0; i < SAMPLE; i++) {
        int row = i % PIXELS / WIDTH - down;
        int col = i % WIDTH - right;
        int from = i / PIXELS * PIXELS + row * WIDTH + (mirrored ? WIDTH - 1 - col : col);
        bool inside = row >= 0 && row < HEIGHT && col >= 0 && col < WIDTH;

        out[i] = inside ? (float)(id * SAMPLE + (uint64_t)from) : blank;
    }
}

static bool same(const float *a, const float *b)
{
    for (size_t i = 0; i < SAMPLE; i++)
        if (a[i] != b[i])
            return false;
    return true;
}

/* The number of the way in which it has moved, of 2 * WAYS * WAYS. */
static int way_of(uint64_t id, const float *sample)
{
    float candidate[SAMPLE];

    for (int way = 0; way < 2 * WAYS * WAYS; way++) {
        expected(id, way % 2 == 1, way / 2 % WAYS - SHIFT, way / 2 / WAYS - SHIFT, candidate);
        if (same(candidate, sample))
            return way;
    }
    ck_abort_msg("sample %d is no moved image", (int)id);
    return -1;
}

static void apply(const struct nn_augment *augment, uint32_t epoch, int ways[COUNT])
{
    static uint64_t ids[COUNT];
    static float x[COUNT * SAMPLE];

    for (uint64_t i = 0; i < COUNT; i++)
        ids[i] = i;
    fill(x, ids, COUNT);
    nn_augment(augment, &normalize, epoch, ids, COUNT, x);
    for (size_t i = 0; i < COUNT; i++) {
        float sample[SAMPLE];

        take(x, COUNT, i, sample);
        ways[i] = way_of(i, sample);
    }
}

static struct nn_augment usual(void)
{
    return (struct nn_augment){.seed = 7,
                               .channels = CHANNELS,
                               .height = HEIGHT,
                               .width = WIDTH,
                               .shift = SHIFT,
                               .flip = 0.5};
}

START_TEST(augment__images_move_in_every_way)
{
    const struct nn_augment augment = usual();
    int seen[2 * WAYS * WAYS] = {0};
    int ways[COUNT];
    int mirrored = 0;

    apply(&augment, 0, ways);
    for (size_t i = 0; i < COUNT; i++) {
        seen[ways[i]]++;
        mirrored += ways[i] % 2;
    }
    for (size_t way = 0; way < 2 * WAYS * WAYS; way++)
        ck_assert_int_lt(seen[way], 30); /* 8 are expected */
    ck_assert_int_gt(mirrored, COUNT / 2 - 50);
    ck_assert_int_lt(mirrored, COUNT / 2 + 50);
}
END_TEST

/* One row down and a whole width to the left moves no value in memory. */
START_TEST(augment__a_shift_beyond_the_image_leaves_it_blank)
{
    const struct nn_augment augment = {.channels = 1, .height = 1, .width = 1, .shift = 1};
    int kept = 0;

    for (uint64_t id = 0; id < 9 * 100; id++) {
        float pixel = 1.0f;

        nn_augment(&augment, &normalize, 0, &id, 1, &pixel);
        kept += pixel != blank;
    }
    ck_assert_int_gt(kept, 60); /* one in nine is not moved */
    ck_assert_int_lt(kept, 140);
}
END_TEST

START_TEST(augment__every_seed_and_epoch_has_its_own_throws)
{
    struct nn_augment augment = usual();
    int ways[3][COUNT];
    int same[2] = {0};

    apply(&augment, 0, ways[0]);
    apply(&augment, 1, ways[1]);
    augment.seed = 8;
    apply(&augment, 0, ways[2]);
    for (size_t i = 0; i < COUNT; i++) {
        same[0] += ways[0][i] == ways[1][i];
        same[1] += ways[0][i] == ways[2][i];
    }
    ck_assert_int_lt(same[0], 40); /* 8 are expected */
    ck_assert_int_lt(same[1], 40);
}
END_TEST

/* Whoever gathers it, with whatever else. */
START_TEST(augment__a_sample_is_the_same_in_any_batch)
{
    static const uint64_t batch[3] = {5, 900000000000, 17};
    const struct nn_augment augment = usual();
    float together[3 * SAMPLE];
    float sample[SAMPLE];
    float alone[SAMPLE];

    fill(together, batch, 3);
    nn_augment(&augment, &normalize, 3, batch, 3, together);
    for (size_t i = 0; i < 3; i++) {
        fill(alone, &batch[i], 1);
        nn_augment(&augment, &normalize, 3, &batch[i], 1, alone);
        take(together, 3, i, sample);
        ck_assert_mem_eq(alone, sample, sizeof alone);
    }
}
END_TEST

START_TEST(augment__zero_is_never_and_one_is_always)
{
    struct nn_augment augment = usual();
    int ways[COUNT];

    augment.shift = 0;
    for (int flip = 0; flip < 2; flip++) {
        augment.flip = flip;
        apply(&augment, 0, ways);
        for (size_t i = 0; i < COUNT; i++)
            ck_assert_int_eq(ways[i], 2 * (SHIFT * WAYS + SHIFT) + flip);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("augment");
    TCase *tests = tcase_create("augment");
    SRunner *runner = srunner_create(suite);
    int failed;

    suite_add_tcase(suite, tests);
    tcase_add_test(tests, augment__images_move_in_every_way);
    tcase_add_test(tests, augment__a_shift_beyond_the_image_leaves_it_blank);
    tcase_add_test(tests, augment__every_seed_and_epoch_has_its_own_throws);
    tcase_add_test(tests, augment__a_sample_is_the_same_in_any_batch);
    tcase_add_test(tests, augment__zero_is_never_and_one_is_always);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
