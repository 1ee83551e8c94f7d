/* SPDX-License-Identifier: MIT */
#include "member.h"

#include "card.h"
#include "plan.h"

#include <cluster/member/uplink.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* As long as host.c takes for what is under way when the step function is done. */
static const uint64_t flush_ns = 2000000000;
static const double noise_ns = 1e6; /* lets inputs arrive during jobs without samples */

static struct actions actions; /* one member moves at a time */

static void draw_entropy(uint64_t seed, uint8_t out[32])
{
    for (int i = 0; i < 4; i++) {
        uint64_t word = plan_random(&seed);

        memcpy(out + 8 * i, &word, sizeof word);
    }
}

/* ---------- actions ---------- */

/* A test sample costs a tenth of a training sample, so that evaluations do not dominate a run. */
static double work_ns(const struct sim_member *member, const struct job *job)
{
    if (job->kind == JOB_EVALUATE)
        return job->samples / 10 * member->sample_ns;
    if (job->kind == JOB_MEASURE)
        return job->samples * member->sample_ns * (1 - member->rehearsal_error);
    return job->samples * member->sample_ns + (job->kind == JOB_APPLY ? member->update_ns : 0);
}

static void begin_job(struct sim_member *member, void *job, uint64_t now_ns)
{
    uint64_t begins = now_ns;
    double steady_ns = member->sample_ns > 0 ? work_ns(member, job) : 0;
    const bool is_on_card =
        member->card && member->card->begin_job(member->card, job, now_ns, &steady_ns);
    const double noise = member->jitter * (double)(plan_random(&member->random) % 1000) / 1000;
    const double cost = steady_ns * (1 + noise) + (is_on_card ? 0 : noise * noise_ns);

    assert(member->jobs_count < MEMBER_JOBS_MAX);
    if (member->jobs_count > 0)
        begins = member->jobs[member->jobs_count - 1].done_ns;
    member->jobs[member->jobs_count++] = (struct member_job){
        .job = job, .started_ns = begins, .done_ns = begins + 1000 + (uint64_t)cost};
}

static void perform(struct sim_member *member, const struct action *action, uint64_t now_ns)
{
    switch (action->kind) {
    case ACT_COMPUTE:
        begin_job(member, action->job, now_ns);
        break;
    case ACT_EVENT:
        member->client.on_event(member->client.state, &action->event, now_ns);
        break;
    case ACT_RECORD:
        member->client.on_record(member->client.state, action->record, now_ns);
        break;
    case ACT_EXIT:
        member->exited = true;
        member->code = action->code;
        memcpy(member->text, action->text, sizeof member->text);
        break;
    case ACT_CONNECT:
    case ACT_CLOSE:
    case ACT_ABORT:
    case ACT_SET_DEAD:
    case ACT_NO_NAT:
    case ACT_SEND:
        watch_action(&member->watch, action);
        wire_perform(member->wire, action, now_ns);
        break;
    }
}

static void step(struct sim_member *member, struct input *input, uint64_t now_ns)
{
    input->ep = member->ep;
    watch_input(&member->watch, input, now_ns);
    if (member->exited)
        return;
    actions.count = 0;
    member->client.step(member->client.state, input, now_ns, &actions);
    for (size_t i = 0; i < actions.count; i++)
        perform(member, &actions.items[i], now_ns);
    if (!member->exited)
        return;
    member->leave_ns = now_ns + flush_ns;
    wire_close_all(member->wire, flush_ns, now_ns);
}

/* ---------- a turn ---------- */

/* Of the first job. */
static uint64_t job_done_ns(const struct sim_member *member)
{
    uint64_t done_ns = member->jobs[0].done_ns;

    return done_ns < member->hung_until_ns ? member->hung_until_ns : done_ns;
}

static void finish_jobs(struct sim_member *member, uint64_t now_ns)
{
    while (member->jobs_count > 0 && job_done_ns(member) <= now_ns && !member->exited) {
        struct input input = {.kind = IN_COMPUTED,
                              .job = member->jobs[0].job,
                              .busy_ns = now_ns - member->jobs[0].started_ns};

        member->jobs_count--;
        memmove(member->jobs, member->jobs + 1, member->jobs_count * sizeof *member->jobs);
        /* At its end: what it reads must have stayed as it was all the while. */
        member->client.run(member->client.state, input.job);
        step(member, &input, now_ns);
    }
}

bool member_arrival(struct sim_member *member, const struct rdt_arrival *arrival, uint64_t now_ns)
{
    return watch_arrival(&member->watch, member->ep, arrival, now_ns);
}

void member_turn(struct sim_member *member, uint64_t now_ns)
{
    struct input input;

    if (rdt_deadline(member->ep) <= now_ns)
        rdt_on_timeout(member->ep, now_ns);
    while (wire_next(member->wire, &input, now_ns))
        step(member, &input, now_ns);
    finish_jobs(member, now_ns);
    if (!member->exited && member->client.deadline(member->client.state) <= now_ns)
        step(member, &(struct input){.kind = IN_TIME}, now_ns);
    while (wire_next(member->wire, &input, now_ns))
        step(member, &input, now_ns);
    if (member->exited && wire_connections(member->wire) == 0)
        watch_end(&member->watch, member->ep);
}

uint64_t member_deadline(const struct sim_member *member)
{
    uint64_t at = rdt_deadline(member->ep);
    uint64_t asked = member->leave_ns;

    if (!member->exited)
        asked = member->client.deadline(member->client.state);
    if (asked < at)
        at = asked;
    if (!member->exited && member->jobs_count > 0 && job_done_ns(member) < at)
        at = job_done_ns(member);
    return at;
}

bool member_is_done(const struct sim_member *member, uint64_t now_ns)
{
    return member->exited &&
           (now_ns >= member->leave_ns ||
            (rdt_deadline(member->ep) == UINT64_MAX && wire_connections(member->wire) == 0));
}

void member_stop(struct sim_member *member, uint64_t now_ns)
{
    step(member, &(struct input){.kind = IN_STOP}, now_ns);
}

/* ---------- life ---------- */

void member_start(struct sim_member *member, const struct member_config *config, uint64_t now_ns)
{
    struct rdt_config rdt = config->transport;

    memset(member, 0, sizeof *member);
    member->name = config->name;
    member->addr = config->addr;
    member->client = config->client;
    member->sample_ns = config->sample_ns;
    member->update_ns = config->update_ns;
    member->rehearsal_error = config->rehearsal_error;
    member->jitter = config->jitter;
    member->card = config->card;
    member->random = config->seed;
    draw_entropy(config->seed, rdt.entropy);
    assert(rdt.connections_max <= WATCH_SLOTS);
    member->watch.loans = malloc(WATCH_LOANS_MAX * sizeof *member->watch.loans);
    if (!member->watch.loans || rdt_open(&member->ep, &rdt) < 0 ||
        wire_open(&member->wire, member->ep) < 0) {
        fprintf(stderr, "%s: out of memory\n", config->name);
        abort();
    }
    member->running = true;
    member_turn(member, now_ns);
}

void member_end(struct sim_member *member)
{
    if (!member->running)
        return;
    member->running = false;
    wire_free(member->wire);
    rdt_free(member->ep);
    free(member->watch.loans);
}
