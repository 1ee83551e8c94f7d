/* SPDX-License-Identifier: MIT */
#include "scenario.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

struct scenario scenario_plain(uint32_t nodes, struct block block, struct tiling tiling)
{
    struct scenario scenario = {
        .seed = 1,
        .wait_ns = 60 * second,
        .threads = 1,
        .cost_ns = 1,
        .link = {.rate_bps = 1000 * megabit, .delay_ns = 50000, .overhead_bytes = 28},
        .nodes_count = nodes,
        .requests_count = 1};

    assert(nodes <= SCENARIO_NODES_MAX);
    for (uint32_t i = 0; i < nodes; i++)
        scenario.nodes[i] = (struct node_plan){.threads = 1, .cost_ns = 1};
    block.exact = true;
    scenario.requests[0] = (struct request_plan){
        .block = block, .tiling = tiling, .where = OPERATION_NODES, .contents = {1, 2}};
    return scenario;
}

void scenario_add_fault(struct scenario *scenario, struct fault_plan fault)
{
    assert(scenario->faults_count < SCENARIO_FAULTS_MAX);
    scenario->faults[scenario->faults_count++] = fault;
}

static void print_request(const struct request_plan *plan)
{
    const struct block *block = &plan->block;
    const struct tiling *tiling = &plan->tiling;

    fprintf(stderr,
            "request op=%d f64=%d exact=%d batch=%" PRIu64 " m=%" PRIu64 " n=%" PRIu64 " k=%" PRIu64
            " where=%d failing_call=%" PRIu32 " external_c=%d\n",
            block->op, block->f64, block->exact, block->batch, block->m, block->n, block->k,
            plan->where, plan->failing_call, plan->is_external[BLOCK_C]);
    fprintf(stderr,
            "  tile batch=%" PRIu64 " m=%" PRIu64 " n=%" PRIu64 " slice=%" PRIu64
            " segment=%" PRIu64 "\n",
            tiling->batch, tiling->m, tiling->n, tiling->slice, tiling->segment);
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        fprintf(stderr,
                "  operand key=%" PRIu64 " transposed=%d broadcast=%d kept=%d external=%d\n",
                plan->contents[side], block->transposed[side], block->broadcast[side],
                plan->kept[side], plan->is_external[side]);
    }
}

void scenario_print(const struct scenario *scenario)
{
    const struct rdt_link_config *link = &scenario->link;

    fprintf(stderr,
            "service=%d check=%d io_ns=%" PRIu64 " mbit=%" PRIu64 " delay_ns=%" PRIu64 " loss=%g\n",
            scenario->is_service, scenario->check, scenario->io_ns, link->rate_bps / megabit,
            link->delay_ns, link->loss);
    for (uint32_t i = 0; i < scenario->requests_count; i++)
        print_request(&scenario->requests[i]);
    for (uint32_t i = 0; i < scenario->nodes_count; i++) {
        const struct node_plan *node = &scenario->nodes[i];

        fprintf(stderr,
                "n%" PRIu32 " threads=%" PRIu32 " cost_ns=%g memory=%" PRIu64
                " flaw=%d late=%d isolated=%d peer_bps=%" PRIu64 " link=%s\n",
                i, node->threads, node->cost_ns, node->memory, node->flaw, node->is_late,
                node->is_isolated, node->peer_bps, node->variation ? node->variation : "steady");
    }
}
