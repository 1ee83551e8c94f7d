/* SPDX-License-Identifier: MIT */
/* A trainer in local mode, at moments that the simulator does not reach. */
#include "script.h"

#include <lib/src/elastic/local_steps.h>

#include <check.h>
#include <stddef.h>
#include <stdlib.h>

enum { INSTANCE = 3, FLOATS = 4 };

static const struct script_plan plan = {.model = {.count = FLOATS, .mode = ELASTIC_LOCAL}};
static const float agreed[FLOATS] = {1, 2, 3, 4};
static struct script script;

static enum trainer_result next(void)
{
    enum trainer_result result;

    trainer_take(&script.trainer, &script.task, 0);
    while ((result = trainer_poll(&script.trainer, &script.task, 0)) == TRAINER_WORK)
        trainer_work(&script.trainer);
    return result;
}

/* The only active member loads a snapshot in which it holds all samples of the pass. */
static void load(struct pass_settings settings)
{
    const struct contribution own = {.content = CONTENT_SETTINGS,
                                     .instance = INSTANCE,
                                     .is_local = true,
                                     .wanted = settings.samples,
                                     .settings = settings};
    struct participant *p = &script.participant;
    struct snapshot snapshot = {.history = {.position = 1}};
    struct progress progress = {.passes = 0};

    script_open(&script, &plan, INSTANCE, 0);
    ck_assert(progress_apply(&progress, &own, 1));
    update_log_reset(&p->log, snapshot.history);
    p->snapshot = block_new_file(0, NULL);
    ck_assert(snapshot_write(p->snapshot, &snapshot, &progress, agreed, FLOATS));
    p->has_state = true;
    p->view_number = 1;
    p->phase = VIEW_RUNNING;
    p->view =
        (struct elastic_view){.size = 1, .count = 1, .is_local = true, .period_ns = 1000000000};
    trainer_begin(&script.trainer, &settings);
    ck_assert_int_eq(next(), TRAINER_TASK);
    ck_assert_int_eq(script.task.kind, GRADWIRE_TASK_LOAD);
}

static void skip_to(enum gradwire_task_kind kind)
{
    while (script.task.kind != kind)
        ck_assert_int_eq(next(), TRAINER_TASK);
}

static void close_script(void)
{
    trainer_fini(&script.trainer);
}

/* A checkpoint takes its weights from there, since the snapshot's state has none. */
START_TEST(trainer__keeps_the_loaded_weights_when_it_is_stopped)
{
    load((struct pass_settings){.samples = 8, .epochs = 1, .batch = 4, .micro_batch = 4});
    failure_set(&script.trainer.failure, GRADWIRE_ESTOPPED, "stopped");
    ck_assert_int_eq(next(), TRAINER_FAILED);
    ck_assert(script.trainer.has_agreed);
    ck_assert_mem_eq(script.trainer.rounds.agreed->bytes, agreed, sizeof agreed);
}
END_TEST

START_TEST(trainer__takes_a_last_sample_beyond_the_most_micro_batches)
{
    uint64_t computed = 0;

    load((struct pass_settings){
        .samples = TREE_LEAVES_MAX + 1, .epochs = 1, .batch = TREE_LEAVES_MAX, .micro_batch = 1});
    while (next() == TRAINER_TASK)
        computed += script.task.samples_count;
    ck_assert_uint_eq(computed, TREE_LEAVES_MAX + 1);
}
END_TEST

START_TEST(trainer__weights_its_delta_by_the_batch_of_the_run)
{
    struct pass_settings settings = {.samples = 16, .epochs = 1, .batch = 4, .micro_batch = 4};

    load(settings);
    skip_to(GRADWIRE_TASK_STEP);
    skip_to(GRADWIRE_TASK_COMPUTE);
    settings.batch = settings.micro_batch = 1;
    trainer_begin(&script.trainer, &settings);
    trainer_finish(&script.trainer, false);
    ck_assert_int_eq(next(), TRAINER_TASK);
    ck_assert_int_eq(script.task.kind, GRADWIRE_TASK_GET_WEIGHTS);
    script.task.vector[0] += 1;
    ck_assert_int_eq(next(), TRAINER_WAIT);
    ck_assert_float_eq(block_floats(script.trainer.rounds.delta, 0)[0], 1);
}
END_TEST

START_TEST(progress__newcomers_do_not_choose_the_data_of_a_pass)
{
    static struct progress progress;
    struct contribution list[3];

    load((struct pass_settings){.samples = 8, .epochs = 1, .batch = 4, .micro_batch = 4});
    for (uint32_t i = 0; i < 3; i++) {
        list[i] = (struct contribution){
            .content = CONTENT_SETTINGS,
            .is_new = i < 2,
            .settings = {
                .samples = 8, .data_hash = i < 2, .epochs = 1, .batch = 4, .micro_batch = 4}};
    }
    ck_assert(progress_apply(&progress, list, 3));
    ck_assert_uint_eq(progress.settings.data_hash, 0);
}
END_TEST

/* An entry from a peer can take away leases that the member has already used. */
START_TEST(trainer__has_no_samples_after_losing_its_leases)
{
    load((struct pass_settings){.samples = 16, .epochs = 1, .batch = 4, .micro_batch = 4});
    skip_to(GRADWIRE_TASK_STEP);
    const struct contribution own = {
        .content = CONTENT_DELTA, .instance = INSTANCE, .is_local = true};

    ck_assert(progress_apply(&script.trainer.progress, &own, 1));
    ck_assert_int_eq(next(), TRAINER_TASK);
    ck_assert_int_eq(script.task.kind, GRADWIRE_TASK_GET_WEIGHTS);
}
END_TEST

/* The total is not in the agreed weights before the caller has handed in its own. */
START_TEST(trainer__checkpoints_the_earlier_position_when_a_merge_begins)
{
    static uint8_t before[GRADWIRE_ELASTIC_PROGRESS_MAX], during[sizeof before];
    struct wire_cursor first = wire_writer(before, sizeof before),
                       second = wire_writer(during, sizeof during);
    struct participant *p = &script.participant;
    struct block *block = block_new(entry_head_len(2) + sizeof agreed);
    const struct contribution own = {
        .content = CONTENT_DELTA, .instance = INSTANCE, .is_local = true, .wanted = 8};
    struct entry entry = {.before = {.position = 1}, .count = 2, .list = {own, own}};

    entry.list[1].instance = INSTANCE + 2;
    entry.list[1].weight = 1;
    entry.list[1].has_vector = true;
    load((struct pass_settings){.samples = 16, .epochs = 1, .batch = 4, .micro_batch = 4});
    skip_to(GRADWIRE_TASK_STEP);
    ck_assert(trainer_write_progress(&script.trainer, &first));
    entry_write(block, &entry);
    update_log_append(&p->log, block, &entry);
    skip_to(GRADWIRE_TASK_GET_WEIGHTS);
    ck_assert_uint_eq(script.trainer.applied, 2);
    ck_assert(trainer_write_progress(&script.trainer, &second));
    ck_assert_mem_eq(before, during, sizeof before);
}
END_TEST

START_TEST(trainer__returns_samples_for_a_member_that_has_none)
{
    struct participant *p = &script.participant;
    uint64_t computed = 0;

    load((struct pass_settings){.samples = 40, .epochs = 1, .batch = 8, .micro_batch = 4});
    p->view.size = p->view.count = 2;
    p->view.period_ns = 0;
    while (next() == TRAINER_TASK)
        computed += script.task.samples_count;
    struct contribution list[] = {
        p->offer.contribution,
        {.content = CONTENT_DELTA, .instance = INSTANCE + 2, .wanted = 32, .unit = 4}};

    ck_assert_uint_eq(computed, 12); /* its offer, and a full round of so short a run */
    ck_assert_uint_eq(computed + local_unused(&script.trainer, 0), 24);
    list[0].instance = INSTANCE;
    list[0].wanted = list[1].wanted;
    list[0].is_local = list[1].is_local = true;
    ck_assert(progress_apply(&script.trainer.progress, list, 2));
    ck_assert_uint_eq(progress_leased(&script.trainer.progress, INSTANCE), 20);
    ck_assert_uint_eq(progress_leased(&script.trainer.progress, INSTANCE + 2), 16);
}
END_TEST

/* It needs 0.2 s more, an exchange takes 0.4 s, and the others wait 0.1 s for it. */
START_TEST(trainer__joins_a_round_that_would_go_on_without_it)
{
    struct participant *p = &script.participant;
    struct trainer *t = &script.trainer;

    load((struct pass_settings){.samples = 40, .epochs = 1, .batch = 8, .micro_batch = 4});
    skip_to(GRADWIRE_TASK_COMPUTE);
    p->view.size = p->view.count = 2;
    p->wait_ns = 400000000;
    t->period_ns = 100000000;
    t->times = (struct elastic_times){.sample_ns = 10000000};
    ck_assert(!local_is_round_over(t, 20, 2 * t->period_ns));
    p->exchange.view = &p->view;
    p->exchange.collective = (struct collective *)p; /* only marks it as open */
    p->exchange.gatherings[p->exchange.position % 2].present = 2;
    const bool joins = local_is_round_over(t, 20, 0),
               finishes_first = !local_is_round_over(t, 2, 0);

    p->exchange.collective = NULL;
    ck_assert(joins && finishes_first);
}
END_TEST

START_TEST(progress__knows_what_the_others_can_add_to_a_last_round)
{
    static struct progress progress = {
        .used = 100,
        .leases = {3, {{100, 140, INSTANCE}, {140, 150, INSTANCE + 2}, {150, 170, INSTANCE + 2}}}};

    script_open(&script, &plan, INSTANCE, 0);
    ck_assert_double_eq(progress_left_to_others(&progress, INSTANCE, 20, 1), 20);
    ck_assert_double_eq(progress_left_to_others(&progress, INSTANCE, 40, 1), 30);
    ck_assert_double_eq(progress_left_to_others(&progress, INSTANCE, 60, 3), 20);
    progress.leases.count = 1;
    ck_assert_double_eq(progress_left_to_others(&progress, INSTANCE, 20, 1), 0);
    progress.free.count = 1;
    ck_assert_double_eq(progress_left_to_others(&progress, INSTANCE, 20, 1), 20);
    progress.free.count = 0;
    progress.used = 0;
    ck_assert_double_eq(progress_left_to_others(&progress, INSTANCE, 20, 1), 20);
}
END_TEST

START_TEST(trainer__hands_in_the_rest_of_a_discarded_offer)
{
    struct participant *p = &script.participant;

    load((struct pass_settings){.samples = 8, .epochs = 1, .batch = 4, .micro_batch = 4});
    while (next() == TRAINER_TASK) {
    }
    ck_assert(p->has_offer && p->offer.delta);
    p->offer.ready = 0;
    local_discard(&script.trainer);
    ck_assert_uint_eq(p->offer.ready, p->round_buckets.count);
}
END_TEST

START_TEST(trainer__sends_no_state_that_could_not_be_saved)
{
    struct participant *p = &script.participant;

    load((struct pass_settings){.samples = 8, .epochs = 1, .batch = 4, .micro_batch = 4});
    script.trainer.uses_files = true;
    p->donor = (struct donor){.count = 1, .list = {{.state = OUTGOING_NEEDS_SNAPSHOT}}};
    skip_to(GRADWIRE_TASK_SAVE);
    script.task.file = -1;
    ck_assert_int_eq(next(), TRAINER_TASK);
    ck_assert_int_eq(script.task.kind, GRADWIRE_TASK_SAVE);
    script.task.file = -1;
    ck_assert_int_eq(next(), TRAINER_FAILED);
    ck_assert_int_eq(script.trainer.failure.code, GRADWIRE_ENOMEM);
    ck_assert(donor_needs_snapshot(&p->donor));
}
END_TEST

START_TEST(donor__drops_an_outdated_snapshot_that_was_not_requested)
{
    static struct peering peering;
    struct participant *p = &script.participant;

    load((struct pass_settings){.samples = 8, .epochs = 1, .batch = 4, .micro_batch = 4});
    struct block *snapshot = block_new(FLOATS);

    p->donor = (struct donor){.count = 1, .list = {{.transfer = 1, .until = UINT64_MAX}}};
    donor_prepare(&p->donor);
    donor_on_snapshot(&p->donor, snapshot, p->log.end.position, 0);
    block_release(snapshot);
    donor_advance(&p->donor, &p->log, &peering);
    ck_assert_uint_eq(donor_needed(&p->donor), p->log.end.position);

    p->log.replayable_from = p->log.end.position + 1;
    donor_advance(&p->donor, &p->log, &peering);
    donor_prepare(&p->donor);
    ck_assert_ptr_null(p->donor.list[0].block);
    ck_assert_uint_eq(donor_needed(&p->donor), UINT64_MAX);
    ck_assert(donor_awaits_request(&p->donor));
}
END_TEST

START_TEST(trainer__reports_planned_steps_and_ends_a_round_at_the_views_limit)
{
    struct participant *p = &script.participant;

    load((struct pass_settings){.samples = 800, .epochs = 1, .batch = 8, .micro_batch = 4});
    script.trainer.pass_planned_steps = 5000;
    p->view.size = p->view.count = 2;
    p->view.round_steps_max = 3;
    while (!p->has_offer)
        ck_assert_int_eq(next(), TRAINER_TASK);
    ck_assert_uint_eq(p->offer.contribution.samples, 12);
    ck_assert_uint_eq(p->caller.totals.steps_total, 5000);
}
END_TEST

/* Trains a pass of five steps alone, and returns the length of the stored progress. */
static size_t train_alone(const struct gradwire_pass *pass, uint8_t *progress)
{
    const struct gradwire_elastic_options options = {
        .size = sizeof options, .count = FLOATS, .run = 1};
    struct gradwire_task task = {.size = sizeof task};
    struct gradwire_elastic *member;
    const float *weights;
    size_t len, steps = 0;

    ck_assert_int_eq(gradwire_elastic_join(&member, &options), 0);
    ck_assert_int_eq(gradwire_elastic_begin(member, pass), 0);
    while (task.kind != GRADWIRE_TASK_DONE) {
        ck_assert_int_eq(gradwire_elastic_next(member, &task, 0), 0);
        steps += task.kind == GRADWIRE_TASK_STEP;
    }
    ck_assert_uint_eq(steps, 5);
    ck_assert_int_eq(gradwire_elastic_progress(member, progress, &len, &weights), 0);
    gradwire_elastic_close(member);
    return len;
}

START_TEST(pass__planned_steps_change_neither_its_end_nor_its_progress)
{
    static uint8_t planned[GRADWIRE_ELASTIC_PROGRESS_MAX], plain[GRADWIRE_ELASTIC_PROGRESS_MAX];
    struct gradwire_pass pass = {
        .size = sizeof pass, .samples = 10, .batch = 2, .planned_steps = _i == 0 ? 2 : 900};
    const size_t len = train_alone(&pass, planned);

    pass.size = offsetof(struct gradwire_pass, planned_steps); /* as in release 0.5.0 */
    ck_assert_uint_eq(train_alone(&pass, plain), len);
    ck_assert_mem_eq(planned, plain, len);
}
END_TEST

START_TEST(options__refuse_an_unknown_kind_of_optimizer)
{
    const struct gradwire_elastic_options options = {
        .size = sizeof options, .count = FLOATS, .optimizer = 4};
    struct gradwire_elastic *member;

    ck_assert_int_eq(gradwire_elastic_join(&member, &options), GRADWIRE_EINVAL);
    ck_assert_ptr_nonnull(strstr(gradwire_last_error(), "optimizer is 4"));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("trainer");
    TCase *tcase = tcase_create("trainer"), *api = tcase_create("api");

    tcase_add_checked_fixture(tcase, NULL, close_script);
    tcase_add_test(tcase, trainer__keeps_the_loaded_weights_when_it_is_stopped);
    tcase_add_test(tcase, trainer__takes_a_last_sample_beyond_the_most_micro_batches);
    tcase_add_test(tcase, trainer__weights_its_delta_by_the_batch_of_the_run);
    tcase_add_test(tcase, progress__newcomers_do_not_choose_the_data_of_a_pass);
    tcase_add_test(tcase, trainer__has_no_samples_after_losing_its_leases);
    tcase_add_test(tcase, trainer__checkpoints_the_earlier_position_when_a_merge_begins);
    tcase_add_test(tcase, trainer__returns_samples_for_a_member_that_has_none);
    tcase_add_test(tcase, trainer__joins_a_round_that_would_go_on_without_it);
    tcase_add_test(tcase, progress__knows_what_the_others_can_add_to_a_last_round);
    tcase_add_test(tcase, trainer__hands_in_the_rest_of_a_discarded_offer);
    tcase_add_test(tcase, trainer__sends_no_state_that_could_not_be_saved);
    tcase_add_test(tcase, donor__drops_an_outdated_snapshot_that_was_not_requested);
    tcase_add_test(tcase, trainer__reports_planned_steps_and_ends_a_round_at_the_views_limit);
    tcase_add_loop_test(api, pass__planned_steps_change_neither_its_end_nor_its_progress, 0, 2);
    tcase_add_test(api, options__refuse_an_unknown_kind_of_optimizer);
    suite_add_tcase(suite, api);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
