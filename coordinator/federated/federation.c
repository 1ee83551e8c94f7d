/* SPDX-License-Identifier: MIT */
#include <coordinator/federated/federation.h>

#include <cluster/util/text.h>
#include <coordinator/federated/round.h>
#include <nn/tuning.h>

#include <inttypes.h>
#include <stdlib.h>

/* Whether it is settled if the samples are bytes or floats. */
static bool has_element(const struct federation *fed)
{
    return fed->config.has_element || fed->life.phase != LIFECYCLE_GATHER ||
           fed->life.members.able > 0;
}

static void on_welcome(void *job, struct member *member, struct action *welcome)
{
    struct federation *fed = job;
    struct members *members = &fed->life.members;

    welcome->head.welcome.purpose = PURPOSE_FEDERATED;
    welcome->head.welcome.fingerprint = fed->config.run.fingerprint;
    if (has_element(fed))
        welcome->head.welcome.sample_type =
            nn_schema_has_bytes(fed->config.schema) ? FEDERATED_BYTES : FEDERATED_FLOATS;
    welcome->body = fed->config.run.welcome;
    welcome->body_len = fed->config.run.welcome_len;
    pieces_send(members->out, member_send(members, member, (struct message){.kind = MSG_FED_SETUP}),
                fed->setup, fed->setup_len);
}

static const char *mismatch_of(const struct federation_config *config,
                               const struct body_ready *ready)
{
    if (ready->fingerprint != config->run.fingerprint)
        return "its numerics differ from the coordinator's";
    if (ready->samples == 0 || ready->samples > FEDERATED_SAMPLES_MAX)
        return "its number of samples is out of range";
    if (ready->secure_min > config->settings.threshold)
        return "it requires larger secure sums than the run has";
    if (ready->has_bytes != nn_schema_has_bytes(config->schema))
        return ready->has_bytes ? "its samples are uint8, but the run's are floats"
                                : "its samples are floats, but the run's are uint8";
    return NULL;
}

static bool is_full(const struct federation *fed)
{
    const struct members *members = &fed->life.members;
    uint32_t ready = 0;

    if (!fed->config.needs_all_sites || fed->config.settings.threshold == 0)
        return false;
    for (uint32_t i = 0; i < members->end; i++)
        ready += member_is_ready(&members->all[i]);
    return ready >= SECAGG_CLIENTS_MAX;
}

/* It may also be the same node, restarted before its old connection has timed out. */
static void warn_of_namesake(struct members *members, const struct member *member, bool is_grouped)
{
    for (const struct member *other = members->all; other < members->all + members->end; other++) {
        if (other == member || !member_is_able(other) || strcmp(other->name, member->name) != 0)
            continue;
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"two nodes have this name; a site that runs twice "
                      "counts %s\"",
                      member->name, is_grouped ? "once" : "twice");
        return;
    }
}

static bool on_member_up(void *job, struct member *member, const struct body_ready *ready,
                         char *details)
{
    struct federation *fed = job;

    if (!has_element(fed))
        nn_schema_set_bytes(fed->config.schema, ready->has_bytes);
    const char *why = mismatch_of(&fed->config, ready);

    /* Not for good: a restarted site gets its place once its old connection has timed out. */
    if (!why && is_full(fed)) {
        member_refuse(&fed->life.members, member,
                      "with adam, adamw or rmsprop, the run admits only the sites that fit one "
                      "secure sum",
                      false);
        return false;
    }
    if (!why)
        why = sites_admit(&fed->sites, member, ready);
    if (!why && !roster_add(&fed->roster, member,
                            &(struct body_ready){.has_train = true, .has_test = true}))
        why = "the coordinator is out of memory";
    if (why) {
        member_refuse(&fed->life.members, member, why, true);
        return false;
    }
    warn_of_namesake(&fed->life.members, member, fed->sites.group_min > 1);
    round_send_saved(fed, member);
    text_append(details, ACTION_TEXT_MAX, " samples=%" PRIu32 " step=%" PRIu64, ready->samples,
                fed->life.step);
    return true;
}

static void on_member_down(void *job, struct member *member, enum member_end end, char *details)
{
    struct federation *fed = job;

    text_append(details, ACTION_TEXT_MAX, " step=%" PRIu64, fed->life.step);
    if (!member->was_ready)
        return;
    roster_remove(&fed->roster, &fed->roster.nodes[member->idx], end != MEMBER_LEFT);
    aggregation_on_lost(&fed->aggregation, member);
    /* The other groups would finish a model that lacks the very samples that differ. */
    if (strcmp(member->leave_text, FEDERATED_NORM_REFUSAL) == 0)
        round_interrupt(fed, EXIT_NODES,
                        "batch_norm does not suit all sites; train again with layer_norm in "
                        "model.layers, or without the sites that declined");
}

/* It keeps its task.  If that was cancelled meanwhile, its time to confirm starts on its return. */
static void on_presence(void *job, struct member *member, char *details)
{
    struct federation *fed = job;

    text_append(details, ACTION_TEXT_MAX, " step=%" PRIu64, fed->life.step);
    fed->roster.rows[fed->roster.nodes[member->idx].row].lost = member->absent;
    fed->sites.entries[member->idx].cancelled_ns = fed->life.members.now;
    aggregation_on_presence(&fed->aggregation, member);
}

static void on_start(void *job)
{
    struct federation *fed = job;
    const struct members *members = &fed->life.members;

    actions_event(members->out, EVENT_VIEW,
                  "view=%" PRIu64 " nodes=%" PRIu32 " reason=all-nodes-ready", members->view,
                  members->able);
    fed->clock_ns = members->now;
    fed->save_clock.every_ns = fed->config.run.save_every_ns;
    save_clock_start(&fed->save_clock, members->now);
}

static uint32_t count_usable(void *job)
{
    struct federation *fed = job;

    if (!sites_update(&fed->sites))
        round_interrupt(fed, EXIT_OTHER, "not enough memory for the groups");
    fed->has_new_groups = fed->sites.groups.len > fed->recorded_groups_len;
    if (fed->has_new_groups) {
        fed->recorded_groups_len = fed->sites.groups.len;
        lifecycle_record(&fed->life, (struct record){.kind = RECORD_GROUPS});
        fed->life.tick_ns = fed->life.members.now; /* the next step may start a task */
    }
    return fed->sites.usable;
}

static void on_message(void *job, struct member *member, const struct input *input)
{
    struct federation *fed = job;
    enum pieces_status status = PIECES_COMPLETE;

    if (input->head.kind == MSG_FED_IDLE)
        fed->sites.entries[member->idx].is_cancelling = false;
    else if (input->head.kind == MSG_FED_RESULT || input->head.kind == MSG_FED_SECURE)
        status = aggregation_on_message(&fed->aggregation, member, input);
    if (status == PIECES_MALFORMED)
        member_drop(&fed->life.members, member, MEMBER_PROTOCOL);
    else if (status == PIECES_NO_MEMORY)
        round_interrupt(fed, EXIT_OTHER, "not enough memory for the nodes' updates");
}

static void on_tick(void *job)
{
    sites_drop_stuck(&((struct federation *)job)->sites);
}

/* No body is sent with a `user`, so none is released. */
static const struct job_type federated = {
    .welcome = on_welcome,
    .member_up = on_member_up,
    .member_down = on_member_down,
    .member_absent = on_presence,
    .member_returned = on_presence,
    .start = on_start,
    .usable = count_usable,
    .message = on_message,
    .run = round_run,
    .computed = round_on_computed,
    .tick = on_tick,
    .advance = round_advance,
    .interrupt = round_interrupt,
};

static bool encode_setup(struct federation *fed)
{
    char *schema = nn_schema_json(fed->config.schema);

    if (!schema)
        return false;
    struct federated_setup setup = {.settings = fed->config.settings,
                                    .config = fed->config.description,
                                    .config_len = strlen(fed->config.description),
                                    .schema = schema,
                                    .schema_len = strlen(schema)};

    round_describe_start(fed, fed->life.step, &setup.settings);
    federated_digest(fed->config.constants,
                     nn_model_constants(fed->config.run.model) * sizeof(float),
                     setup.settings.constants_digest);
    fed->setup_len = federated_setup_len(&setup);
    fed->setup = malloc(fed->setup_len);
    if (fed->setup) {
        federated_setup_encode(&setup, fed->setup);
        const bool is_valid = federated_setup_decode(&fed->description, fed->setup, fed->setup_len);

        assert(is_valid);
    }
    free(schema);
    return fed->setup != NULL;
}

static void set_start(struct federation *fed)
{
    const struct coord_config *run = &fed->config.run;
    const size_t len = fed->parameters * sizeof(float);

    if (run->start_weights)
        memcpy(fed->weights, run->start_weights, len);
    else
        nn_model_init(run->model, run->seed, fed->weights);
    if (run->step > 0)
        memcpy(fed->optimizer, run->start_optimizer, nn_optim_vectors(&run->optim) * len);
    if (run->scores.best.step > 0)
        memcpy(fed->best_weights, run->start_best_weights, len);
    fed->scores = run->scores;
    fed->life.step = fed->save.step = run->step;
    fed->must_evaluate = run->scores.last.step < run->step && round_is_evaluated(fed, run->step);
}

/* Groups of one tolerate any drop-out.  They remain only if all sites have --require-secure 1,
 * and the draw itself does not change the nodes of the sums. */
static int open_groups(struct federation *fed)
{
    const struct federation_config *config = &fed->config;
    const uint32_t threshold = config->settings.threshold;
    const int err = config->groups ? groups_read(&fed->sites.groups, config->groups) : 0;

    fed->sites.group_min = threshold > 0 && config->fraction >= 1 ? 1 : threshold;
    fed->recorded_groups_len = fed->sites.groups.len;
    return err;
}

int federation_open(struct federation **out, const struct federation_config *config)
{
    struct federation *fed = calloc(1, sizeof *fed);
    const size_t sum_count = nn_schema_sum_count(config->schema);

    if (!fed)
        return NN_ENOMEM;
    fed->config = *config;
    fed->config.has_statistics |= sum_count == 0;
    fed->parameters = nn_model_parameters(config->run.model);
    fed->weights = nn_floats(fed->parameters);
    fed->best_weights = nn_floats(fed->parameters);
    fed->optimizer = nn_floats(fed->parameters * nn_optim_vectors(&config->run.optim) + 1);
    fed->round_start = nn_floats(fed->parameters * (1 + nn_optim_vectors(&config->run.optim)));
    fed->sums = calloc(sum_count + round_sum_count(fed, TASK_HISTOGRAMS) +
                           round_sum_count(fed, TASK_CALIBRATE) + 1,
                       sizeof *fed->sums);
    /* A template's own statistics are no business of the nodes. */
    if (fed->sums && !config->has_statistics)
        nn_schema_fit_sums(config->schema, fed->sums);
    int err = fed->weights && fed->best_weights && fed->optimizer && fed->round_start && fed->sums
                  ? 0
                  : NN_ENOMEM;

    if (err == 0) {
        set_start(fed);
        err = encode_setup(fed) ? open_groups(fed) : NN_ENOMEM;
    }
    if (err < 0) {
        federation_free(fed);
        return err;
    }
    lifecycle_init(&fed->life, &config->run.lifecycle, &federated, fed);
    if (fed->life.config.min_nodes < config->settings.threshold)
        fed->life.config.min_nodes = config->settings.threshold;
    fed->roster.members = fed->sites.members = &fed->life.members;
    *out = fed;
    return 0;
}

void federation_free(struct federation *fed)
{
    if (!fed)
        return;
    aggregation_close(&fed->aggregation);
    roster_close(&fed->roster);
    groups_close(&fed->sites.groups);
    nn_floats_free(fed->weights);
    nn_floats_free(fed->best_weights);
    nn_floats_free(fed->optimizer);
    nn_floats_free(fed->round_start);
    free(fed->sums);
    free(fed->setup);
    free(fed->schema);
    free(fed);
}

struct lifecycle *federation_lifecycle(struct federation *fed)
{
    return &fed->life;
}

const struct roster *federation_roster(const struct federation *fed)
{
    return &fed->roster;
}

const float *federation_weights(const struct federation *fed)
{
    return fed->life.code == EXIT_DONE && fed->scores.best.step > 0 ? fed->best_weights
                                                                    : fed->weights;
}

uint64_t federation_steps(const struct federation *fed)
{
    return fed->life.step;
}

const char *federation_schema(const struct federation *fed)
{
    return fed->schema;
}

uint32_t federation_smallest_group(const struct federation *fed)
{
    return groups_smallest(&fed->sites.groups);
}

const char *federation_groups(const struct federation *fed)
{
    return fed->sites.groups.text;
}
