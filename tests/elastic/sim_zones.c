/* SPDX-License-Identifier: MIT */
/* sim_zones FIRST COUNT: members that share hosts and zones must find them, and send little over
 * their links.  A seed takes one of the stories below.  A single seed prints its events. */
#include "world.h"

#include <cluster/util/text.h>

#include <stdio.h>
#include <stdlib.h>

enum { STEPS = 20, MISHAP_STEP = 2, COUNTED_STEP = 12, SAMPLE_MS = 200, ZONE_DELAY_MS = 5 };

/* Reports, contributions and keepalives cross a link too, whatever the size of the model. */
static const double control_len = 32000;

enum twist {
    NO_TWIST,
    NAMED,    /* the zones have names, and no delay that would show them */
    COSTS,    /* so each member has one term */
    REPLACED, /* one member is killed, and a new one starts on its host */
    LATE      /* only the first host is there at first */
};

/* A letter for each member, in the order in which they start.  "": there are no such links. */
static const struct story {
    const char *name, *hosts, *zones;
    enum twist twist;
    enum elastic_mode mode;
    uint32_t codec;
    uint32_t vector_ms; /* that float32 takes on the slowest links */
    uint32_t size;      /* this and the rest are expected from COUNTED_STEP on */
    enum codec_kind used_codec;
    double vectors_max; /* in float32, that leave a host or zone in an exchange */
} stories[] = {
    {"two hosts", "abababab", "", NO_TWIST, ELASTIC_SYNC, CODEC_F32, 50, 8, CODEC_F32, 1.1},
    {"two zones", "", "abababab", NO_TWIST, ELASTIC_SYNC, CODEC_F32, 50, 8, CODEC_F32, 1.1},
    {"named zones", "", "abbaabab", NAMED, ELASTIC_SYNC, CODEC_F32, 50, 8, CODEC_F32, 1.1},
    {"hosts in zones", "abcdabcd", "abababab", NO_TWIST, ELASTIC_SYNC, CODEC_F32, 50, 8, CODEC_F32,
     1.1},
    {"unequal hosts", "abbabb", "", NO_TWIST, ELASTIC_SYNC, CODEC_F32, 200, 6, CODEC_F32, 1.1},
    {"hosts of three", "ababab", "", COSTS, ELASTIC_SYNC, CODEC_F32, 50, 6, CODEC_F32, 1.1},
    {"a new process", "abababab", "", REPLACED, ELASTIC_SYNC, CODEC_F32, 50, 8, CODEC_F32, 1.1},
    {"a late host", "abababab", "", LATE, ELASTIC_SYNC, CODEC_F32, 20, 8, CODEC_F32, 1.1},
    /* Half of the terms of four members, and half of the total, in an eighth of the bits. */
    {"a slow link", "abababab", "", NO_TWIST, ELASTIC_AUTO, STRATEGY_CODEC_AUTO, 700, 8, CODEC_ROT4,
     0.4},
    {"a slow zone", "", "abababab", NO_TWIST, ELASTIC_AUTO, STRATEGY_CODEC_AUTO, 700, 8, CODEC_ROT4,
     0.4},
    {"a hopeless link", "abababab", "", NO_TWIST, ELASTIC_AUTO, STRATEGY_CODEC_AUTO, 6000, 4,
     CODEC_F32, 0},
    {"rounds", "abababab", "", NO_TWIST, ELASTIC_LOCAL, CODEC_INT8, 50, 8, CODEC_INT8, 0.75}};

static struct run {
    const struct story *story;
    uint32_t members, batch;
    uint64_t step; /* the latest that the home member has begun */
    struct mark {
        uint64_t position, at_ns, views;
        uint64_t sent_len[SITES_MAX];
    } first, last;
} run;

static const char *outer_places(void)
{
    return run.story->zones[0] ? run.story->zones : run.story->hosts;
}

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = SAMPLE_MS * millisecond;
    machine->script.participant.is_home = machine == world.machines;
}

static void mark(struct mark *out)
{
    const struct participant *home = &world.machines->script.participant;

    *out = (struct mark){home->log.end.position, world.now, home->views, {0}};
    for (uint32_t i = 0; i < world.sites.count; i++)
        out->sent_len[i] = world.sites.list[i].sent_len;
}

/* The map, which `status` shows, has the story's hosts and zones. */
static void check_map(void)
{
    struct group_table *table = &world.job->table;
    const char *hosts = run.story->hosts, *zones = run.story->zones;

    for (const struct group_member *a = NULL; (a = table_next(table, a));) {
        for (const struct group_member *b = NULL; (b = table_next(table, b));) {
            const int i = a->member->name[1] - '0', j = b->member->name[1] - '0';
            const struct member_plan *left = &a->member->plan, *right = &b->member->plan;

            require((left->host == right->host) == (hosts[0] ? hosts[i] == hosts[j] : i == j),
                    "the map has a wrong host");
            require((left->zone == right->zone) == (!zones[0] || zones[i] == zones[j]),
                    "the map has a wrong zone");
        }
    }
}

static void after_script(struct machine *machine)
{
    const struct gradwire_task *task = &machine->script.task;
    const struct elastic_view *view = &machine->script.participant.view;

    if (machine != world.machines || task->kind != GRADWIRE_TASK_COMPUTE ||
        task->step <= run.step || task->step >= STEPS - 2)
        return;
    run.step = task->step;
    if (run.step == MISHAP_STEP && run.story->twist == REPLACED) {
        world_strike(&world.machines[2], MISHAP_KILL, 0);
        world.machines[2].start_ns = world.now + second;
    }
    if (run.step < COUNTED_STEP)
        return;
    mark(run.first.at_ns == 0 ? &run.first : &run.last);
    check_map();
    require(view->size == run.story->size, "a wrong number of members works");
    require((view->is_local ? view->codec : view->gradient_codec) == run.story->used_codec,
            "the codec is wrong");
}

static void add_sites(enum layout_level level, const char *places)
{
    const bool is_outer = places == outer_places();
    const bool is_distant = level == LAYOUT_ZONE && run.story->twist != NAMED;
    const uint64_t vector_bits = 8 * sizeof(float) * SCRIPT_FLOATS_MAX;

    for (uint32_t i = 0; places[i]; i++) {
        const ptrdiff_t first = strchr(places, places[i]) - places;
        const struct rdt_link_config link = {
            .delay_ns = is_distant ? ZONE_DELAY_MS * millisecond : 20000,
            .rate_bps = is_outer ? 1000 * vector_bits / run.story->vector_ms : 0,
            .loss = 0.001,
            .seed = world.seed * SITES_MAX + world.sites.count};

        world.machines[i].sites[level] =
            first < i ? world.machines[first].sites[level] : sites_add(&world.sites, &link);
        if (run.story->twist == NAMED)
            world.machines[i].zone.text[0] = places[i];
    }
}

static void set_up(void)
{
    static float costs[SCRIPT_MARKS_MAX];

    run = (struct run){.story = &stories[world.seed % (sizeof stories / sizeof *stories)]};
    run.members = (uint32_t)strlen(outer_places());
    run.batch = 2 * run.members;
    const struct pass_settings pass = {
        .samples = run.batch, .epochs = 1, .batch = run.batch, .micro_batch = 1};

    world.plan = (struct script_plan){
        .model = {.mode = run.story->mode, .codec = run.story->codec, .optimizer = OPTIMIZER_SGD},
        .passes = {pass, pass},
        .lists_tensors = true};
    world.plan.passes[0].samples *= STEPS;
    script_plan_state_parameters(&world.plan);
    world.plan.model.is_fine_tuning = true; /* which rules out rounds in mode auto */
    if (run.story->twist == COSTS) {
        world_draw_spread_costs(costs, SCRIPT_MARKS_MAX, 0.1);
        world.plan.costs[0] = world.plan.costs[1] = costs;
    }
    add_sites(LAYOUT_HOST, run.story->hosts);
    add_sites(LAYOUT_ZONE, run.story->zones);
    world.skips_idle_turns = true;
    world.machines[HUB].start_ns = second;
    for (uint32_t i = 0; i < run.members; i++) {
        const bool is_late = run.story->twist == LATE && outer_places()[i] != 'a';

        world.machines[i].start_ns = (is_late ? 4 : 1) * second + (i + 1) * 30 * millisecond;
        world.nodes += !is_late;
    }
}

/* Returns the most that has left one of the outermost sites in an exchange, less control_len. */
static double vectors_sent(void)
{
    const enum layout_level level = run.story->zones[0] ? LAYOUT_ZONE : LAYOUT_HOST;
    const uint64_t exchanges = run.last.position - run.first.position;
    uint64_t most_len = 0;

    require(exchanges > 0, "no exchange was counted");
    for (uint32_t i = 0; i < run.members; i++) {
        const ptrdiff_t site = world.machines[i].sites[level] - world.sites.list;
        const uint64_t len = run.last.sent_len[site] - run.first.sent_len[site];

        most_len = len > most_len ? len : most_len;
    }
    return ((double)most_len / (double)exchanges - control_len) /
           (sizeof(float) * SCRIPT_FLOATS_MAX);
}

static void simulate(uint64_t seed, bool verbose)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .after_script = after_script};

    world_open(seed, &hooks, verbose);
    set_up();
    text_format(world.label, sizeof world.label, " (%s)", run.story->name);
    world_run();
    require(world.code == EXIT_DONE, "the run has failed");
    fprintf(stderr, "%-16s %.2f vectors in an exchange, every %.0f ms\n", run.story->name,
            vectors_sent(),
            (double)(run.last.at_ns - run.first.at_ns) / 1e6 /
                (double)(run.last.position - run.first.position));
    require(vectors_sent() <= run.story->vectors_max, "too many bytes cross a link");
    require(run.last.views == run.first.views, "the plan has not settled");
    if (run.story->mode == ELASTIC_SYNC && run.story->twist != COSTS)
        require(world_equals_one_process(&world.machines->script), "the weights differ");
    world_close();
}

int main(int argc, char **argv)
{
    require(argc == 3, "usage: sim_zones FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        simulate(seed, count == 1);
    return 0;
}
