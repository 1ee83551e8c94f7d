/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <jansson.h>
#include <math.h>
#include <stdlib.h>

#include <cluster/util/text.h>
#include <coordinator/status/bottleneck.h>
#include <coordinator/status/view.h>

static struct status_model *model;

/* Fully connected nodes n1, n2 ..., whose ids are their numbers. */
static void make_cluster(uint32_t count, double compute, double blocked)
{
    free(model);
    model = status_model_new("run");
    ck_assert_ptr_nonnull(model);
    model->state = RUN_RUNNING;
    for (uint32_t id = count; id > 0; id--) {
        char name[BODY_NAME_MAX];

        text_format(name, sizeof name, "n%u", id);
        struct status_node *node = status_model_add(model, id, name);
        node->address[0] = '1';
        node->plan.rate_bps = 1000;
        node->metrics.values[METRIC_GFLOPS] = 8;
        node->metrics.values[METRIC_STEP_P50_S] = 0.01;
        node->metrics.values[METRIC_WAIT_SHARE] = 1 - compute;
        node->metrics.values[METRIC_BLOCKED_SHARE] = blocked;
        for (uint32_t to = 0; to <= count && node->metrics.links_count < METRICS_LINKS_MAX; to++)
            if (to != id)
                node->metrics.links[node->metrics.links_count++] =
                    (struct link_metrics){to, 1e-4F, 1e-4F, 0, 1e6F, 1000};
    }
}

static struct link_metrics *link_of(uint32_t from, uint32_t to)
{
    return &model->nodes[from - 1].metrics.links[to - (to > from)];
}

static void expect(const char *kind, const char *node, const char *words)
{
    struct bottleneck found;

    bottleneck_find(model, &found);
    ck_assert_msg(strstr(found.text, words), "%s", found.text);
    ck_assert_str_eq(found.kind, kind);
    ck_assert_str_eq(found.node ? found.node->name : "", node);
}

START_TEST(curve__a_million_steps_keep_their_means_and_extremes)
{
    static struct curve curve;
    uint64_t previous = 0;

    for (uint64_t x = 1; x <= 1000000; x++)
        curve_add(&curve, x, (double)x, 1);
    ck_assert_uint_gt(curve.count, CURVE_POINTS / 2);
    for (const struct curve_point *at = curve.points; at < curve.points + curve.count; at++) {
        ck_assert_double_eq_tol(at->sum / at->weight, (double)(previous + 1 + at->x) / 2, 1e-6);
        ck_assert((uint64_t)at->min == previous + 1 && (uint64_t)at->max == at->x);
        previous = at->x;
    }
    ck_assert_uint_eq(previous, 1000000);
    curve_add(&curve, 4097, 1, 1);
    curve_add(&curve, 4098, (double)NAN, 1);
    ck_assert_uint_eq(curve.count, 3);
    ck_assert_uint_eq(curve.points[2].x, 4097);
}
END_TEST

START_TEST(throughput__reports_that_arrive_together_make_no_peak)
{
    make_cluster(1, 1, 0);
    const struct curve *curve = &model->curves[CURVE_THROUGHPUT];

    /* Three steps of 100 samples take 1.5 s, and their reports arrive within 0.1 ms. */
    for (uint64_t step = 0; step < 30; step++) {
        status_model_record(model,
                            &(struct record){.kind = RECORD_STEP,
                                             .step = step,
                                             .samples = 100,
                                             .taken_ns = step % 3 == 0 ? 1499900000 : 50000});
    }
    ck_assert_uint_eq(curve->count, 10);
    for (uint32_t i = 1; i < curve->count; i++)
        ck_assert_double_eq_tol(curve->points[i].max, 200, 1e-6);
}
END_TEST

START_TEST(bottleneck__waiting_for_a_slow_node_is_not_network_time)
{
    make_cluster(3, 0.2, 0.8);
    model->nodes[1].metrics.values[METRIC_WAIT_SHARE] = 0.05;
    model->nodes[1].metrics.values[METRIC_BLOCKED_SHARE] = 0.05;
    expect("compute", "n2", "more work");
    model->nodes[1].metrics.values[METRIC_GFLOPS] = 2;
    expect("slow_node", "n2", "4.0 times slower");
    model->nodes[1].plan.has_own_data = true;
    expect("slow_node", "n2", "takes longest for its own data");
    model->nodes[1].plan.has_own_data = false;
    ck_assert_double_eq_tol(split_of_run(model).network, 0.05, 1e-9);
    ck_assert_double_eq_tol(split_of_run(model).waiting, 0.5, 1e-9);
    model->nodes[1].state = NODE_LOST;
    expect("network", "", "80 %");
}
END_TEST

START_TEST(bottleneck__bad_links_are_traced_to_their_common_end)
{
    make_cluster(4, 0.2, 0.8);
    link_of(1, 3)->rtt_min_s = 0.04F;
    expect("slow_link", "", "between n1 and n3 has a round trip of 40 ms");
    model->nodes[3].plan.rate_bps = 100;
    expect("slow_link", "n4", "slower");
    link_of(1, 3)->loss = link_of(2, 3)->loss = 0.1F;
    expect("lossy_link", "n3", "of n3 loses 10 %");
    link_of(4, 1)->loss = 0.1F;
    expect("lossy_link", "", "The network loses");
    model->nodes[1].metrics.relayed_id = model->nodes[2].id;
    expect("relay", "", "relays between n2 and n3");
}
END_TEST

START_TEST(bottleneck__blames_the_coordinators_link_only_for_what_crosses_it)
{
    make_cluster(3, 0.4, 0.6);
    for (uint32_t id = 1; id <= 3; id++) {
        link_of(id, 0)->loss = 0.1F;
        model->nodes[id - 1].downlink = (struct link_metrics){id, 0.02F, 0.02F, 0.1F, 1e3F, 100};
    }
    expect("network", "", "The network takes 60 %");
    for (uint32_t i = 0; i < 3; i++)
        model->nodes[i].downlink.goodput = 1e6F; /* of samples */
    expect("lossy_link", "", "The link of the coordinator loses 10 %");
}
END_TEST

START_TEST(bottleneck__advises_auto_only_if_it_would_gain)
{
    make_cluster(2, 0.9, 0.1);
    model->nodes[1].state = NODE_STANDBY;
    model->nodes[1].plan.standby = STANDBY_NETWORK;
    model->auto_outlook = AUTO_NO_GAIN;
    expect("network", "n2", "or raise train.batch.");
    model->auto_outlook = AUTO_GAINS;
    expect("network", "n2", "or try train.strategy=auto.");
    model->nodes[1].plan.standby = STANDBY_SURPLUS;
    expect("compute", "", "or try train.strategy=auto.");
}
END_TEST

START_TEST(bottleneck__other_causes)
{
    make_cluster(2, 0.1, 0.1);
    expect("coordinator", "", "80 %");
    make_cluster(2, 0.9, 0.1);
    link_of(1, 2)->loss = 0.1F; /* costs little time */
    expect("compute", "", "90 %");
    model->nodes[1].state = NODE_STANDBY;
    model->nodes[1].plan.standby = STANDBY_NETWORK;
    expect("network", "n2", "standby");
    model->nodes[0].metrics.values[METRIC_FREE_BYTES] = 1e7;
    expect("memory", "n1", "10 MB");
    model->nodes[0].age_s = 9;
    expect("slow_node", "n1", "9 s");
    model->state = RUN_WAITING;
    expect("nodes", "", "Too few");
}
END_TEST

START_TEST(bottleneck__names_what_a_group_waits_for)
{
    make_cluster(3, 0.9, 0.1);
    model->nodes[2].plan.lag = LAG_CATCHING_UP;
    expect("slow_node", "n3", "n3 is catching up");
    model->nodes[2].state = NODE_STANDBY;
    model->nodes[2].plan = (struct member_plan){.standby = STANDBY_LATE};
    expect("slow_node", "n3", "after holding up the group");
    model->nodes[2].plan = (struct member_plan){.lag = LAG_BACKING_OFF, .lag_s = 25};
    expect("slow_node", "n3", "on standby for 25 s more");
    model->nodes[2].plan.lag = LAG_BUSY;
    expect("slow_node", "n3", "25 s, and the group goes on without it");
    model->nodes[1].plan.lag = LAG_AWAITED_STATE;
    expect("network", "n2", "until n2 has its state");
    model->nodes[1].plan = (struct member_plan){.lag = LAG_AWAITED_LINK, .lag_s = 7};
    expect("slow_link", "n2", "7 s for the link of n2");
    model->nodes[0].plan = (struct member_plan){.lag = LAG_AWAITED_SCRIPT, .lag_s = 8};
    model->nodes[1].plan = (struct member_plan){.lag = LAG_AWAITED_SCRIPT, .lag_s = 40};
    expect("slow_node", "n2",
           "waits for n2 (and 1 more), which has been busy in its script for 40");
}
END_TEST

START_TEST(gradient_bits__are_shown_while_a_group_exchanges_gradients)
{
    char line[VIEW_LINE_MAX];

    make_cluster(2, 0.9, 0.1);
    model->gradient_bits = _i == 0 ? 0 : 4;
    json_t *document = status_document(model, 0);

    view_summary(document, 1, 80, line);
    ck_assert(json_is_null(json_object_get(document, "gradient_bits")) == (_i == 0));
    ck_assert(_i == 0 ? !strstr(line, "gradients") : strstr(line, " 4-bit gradients") != NULL);
    json_decref(document);
}
END_TEST

START_TEST(layout__is_listed_by_zone_and_host_unless_it_is_flat)
{
    static const struct {
        uint32_t hosts[4], zones[4];
        const char *text;
    } cases[] = {
        {{1, 2, 1, 3}, {1, 1, 1, 2}, "zone 1: n1+n3, n2;zone 2 (office): n4;"},
        {{1, 1, 2, 0}, {1, 1, 1, 0}, "zone 1: n1+n2, n3;"},
        {{1, 2, 3, 4}, {1, 1, 1, 1}, ""},
        {{1, 1, 1, 1}, {1, 1, 1, 1}, ""},
    };
    char line[VIEW_LINE_MAX], text[VIEW_LINE_MAX] = "";

    make_cluster(4, 0.9, 0.1);
    for (size_t i = 0; i < 4; i++) {
        model->nodes[i].plan.host = cases[_i].hosts[i];
        model->nodes[i].plan.zone = cases[_i].zones[i];
    }
    model->nodes[3].plan.zone_name = (struct zone_name){"office"};
    json_t *document = status_document(model, 0);

    for (int zone = 1; zone <= view_zones_count(document); zone++) {
        view_zone(document, zone, line);
        text_append(text, sizeof text, "%s;", line);
    }
    ck_assert_str_eq(text, cases[_i].text);
    json_decref(document);
}
END_TEST

START_TEST(advice__for_a_card_is_not_to_add_threads)
{
    make_cluster(1, 0.9, 0.1);
    expect("compute", "", "add threads or nodes");
    text_format(model->nodes[0].metrics.card, sizeof model->nodes[0].metrics.card, "gpu:0 (Model)");
    expect("compute", "", "more threads would not help");
}
END_TEST

START_TEST(advice__is_that_of_an_active_member)
{
    static const char *const remedies[] = {[GROWTH_BATCH] = "small; raise batch",
                                           [GROWTH_LEAVES] = "lower micro_batch",
                                           [GROWTH_LINK] = "faster link"};

    make_cluster(2, 0.9, 0.1);
    model->nodes[1].plan.growth = (enum growth_limit)_i;
    json_t *document = status_document(model, 0);

    ck_assert_ptr_nonnull(strstr(status_text(document, "advice"), remedies[_i]));
    json_decref(document);
    expect("compute", "", "add threads to go");
    model->nodes[1].state = NODE_LEFT;
    document = status_document(model, 0);
    ck_assert(json_is_null(json_object_get(document, "advice")));
    json_decref(document);
    expect("compute", "", "add threads or nodes");
}
END_TEST

START_TEST(document__of_a_large_run_is_bounded_and_fits_a_terminal)
{
    char line[VIEW_LINE_MAX];

    make_cluster(128, 0.5, 0.5);
    for (int i = 0; i < 1000; i++)
        status_model_event(model, i, &(struct event){.text = "event"});
    memset(model->nodes[0].name, 'x', BODY_NAME_MAX - 1);
    model->nodes[0].metrics.values[METRIC_FREE_BYTES] = 999.6e6;
    model->nodes[0].metrics.values[METRIC_POWER_WATTS] = 120;
    json_t *document = status_document(model, STATUS_ALL);
    const json_t *nodes = json_object_get(document, "nodes");
    const json_t *oldest = json_array_get(json_object_get(document, "events"), 0);
    char *text = status_dump(document);

    ck_assert_uint_eq(json_array_size(json_object_get(document, "links")), 8320);
    ck_assert_int_eq((int)status_number(oldest, "time"), 1000 - STATUS_EVENTS_MAX);
    ck_assert_uint_lt(strlen(text), 400000);
    view_node(view_table(document, 80), json_array_get(nodes, 0), line);
    ck_assert_uint_eq(strlen(line), 80);
    ck_assert_ptr_nonnull(strstr(line, " 1.0G "));
    free(text);
    json_decref(document);
}
END_TEST

START_TEST(events__a_lost_node_outlasts_routine_events)
{
    make_cluster(0, 0, 0);
    for (int i = 0; i < 1000; i++)
        status_model_event(model, i,
                           i == 300 ? &(struct event){"lost node=n1", EVENT_LOST}
                                    : &(struct event){"evaluated epoch=1", EVENT_EVALUATED});
    json_t *document = status_document(model, STATUS_EVENTS);
    const json_t *events = json_object_get(document, "events");

    for (size_t i = 0; i < STATUS_EVENTS_MAX; i++) {
        ck_assert_uint_eq((size_t)status_number(json_array_get(events, i), "time"),
                          i == 0 ? 300 : 1000 - STATUS_EVENTS_MAX + i);
    }
    json_decref(document);
}
END_TEST

START_TEST(nodes__the_earliest_to_depart_is_unlisted)
{
    make_cluster(STATUS_GONE_MAX + 1, 0, 0);
    for (uint32_t i = 0; i < model->nodes_count; i++)
        status_model_depart(model, &model->nodes[i], NODE_LOST);
    status_model_prune(model, 1);
    ck_assert_uint_eq(model->nodes_count, STATUS_GONE_MAX);
    ck_assert_ptr_null(status_model_find(model, 1));
}
END_TEST

START_TEST(document__text_keeps_only_printable_utf8)
{
    char text[] = "\xc3\xa9\xf0\x9f\x99\x82 \x1b \xc2\x9b \xc0\xaf \xed\xa0\x80 \xff \xe2\x82";

    status_clean_text(text);
    ck_assert_str_eq(text, "\xc3\xa9\xf0\x9f\x99\x82 ? ?? ?? ??? ? ??");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("status");
    TCase *tcase = tcase_create("status");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tcase, 0);
    tcase_add_test(tcase, curve__a_million_steps_keep_their_means_and_extremes);
    tcase_add_test(tcase, bottleneck__waiting_for_a_slow_node_is_not_network_time);
    tcase_add_test(tcase, bottleneck__bad_links_are_traced_to_their_common_end);
    tcase_add_test(tcase, bottleneck__blames_the_coordinators_link_only_for_what_crosses_it);
    tcase_add_test(tcase, bottleneck__advises_auto_only_if_it_would_gain);
    tcase_add_test(tcase, throughput__reports_that_arrive_together_make_no_peak);
    tcase_add_test(tcase, bottleneck__other_causes);
    tcase_add_test(tcase, bottleneck__names_what_a_group_waits_for);
    tcase_add_loop_test(tcase, gradient_bits__are_shown_while_a_group_exchanges_gradients, 0, 2);
    tcase_add_loop_test(tcase, layout__is_listed_by_zone_and_host_unless_it_is_flat, 0, 4);
    tcase_add_test(tcase, advice__for_a_card_is_not_to_add_threads);
    tcase_add_loop_test(tcase, advice__is_that_of_an_active_member, GROWTH_BATCH, GROWTH_LINK + 1);
    tcase_add_test(tcase, document__of_a_large_run_is_bounded_and_fits_a_terminal);
    tcase_add_test(tcase, document__text_keeps_only_printable_utf8);
    tcase_add_test(tcase, events__a_lost_node_outlasts_routine_events);
    tcase_add_test(tcase, nodes__the_earliest_to_depart_is_unlisted);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
