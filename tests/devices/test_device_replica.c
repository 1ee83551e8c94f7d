/* SPDX-License-Identifier: MIT */
/* A replica on a working device has the CPU's results.  The argument is the device (default: gpu).
 */
#include "course.h"

#include <nn/internal/device.h>
#include <tests/nn/suite.h>
#include <train/exchange/exchange.h>

#include <string.h>

static const char *device = "gpu";
static uint32_t stores, calls_to_train;

uint64_t imitated_clock(void) __asm__("__wrap_thread_clock_ns");
int real_store(struct nn_executor *executor, enum nn_vector vector,
               const float *from) __asm__("__real_nn_executor_store");
int counted_store(struct nn_executor *executor, enum nn_vector vector,
                  const float *from) __asm__("__wrap_nn_executor_store");
int real_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
               size_t *finite) __asm__("__real_nn_executor_train");
int counted_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                  size_t *finite) __asm__("__wrap_nn_executor_train");

/* The length of a series must not depend on this machine's speed. */
uint64_t imitated_clock(void)
{
    static uint64_t now_ns;

    return ++now_ns;
}

int counted_store(struct nn_executor *executor, enum nn_vector vector, const float *from)
{
    stores++;
    return real_store(executor, vector, from);
}

int counted_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                  size_t *finite)
{
    calls_to_train++;
    return real_train(executor, steps, count, finite);
}

static void expect_in_use(struct replica *replica)
{
    const struct device_report report = replica_report(replica);

    ck_assert_str_eq(course_warning(replica), "");
    ck_assert_ptr_nonnull(strstr(report.name, device));
    ck_assert_uint_gt(report.busy_ns, 0);
    ck_assert_uint_gt(report.used_len, 0);
    ck_assert_uint_le(report.used_len, report.memory_len);
    ck_assert_uint_gt(report.costs.fixed_ns + report.costs.leaf_ns, 0);
}

static void expect_course(uint32_t workers)
{
    struct problem *problem = course_problem(workers);
    struct replica *replica = course_replica(problem, device);

    calls_to_train = 0;
    ck_assert_uint_eq(course_run(replica), course_expected(problem));
    ck_assert_uint_gt(calls_to_train, 0);
    expect_in_use(replica);
    replica_free(replica);
    problem_close(problem);
}

START_TEST(device__steps_shares_and_evaluations_equal_the_cpus)
{
    expect_course(0);
}
END_TEST

START_TEST(device__rounds_equal_the_cpus)
{
    expect_course(3);
}
END_TEST

START_TEST(device__a_current_copy_is_not_stored_again)
{
    struct problem *problem = course_problem(0);
    struct replica *replica = course_replica(problem, device);
    struct nn_result result;

    stores = 0;
    course_steps(replica, 0, 3);
    replica_evaluate(replica, (struct span){0, 1}, &result);
    course_steps(replica, 3, 6);
    ck_assert_uint_eq(stores, 1 + nn_optim_vectors(&problem->update));
    replica_free(replica);
    problem_close(problem);
}
END_TEST

static bool has_capacity(void *context)
{
    return context == NULL;
}

/* Returns the number of tasks until it waits or ends. */
static uint32_t run_tasks(struct exchange *exchange)
{
    uint32_t tasks = 0;

    while (exchange->outcome.status == EXCHANGE_RUNNING) {
        exchange->type->advance(exchange);
        if (exchange->tasks_count == 0)
            break;
        ck_assert_uint_eq(exchange->tasks_count, 1);
        exchange->tasks_count = 0;
        exchange->type->run(exchange, exchange->tasks[0]);
        exchange->type->on_done(exchange, exchange->tasks[0], 1);
        tasks++;
    }
    return tasks;
}

START_TEST(device__a_lone_node_takes_the_steps_whose_samples_it_holds_in_one_task)
{
    enum { HELD = 6, STEPS = 16 };
    struct problem *problem = course_problem(0);
    struct replica *replica = course_replica(problem, device),
                   *cpu = course_replica(problem, "cpu");
    const uint32_t cuts[] = {0, schedule_leaves_max(&problem->schedule)};
    struct worker_set workers = {.floats = NULL};
    const struct exchange_config config = {.replica = replica,
                                           .workers = &workers,
                                           .count = STEPS,
                                           .group = {ROUTE_MESH, 0, 1},
                                           .cuts = cuts,
                                           .has_capacity = has_capacity};
    struct exchange *exchange = exchange_open(&config, 0);

    exchange->runs_held = HELD;
    ck_assert_uint_eq(run_tasks(exchange), 1);
    ck_assert_uint_eq(exchange->committed, HELD);
    ck_assert(exchange->awaits_samples);
    exchange->runs_held = UINT32_MAX;
    ck_assert_uint_eq(run_tasks(exchange), 1);
    ck_assert_int_eq(exchange->outcome.status, EXCHANGE_DONE);
    for (uint32_t step = 0; step < STEPS; step++) {
        course_steps(cpu, step, step + 1);
        ck_assert_uint_eq(exchange->reports[step].hash, replica_hash(cpu));
    }
    exchange_close(exchange);
    replica_free(replica);
    replica_free(cpu);
    problem_close(problem);
}
END_TEST

START_TEST(device__is_rehearsed_with_a_whole_batch)
{
    struct problem *problem = course_problem(0);
    struct replica *replica = course_replica(problem, device),
                   *cpu = course_replica(problem, "cpu");

    ck_assert_uint_eq(replica_rehearse(replica), schedule_leaves_max(&problem->schedule));
    ck_assert_uint_eq(replica_rehearse(cpu), 1);
    ck_assert_uint_eq(course_steps(replica, 0, 2), course_steps(cpu, 0, 2));
    replica_free(replica);
    replica_free(cpu);
    problem_close(problem);
}
END_TEST

/* With these rates, the loss or the weights overflow in the first step or in a later one. */
START_TEST(device__a_divergence_ends_as_on_the_cpu)
{
    static const double rates[] = {1e6, 1e12, 1e30, 1e39};

    for (size_t i = 0; i < 2 * sizeof rates / sizeof *rates; i++) {
        struct problem *problem = course_problem(i % 2 * 3);
        const uint64_t steps = schedule_steps(&problem->schedule);

        problem->local = problem->update =
            (struct nn_optim){.kind = NN_SGD, .lr = rates[i / 2], .weight_decay = 1};
        struct replica *replica = course_replica(problem, device),
                       *cpu = course_replica(problem, "cpu");

        ck_assert_uint_eq(course_steps(replica, 0, steps), course_steps(cpu, 0, steps));
        const uint64_t last_good = replica_hash(cpu);

        ck_assert_uint_eq(replica_hash(replica), last_good);
        expect_in_use(replica);
        course_steps(cpu, 0, 1);
        ck_assert_msg(replica_hash(cpu) == last_good, "case %zu has not diverged", i);
        replica_free(replica);
        replica_free(cpu);
        problem_close(problem);
    }
}
END_TEST

START_TEST(device__bf16_stays_on_the_cpu_with_one_warning)
{
    static const struct nn_layer layers[] = {{.kind = NN_DENSE, .units = 5}};
    const struct nn_description description = {
        .input = {PROBLEM_INPUTS, 1, 1}, .layers = layers, .count = 1, .bf16_math = true};
    struct problem *problem = problem_open(
        &description, &(struct schedule){.samples = 8, .batch = 4, .leaf = 2, .epochs = 1});
    struct replica *replica = course_replica(problem, device),
                   *cpu = course_replica(problem, "cpu");

    ck_assert_ptr_nonnull(strstr(course_warning(replica), "bf16"));
    ck_assert_uint_eq(course_steps(replica, 0, 2), course_steps(cpu, 0, 2));
    ck_assert_str_eq(replica_report(replica).name, "");
    replica_free(replica);
    replica_free(cpu);
    problem_close(problem);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        device__steps_shares_and_evaluations_equal_the_cpus,
        device__rounds_equal_the_cpus,
        device__a_current_copy_is_not_stored_again,
        device__a_lone_node_takes_the_steps_whose_samples_it_holds_in_one_task,
        device__is_rehearsed_with_a_whole_batch,
        device__a_divergence_ends_as_on_the_cpu,
        device__bf16_stays_on_the_cpu_with_one_warning};

    if (argc > 1)
        device = argv[1];
    return RUN_SUITE("device_replica", tests);
}
