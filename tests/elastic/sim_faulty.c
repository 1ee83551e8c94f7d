/* SPDX-License-Identifier: MIT */
/*
 * sim_faulty FIRST COUNT: elastic groups with a member whose update is absurdly large, or a sample
 * that ends whoever computes it, and groups that only look like those.  A seed takes one of the
 * stories below, and draws the mode, the buckets and the shares.  A single seed prints its events.
 */
#include "world.h"

#include <cluster/util/text.h>

#include <inttypes.h>
#include <stdlib.h>

enum { STEPS = 60, BATCH = 12, LAST_STEPS = 6, VICTIMS = 2 };

static struct story {
    float loss_scale;
    float garbage; /* for one micro-batch of `sender`, from this step on: */
    uint64_t garbage_step;
    struct machine *sender;
    uint64_t absurd_sample; /* has such a gradient on any member; 0: none */

    /* Each in turn ends the next member that computes it. */
    uint64_t fatal_samples[VICTIMS];
    uint32_t victims, victims_wanted;
    struct machine *victim;

    uint32_t rejections, namings;
    char rejection[ACTION_TEXT_MAX], naming[ACTION_TEXT_MAX];
} story;

/* ---------- hooks ---------- */

static void open_script(struct machine *machine, uint64_t instance)
{
    script_open(&machine->script, &world.plan, instance, 0);
    machine->script.sample_ns = machine->sample_ns;
    machine->script.pause_ns = world.seed % 3 * millisecond;
    machine->script.loss_scale = story.loss_scale;
}

static void on_event(const struct event *event)
{
    if (event->kind == EVENT_REFUSED) {
        story.rejections++;
        text_format(story.rejection, sizeof story.rejection, "%s", event->text);
    } else if (event->kind == EVENT_WARNING && strstr(event->text, " samples=")) {
        story.namings++;
        text_format(story.naming, sizeof story.naming, "%s", event->text);
    }
}

static void after_script(struct machine *machine)
{
    struct script *script = &machine->script;
    const struct gradwire_task *task = &script->task;

    if (task->kind != GRADWIRE_TASK_COMPUTE)
        return;
    if (machine == story.sender && story.garbage != 0 && task->step >= story.garbage_step) {
        script->garbage = story.garbage;
        story.garbage = 0;
    }
    if (story.absurd_sample != 0 && task->samples[0] == story.absurd_sample)
        script->garbage = 1e12f;
    /* A sample is not named if a further member completes it before the loss is noticed. */
    if (story.victims == VICTIMS && task->samples[0] == story.fatal_samples[1])
        script->ready_ns += 1200 * millisecond;
    if (story.victims < story.victims_wanted && script->phase == 1 &&
        task->samples[0] == story.fatal_samples[story.victims]) {
        story.victims++;
        story.victim = machine;
        world.fault_ns = world.now + millisecond;
    }
}

static void strike(void)
{
    world.fault_ns = UINT64_MAX;
    world_strike(story.victim, draw(2) ? MISHAP_KILL : MISHAP_CLOSE, 0);
}

/* ---------- what the stories share ---------- */

static void begin(uint64_t seed, bool verbose, uint32_t nodes_min)
{
    static const struct world_hooks hooks = {.open_script = open_script,
                                             .strike = strike,
                                             .on_event = on_event,
                                             .after_script = after_script};
    static const enum codec_kind codecs[] = {CODEC_F32, CODEC_BF16, CODEC_INT8, CODEC_INT4};
    const struct pass_settings pass = {.epochs = 1, .batch = BATCH, .micro_batch = 1};
    struct script_plan *plan = &world.plan;

    world_open(seed, &hooks, verbose);
    story = (struct story){.sender = NULL};
    *plan =
        (struct script_plan){.model = {.count = SCRIPT_MARKS_MAX + 100}, .passes = {pass, pass}};
    plan->model.mode = draw(2) ? ELASTIC_SYNC : ELASTIC_LOCAL;
    plan->model.codec = plan->model.mode == ELASTIC_SYNC ? CODEC_F32 : codecs[draw(4)];
    plan->lists_tensors = draw(2);
    plan->bucket_floats = draw(2) ? 0 : plan->model.count / 8;
    const bool compresses = seed % 11 == 0;

    if (compresses) {
        script_plan_state_parameters(plan);
        plan->model.mode = ELASTIC_AUTO;
        plan->model.codec = CODEC_ROT4;
        plan->bucket_floats = plan->model.count / 8;
    }
    plan->passes[0].samples = (uint64_t)STEPS * BATCH;
    plan->passes[1].samples = (uint64_t)LAST_STEPS * BATCH;
    world.nodes = nodes_min + draw(2);
    world.use_all = true;
    for (uint32_t i = 0; i < MACHINES; i++) {
        struct machine *machine = &world.machines[i];

        rdt_link_set(machine->link,
                     &(struct rdt_link_config){.delay_ns = draw(3000000),
                                               .rate_bps = compresses ? 20000000 : 0});
        machine->sample_ns = (draw(3) ? 20 : 4 + draw(60)) * millisecond;
        if (i < world.nodes || i == HUB)
            machine->start_ns = second + (i == HUB ? 0 : 1 + draw(50)) * millisecond;
    }
}

static void require_bits_of_one_process(const struct script *result)
{
    static struct script alone;

    script_open(&alone, &world.plan, 0, 0);
    alone.loss_scale = story.loss_scale;
    while (!script_has_finished(&alone))
        script_run(&alone, 0);
    require(memcmp((const void *)&alone.state, (const void *)&result->state, sizeof alone.state) ==
                0,
            "the result differs from that of one process");
    trainer_fini(&alone.trainer);
}

/* Runs the story.  So many members must end with the result, in which no weight exceeds `limit`. */
static void complete(uint32_t survivors, float limit, bool is_exact)
{
    uint32_t results = 0;

    world_run();
    require(world.code == EXIT_DONE, "the run has failed");
    for (const struct machine *at = world.machines; at < world.machines + HUB; at++) {
        if (!at->worker || !script_has_finished(&at->script))
            continue;
        results++;
        for (size_t i = 0; i < world.plan.model.count; i++)
            require(at->script.state.weights[i] >= -limit && at->script.state.weights[i] <= limit,
                    "an absurd update has reached the weights");
        if (is_exact && world.plan.model.mode == ELASTIC_SYNC)
            require_bits_of_one_process(&at->script);
    }
    require(results == survivors, "the wrong number of members has the result");
    world_close();
}

static void require_node(const char *text, const struct machine *machine)
{
    char node[BODY_NAME_MAX];

    text_format(node, sizeof node, "node=m%td ", machine - world.machines);
    require(strstr(text, node), "the wrong member is named");
}

/* ---------- the stories ---------- */

/* In the first round of local mode, only a far larger value is rejected. */
static void absurd_update(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    story.sender = &world.machines[draw(world.nodes)];
    story.garbage_step = draw(3) ? STEPS / 2 + draw(STEPS / 3) : 0;
    const bool is_first_round = story.garbage_step == 0 && world.plan.model.mode == ELASTIC_LOCAL;

    story.garbage = is_first_round || draw(2) ? 3e30f : -1e11f;
    complete(world.nodes - 1, SCRIPT_MARKS_MAX, true);
    require(story.rejections == 1 && strstr(story.rejection, "a million times"),
            "the update was not rejected once");
    require_node(story.rejection, story.sender);
    require(story.namings == 0, "samples were named after a single loss");
}

/* The last member, which has none to compare with, must not apply it either. */
static void absurd_sample(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    story.absurd_sample = (STEPS / 2 + draw(STEPS / 3)) * BATCH + draw(BATCH);
    world.must_fail = true;
    world.limit_ns = 2000 * second; /* the coordinator waits for new members */
    world_run();
    require(world.code != EXIT_DONE, "the run has ended with an absurd update");
    require(story.rejections == world.nodes, "a member's update was not rejected");
    world_close();
}

static void spike_on_one_member(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    story.sender = &world.machines[draw(world.nodes)];
    story.garbage_step = draw(STEPS / 2);
    story.garbage = 1e5f;
    complete(world.nodes, 1e5f, false);
    require(story.garbage == 0, "there was no spike");
    require(story.rejections == 0, "a spike was rejected");
}

static void all_gradients_grow_at_once(uint64_t seed, bool verbose)
{
    begin(seed, verbose, 2);
    story.loss_scale = 0x1p40f;
    complete(world.nodes, SCRIPT_MARKS_MAX, true);
    require(story.rejections == 0, "an update like the others' was rejected");
}

static void fatal_sample(uint64_t seed, bool verbose)
{
    char samples[ELASTIC_SAMPLES_TEXT_MAX];

    begin(seed, verbose, VICTIMS + 1);
    /* A silent member then misses its deadline before it counts as lost. */
    world.use_all = draw(2);
    for (uint32_t i = 0; !world.use_all && i < HUB; i++)
        world.machines[i].sample_ns = 100 * millisecond;
    story.victims_wanted = VICTIMS;
    story.fatal_samples[0] = story.fatal_samples[1] = draw(STEPS * BATCH);
    complete(world.nodes - VICTIMS, SCRIPT_MARKS_MAX, true);
    text_format(samples, sizeof samples, "samples=\"in pass 1: %" PRIu64 "\"",
                story.fatal_samples[0]);
    require(story.namings == 1 && strstr(story.naming, samples), "the sample was not named once");
    require_node(story.naming, story.victim);
}

static void unrelated_losses(uint64_t seed, bool verbose)
{
    begin(seed, verbose, VICTIMS + 1);
    world.plan.model.mode = ELASTIC_SYNC;
    world.plan.model.codec = CODEC_F32;
    story.victims_wanted = VICTIMS;
    story.fatal_samples[0] = draw(STEPS * BATCH / 2);
    story.fatal_samples[1] = story.fatal_samples[0] + (uint64_t)BATCH * (1 + draw(8));
    complete(world.nodes - VICTIMS, SCRIPT_MARKS_MAX, true);
    require(story.namings == 0, "a harmless sample was named");
}

int main(int argc, char **argv)
{
    static void (*const stories[])(uint64_t seed, bool verbose) = {
        absurd_update, spike_on_one_member, all_gradients_grow_at_once,
        fatal_sample,  absurd_update,       unrelated_losses,
        fatal_sample,  absurd_sample};

    require(argc == 3, "usage: sim_faulty FIRST COUNT");
    const uint64_t first = strtoull(argv[1], NULL, 10), count = strtoull(argv[2], NULL, 10);

    for (uint64_t seed = first; seed < first + count; seed++)
        stories[seed % (sizeof stories / sizeof *stories)](seed, count == 1);
    return 0;
}
