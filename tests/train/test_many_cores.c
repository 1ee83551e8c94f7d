/* SPDX-License-Identifier: MIT */
/*
 * The pool and the steps on imitated machines.  Work takes a stated time there, so these runs are
 * repeatable.  Each is repeated with the assumed costs divided and multiplied by five.
 */
#include "problem.h"

#include <cluster/threads/thread_system.h>
#include <tests/nn/suite.h>
#include <tools/bench/cores/imitated_machine.h>
#include <train/step_threads.h>

enum { IDLE_NS = 1000000 /* after which all threads sleep */, LEAF_LAYERS = 3 };

static const double cost_factors[] = {0.2, 1, 5};
static const uint32_t core_counts[] = {8, 64, 192};
static struct step_threads threads;

enum { COSTS = 3, MACHINES = 3 * COSTS };

static void open_threads(const struct imitated_machine *machine, uint32_t cores, bool is_tuned)
{
    const struct step_threads_config config = {cores, is_tuned, 1e12};

    imitated_machine_reset(machine);
    ck_assert_int_eq(step_threads_open(&threads, &config), 0);
}

static uint32_t open_idle_machine(uint32_t idx)
{
    const struct imitated_machine machine = imitated_machine_with_costs(cost_factors[idx % COSTS]);

    open_threads(&machine, core_counts[idx / COSTS], false);
    imitated_work(IDLE_NS);
    return core_counts[idx / COSTS];
}

static void work(void *ns, uint32_t part, uint32_t thread)
{
    (void)part;
    (void)thread;
    imitated_work(*(const double *)ns);
}

/* Returns the time of a loop whose parts each take `part_ns`. */
static double time_loop(uint32_t parts, double part_ns)
{
    const uint64_t started_ns = thread_clock_ns();

    thread_pool_run(threads.pool, parts, work, &part_ns);
    return (double)(thread_clock_ns() - started_ns);
}

/* Splits its work as a layer does. */
static void compute_layer(double ns)
{
    const uint32_t parts = step_threads_parts(&threads, (uint64_t)ns, 10000);

    time_loop(parts, ns / parts);
}

static void compute_leaf(void *ns, uint32_t part, uint32_t thread)
{
    (void)part;
    (void)thread;
    for (uint32_t i = 0; i < LEAF_LAYERS; i++)
        compute_layer(*(const double *)ns / LEAF_LAYERS);
}

/* Returns the mean time of steps that take `work_ns` on one core. */
static double time_steps(uint32_t steps, uint32_t leaves, double work_ns)
{
    const uint64_t first_ns = thread_clock_ns();
    double leaf_ns = work_ns / leaves;

    for (uint32_t i = 0; i < steps; i++) {
        const uint64_t started_ns = thread_clock_ns();

        step_threads_begin_step(&threads, leaves);
        thread_pool_run(threads.pool, leaves, compute_leaf, &leaf_ns);
        step_threads_charge(&threads, started_ns);
    }
    return (double)(thread_clock_ns() - first_ns) / steps;
}

START_TEST(many_cores__a_loop_wakes_one_thread_for_each_further_part)
{
    for (uint32_t i = 0; i < MACHINES; i++) {
        open_idle_machine(i);
        for (uint32_t parts = 1; parts <= 8; parts++) {
            const uint64_t before = imitated_wakeups();

            ck_assert_double_lt(time_loop(parts, 1e6), 1.2e6);
            ck_assert_uint_eq(imitated_threads_woken(), parts - 1);
            /* The caller may also sleep, while it waits for the last part. */
            ck_assert_uint_le(imitated_wakeups() - before, parts);
            imitated_work(IDLE_NS);
        }
        step_threads_close(&threads);
    }
}
END_TEST

START_TEST(many_cores__loops_that_follow_at_once_wake_no_thread_again)
{
    for (uint32_t i = 0; i < MACHINES; i++) {
        open_idle_machine(i);
        for (uint32_t loop = 0; loop < 50; loop++)
            time_loop(4, 1e5);
        ck_assert_uint_le(imitated_wakeups(), 4); /* the caller may sleep in the first loop */
        step_threads_close(&threads);
    }
}
END_TEST

START_TEST(many_cores__a_loop_wakes_no_thread_beyond_the_limit)
{
    for (uint32_t i = 0; i < MACHINES; i++) {
        open_idle_machine(i);
        thread_pool_set_limit(threads.pool, 5);
        time_loop(1000, 1e4);
        ck_assert_uint_eq(imitated_threads_woken(), 4);
        step_threads_close(&threads);
    }
}
END_TEST

/* If the caller woke them all, that alone would take 191 us. */
START_TEST(many_cores__threads_wake_each_other)
{
    const struct imitated_machine machine = imitated_machine_with_costs(1);

    open_threads(&machine, 192, false);
    imitated_work(IDLE_NS);
    ck_assert_double_lt(time_loop(192, 1e6), 1.12e6);
    step_threads_close(&threads);
}
END_TEST

START_TEST(many_cores__few_leaves_share_all_cores)
{
    for (uint32_t i = 0; i < MACHINES; i++) {
        const uint32_t cores = open_idle_machine(i);
        const double work_ns = cores * 1e7;

        ck_assert_double_gt(work_ns / time_steps(1, 3, work_ns), 0.7 * cores);
        step_threads_close(&threads);
    }
}
END_TEST

START_TEST(many_cores__a_task_runs_beside_a_loop_which_its_thread_then_joins)
{
    const struct imitated_machine machine = imitated_machine_with_costs(1);
    double task_ns = 3e5;

    open_threads(&machine, 2, false);
    thread_pool_start_task(threads.pool, work, &task_ns);
    time_loop(2, 1e6);
    thread_pool_finish_task(threads.pool);
    ck_assert_uint_lt(thread_clock_ns(), 1350000);
    step_threads_close(&threads);
}
END_TEST

/* Equal shares would take as long as the slow cores need: a speed of 8 * 0.4. */
START_TEST(many_cores__slow_cores_take_fewer_parts)
{
    struct imitated_machine machine = imitated_machine_with_costs(1);

    machine.slow_speed = 0.4;
    open_threads(&machine, 8, false);
    ck_assert_double_gt(5e7 / time_steps(2, 1, 5e7), 1.25 * 8 * 0.4);
    step_threads_close(&threads);
}
END_TEST

static double time_fixed_threads(const struct imitated_machine *machine, uint32_t count)
{
    open_threads(machine, count, false);
    const double step_ns = time_steps(40, 2, 3e6);

    ck_assert_uint_eq(threads.tuner.chosen, count);
    step_threads_close(&threads);
    return step_ns;
}

START_TEST(many_cores__steps_settle_on_the_cores_that_are_free)
{
    for (uint32_t i = 0; i < COSTS; i++) {
        struct imitated_machine machine = imitated_machine_with_costs(cost_factors[i]);

        machine.free_cores = 4;
        const double best_ns = time_fixed_threads(&machine, 4);

        ck_assert_double_gt(time_fixed_threads(&machine, 16), 1.5 * best_ns);
        open_threads(&machine, 16, true);
        time_steps(800, 2, 3e6);
        ck_assert_double_lt(time_steps(300, 2, 3e6), best_ns / 0.9);
        step_threads_close(&threads);
    }
}
END_TEST

START_TEST(many_cores__spinning_leaves_most_of_a_quota_for_the_work)
{
    for (uint32_t i = 0; i < COSTS; i++) {
        struct imitated_machine machine = imitated_machine_with_costs(cost_factors[i]);

        machine.quota_cpus = 4;
        open_threads(&machine, 4, true);
        ck_assert_double_gt(3e6 / time_steps(300, 2, 3e6), 0.75 * 4);
        step_threads_close(&threads);
    }
}
END_TEST

static uint64_t train(const struct problem *problem, uint32_t cores)
{
    struct imitated_machine machine = imitated_machine_with_costs(1);
    struct vector_range buckets[BUCKETS_MAX];
    struct leaves_sum sums[TREE_PARTS_MAX];
    char bad[NN_NAME_MAX];

    machine.charges_real_time = true;
    imitated_machine_reset(&machine);
    struct replica *replica = problem_replica(problem, cores);

    for (uint64_t step = 0; step < schedule_steps(&problem->schedule); step++) {
        const struct replica_work step_work = {.step = step, .share = {0, 2}};

        for (uint32_t i = 0; i < replica_buckets(replica, buckets); i++)
            ck_assert_int_eq(replica_compute(replica, &step_work, i, sums), 0);
        ck_assert(replica_apply(replica, step, bad));
    }
    const uint64_t hash = replica_hash(replica);

    ck_assert_uint_le(imitated_threads_woken(), 32);
    ck_assert_int_eq(imitated_threads_woken() > 0, cores > 1);
    replica_free(replica);
    return hash;
}

/* Two steps are too few for a trial, so the number of threads follows from the work alone. */
START_TEST(many_cores__a_small_model_leaves_most_cores_asleep_and_keeps_its_bits)
{
    static const struct nn_layer lenet[] = {
        {.kind = NN_CONV, .units = 6, .kernel = {5, 5}, .pad = {2, 2}},
        {.kind = NN_RELU},
        {.kind = NN_MAX_POOL, .kernel = {2, 2}},
        {.kind = NN_CONV, .units = 16, .kernel = {5, 5}},
        {.kind = NN_RELU},
        {.kind = NN_MAX_POOL, .kernel = {2, 2}},
        {.kind = NN_DENSE, .units = 120},
        {.kind = NN_RELU},
        {.kind = NN_DENSE, .units = 84},
        {.kind = NN_RELU},
        {.kind = NN_DENSE, .units = 10}};
    const struct nn_description description = {
        .input = {1, 28, 28}, .layers = lenet, .count = sizeof lenet / sizeof *lenet};
    const struct schedule schedule = {.samples = 128, .batch = 64, .leaf = 32, .epochs = 1};
    struct problem *problem = problem_open(&description, &schedule);

    problem->tunes_threads = true;
    const uint64_t hash = train(problem, 1);

    for (size_t i = 0; i < sizeof core_counts / sizeof *core_counts; i++)
        ck_assert_uint_eq(train(problem, core_counts[i]), hash);
    problem_close(problem);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        many_cores__a_loop_wakes_one_thread_for_each_further_part,
        many_cores__loops_that_follow_at_once_wake_no_thread_again,
        many_cores__a_loop_wakes_no_thread_beyond_the_limit,
        many_cores__threads_wake_each_other,
        many_cores__few_leaves_share_all_cores,
        many_cores__a_task_runs_beside_a_loop_which_its_thread_then_joins,
        many_cores__slow_cores_take_fewer_parts,
        many_cores__steps_settle_on_the_cores_that_are_free,
        many_cores__spinning_leaves_most_of_a_quota_for_the_work,
        many_cores__a_small_model_leaves_most_cores_asleep_and_keeps_its_bits};

    return RUN_SUITE("many_cores", tests);
}
