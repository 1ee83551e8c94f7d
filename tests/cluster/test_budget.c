/* SPDX-License-Identifier: MIT */
#include "tests/cluster/random.h"

#include <cluster/util/budget.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#define MIB 0x1p20
#define GIB 0x1p30

/* A node's demand for tiles of float32, which take 8 MiB with their panels. */
static const struct demand product = {
    .least_len = 8 * MIB, .thread_len = 16 * MIB, .calls_blas = true};

static const struct {
    const char *name;
    struct machine_limits machine;
    uint32_t threads_min, threads_max;
    enum budget_limit limit;
    double working_min;
} machines[] = {
    {"Raspberry Pi Zero 2", {.cpus = 4, .memory = 416 * MIB}, 4, 4, BUDGET_CPUS, 200 * MIB},
    {"laptop", {.cpus = 8, .memory = 16 * GIB}, 8, 8, BUDGET_CPUS, 768 * MIB},
    {"pod", {.cpus = 96, .quota = 2.5, .memory = 2 * GIB}, 3, 3, BUDGET_CPUS, 768 * MIB},
    {"tiny container", {.cpus = 64, .memory = 32 * MIB}, 1, 1, BUDGET_MEMORY, 8 * MIB},
    /* A third of the working memory must hold a float64 tile for each thread. */
    {"192 cores", {.cpus = 192, .memory = 384 * GIB}, 192, 192, BUDGET_CPUS, 192 * 24 * MIB},
    {"768 cores", {.cpus = 768, .memory = 1024 * GIB}, 256, 256, BUDGET_CPUS, 256 * 24 * MIB},
    {"small BLAS",
     {.cpus = 192, .memory = 384 * GIB, .blas_callers = 128},
     128,
     128,
     BUDGET_BLAS,
     3 * GIB},
    {"256 cores under 1 GiB", {.cpus = 256, .memory = GIB}, 32, 51, BUDGET_MEMORY, 256 * MIB},
    {"the same with huge pages",
     {.cpus = 256, .memory = GIB, .stack_len = 8 * MIB, .huge_page_len = 2 * MIB},
     24,
     33,
     BUDGET_MEMORY,
     256 * MIB},
    {"the same as memory.high",
     {.cpus = 256, .memory = GIB, .is_memory_high = true},
     32,
     51,
     BUDGET_MEMORY_HIGH,
     256 * MIB},
    {"login node",
     {.cpus = 64, .memory = 256 * GIB, .address_space = 4 * GIB, .stack_len = 8 * MIB},
     20,
     26,
     BUDGET_ADDRESS_SPACE,
     160 * MIB},
    {"huge stacks",
     {.cpus = 64, .memory = 256 * GIB, .address_space = 16 * GIB, .stack_len = GIB},
     6,
     14,
     BUDGET_ADDRESS_SPACE,
     48 * MIB},
    {"--standalone 8",
     {.cpus = 16, .memory = 2 * GIB, .local_nodes = 8},
     2,
     2,
     BUDGET_CPUS,
     100 * MIB},
};

START_TEST(budget__named_machines_are_used_but_not_exceeded)
{
    const struct budget budget = budget_for(&machines[_i].machine, &product);

    ck_assert_msg(budget.threads >= machines[_i].threads_min &&
                      budget.threads <= machines[_i].threads_max,
                  "%s: %u threads", machines[_i].name, budget.threads);
    ck_assert_int_eq(budget.limit, machines[_i].limit);
    ck_assert_double_ge((double)budget.working_len, machines[_i].working_min);
    ck_assert_double_lt((double)budget.matrix_len, machines[_i].machine.memory);
}
END_TEST

static double draw_len(uint64_t *state, double least)
{
    return least * exp2((double)random_below(state, 1000) / 100);
}

START_TEST(budget__all_processes_of_any_machine_fit_it_together)
{
    uint64_t state = random_seed();

    for (int run = 0; run < 2000; run++) {
        struct machine_limits machine = {.stack_len = 8 * MIB, .mapped_len = 200 * MIB};
        struct demand demand = product;

        machine.cpus = 1 + (uint32_t)random_below(&state, 512);
        machine.local_nodes = 1 + (uint32_t)random_below(&state, 8);
        machine.memory = draw_len(&state, 512 * MIB);
        machine.free_len = machine.memory;
        machine.address_space = draw_len(&state, GIB);
        demand.threads = run % 3 ? 0 : 256;
        demand.is_service = run % 2;
        const struct budget node = budget_for(&machine, &demand);
        demand.is_coordinator = true;
        const struct budget own = budget_for(&machine, &demand);
        const double node_len = fmax((double)node.matrix_len + node.threads * 8 * MIB,
                                     (double)node.working_len_max - (double)node.working_len / 2 +
                                         (double)node.scratch_len);
        const double own_len = (double)(own.read_cache_len + own.results_len) +
                               fmax((double)own.scratch_len, own.threads * 16 * MIB);

        ck_assert_double_ge((double)node.working_len + 1, node.threads * product.least_len);
        ck_assert_uint_ge(own.blas_callers, own.threads);
        ck_assert_double_le(machine.local_nodes * node_len + own_len, machine.memory);
        ck_assert_double_le(200 * MIB + node_len + node.blas_callers * 136 * MIB,
                            machine.address_space);
        ck_assert_double_le(200 * MIB + own_len + own.blas_callers * 136 * MIB,
                            machine.address_space);
    }
}
END_TEST

/* The nodes plan at the same moment, so none sees what the others will take. */
START_TEST(budget__local_processes_fit_the_commit_limit_together)
{
    uint64_t state = random_seed();

    for (int run = 0; run < 2000; run++) {
        struct machine_limits machine = {
            .cpus = 256, .memory = 1024 * GIB, .stack_len = 8 * MIB, .is_commit_limit = true};
        struct demand demand = product;

        machine.local_nodes = 1 + (uint32_t)random_below(&state, 8);
        machine.address_space = draw_len(&state, (1 + machine.local_nodes) * 300 * MIB);
        demand.is_coordinator = true;
        const struct budget own = budget_for(&machine, &demand);
        const double own_len = own.blas_callers * 136 * MIB +
                               (double)(own.read_cache_len + own.results_len + own.scratch_len);

        machine.address_space -= own.blas_callers * 129 * MIB;
        const struct budget node = budget_for(&machine, &product);
        const double node_len = node.blas_callers * 136 * MIB + (double)node.matrix_len;

        ck_assert_uint_gt(node.threads, 0);
        ck_assert(node.threads == node.wanted || node.limit == BUDGET_COMMIT);
        ck_assert_double_le(own_len + machine.local_nodes * node_len,
                            machine.address_space + own.blas_callers * 129 * MIB);
    }
}
END_TEST

START_TEST(budget__a_large_job_may_take_half_of_the_free_memory)
{
    struct machine_limits machine = {.cpus = 4, .memory = 16 * GIB, .free_len = 6 * GIB};
    struct demand demand = product;

    ck_assert_double_eq((double)budget_for(&machine, &demand).working_len_max, 3 * GIB);
    demand.matrix_len = 100 * MIB;
    ck_assert_double_eq((double)budget_for(&machine, &demand).working_len_max, 100 * MIB);
    machine.free_len = 0;
    ck_assert_double_eq((double)budget_for(&machine, &product).working_len_max, 768 * MIB);
}
END_TEST

START_TEST(budget__the_amount_in_a_message_is_enough)
{
    struct machine_limits machine = {.cpus = 2, .memory = 64 * GIB};
    double *limit = _i ? &machine.address_space : &machine.memory;
    struct demand demand = product;

    demand.threads = 100;
    *limit = 6 * MIB;
    for (uint32_t threads = 0; threads <= 1; threads++) {
        const struct budget budget = budget_for(&machine, &demand);

        ck_assert_uint_eq(budget.threads, threads);
        *limit = budget.needed_len;
    }
    ck_assert_uint_eq(budget_for(&machine, &demand).threads, 100);
}
END_TEST

START_TEST(budget__the_memory_option_is_kept_or_named_in_the_refusal)
{
    const struct machine_limits machine = {.cpus = 64, .memory = 64 * GIB};
    struct demand demand = product;
    char text[BUDGET_TEXT_MAX];

    demand.matrix_len = 100 * MIB;
    struct budget budget = budget_for(&machine, &demand);
    ck_assert(!budget_explain(&budget, text, sizeof text));
    ck_assert_uint_eq(budget.working_len, 100 << 20);
    ck_assert_uint_eq(budget_threads_within(budget.scratch_len, 64, 30 << 20), 64);
    demand.matrix_len = 7 * MIB;
    budget = budget_for(&machine, &demand);
    ck_assert(budget_explain(&budget, text, sizeof text));
    ck_assert_str_eq(text,
                     "not enough memory: the job needs at least 8 MiB, and --memory allows 7 MiB");
}
END_TEST

START_TEST(budget__a_model_that_nearly_fills_the_machine_keeps_its_threads)
{
    const struct machine_limits machine = {.cpus = 32, .memory = 16 * GIB};
    struct demand training = {
        .fixed_len = 14 * GIB, .thread_len = 10 * MIB, .task_len = 300 * MIB, .tasks = 4};

    ck_assert_uint_eq(budget_for(&machine, &training).threads, 32);
    training.tasks = 32;
    ck_assert_uint_eq(budget_for(&machine, &training).threads, 5);
}
END_TEST

START_TEST(budget__a_service_leaves_address_space_for_matrices_and_models)
{
    const struct machine_limits machine = {
        .cpus = _i % 2 ? 64 : 2, .memory = 256 * GIB, .address_space = 4 * GIB};
    const struct demand service = {.thread_len = BUDGET_SERVICE_THREAD_LEN,
                                   .calls_blas = true,
                                   .is_service = true,
                                   .is_coordinator = _i / 2};
    const struct budget budget = budget_for(&machine, &service);

    ck_assert_uint_ge(budget.threads, _i % 2 ? 7 : 2);
    ck_assert_double_le(budget.blas_callers * 128 * MIB, machine.address_space / 3);
}
END_TEST

START_TEST(budget__local_processes_fit_a_limit_on_threads_together)
{
    struct machine_limits machine = {.cpus = 64, .memory = 64 * GIB};
    struct thread_limit *limit = _i ? &machine.user_threads : &machine.cgroup_threads;
    struct demand coordinator = product;
    char text[BUDGET_TEXT_MAX];

    *limit = (struct thread_limit){.allowed = 150, .used = 100};
    coordinator.is_coordinator = true;
    for (uint32_t nodes = 1; nodes <= 4; nodes++) {
        machine.local_nodes = nodes;
        const uint32_t on_nodes = nodes * budget_for(&machine, &product).threads;
        const uint32_t helpers = 5 * (nodes + 1);

        ck_assert_uint_ge(on_nodes, 12);
        ck_assert_uint_le(on_nodes + helpers + 2 * budget_for(&machine, &coordinator).threads, 50);
    }
    limit->used = 160;
    const struct budget full = budget_for(&machine, &product);
    ck_assert_uint_eq(full.threads, 1);
    ck_assert(budget_explain(&full, text, sizeof text));
    ck_assert_ptr_nonnull(strstr(text, _i ? "ulimit -u allows 150" : "pids.max allows 150"));
}
END_TEST

START_TEST(budget__spare_threads_are_those_that_no_limit_needs)
{
    const struct demand service = {.is_coordinator = true, .is_service = true};
    struct machine_limits machine = {.cpus = 16, .memory = 64 * GIB, .stack_len = 8 * MIB};

    ck_assert_uint_eq(budget_for(&machine, &service).spare_threads, 16);
    machine.user_threads.allowed = 6 + 3 * 16 + 5;
    ck_assert_uint_eq(budget_for(&machine, &service).spare_threads, 5);
    machine.user_threads.allowed = 40;
    ck_assert_uint_eq(budget_for(&machine, &service).spare_threads, 0);
    machine.user_threads.allowed = 0;
    machine.address_space = 256 * MIB;
    ck_assert_uint_le(budget_for(&machine, &service).spare_threads, 4);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("budget");
    TCase *tcase = tcase_create("budget");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, budget__named_machines_are_used_but_not_exceeded, 0,
                        sizeof machines / sizeof *machines);
    tcase_add_test(tcase, budget__all_processes_of_any_machine_fit_it_together);
    tcase_add_test(tcase, budget__local_processes_fit_the_commit_limit_together);
    tcase_add_test(tcase, budget__a_large_job_may_take_half_of_the_free_memory);
    tcase_add_loop_test(tcase, budget__the_amount_in_a_message_is_enough, 0, 2);
    tcase_add_test(tcase, budget__the_memory_option_is_kept_or_named_in_the_refusal);
    tcase_add_test(tcase, budget__a_model_that_nearly_fills_the_machine_keeps_its_threads);
    tcase_add_loop_test(tcase, budget__a_service_leaves_address_space_for_matrices_and_models, 0,
                        4);
    tcase_add_loop_test(tcase, budget__local_processes_fit_a_limit_on_threads_together, 0, 2);
    tcase_add_test(tcase, budget__spare_threads_are_those_that_no_limit_needs);
    tcase_set_timeout(tcase, 60);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
