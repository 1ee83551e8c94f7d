/* SPDX-License-Identifier: MIT */
#include <coordinator/federated/aggregation.h>

#include <nn/nn.h>

#include <stdlib.h>

static void begin_stage(struct aggregation *aggregation)
{
    const struct aggregation_config *config = &aggregation->config;
    const struct secagg_server *server = aggregation->server;
    const struct message head = {.kind = MSG_FED_SECURE,
                                 .fed_secure.task_number = config->params.round};
    struct members *members = config->members;
    struct secagg_message request;

    aggregation->awaited = aggregation->absent = aggregation->answers = aggregation->held = 0;
    aggregation->until_ns = members->now + config->deadline_ns;
    aggregation->began_unmasking = server && secagg_server_stage(server) == SECAGG_UNMASK;
    for (uint32_t i = 0; i < config->params.client_count; i++) {
        struct participant *participant = &aggregation->cohort[i];
        const struct member *member = members_ready_by_id(members, participant->id);

        pieces_close(&participant->answer);
        participant->is_late |= participant->is_awaited;
        participant->is_awaited = member && (!server || secagg_server_is_waiting(server, i));
        aggregation->awaited += participant->is_awaited;
        aggregation->absent += participant->is_awaited && member->absent;
        if (participant->is_awaited && server) {
            secagg_server_request(server, i, &request);
            actions_copy_body(members->out, member_send(members, member, head), request.bytes,
                              request.len);
        }
    }
}

bool aggregation_open(struct aggregation *aggregation, const struct aggregation_config *config,
                      struct member *const *cohort)
{
    assert(aggregation->state == AGGREGATION_CLOSED);
    aggregation->config = *config;
    aggregation->sum = calloc(1, federated_result_len(config->params.value_count));
    if (!aggregation->sum ||
        (config->is_secure && secagg_server_open(&aggregation->server, &config->params) < 0))
        return false;
    for (uint32_t i = 0; i < config->params.client_count; i++) {
        aggregation->cohort[i].id = cohort[i]->id;
        aggregation->places[cohort[i]->idx] = (uint16_t)i;
    }
    aggregation->state = AGGREGATION_COLLECTING;
    begin_stage(aggregation);
    return true;
}

void aggregation_close(struct aggregation *aggregation)
{
    for (uint32_t i = 0; i < aggregation->config.params.client_count; i++)
        pieces_close(&aggregation->cohort[i].answer);
    secagg_server_close(aggregation->server);
    free(aggregation->sum);
    memset(aggregation, 0, sizeof *aggregation);
}

static struct participant *find_awaited(struct aggregation *aggregation,
                                        const struct member *member)
{
    struct participant *participant = &aggregation->cohort[aggregation->places[member->idx]];

    return aggregation->state == AGGREGATION_COLLECTING && participant->id == member->id &&
                   participant->is_awaited
               ? participant
               : NULL;
}

static bool is_well_formed(const struct aggregation *aggregation, uint32_t idx)
{
    const size_t count = aggregation->config.params.value_count;
    const struct pieces *answer = &aggregation->cohort[idx].answer;
    const struct federated_result *result = answer->bytes;

    if (aggregation->server)
        return secagg_server_check_reply(aggregation->server, idx, answer->bytes, answer->len) == 0;
    return answer->len == federated_result_len(count) && nn_all_finite(result->values, count);
}

static void count_answer(struct aggregation *aggregation, uint32_t idx)
{
    struct participant *participant = &aggregation->cohort[idx];
    struct pieces *answer = &participant->answer;
    struct secagg_server *server = aggregation->server;

    if (server) {
        const int err = secagg_server_on_reply(server, idx, answer->bytes, answer->len);

        assert(err == 0);
        pieces_close(answer);
    }
    if (!server || secagg_server_stage(server) == SECAGG_INPUT) {
        participant->has_input = true;
        aggregation->inputs++;
    }
    aggregation->answers++;
}

/* The server takes a node whose answer stays held for a drop-out.  It then recovers that node's
 * pairwise masks but never its own mask, so its input remains hidden. */
static void hold_answer(struct aggregation *aggregation, uint32_t idx)
{
    const uint32_t count = aggregation->config.params.client_count;
    const uint8_t *labels = aggregation->config.labels;

    aggregation->cohort[idx].is_held = true;
    aggregation->held++;
    for (uint32_t i = 0; i < count; i++)
        if (labels[i] == labels[idx] && !aggregation->cohort[i].is_held)
            return;
    for (uint32_t i = 0; i < count; i++) {
        if (labels[i] != labels[idx])
            continue;
        aggregation->cohort[i].is_held = false;
        aggregation->held--;
        count_answer(aggregation, i);
    }
}

/* false: it is malformed. */
static bool take_answer(struct aggregation *aggregation, struct participant *participant)
{
    const uint32_t idx = (uint32_t)(participant - aggregation->cohort);

    if (!is_well_formed(aggregation, idx))
        return false;
    participant->is_awaited = false;
    aggregation->awaited--;
    if (aggregation->server && !aggregation->began_unmasking)
        hold_answer(aggregation, idx);
    else
        count_answer(aggregation, idx);
    return true;
}

enum pieces_status aggregation_on_message(struct aggregation *aggregation,
                                          const struct member *member, const struct input *input)
{
    const struct aggregation_config *config = &aggregation->config;
    struct participant *participant = find_awaited(aggregation, member);

    if (!participant || input->head.of_task.task_number != config->params.round)
        return PIECES_PARTIAL;
    if (input->head.kind != (config->is_secure ? MSG_FED_SECURE : MSG_FED_RESULT))
        return PIECES_MALFORMED;
    const enum pieces_status status =
        pieces_add(&participant->answer, input,
                   secagg_masked_len(config->params.value_count) + SECAGG_MESSAGE_MAX);

    aggregation->bytes += input->body_len;
    return status == PIECES_COMPLETE && !take_answer(aggregation, participant) ? PIECES_MALFORMED
                                                                               : status;
}

void aggregation_on_lost(struct aggregation *aggregation, const struct member *member)
{
    struct participant *participant = find_awaited(aggregation, member);

    if (participant) {
        participant->is_awaited = false;
        aggregation->awaited--;
        aggregation->absent -= member->absent;
    }
}

void aggregation_on_presence(struct aggregation *aggregation, const struct member *member)
{
    if (!find_awaited(aggregation, member))
        return;
    if (member->absent)
        aggregation->absent++;
    else
        aggregation->absent--;
    assert(aggregation->absent <= aggregation->awaited);
}

static bool is_stage_over(const struct aggregation *aggregation)
{
    const struct members *members = aggregation->config.members;
    const uint32_t threshold = aggregation->config.params.threshold;
    /* A sum that is being unmasked should not be repeated with fewer nodes. */
    const uint32_t retry_min =
        aggregation->began_unmasking ? threshold : aggregation->config.usable_min;
    /* Neither this sum nor a new attempt could succeed without them. */
    const bool needs_absent = aggregation->absent > 0 && aggregation->answers < threshold &&
                              *aggregation->config.usable < retry_min;

    return (aggregation->awaited == aggregation->absent && !needs_absent) ||
           members->now >= aggregation->until_ns ||
           aggregation->answers + aggregation->held + aggregation->awaited < threshold ||
           (aggregation->began_unmasking && aggregation->answers >= threshold);
}

void aggregation_advance(struct aggregation *aggregation)
{
    while (aggregation->state == AGGREGATION_COLLECTING && is_stage_over(aggregation)) {
        const bool is_last = !aggregation->server || aggregation->began_unmasking;

        if (aggregation->answers < aggregation->config.params.threshold ||
            (!is_last && secagg_server_advance(aggregation->server) < 0))
            aggregation->state = AGGREGATION_ABORTED;
        else if (is_last)
            aggregation->state = AGGREGATION_COMPLETE;
        else
            begin_stage(aggregation);
    }
}

static int unmask(struct aggregation *aggregation)
{
    struct federated_result *sum = aggregation->sum;
    struct secagg_totals totals;
    const int err = secagg_server_finish(aggregation->server, sum->values, &totals);

    if (err < 0)
        return err;
    for (size_t i = 0; i < aggregation->config.params.value_count; i++)
        sum->values[i] *= (float)totals.weight;
    memcpy(sum->counters, totals.counters, sizeof sum->counters);
    aggregation->clipped = totals.clipped_count;
    return 0;
}

int aggregation_finish(struct aggregation *aggregation)
{
    const struct secagg_params *params = &aggregation->config.params;

    assert(aggregation->state == AGGREGATION_COMPLETE);
    if (aggregation->server)
        return unmask(aggregation);
    /* In the cohort's order, so that the bits do not depend on the order of arrival. */
    for (uint32_t i = 0; i < params->client_count; i++) {
        const struct federated_result *result = aggregation->cohort[i].answer.bytes;

        if (!aggregation->cohort[i].has_input)
            continue;
        nn_add(aggregation->sum->values, result->values, params->value_count);
        for (size_t k = 0; k < SECAGG_COUNTERS; k++)
            aggregation->sum->counters[k] += result->counters[k];
    }
    return 0;
}
