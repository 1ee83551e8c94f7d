/* SPDX-License-Identifier: MIT */
#include "zones.h"

#include "scenario.h"

static const uint64_t megabit = 1000000;

enum { STEPS = 16, MEASURED_STEPS = 6 /* the last ones */ };

/* Node i is in zone `zones[i]`, where '0' is beside the coordinator. */
static void prepare_zones(struct scenario *s, const char *zones, uint64_t rate_bps)
{
    plan_make_perfect(&s->plan, PROBLEM_ZONES, (uint32_t)strlen(zones));
    for (uint32_t i = 0; i < s->plan.nodes; i++) {
        struct plan_node *node = &s->plan.node[i];

        node->zone = (uint32_t)(zones[i] - '0');
        node->data = PLAN_DATA_RIGHT;
        node->sample_ns = 1e7;
        node->start_ns = i * 50 * ms; /* so that they join in this order */
        node->up.delay_ns = node->down.delay_ns = ms / 20;
        set_rate(s, i, 1000 * megabit);
        if (node->zone > 0)
            s->plan.zone_links[node->zone - 1] =
                (struct rdt_link_config){.rate_bps = rate_bps, .delay_ns = 5 * ms};
    }
}

static const struct world_meter *meter_at(const struct scenario *s, size_t steps_before_end)
{
    return &s->outcome.steps[STEPS - 1 - steps_before_end].meter;
}

static double vectors_per_step(const struct scenario *s, uint64_t bytes)
{
    const size_t parameters = nn_model_parameters(s->problems[s->plan.problem].model);

    return (double)bytes / MEASURED_STEPS / (double)(parameters * sizeof(float));
}

/* Counts whole datagrams, so headers, acknowledgements and the coordinator's messages too.
 * Some of a step's datagrams may fall outside the measured time. */
static void expect_zone_vectors(struct scenario *s, const char *what, double low, double high)
{
    const double vectors = vectors_per_step(s, meter_at(s, 0)->zone_bytes[0] -
                                                   meter_at(s, MEASURED_STEPS)->zone_bytes[0]);
    const uint64_t taken_ns = meter_at(s, 0)->at_ns - meter_at(s, MEASURED_STEPS)->at_ns;

    printf("%-44s %5.2f vectors leave the zone in a step of %.0f ms\n", what, vectors,
           (double)taken_ns / MEASURED_STEPS / 1e6);
    expect(s, what, vectors, low, high);
}

static void expect_text(struct scenario *s, const char *text, const char *part)
{
    if (!strstr(text, part))
        printf("\"%s\" lacks \"%s\"\n", text, part);
    expect(s, part, strstr(text, part) != NULL, 1, 1);
}

static void one_vector_leaves_a_zone(struct scenario *s)
{
    prepare_zones(s, "01010101", 30 * megabit);
    run(s);
    expect_zone_vectors(s, "4 + 4 nodes", 0.95, 1.1);
    expect_text(s, s->outcome.last_layout, "step=0 hosts=8 zones=2 nodes=n0,n2,n4,n6/n1,n3,n5,n7");
    expect(s, "layouts", s->outcome.layouts, 1, 1);

    prepare_zones(s, "01101011", 30 * megabit);
    run(s);
    expect_zone_vectors(s, "3 + 5 nodes", 0.95, 1.2);
    prepare_zones(s, "010101", 30 * megabit);
    run(s);
    expect_zone_vectors(s, "3 + 3 nodes", 0.95, 1.2);
}

/* The oracle checks the weights. */
static void names_override_the_round_trips(struct scenario *s)
{
    prepare_zones(s, "01010101", 30 * megabit);
    for (uint32_t i = 0; i < s->plan.nodes; i++)
        s->plan.node[i].zone_name = "everywhere";
    run(s);
    expect_zone_vectors(s, "4 + 4 nodes, all named alike", 3.9, 5);

    s->plan.zone_links[0].delay_ns = 0;
    for (uint32_t i = 0; i < s->plan.nodes; i++)
        s->plan.node[i].zone_name = i % 2 ? "annex" : NULL;
    run(s);
    /* The coordinator cannot tell which zone is its own, so parts of its snapshots cross too. */
    expect_zone_vectors(s, "4 + 4 nodes, named and without a delay", 1, 1.3);
}

static void one_vector_leaves_a_host(struct scenario *s)
{
    prepare_zones(s, "00000000", 0);
    for (uint32_t i = 0; i < s->plan.nodes; i++) {
        s->plan.node[i].host = 1 + i % 2;
        set_rate(s, i, 30 * megabit);
    }
    run(s);
    const uint64_t bytes =
        meter_at(s, 0)->host_bytes[1] - meter_at(s, MEASURED_STEPS)->host_bytes[1];

    expect(s, "vectors that leave a host, with snapshots", vectors_per_step(s, bytes), 1, 1.3);
    expect_text(s, s->outcome.last_layout, "nodes=n0+n2+n4+n6,n1+n3+n5+n7");
}

/* A vector crosses in 140 ms.  The second zone saves 20 ms of a step at first, and then 320 ms,
 * which repays one crossing but not four. */
static void the_link_decides_on_the_second_zone(struct scenario *s)
{
    prepare_zones(s, "01010101", 15 * megabit);
    s->plan.use_all_nodes = false;
    run(s);
    expect(s, "ranks if the link costs more than it saves", s->outcome.steps[STEPS - 1].ranks, 4,
           4);
    expect_zone_vectors(s, "4 + 4 nodes, of which one zone is faster", 0, 0.2);
    expect_standby(s, "in a different zone");

    for (uint32_t i = 0; i < s->plan.nodes; i++)
        s->plan.node[i].sample_ns = 1.6e8;
    run(s);
    expect(s, "ranks if one crossing pays", s->outcome.steps[STEPS - 1].ranks, 8, 8);
}

static void the_map_follows_joins_and_kills(struct scenario *s)
{
    prepare_zones(s, "010101011", 30 * megabit);
    s->plan.nodes = 8;
    s->plan.node[8].start_step = 4;
    add_fault(s, (struct plan_fault){.kind = PLAN_KILL, .step = 3, .victim = 1});
    run(s);
    expect_zone_vectors(s, "4 + 4 nodes after a kill and a join", 0.95, 1.2);
    expect_text(s, s->outcome.last_layout, "nodes=n0,n2,n4,n6/n3,n5,n7,n8");
}

/* A tree connects each rank to only three others, and there are more nodes than each measures. */
static void zones_are_found_without_a_mesh(struct scenario *s)
{
    prepare_zones(s, "1231231231231231", 100 * megabit);
    s->plan.reduce = REDUCE_TREE;
    s->plan.end = PLAN_STOP;
    s->plan.end_step = 1;
    run(s);
    expect_text(s, s->outcome.last_layout,
                "nodes=n0,n3,n6,n9,n12,n15/n1,n4,n7,n10,n13/n2,n5,n8,n11,n14");
    expect(s, "layouts", s->outcome.layouts, 1, 1);
}

/* The larger zone must come first, since only that one can add its workers' terms.  With 16 bits
 * and no layout, about 2 vectors would leave it. */
static void averaged_weights_cross_once(struct scenario *s)
{
    const struct problem *problem = &s->problems[PROBLEM_ZONES_ROUNDS];

    prepare_zones(s, "01101011", 30 * megabit);
    s->plan.problem = PROBLEM_ZONES_ROUNDS;
    run(s);
    const double vector_bytes = (double)(nn_model_parameters(problem->model) * sizeof(float));

    expect(s, "vectors that leave a zone in a round",
           (double)s->outcome.zone_bytes / (double)problem->steps / vector_bytes, 0.5, 1.2);
    expect_text(s, s->outcome.last_plan, "shares=n1:1,n2:1,n4:1,n6:1,n7:1,n0:1");
}

bool zones_run(const struct world_files *files, bool verbose)
{
    static struct problem problems[PROBLEMS_ALL];
    static struct scenario s;

    problem_open(&problems[PROBLEM_ZONES], PROBLEM_ZONES, files->right);
    problem_open(&problems[PROBLEM_ZONES_ROUNDS], PROBLEM_ZONES_ROUNDS, files->right);
    s.problems = problems;
    s.files = files;
    s.verbose = verbose;
    one_vector_leaves_a_zone(&s);
    names_override_the_round_trips(&s);
    one_vector_leaves_a_host(&s);
    the_link_decides_on_the_second_zone(&s);
    the_map_follows_joins_and_kills(&s);
    zones_are_found_without_a_mesh(&s);
    averaged_weights_cross_once(&s);
    problem_close(&problems[PROBLEM_ZONES]);
    problem_close(&problems[PROBLEM_ZONES_ROUNDS]);
    return !s.failed;
}
