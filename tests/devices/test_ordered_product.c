/* SPDX-License-Identifier: MIT */
/* usage: test_ordered_product [opencl]
 *
 * The ordered product against a plain loop: with each kernel of the CPU, and on a device. */
#include <blocks/device_tile.h>
#include <blocks/tile_compute.h>
#include <nn/internal/ordered.h>
#include <nn/src/base/cpu.h>
#include <nn/src/blas/ordered.h>

#include <check.h>
#include <float.h>
#include <math.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum { SLICE = 256, THREADS = 4 };

static enum device_kind kind = DEVICE_GPU;

static const struct block shapes[] = {
    {.batch = 1, .m = 1, .n = 1, .k = 1},
    {.batch = 1, .m = 131, .n = 5, .k = 520},
    {.batch = 1, .m = 1, .n = 1030, .k = 9, .transposed = {true, false}},
    {.batch = 1, .m = 9, .n = 132, .k = 257, .transposed = {false, true}},
    {.batch = 1, .m = 30, .n = 1, .k = 600, .transposed = {true, true}},
    {.batch = 1, .m = 131, .n = 9, .k = 270},
    {.batch = 1, .m = 8, .n = 130, .k = 270, .transposed = {true, true}},
    {.batch = 2, .m = 9, .n = 10, .k = 30, .broadcast = {true, false}},
    {.batch = 3, .m = 4, .n = 8, .k = 250},
    {.batch = 3, .m = 5, .n = 1, .k = 30, .broadcast = {true, false}},
    {.batch = 2, .m = 3, .n = 7, .k = 40, .broadcast = {false, true}},
    {.batch = 1, .m = 40, .n = 40, .k = 300, .transposed = {true, false}, .symmetric = true},
    {.batch = 1, .m = 6, .n = 70, .k = 300, .stored = {BLOCK_I8, BLOCK_WIDE}}};

enum { SHAPES = sizeof shapes / sizeof *shapes };

/* The numbers are ordinary, or so small that the sums are subnormal or -0, or some are not finite.
 */
enum values { ORDINARY, TINY, VANISHING, SPECIAL, VALUE_KINDS };

struct problem {
    struct block block;
    void *operands[2], *c, *expected;
    _Atomic uint32_t loads;
};

static void put(void *values, bool f64, size_t idx, double value)
{
    if (f64)
        ((double *)values)[idx] = value;
    else
        ((float *)values)[idx] = (float)value;
}

static void *invent(const struct block *block, enum block_side side, enum values values)
{
    const size_t count = block_len(block, side) / block_stored_item(block, side);
    const double least = block->f64 ? DBL_MIN : (double)FLT_MIN;
    void *operand = calloc(1, block_len(block, side));

    for (size_t i = 0; i < count; i++) {
        double value = drand48() - 0.5;

        if (values == TINY)
            value *= side == BLOCK_A ? 1 : least;
        if (values == VANISHING)
            value = (side == BLOCK_A ? least : -least) * fabs(value);
        if (values == SPECIAL && lrand48() % (long)(3 * block->k) == 0)
            value = (double[]){INFINITY, -INFINITY, -NAN, nan("7")}[lrand48() % 4];
        if (block->stored[side] == BLOCK_I8)
            ((int8_t *)operand)[i] = (int8_t)(lrand48() % 255 - 127);
        else
            put(operand, block->f64, i, value);
    }
    return operand;
}

static double factor(const struct problem *p, enum block_side side, size_t matrix, size_t outer,
                     size_t term)
{
    const struct block *block = &p->block;
    const size_t count = side == BLOCK_A ? block->m : block->n;
    const bool has_inner_rows = block->transposed[side] == (side == BLOCK_B);
    const size_t idx = (block->broadcast[side] ? 0 : matrix * count * block->k) +
                       (has_inner_rows ? outer * block->k + term : term * count + outer);

    if (block->stored[side] == BLOCK_I8)
        return ((const int8_t *)p->operands[side])[idx];
    return block->f64 ? ((const double *)p->operands[side])[idx]
                      : (double)((const float *)p->operands[side])[idx];
}

static double expected_element(const struct problem *p, size_t matrix, size_t i, size_t j)
{
    const bool f64 = p->block.f64;
    double sum = 0;

    for (size_t first = 0; first < p->block.k; first += 256) {
        double chain = 0;

        for (size_t t = first; t < first + 256 && t < p->block.k; t++) {
            const double a = factor(p, BLOCK_A, matrix, i, t), b = factor(p, BLOCK_B, matrix, j, t);

            chain = f64 ? fma(a, b, chain) : (double)fmaf((float)a, (float)b, (float)chain);
        }
        if (first == 0)
            sum = chain;
        else
            sum = f64 ? sum + chain : (double)((float)sum + (float)chain);
    }
    return isnan(sum) ? (double)NAN : sum;
}

static void problem_open(struct problem *p, struct block block, enum values values)
{
    block.is_ordered = true;
    ck_assert(block_ok(&block));
    *p = (struct problem){.block = block,
                          .c = malloc(block_len(&block, BLOCK_C)),
                          .expected = malloc(block_len(&block, BLOCK_C))};
    p->operands[BLOCK_A] = invent(&block, BLOCK_A, values);
    p->operands[BLOCK_B] = block.symmetric ? p->operands[BLOCK_A] : invent(&block, BLOCK_B, values);
    for (size_t at = 0; at < block.batch * block.m * block.n; at++)
        put(p->expected, block.f64, at,
            expected_element(p, at / block.n / block.m, at / block.n % block.m, at % block.n));
}

static void problem_close(struct problem *p)
{
    if (!p->block.symmetric)
        free(p->operands[BLOCK_B]);
    free(p->operands[BLOCK_A]);
    free(p->c);
    free(p->expected);
}

static void assert_expected(struct problem *p)
{
    ck_assert(memcmp(p->c, p->expected, block_len(&p->block, BLOCK_C)) == 0);
    memset(p->c, 0x55, block_len(&p->block, BLOCK_C));
}

static struct block_data data_of(const struct problem *p)
{
    return (struct block_data){.operands = {p->operands[0], p->operands[1]}, .c = p->c};
}

static struct tiling sliced(const struct block *block)
{
    return (struct tiling){block->batch, block->m, block->n, .slice = SLICE};
}

static struct block shape_of(int idx)
{
    struct block block = shapes[idx / 2];

    block.f64 = idx % 2;
    srand48(idx);
    return block;
}

/* ---------- on the CPU ---------- */

static void check_kernel(struct problem *p, thin_fn *kernel)
{
    const struct tile tile = tiling_at(&p->block, sliced(&p->block), 0);
    const struct block_data data = data_of(p);

    for (size_t i = 0; i < p->block.batch; i++)
        kernel(&(struct nn_products){.first = tile_gemm(&tile, &data, i), .count = 1});
    nn_unify_nans(p->c, p->block.batch * p->block.m * p->block.n, p->block.f64);
    assert_expected(p);
}

static void check_kernels(struct problem *p)
{
    const bool f64 = p->block.f64;

    check_kernel(p, f64 ? ordered_f64_base : ordered_f32_base);
#if defined(__x86_64__)
    if (cpu_class_here() >= CPU_AVX2)
        check_kernel(p, f64 ? ordered_f64_avx2 : ordered_f32_avx2);
    if (cpu_class_here() >= CPU_AVX512)
        check_kernel(p, f64 ? ordered_f64_avx512 : ordered_f32_avx512);
#endif
}

/* The threads that compute tiles flush subnormal numbers otherwise. */
static void *compute_slices(void *arg)
{
    struct problem *p = arg;
    const struct tile tile = tiling_at(&p->block, sliced(&p->block), 0);
    const struct block_data data = data_of(p);
    struct tile_context context = {.helpers = NULL};

    nn_thread_init();
    for (uint64_t i = 0; i < tile_slices(&tile, sliced(&p->block)); i++) {
        const struct tile slice = tile_slice(&tile, sliced(&p->block), i);

        ck_assert(tile_compute(&context, &slice, &data));
    }
    tile_context_close(&context);
    return NULL;
}

START_TEST(cpu__every_kernel_has_the_order)
{
    const struct block block = shape_of(_i);
    struct problem p;
    pthread_t thread;

    for (enum values values = 0; values < VALUE_KINDS; values++) {
        problem_open(&p, block, values);
        if (block.stored[BLOCK_A] == BLOCK_WIDE)
            check_kernels(&p);
        ck_assert_int_eq(pthread_create(&thread, NULL, compute_slices, &p), 0);
        pthread_join(thread, NULL);
        assert_expected(&p);
        problem_close(&p);
    }
}
END_TEST

/* ---------- on a device ---------- */

static struct matrix_device *open_device(void)
{
    struct matrix_device *device = NULL;
    struct nn_error error;

    ck_assert_int_eq(matrix_device_new(&device, (struct device_choice){.kind = kind}), 0);
    ck_assert_msg(matrix_device_require(device, &error), "%s", error.text);
    return device;
}

static bool load(void *context, enum block_side side, struct tile *slice, struct block_data *data)
{
    struct problem *p = context;

    (void)slice;
    data->operands[side] = p->operands[side];
    p->loads++;
    return true;
}

struct share {
    struct matrix_device *device;
    struct problem *problem;
    struct tiling tiling;
    uint64_t owners[2];
    _Atomic uint64_t next_tile;
};

static void *compute_tiles(void *arg)
{
    struct share *share = arg;
    struct problem *p = share->problem;
    const struct device_operands operands = {
        .owners = {share->owners[0], share->owners[1]}, .data.c = p->c, .load = load, .context = p};

    for (uint64_t idx; (idx = share->next_tile++) < tiling_count(&p->block, share->tiling);) {
        const struct tile tile = tiling_at(&p->block, share->tiling, idx);
        struct device_tile on_device = {.sum = NULL};

        for (uint64_t i = 0; i < tile_slices(&tile, share->tiling); i++) {
            const struct tile slice = tile_slice(&tile, share->tiling, i);

            ck_assert(device_tile_add(&on_device, share->device, &slice, &operands));
        }
        ck_assert_ptr_null(on_device.sum);
    }
    return NULL;
}

START_TEST(device__has_the_order)
{
    struct matrix_device *device = open_device();
    struct problem p;

    for (int i = 0; i < 2 * SHAPES; i++) {
        const struct block block = shape_of(i);

        /* The stand-in is slow with subnormal numbers. */
        for (enum values values = 0; values < VALUE_KINDS; values++) {
            if (block.k > 300 && (values == TINY || values == VANISHING))
                continue;
            problem_open(&p, block, values);
            compute_tiles(&(struct share){device, &p, sliced(&block), .next_tile = 0});
            assert_expected(&p);
            problem_close(&p);
        }
    }
    matrix_device_free(device);
}
END_TEST

/* Returns the number of panels that were loaded. */
static uint32_t compute_on_threads(struct share *share, int count)
{
    pthread_t threads[THREADS];

    share->next_tile = 0;
    share->problem->loads = 0;
    for (int i = 0; i < count; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, compute_tiles, share), 0);
    for (int i = 0; i < count; i++)
        pthread_join(threads[i], NULL);
    assert_expected(share->problem);
    return share->problem->loads;
}

START_TEST(device__a_panel_is_loaded_once_until_it_is_forgotten)
{
    enum { PANELS = 3 * 2 }; /* of each operand */
    struct problem p;
    struct share share = {.device = open_device(),
                          .problem = &p,
                          .tiling = {1, 2, 2, .slice = SLICE},
                          .owners = {device_panels_new_owner(), device_panels_owner_of_key(1)}};

    problem_open(&p, (struct block){.batch = 1, .m = 6, .n = 6, .k = SLICE + 1}, ORDINARY);
    ck_assert_uint_eq(compute_on_threads(&share, THREADS), PANELS + PANELS);
    device_panels_forget(matrix_device_panels(share.device), share.owners[BLOCK_A]);
    ck_assert_uint_eq(compute_on_threads(&share, THREADS), PANELS);
    problem_close(&p);
    matrix_device_free(share.device);
}
END_TEST

/* The panels get 1.5 MiB, and A has 2 MiB. */
START_TEST(device__operands_may_exceed_its_memory)
{
    struct problem p;
    char warning[MATRIX_DEVICE_TEXT_MAX];

    setenv("STAND_IN_MEMORY_MIB", "4", 1);
    struct share share = {.device = open_device(),
                          .problem = &p,
                          .tiling = {1, 128, 1, .slice = SLICE},
                          .owners = {device_panels_new_owner(), device_panels_new_owner()}};

    problem_open(&p, (struct block){.batch = 1, .m = 256, .n = 1, .k = 2048}, ORDINARY);
    compute_on_threads(&share, 1);
    ck_assert_uint_ge(compute_on_threads(&share, 1), 4);
    ck_assert(!matrix_device_take_warning(share.device, warning));
    problem_close(&p);
    matrix_device_free(share.device);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("ordered_product");
    TCase *tcase = tcase_create("ordered_product");
    SRunner *runner = srunner_create(suite);

    if (argc > 1 && strcmp(argv[1], "opencl") == 0)
        kind = DEVICE_OPENCL;
    else
        tcase_add_loop_test(tcase, cpu__every_kernel_has_the_order, 0, 2 * SHAPES);
    tcase_add_test(tcase, device__has_the_order);
    tcase_add_test(tcase, device__a_panel_is_loaded_once_until_it_is_forgotten);
    if (kind == DEVICE_GPU && !getenv("GRADWIRE_REAL_CARD"))
        tcase_add_test(tcase, device__operands_may_exceed_its_memory);
    tcase_set_timeout(tcase, 240);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
