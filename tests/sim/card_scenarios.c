/* SPDX-License-Identifier: MIT */
#include "card_scenarios.h"

#include "scenario.h"

#include <math.h>

enum { US = 1000, STEPS = 1600, LEAVES = 16, SEEDS = 12 };

/* The costs are invented.  The small model's CPUs need 4 ms for a step, and the large one's 800. */
static const struct plan_card small = {.fixed_ns = 600 * US, .leaf_ns = 2 * US, .step_ns = 40 * US};
static const struct plan_card large = {
    .fixed_ns = 300 * US, .leaf_ns = 1000 * US, .step_ns = 16000 * US};
static const double small_sample_ns = 250 * US, large_sample_ns = 50000 * US;

/* Joining, and the goodbyes at the end, take a little longer with more nodes. */
static const double allowance_s = 0.02, tolerance = 1.03;

static struct plan_card slowed(struct plan_card card, uint64_t factor)
{
    card.leaf_ns *= factor;
    card.step_ns *= factor;
    return card;
}

static void prepare_nodes(struct scenario *s, uint32_t problem, uint32_t nodes, double sample_ns)
{
    plan_make_perfect(&s->plan, problem, nodes);
    s->plan.use_all_nodes = false;
    s->plan.reports_exits = true;
    for (struct plan_node *node = s->plan.node; node < s->plan.node + nodes; node++) {
        node->up.delay_ns = node->down.delay_ns = 25 * US;
        node->data = PLAN_DATA_RIGHT;
        node->sample_ns = sample_ns;
        node->update_ns = 300 * US;
        node->jitter = 0.05;
    }
}

static double seconds(struct scenario *s, const char *what)
{
    run(s);
    const double taken_s = (double)s->outcome.taken_ns / 1e9;

    printf("%s: %.3f s; %s\n", what, taken_s, s->outcome.last_plan);
    return taken_s;
}

static void expect_plan(struct scenario *s, const char *shares)
{
    const char *found = strstr(s->outcome.last_plan, "shares=");

    expect(s, shares, found && strcmp(found, shares) == 0, 1, 1);
}

static double seconds_alone(struct scenario *s, uint32_t problem, struct plan_card card,
                            double sample_ns)
{
    prepare_nodes(s, problem, 1, sample_ns);
    s->plan.node[0].card = card;
    return seconds(s, card.step_ns > 0 ? "one card" : "one node without a card");
}

static void cpus_stand_by_beside_a_fast_card(struct scenario *s, uint32_t problem)
{
    const double alone_s = seconds_alone(s, problem, small, small_sample_ns);

    expect(s, "seconds of a lone card", alone_s, 0,
           2 * STEPS * (double)small.step_ns / 1e9 + allowance_s);
    prepare_nodes(s, problem, 4, small_sample_ns);
    s->plan.node[2].card = small;
    s->plan.node[0].card = slowed(small, 3);
    expect(s, "seconds with CPUs and a slower card", seconds(s, "with CPUs and a slower card"), 0,
           tolerance * alone_s + allowance_s);
    expect_plan(s, "shares=n2:16");
    expect_standby(s, "the card of n2 takes a step in");
}

static void unequal_cards_share_by_their_speed(struct scenario *s, uint32_t problem,
                                               const char *shares)
{
    const double alone_s = seconds_alone(s, problem, large, large_sample_ns);

    prepare_nodes(s, problem, 4, large_sample_ns);
    s->plan.node[1].card = slowed(large, 3);
    s->plan.node[3].card = large;
    expect(s, "speed-up by a card with a third of the speed",
           alone_s / seconds(s, "with a slower card"), 1.15, 1.34);
    expect_plan(s, shares);
}

/* Its leaves are the fastest, but its copies take longer than a whole step of the others. */
static void a_card_with_slow_copies_is_left_out(struct scenario *s)
{
    prepare_nodes(s, PROBLEM_CARDS, 4, small_sample_ns);
    const double cpus_s = seconds(s, "four nodes without a card");

    prepare_nodes(s, PROBLEM_CARDS, 5, small_sample_ns);
    s->plan.node[4].card =
        (struct plan_card){.fixed_ns = 8000 * US, .leaf_ns = US, .step_ns = 6000 * US};
    expect(s, "seconds with a slow card", seconds(s, "with a slow card"), 0, tolerance * cpus_s);
}

/* The node's CPUs are too slow for a share, so it stands by while it opens the card. */
static void a_node_on_standby_shows_its_card(struct scenario *s)
{
    prepare_nodes(s, PROBLEM_CARDS, 2, 4 * small_sample_ns);
    s->plan.node[1].sample_ns *= 30;
    s->plan.node[1].card = small;
    s->plan.node[1].card.opening_ns = 1500 * ms;
    expect(s, "seconds until a card on standby has finished", seconds(s, "opened on standby"), 1.5,
           3);
    expect_plan(s, "shares=n1:16");
}

static void a_rank_goes_on_alone_once_it_has_its_card(struct scenario *s)
{
    prepare_nodes(s, PROBLEM_CARDS, 3, 4 * small_sample_ns);
    s->plan.node[1].card = small;
    s->plan.node[1].card.opening_ns = 1500 * ms;
    expect(s, "seconds until a rank's card has finished", seconds(s, "opened by a rank"), 1.5, 2.5);
    expect(s, "ranks before", s->outcome.steps[100].ranks, 3, 3);
    expect_plan(s, "shares=n1:16");
}

static void cpus_return_when_the_card_is_lost(struct scenario *s)
{
    prepare_nodes(s, PROBLEM_CARDS, 4, 4 * small_sample_ns);
    const double cpus_s = seconds(s, "four nodes without a card");

    s->plan.node[1].card = small;
    s->plan.node[1].card.lost_step = STEPS / 4;
    expect(s, "seconds with a lost card", seconds(s, "with a lost card"), 0, 0.75 * cpus_s + 1.5);
    expect(s, "ranks before", s->outcome.steps[100].ranks, 1, 1);
    expect(s, "ranks at the end", s->outcome.steps[STEPS - 1].ranks, 4, 4);
}

/* Between 1 and the limit, with every order of magnitude equally likely. */
static double draw(uint64_t *random, double limit)
{
    return pow(limit, (double)(plan_random(random) % 1000) / 1000);
}

static void further_nodes_never_slow_a_card(struct scenario *s, uint64_t seed)
{
    uint64_t random = seed;
    struct plan_card card = {.fixed_ns = (uint64_t)(100 * US * draw(&random, 30))};

    card.leaf_ns = (uint64_t)(US * draw(&random, 1000));
    card.step_ns = LEAVES * card.leaf_ns + 20 * US;
    const double sample_ns = (double)card.leaf_ns * 3 * draw(&random, 100);
    const double alone_s = seconds_alone(s, PROBLEM_CARDS, card, sample_ns);
    const uint32_t nodes = 2 + (uint32_t)(plan_random(&random) % 3);

    prepare_nodes(s, PROBLEM_CARDS, nodes, sample_ns);
    s->plan.seed = seed;
    for (uint32_t i = 0; i < nodes; i++)
        if (plan_random(&random) % 2)
            s->plan.node[i].card = slowed(card, (uint64_t)draw(&random, 10));
    s->plan.node[plan_random(&random) % nodes].card = card;
    expect(s, "seconds with further nodes", seconds(s, "with further nodes"), 0,
           tolerance * alone_s + allowance_s);
}

bool card_scenarios_run(const struct world_files *files, bool verbose)
{
    static struct problem problems[PROBLEMS_ALL];
    static struct scenario s;

    for (uint32_t idx = PROBLEM_CARDS; idx <= PROBLEM_CARDS_AUTO; idx++)
        problem_open(&problems[idx], idx, files->right);
    s.problems = problems;
    s.files = files;
    s.verbose = verbose;
    cpus_stand_by_beside_a_fast_card(&s, PROBLEM_CARDS);
    cpus_stand_by_beside_a_fast_card(&s, PROBLEM_CARDS_AUTO);
    unequal_cards_share_by_their_speed(&s, PROBLEM_CARDS, "shares=n3:12,n1:4");
    unequal_cards_share_by_their_speed(&s, PROBLEM_CARDS_ROUNDS, "shares=n3:6,n1:2");
    a_card_with_slow_copies_is_left_out(&s);
    a_node_on_standby_shows_its_card(&s);
    a_rank_goes_on_alone_once_it_has_its_card(&s);
    cpus_return_when_the_card_is_lost(&s);
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        further_nodes_never_slow_a_card(&s, seed);
    for (uint32_t idx = PROBLEM_CARDS; idx <= PROBLEM_CARDS_AUTO; idx++)
        problem_close(&problems[idx]);
    return !s.failed;
}
