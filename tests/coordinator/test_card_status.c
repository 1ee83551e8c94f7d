/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <jansson.h>
#include <stdlib.h>

#include <cluster/util/text.h>
#include <coordinator/serve/dashboard/prometheus.h>
#include <coordinator/status/view.h>

/* Node n1 has a card of this name, and n2 has none. */
static json_t *document_with(const char *card, enum node_state state)
{
    struct status_model *model = status_model_new("run");

    ck_assert_ptr_nonnull(model);
    struct status_node *node = status_model_add(model, 1, "n1");

    node->state = state;
    text_format(node->metrics.card, sizeof node->metrics.card, "%s", card);
    node->metrics.values[METRIC_CARD_LOAD] = 0.75;
    node->metrics.values[METRIC_CARD_USED_BYTES] = 1 << 29;
    node->metrics.values[METRIC_CARD_MEMORY_BYTES] = 8.0 * (1 << 30);
    status_model_add(model, 2, "n2");
    json_t *document = status_document(model, 0);

    free(model);
    return document;
}

static void expect_line(const json_t *document, size_t node, const char *expected)
{
    char line[VIEW_LINE_MAX];

    view_card(json_array_get(json_object_get(document, "nodes"), node), line);
    ck_assert_str_eq(line, expected);
}

static bool has_metric(const json_t *document, const char *sample)
{
    char *text = prometheus_text(document, (struct http_counters){.connections = 0});

    ck_assert_ptr_nonnull(text);
    const bool is_found = strstr(text, sample) != NULL;

    free(text);
    return is_found;
}

START_TEST(status__shows_a_card_with_its_memory_and_load)
{
    json_t *document = document_with("gpu:0 (Model)", NODE_ACTIVE);

    expect_line(document, 0, "n1: gpu:0 (Model), memory 0.50 of 8.0 GiB, load 75 %");
    expect_line(document, 1, "");
    ck_assert(has_metric(document, "_card_info{node=\"n1\",id=\"1\",card=\"gpu:0 (Model)\"} 1\n"));
    ck_assert(has_metric(document, "_card_load_ratio{node=\"n1\",id=\"1\"} 0.75\n"));
    ck_assert(has_metric(document, "_card_used_memory_bytes{node=\"n1\",id=\"1\"} 536870912\n"));
    ck_assert(has_metric(document, "_card_memory_bytes{node=\"n1\",id=\"1\"} 8589934592\n"));
    ck_assert(!has_metric(document, "_card_info{node=\"n2\""));
    json_decref(document);
}
END_TEST

START_TEST(status__cleans_the_name_of_a_card)
{
    json_t *document = document_with("a\x1b[2J\n\"\\\xff", NODE_ACTIVE);

    expect_line(document, 0, "n1: a?[2J?\"\\?, memory 0.50 of 8.0 GiB, load 75 %");
    ck_assert(has_metric(document, ",card=\"a?[2J?\\\"\\\\?\"} 1\n"));
    json_decref(document);
}
END_TEST

START_TEST(status__leaves_out_the_card_of_a_lost_node)
{
    json_t *document = document_with("gpu:0 (Model)", NODE_LOST);

    expect_line(document, 0, "");
    ck_assert(!has_metric(document, "_card_info{"));
    json_decref(document);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("card_status");
    TCase *tcase = tcase_create("card_status");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, status__shows_a_card_with_its_memory_and_load);
    tcase_add_test(tcase, status__cleans_the_name_of_a_card);
    tcase_add_test(tcase, status__leaves_out_the_card_of_a_lost_node);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
