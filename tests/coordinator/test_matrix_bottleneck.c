/* SPDX-License-Identifier: MIT */
/* The bottleneck sentence of a matrix job is read back, and compared with the figures beside it. */
#include <coordinator/matmul/tracker.h>
#include <coordinator/status/document.h>

#include <check.h>
#include <jansson.h>
#include <math.h>
#include <stdlib.h>

enum { CASES = 1000, PHASE_S = 40, NODES_MAX = 4 };

static const double rounding = 0.006;

static double random_share(void)
{
    static uint64_t draws;

    draws++;
    return (double)(nn_hash64(&draws, sizeof draws) >> 11) * 0x1p-53;
}

/* NAN: the text does not have these words. */
static double number_after(const char *text, const char *words)
{
    const char *at = strstr(text, words);

    return at ? strtod(at + strlen(words), NULL) : (double)NAN;
}

static void expect_quote(const char *text, const char *words, double share)
{
    const double quoted = number_after(text, words) / 100;

    ck_assert_msg(fabs(quoted - share) < rounding, "the figure is %.3f, but: %s", share, text);
}

/* The shares of the time for which each resource is really busy. */
struct phase {
    double compute, link, disk, check;
};

static struct phase run_phase(struct tracker *tracker)
{
    struct product_load *load = &tracker->load;
    struct phase phase = {.compute = random_share()};

    phase.disk = load->nodes > 0 ? random_share() : 1 - phase.compute;
    phase.link = load->nodes > 0 ? random_share() : 0;
    phase.check = load->nodes > 0 ? random_share() / 2 : 0;
    for (int i = 0; i < PHASE_S; i++) {
        load->seconds++;
        load->link_busy_s += phase.link;
        load->usage.node_ns += (uint64_t)(1e9 * phase.compute * load->nodes);
        load->usage.read_ns += (uint64_t)(1e9 * phase.disk);
        load->usage.check_ns += (uint64_t)(1e9 * phase.check);
        tracker_on_load(tracker, 1);
    }
    return phase;
}

static struct tracker tracker_for(uint32_t nodes)
{
    const bool shares_cores = nodes > 0 && random_share() < 0.3;

    return (struct tracker){
        .status.command = "matmul",
        .load = {.tiles = 64, .threads = 1, .nodes = nodes, .shares_cores = shares_cores}};
}

static void expect_agreement(const char *kind, const char *text, struct phase truth)
{
    const double most = fmax(fmax(truth.compute, truth.link), fmax(truth.disk, truth.check));
    const bool is_cores = strcmp(kind, "cores") == 0;

    if (!is_cores)
        expect_quote(text, "rithmetic takes ", truth.compute);
    if (strcmp(kind, "none") == 0) {
        ck_assert_msg(most < 0.4 + rounding, "%s", text);
        return;
    }
    ck_assert_msg(most > 0.4 - rounding, "%s", text);
    if (is_cores || strcmp(kind, "compute") == 0) {
        ck_assert_msg(truth.compute > fmin(most, 0.8) - rounding, "%s", text);
        return;
    }
    const bool is_link = strcmp(kind, "network") == 0, is_disk = strcmp(kind, "disk") == 0;
    const double named = is_link ? truth.link : is_disk ? truth.disk : truth.check;
    ck_assert_msg(named > most - rounding && truth.compute < 0.8 + rounding, "%s", text);
    expect_quote(text,
                 is_link   ? "link is busy "
                 : is_disk ? "files takes "
                           : "results takes ",
                 named);
}

static struct status_model *random_nodes(uint32_t count)
{
    struct status_model *model = status_model_new("job");

    ck_assert_ptr_nonnull(model);
    model->state = RUN_RUNNING;
    for (uint32_t id = 1; id <= count; id++) {
        double *values = status_model_add(model, id, "node")->metrics.values;

        values[METRIC_STEP_P50_S] = 0.01;
        values[METRIC_WAIT_SHARE] = random_share();
        values[METRIC_BLOCKED_SHARE] = values[METRIC_WAIT_SHARE] * random_share();
    }
    return model;
}

static double share_of(const json_t *owner, const char *key)
{
    return status_number(json_object_get(owner, "split"), key);
}

/* The job has changed its character, and the nodes' reports differ from the dispatcher's sums. */
START_TEST(status__the_sentence_agrees_with_the_split_and_the_present)
{
    for (uint32_t i = 0; i < CASES; i++) {
        const uint32_t nodes = i % (NODES_MAX + 1);
        struct tracker tracker = tracker_for(nodes);
        struct status_model *model = random_nodes(nodes > 0 ? nodes : 1);

        run_phase(&tracker);
        struct phase truth = run_phase(&tracker);
        status_model_product(model, &tracker.status);
        json_t *document = status_document(model, 0);
        const json_t *found = json_object_get(document, "bottleneck");
        truth.compute = share_of(document, "compute");
        truth.disk = nodes > 0 ? truth.disk : 1 - truth.compute;
        expect_agreement(status_text(found, "kind"), status_text(found, "text"), truth);
        json_decref(document);
        free(model);
    }
}
END_TEST

START_TEST(summary__the_shares_are_those_of_a_time_that_it_states)
{
    for (uint32_t i = 0; i < CASES; i++) {
        struct tracker tracker = tracker_for(i % (NODES_MAX + 1));
        const struct phase phase = run_phase(&tracker);
        const double closing_s = i % 2 ? 1 + PHASE_S * random_share() : 0;
        const double scale = PHASE_S / (PHASE_S + closing_s);
        const struct phase truth = {scale * phase.compute, scale * phase.link,
                                    scale * phase.disk + 1 - scale, scale * phase.check};
        const struct product_limit *limit = &tracker.status.limit;

        tracker.load.closing_s = closing_s;
        tracker_on_load(&tracker, closing_s);
        expect_agreement(limit->kind, limit->text, truth);
        if (closing_s > 0 && strchr(limit->text, '%'))
            ck_assert_double_eq_tol(number_after(limit->text, "time ("), PHASE_S + closing_s, 0.01);
    }
}
END_TEST

START_TEST(service__the_sentence_quotes_the_mean_or_says_that_it_means_one_node)
{
    for (uint32_t i = 0; i < CASES; i++) {
        struct status_model *model = random_nodes(1 + i % NODES_MAX);

        model->is_service = true;
        json_t *document = status_document(model, 0);
        const json_t *nodes = json_object_get(document, "nodes");
        const char *text = status_text(json_object_get(document, "bottleneck"), "text");
        const bool is_idle = strstr(text, "is idle ") != NULL;
        const char *key = is_idle ? "waiting" : strstr(text, "Computing") ? "compute" : "network";
        double shown = share_of(document, key);

        for (size_t j = 0; strstr(text, "time on the") && j < json_array_size(nodes); j++)
            shown = fmax(shown, share_of(json_array_get(nodes, j), key));
        expect_quote(text,
                     is_idle                  ? "is idle "
                     : strstr(text, "takes ") ? "takes "
                                              : "take ",
                     shown);
        json_decref(document);
        free(model);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("matrix_bottleneck");
    TCase *tests = tcase_create("matrix_bottleneck");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tests, 120);
    tcase_add_test(tests, status__the_sentence_agrees_with_the_split_and_the_present);
    tcase_add_test(tests, summary__the_shares_are_those_of_a_time_that_it_states);
    tcase_add_test(tests, service__the_sentence_quotes_the_mean_or_says_that_it_means_one_node);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
