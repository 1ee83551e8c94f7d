/* SPDX-License-Identifier: MIT */
/* The rules of `auto`.  Each thread has an imitated clock, which only computing advances. */
#include "course.h"

#include <cluster/util/numbers.h>
#include <nn/internal/device.h>
#include <tests/nn/suite.h>
#include <train/backends/opener.h>
#include <train/leaves.h>

#include <semaphore.h>
#include <string.h>
#include <time.h>

enum {
    CPU_NS = 10 * NS_PER_MS,
    FAST_NS = NS_PER_MS,
    SLOW_NS = 400 * NS_PER_MS,
    LONG_EPOCHS = 1000
};

static _Thread_local uint64_t now_ns;
static uint64_t device_ns = FAST_NS; /* of a gradient or a step */
static struct opener *opener;        /* the last that was started */
static uint64_t recording_ns;        /* of a series whose length differs from the last */
static bool is_driver_stuck;
static atomic_bool has_proof_begun, has_proof_ended;
static sem_t driver_entered, driver_released;

uint64_t imitated_clock(void) __asm__("__wrap_thread_clock_ns");
void real_advance(struct leaves *leaves, size_t first,
                  struct leaves_sum *sums) __asm__("__real_leaves_advance");
void timed_advance(struct leaves *leaves, size_t first,
                   struct leaves_sum *sums) __asm__("__wrap_leaves_advance");
int real_gradient(struct nn_executor *executor, const struct nn_share *share, float *grad,
                  struct nn_result *results) __asm__("__real_nn_executor_gradient");
int timed_gradient(struct nn_executor *executor, const struct nn_share *share, float *grad,
                   struct nn_result *results) __asm__("__wrap_nn_executor_gradient");
int real_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
               size_t *finite) __asm__("__real_nn_executor_train");
int timed_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                size_t *finite) __asm__("__wrap_nn_executor_train");
struct opener *
real_start(const struct device_backend_config *config) __asm__("__real_opener_start");
struct opener *
watched_start(const struct device_backend_config *config) __asm__("__wrap_opener_start");
int real_count(enum nn_device_kind kind, uint32_t *count,
               struct nn_error *error) __asm__("__real_nn_device_count");
int held_count(enum nn_device_kind kind, uint32_t *count,
               struct nn_error *error) __asm__("__wrap_nn_device_count");
int real_prove(struct nn_executor *executor,
               const struct nn_optim *optim) __asm__("__real_nn_executor_prove");
int watched_prove(struct nn_executor *executor,
                  const struct nn_optim *optim) __asm__("__wrap_nn_executor_prove");

uint64_t imitated_clock(void)
{
    return now_ns;
}

void timed_advance(struct leaves *leaves, size_t first, struct leaves_sum *sums)
{
    now_ns += CPU_NS;
    real_advance(leaves, first, sums);
}

int timed_gradient(struct nn_executor *executor, const struct nn_share *share, float *grad,
                   struct nn_result *results)
{
    now_ns += device_ns;
    return real_gradient(executor, share, grad, results);
}

int timed_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                size_t *finite)
{
    static size_t last_count;

    now_ns += count * device_ns + (count == last_count ? 0 : recording_ns);
    last_count = count;
    return real_train(executor, steps, count, finite);
}

struct opener *watched_start(const struct device_backend_config *config)
{
    return opener = real_start(config);
}

int watched_prove(struct nn_executor *executor, const struct nn_optim *optim)
{
    has_proof_begun = true;
    const int err = real_prove(executor, optim);

    has_proof_ended = true;
    return err;
}

int held_count(enum nn_device_kind kind, uint32_t *count, struct nn_error *error)
{
    if (!is_driver_stuck)
        return real_count(kind, count, error);
    sem_post(&driver_entered);
    sem_wait(&driver_released);
    *error = (struct nn_error){.text = "no driver"};
    return NN_EMISSING;
}

/* ---------- a job beside the same one on the CPU ---------- */

static struct problem *problem;
static struct replica *replica, *cpu;
static uint64_t next_step;

static void start_job(uint32_t epochs)
{
    problem = course_problem(0);
    problem->schedule.epochs = epochs;
    replica = course_replica(problem, "auto");
    cpu = course_replica(problem, "cpu");
    next_step = 0;
    opener = NULL;
}

static void take_steps(uint64_t count)
{
    ck_assert_uint_eq(course_steps(replica, next_step, next_step + count),
                      course_steps(cpu, next_step, next_step + count));
    next_step += count;
}

static void end_job(void)
{
    replica_free(replica);
    replica_free(cpu);
    problem_close(problem);
}

static void start_opening(void)
{
    while (!opener)
        take_steps(1);
}

/* Until the card has been taken into use or given up. */
static void start_long_job(void)
{
    start_job(LONG_EPOCHS);
    start_opening();
    while (!opener_is_done(opener))
        nanosleep(&(struct timespec){.tv_nsec = NS_PER_MS}, NULL);
    take_steps(1);
}

static bool is_in_use(void)
{
    return replica_report(replica).name[0] != '\0';
}

START_TEST(auto__a_short_job_does_not_start_the_driver)
{
    start_job(20);
    take_steps(schedule_steps(&problem->schedule));
    replica_consider_device(replica);
    ck_assert_ptr_null(opener);
    ck_assert_ptr_null(replica_next_notice(replica));
    end_job();
}
END_TEST

START_TEST(auto__a_faster_card_takes_over_a_long_job)
{
    start_long_job();
    ck_assert(is_in_use());
    const uint64_t busy_ns = replica_report(replica).busy_ns;

    take_steps(6);
    ck_assert_uint_eq(replica_report(replica).busy_ns - busy_ns, 6 * (uint64_t)FAST_NS);
    ck_assert_uint_eq(replica_report(replica).costs.fixed_ns, FAST_NS);
    ck_assert_uint_ge(replica_steps_at_once(replica), 200);
    ck_assert_str_eq(course_warning(replica), "");
    end_job();
}
END_TEST

START_TEST(auto__rehearsals_alone_open_the_card_of_a_long_job)
{
    start_job(LONG_EPOCHS);
    replica_rehearse(replica);
    ck_assert(!replica_report(replica).is_opening);
    replica_consider_device(replica);
    while (!opener_is_done(opener))
        nanosleep(&(struct timespec){.tv_nsec = NS_PER_MS}, NULL);
    ck_assert(replica_report(replica).is_opening);
    replica_rehearse(replica);
    ck_assert(!replica_report(replica).is_opening);
    ck_assert(is_in_use());
    take_steps(2);
    end_job();
}
END_TEST

START_TEST(auto__a_slower_card_is_not_used)
{
    device_ns = SLOW_NS;
    start_long_job();
    ck_assert(!is_in_use());
    ck_assert_str_eq(course_warning(replica), "");
    end_job();
}
END_TEST

START_TEST(auto__a_card_that_falls_behind_is_given_up)
{
    start_long_job();
    device_ns = SLOW_NS;
    take_steps(1);
    take_steps(1);
    ck_assert(is_in_use());
    ck_assert_uint_eq(replica_steps_at_once(replica), 1);
    take_steps(3);
    ck_assert(!is_in_use());
    end_job();
}
END_TEST

START_TEST(auto__one_stall_does_not_cost_a_faster_card)
{
    start_long_job();
    take_steps(6);
    device_ns = 5 * (uint64_t)SLOW_NS;
    take_steps(1);
    device_ns = FAST_NS;
    take_steps(6);
    ck_assert(is_in_use());
    end_job();
}
END_TEST

START_TEST(auto__recording_is_not_part_of_a_step)
{
    recording_ns = 8 * CPU_NS;
    start_long_job();
    ck_assert(is_in_use());
    ck_assert_uint_le(replica_report(replica).costs.step_ns, FAST_NS + 1);
    end_job();
}
END_TEST

START_TEST(auto__a_machine_without_a_card_logs_nothing)
{
    setenv("STAND_IN_CARDS", "0", 1);
    start_long_job();
    ck_assert_ptr_null(replica_next_notice(replica));
    opener = NULL;
    take_steps(4);
    ck_assert_ptr_null(opener);
    end_job();
}
END_TEST

START_TEST(auto__a_card_that_cannot_serve_costs_one_warning)
{
    static const char *const faults[][2] = {{"STAND_IN_BUSY", "busy"},
                                            {"STAND_IN_FULL", "memory"},
                                            {"STAND_IN_WRONG_BITS", "bits"},
                                            {"STAND_IN_MISMATCH", "cannot start"}};

    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        setenv(faults[i][0], "1", 1);
        start_long_job();
        take_steps(4);
        const char *warning = course_warning(replica);

        ck_assert_msg(strstr(warning, faults[i][1]), "%s: %s", faults[i][0], warning);
        ck_assert(!is_in_use());
        end_job();
        unsetenv(faults[i][0]);
    }
}
END_TEST

START_TEST(auto__the_end_of_a_job_does_not_wait_for_the_driver)
{
    is_driver_stuck = true;
    sem_init(&driver_entered, 0, 0);
    sem_init(&driver_released, 0, 0);
    start_job(LONG_EPOCHS);
    start_opening();
    sem_wait(&driver_entered);
    take_steps(4);
    end_job();
    sem_post(&driver_released);
}
END_TEST

START_TEST(auto__the_model_outlives_a_proof_in_progress)
{
    start_job(LONG_EPOCHS);
    start_opening();
    while (!has_proof_begun)
        nanosleep(&(struct timespec){.tv_nsec = NS_PER_MS / 10}, NULL);
    replica_close_device(replica);
    ck_assert(has_proof_ended);
    take_steps(1);
    ck_assert(!is_in_use());
    end_job();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {auto__a_short_job_does_not_start_the_driver,
                                  auto__a_faster_card_takes_over_a_long_job,
                                  auto__rehearsals_alone_open_the_card_of_a_long_job,
                                  auto__a_slower_card_is_not_used,
                                  auto__a_card_that_falls_behind_is_given_up,
                                  auto__one_stall_does_not_cost_a_faster_card,
                                  auto__recording_is_not_part_of_a_step,
                                  auto__a_machine_without_a_card_logs_nothing,
                                  auto__a_card_that_cannot_serve_costs_one_warning,
                                  auto__the_end_of_a_job_does_not_wait_for_the_driver,
                                  auto__the_model_outlives_a_proof_in_progress};

    return RUN_SUITE("device_auto", tests);
}
