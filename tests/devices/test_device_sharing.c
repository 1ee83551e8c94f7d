/* SPDX-License-Identifier: MIT */
/* The users of a card in one process: their context, their budget, and their separate proofs. */
#include "course.h"

#include <blocks/device_panels.h>
#include <blocks/matrix_device.h>
#include <coordinator/inference/prediction_device.h>
#include <nn/internal/device_product.h>
#include <nn/internal/inference.h>
#include <nn/src/gpu/matrices/lane.h>
#include <tests/nn/suite.h>

#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MIB = 1 << 20, INPUTS = 64, OUTPUTS = 2, SAMPLES = 300, MODELS = 6 };

static const struct device_choice gpu = {.kind = DEVICE_GPU};
static bool fails_products, fails_searches;

int real_products(struct nn_lane *lane,
                  struct nn_error *error) __asm__("__real_nn_lane_prove_products");
int prove_products(struct nn_lane *lane,
                   struct nn_error *error) __asm__("__wrap_nn_lane_prove_products");
int real_searches(struct nn_lane *lane, struct nn_error *error) __asm__("__real_nn_screen_prove");
int prove_searches(struct nn_lane *lane, struct nn_error *error) __asm__("__wrap_nn_screen_prove");

static int fail_proof(struct nn_lane *lane, struct nn_error *error)
{
    const int err = lane_fail(lane, "is wrong");

    *error = *nn_lane_error(lane);
    return err;
}

int prove_products(struct nn_lane *lane, struct nn_error *error)
{
    return fails_products ? fail_proof(lane, error) : real_products(lane, error);
}

int prove_searches(struct nn_lane *lane, struct nn_error *error)
{
    return fails_searches ? fail_proof(lane, error) : real_searches(lane, error);
}

/* ---------- models that predict ---------- */

static struct nn_model *model;
static float samples[SAMPLES * INPUTS];

static struct member {
    struct prediction_device device;
    float *weights;
    float expected[SAMPLES * OUTPUTS];
} members[MODELS];

/* Each takes about 1 MiB on a card, and has its own weights. */
static void open_members(void)
{
    static const char json[] = "{\"input\": [64], \"loss\": \"cross_entropy\", \"layers\": "
                               "[{\"dense\": 1024}, \"relu\", {\"dense\": 2}]}";
    struct nn_inference_scratch *scratch;
    struct nn_error error;

    nn_thread_init();
    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s", error.text);
    ck_assert_int_eq(nn_inference_scratch_open(&scratch, model, NULL), 0);
    for (size_t i = 0; i < sizeof samples / sizeof *samples; i++)
        samples[i] = (float)(i * i % 31) / 31;
    for (size_t i = 0; i < MODELS; i++) {
        struct member *member = &members[i];
        struct nn_inference *inference;

        member->weights = nn_floats(nn_model_parameters(model));
        nn_model_init(model, i, member->weights);
        ck_assert_int_eq(nn_inference_open(&inference, model, member->weights), 0);
        nn_inference_run(inference, scratch, samples, SAMPLES, member->expected);
        nn_inference_free(inference);
        prediction_device_init(&member->device, gpu, model, member->weights);
    }
    nn_inference_scratch_free(scratch);
}

static void close_members(void)
{
    for (size_t i = 0; i < MODELS; i++) {
        prediction_device_fini(&members[i].device);
        nn_floats_free(members[i].weights);
    }
    nn_model_free(model);
}

static bool predicts_on_card(struct member *member, size_t count)
{
    float outputs[SAMPLES * OUTPUTS];
    struct nn_error error;

    return prediction_device_require(&member->device, &error) == 0 &&
           prediction_device_run(&member->device, samples, count, outputs) &&
           memcmp(outputs, member->expected, count * OUTPUTS * sizeof(float)) == 0;
}

static uint64_t held_by(const struct member *member)
{
    return member->device.executor ? nn_device_report(member->device.chosen.device).used_len : 0;
}

START_TEST(model__takes_memory_for_the_samples_that_it_gets)
{
    open_members();
    ck_assert(predicts_on_card(members, 4));
    const uint64_t few_len = held_by(members);

    ck_assert(predicts_on_card(members, SAMPLES));
    ck_assert_uint_gt(held_by(members), 2 * few_len);
    close_members();
}
END_TEST

START_TEST(models__that_are_idle_stay_within_the_budget)
{
    uint64_t held_len = 0;

    setenv("STAND_IN_MEMORY_MIB", "4", 1);
    open_members();
    for (size_t i = 0; i < MODELS; i++)
        ck_assert(predicts_on_card(&members[i], 4));
    for (size_t i = 0; i < MODELS; i++)
        held_len += held_by(&members[i]);
    ck_assert_uint_le(held_len, 2 * MIB);
    ck_assert_uint_eq(held_by(&members[0]), 0);
    ck_assert_uint_gt(held_by(&members[MODELS - 2]), 0);
    ck_assert(predicts_on_card(&members[0], 4));
    close_members();
}
END_TEST

static void *predict_often(void *member)
{
    for (int i = 0; i < 4; i++)
        if (!predicts_on_card(member, 4))
            return NULL;
    return member;
}

/* The card holds all three at work, and the budget only two. */
START_TEST(models__on_several_threads_take_memory_from_each_other)
{
    enum { THREADS = 3 };
    pthread_t threads[THREADS];

    setenv("STAND_IN_MEMORY_MIB", "4", 1);
    open_members();
    for (size_t i = 0; i < THREADS; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, predict_often, &members[i]), 0);
    for (size_t i = 0; i < THREADS; i++) {
        void *result;

        pthread_join(threads[i], &result);
        ck_assert_ptr_nonnull(result);
    }
    close_members();
}
END_TEST

START_TEST(models__that_are_idle_do_not_hold_on_to_a_lost_context)
{
    char warning[PREDICTION_WARNING_MAX];

    setenv("STAND_IN_LOST_AFTER_LAUNCHES", "8", 1);
    open_members();
    ck_assert(predicts_on_card(&members[0], 4));
    unsetenv("STAND_IN_LOST_AFTER_LAUNCHES");
    while (predicts_on_card(&members[1], 4))
        continue;
    ck_assert(prediction_device_take_warning(&members[1].device, warning));
    ck_assert(predicts_on_card(&members[1], 4));
    ck_assert(predicts_on_card(&members[0], 4));
    ck_assert(!prediction_device_take_warning(&members[0].device, warning));
    close_members();
}
END_TEST

static void check_stays_on_cpu(struct member *member)
{
    char warning[PREDICTION_WARNING_MAX];
    struct nn_error error;

    for (int call = 0; call < 3; call++) {
        ck_assert_int_eq(prediction_device_require(&member->device, &error), 0);
        ck_assert(!predicts_on_card(member, 4));
        ck_assert(prediction_device_take_warning(&member->device, warning) == (call == 0));
    }
}

START_TEST(models__whose_context_stays_lost_warn_once_and_are_not_refused)
{
    struct chosen_device holder;
    struct nn_error error;

    setenv("STAND_IN_LOST_AFTER_LAUNCHES", "8", 1);
    open_members();
    ck_assert_int_eq(chosen_device_open(&holder, gpu, &error), 0);
    ck_assert(predicts_on_card(&members[0], 4));
    while (predicts_on_card(&members[1], 4))
        continue;
    check_stays_on_cpu(&members[1]);
    check_stays_on_cpu(&members[0]);
    ck_assert_int_ne(prediction_device_require(&members[2].device, &error), 0);
    chosen_device_close(&holder);
    close_members();
}
END_TEST

START_TEST(model__that_has_given_up_its_memory_uses_the_cpu_until_there_is_some)
{
    setenv("STAND_IN_MEMORY_MIB", "16", 1);
    setenv("STAND_IN_EXCLUSIVE", "1", 1); /* each new context reads the settings */
    open_members();
    ck_assert(predicts_on_card(members, 4));
    nn_idle_give_up_all(members[0].device.chosen.device);
    setenv("STAND_IN_TAKEN_MIB", "16", 1);
    check_stays_on_cpu(members);
    unsetenv("STAND_IN_TAKEN_MIB");
    ck_assert(predicts_on_card(members, 4));
    close_members();
}
END_TEST

START_TEST(refusal__rounds_free_memory_down)
{
    struct chosen_device holder;
    struct device_memory *memory;
    struct nn_lane *lane;
    struct nn_error error;

    setenv("STAND_IN_MEMORY_MIB", "16", 1);
    setenv("STAND_IN_TAKEN_MIB", "15", 1);
    open_members();
    ck_assert_int_eq(chosen_device_open(&holder, gpu, &error), 0);
    ck_assert_int_eq(nn_lane_open(&lane, holder.device, (struct nn_lane_config){0}, &error), 0);
    ck_assert_int_eq(nn_lane_allocate(lane, MIB / 2, &memory), 0);
    ck_assert_int_ne(prediction_device_require(&members[0].device, &error), 0);
    ck_assert_msg(strstr(error.text, "it has 0 MiB free"), "%s", error.text);
    nn_lane_release(lane, memory);
    nn_lane_free(lane);
    chosen_device_close(&holder);
    close_members();
}
END_TEST

static bool forks_after_freeing;
static int child_status = -1;

void real_free(struct nn_executor *executor) __asm__("__real_nn_executor_free");
void free_and_fork(struct nn_executor *executor) __asm__("__wrap_nn_executor_free");

/* Stands for a different thread that forks at this moment. */
void free_and_fork(struct nn_executor *executor)
{
    real_free(executor);
    if (!executor || !forks_after_freeing)
        return;
    forks_after_freeing = false;
    const pid_t child = fork();

    if (child == 0)
        _exit(members[0].device.executor != NULL);
    waitpid(child, &child_status, 0);
}

START_TEST(model__that_is_giving_up_leaves_a_forked_child_no_freed_executor)
{
    open_members();
    ck_assert(predicts_on_card(members, 4));
    forks_after_freeing = true;
    nn_idle_give_up_all(members[0].device.chosen.device);
    ck_assert_int_eq(child_status, 0);
    close_members();
}
END_TEST

/* ---------- the context ---------- */

/* The stand-in is busy only for a new context. */
static bool keeps_context_after_training(void)
{
    struct problem *problem = course_problem(0);

    replica_free(course_replica(problem, "gpu"));
    problem_close(problem);
    setenv("STAND_IN_BUSY", "1", 1);
    open_members();
    const bool has_predicted = predicts_on_card(members, 4);

    close_members();
    return has_predicted;
}

START_TEST(context__of_training_serves_a_prediction)
{
    ck_assert(keeps_context_after_training());
}
END_TEST

START_TEST(context__is_not_kept_on_a_card_that_admits_one_process)
{
    setenv("STAND_IN_EXCLUSIVE", "1", 1);
    ck_assert(!keeps_context_after_training());
}
END_TEST

START_TEST(card__that_shares_the_hosts_memory_may_have_a_full_page_cache)
{
    setenv("STAND_IN_MEMORY_MIB", "16", 1);
    setenv("STAND_IN_TAKEN_MIB", "16", 1);
    open_members();
    ck_assert(!predicts_on_card(members, 4));
    setenv("STAND_IN_INTEGRATED", "1", 1);
    ck_assert(predicts_on_card(members, 4));
    close_members();
}
END_TEST

/* ---------- matrices ---------- */

static struct matrix_device *open_matrices(struct device_choice choice)
{
    struct matrix_device *device = NULL;
    struct nn_error error;

    ck_assert_int_eq(matrix_device_new(&device, choice), 0);
    ck_assert_msg(matrix_device_require(device, &error), "%s", error.text);
    matrix_device_start(device);
    return device;
}

START_TEST(matrices__of_all_choices_share_a_card)
{
    struct matrix_device *first = open_matrices(gpu);
    struct matrix_device *others[] = {
        open_matrices((struct device_choice){.kind = DEVICE_GPU, .has_idx = true}),
        open_matrices((struct device_choice){.kind = DEVICE_AUTO})};
    struct nn_lane *lane = matrix_device_take_lane(first);
    const struct device_panels *panels = matrix_device_panels(first);

    matrix_device_return_lane(first, lane, 0);
    matrix_device_free(first);
    for (size_t i = 0; i < 2; i++) {
        ck_assert_ptr_eq(matrix_device_panels(others[i]), panels);
        ck_assert_ptr_eq(matrix_device_take_lane(others[i]), lane);
        ck_assert(matrix_device_is_named(others[i]) == (i == 0));
        matrix_device_return_lane(others[i], lane, 0);
        matrix_device_free(others[i]);
    }
}
END_TEST

START_TEST(matrices__get_the_memory_of_idle_models)
{
    struct device_memory *memory = NULL;

    setenv("STAND_IN_MEMORY_MIB", "8", 1);
    open_members();
    ck_assert(predicts_on_card(members, 4));
    struct matrix_device *device = open_matrices(gpu);
    struct nn_lane *lane = matrix_device_take_lane(device);

    ck_assert_uint_gt(held_by(members), 0);
    ck_assert_int_eq(nn_lane_allocate(lane, 4 * MIB, &memory), 0);
    ck_assert_uint_eq(held_by(members), 0);
    nn_lane_release(lane, memory);
    ck_assert_int_eq(nn_lane_allocate(lane, 4 * MIB + 1, &memory), NN_ENOMEM);
    matrix_device_return_lane(device, lane, 0);
    matrix_device_free(device);
    close_members();
}
END_TEST

static struct device_panel *take_panel(struct device_panels *panels, bool is_expected_new)
{
    const struct device_panel_name name = {.owner = device_panels_owner_of_key(1)};
    struct device_panel *panel = NULL;
    struct nn_error error;
    bool is_new = false;

    ck_assert_int_eq(device_panels_take(panels, &name, MIB, &panel, &is_new, &error), 0);
    ck_assert(is_new == is_expected_new);
    if (is_new)
        device_panels_end_filling(panels, panel, true);
    return panel;
}

/* The budget holds the panel and one model, but not a second. */
START_TEST(panels__yield_to_models_unless_one_is_lent)
{
    setenv("STAND_IN_MEMORY_MIB", "4", 1);
    open_members();
    struct matrix_device *device = open_matrices(gpu);
    struct device_panels *panels = matrix_device_panels(device);
    struct device_panel *lent = take_panel(panels, true);

    for (size_t i = 0; i < 2; i++)
        ck_assert(predicts_on_card(&members[i], 4));
    device_panels_return(panels, lent);
    device_panels_return(panels, take_panel(panels, false));
    for (size_t i = 2; i < 4; i++)
        ck_assert(predicts_on_card(&members[i], 4));
    ck_assert_uint_gt(held_by(&members[2]), 0);
    device_panels_return(panels, take_panel(panels, true));
    matrix_device_free(device);
    close_members();
}
END_TEST

static void check_other_work(bool *fails, struct nn_lane *(*take_failed)(struct matrix_device *),
                             struct nn_lane *(*take_other)(struct matrix_device *),
                             const char *expected)
{
    char warning[MATRIX_DEVICE_TEXT_MAX];
    struct nn_error error;

    *fails = true;
    struct matrix_device *device = open_matrices(gpu);
    struct nn_lane *lane = take_other(device);

    ck_assert_ptr_nonnull(lane);
    ck_assert_int_eq((fails_products ? real_searches : real_products)(lane, &error), 0);
    matrix_device_return_lane(device, lane, 0);
    ck_assert(!matrix_device_take_warning(device, warning));
    for (int i = 0; i < 2; i++) {
        ck_assert_ptr_null(take_failed(device));
        ck_assert(matrix_device_take_warning(device, warning) == (i == 0));
    }
    ck_assert_msg(strstr(warning, expected), "%s", warning);
    matrix_device_free(device);
    *fails = false;
}

START_TEST(proofs__a_card_that_fails_one_does_the_other_work)
{
    check_other_work(&fails_products, matrix_device_take_lane, matrix_device_take_search_lane,
                     "instead of gpu:0 (Stand-in 0) for products: ");
    check_other_work(&fails_searches, matrix_device_take_search_lane, matrix_device_take_lane,
                     "instead of gpu:0 (Stand-in 0) for searches: ");
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        model__takes_memory_for_the_samples_that_it_gets,
        models__that_are_idle_stay_within_the_budget,
        models__on_several_threads_take_memory_from_each_other,
        models__that_are_idle_do_not_hold_on_to_a_lost_context,
        models__whose_context_stays_lost_warn_once_and_are_not_refused,
        model__that_has_given_up_its_memory_uses_the_cpu_until_there_is_some,
        refusal__rounds_free_memory_down,
        model__that_is_giving_up_leaves_a_forked_child_no_freed_executor,
        context__of_training_serves_a_prediction,
        context__is_not_kept_on_a_card_that_admits_one_process,
        card__that_shares_the_hosts_memory_may_have_a_full_page_cache,
        matrices__of_all_choices_share_a_card,
        matrices__get_the_memory_of_idle_models,
        panels__yield_to_models_unless_one_is_lent,
        proofs__a_card_that_fails_one_does_the_other_work};

    return RUN_SUITE("device_sharing", tests);
}
