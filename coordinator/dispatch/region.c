/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/region.h>

#include <coordinator/dispatch/forecast.h>
#include <coordinator/dispatch/ops/op.h>

#include <math.h>

enum {
    SPARE_TILES = 2, /* one arrives and one leaves while the node computes */
    PARTS_MAX = 8,
    PART_TILES_MIN = 4,
    BISECTIONS = 48,
    SURVEYS_PER_ROUND = 16, /* in which each node takes a region */
    SURVEY_AGE_MAX_NS = 500000000,
    /* For a device's first slice, which may never come.  A wait then ends only at a tick. */
    DEVICE_WAIT_MIN_NS = 100000000,
    DEVICE_WAIT_MAX_NS = 1000000000
};

/* Speeds that differ by less than this count as equal, which keeps the regions rectangular. */
static const double probe_noise = 1.7, measured_noise = 1.15;

uint64_t region_bytes_max(const struct node_queue *node)
{
    return node->region_memory / REGION_MEMORY_PARTS;
}

/* One shared operand needs no regions if the node can hold the part of it that a segment uses. */
static bool needs_regions(const struct node_queue *node, const struct operation *operation)
{
    const struct tile tile = operation_typical_tile(operation);
    const bool shares_a = operation_shares_panels(operation, BLOCK_A);
    const bool shares_b = operation_shares_panels(operation, BLOCK_B);

    if (!block_has_factors(&operation->block))
        return false;
    if (shares_a == shares_b)
        return shares_a;
    return block_len(&tile.block, shares_a ? BLOCK_A : BLOCK_B) > node->working_memory / 2;
}

/* A region ends with its matrix or segment, as the next one has other panels. */
double region_tiles_max(const struct node_queue *node, const struct operation *operation,
                        uint64_t memory)
{
    const struct block part = operation_typical_tile(operation).block;
    const double grid = (double)tiling_per_matrix(&operation->block, operation->tiling);
    const double capacity = floor((double)memory / REGION_MEMORY_PARTS);
    const double fitting = dispatch_op_of(&part)->region_tiles(operation, &part, capacity);

    return fmax(fmin(fmin(fitting, grid), BLOCK_DEPTH_MAX / 2.0), node->threads);
}

static double tiles_max(const struct node_queue *node, const struct operation *operation)
{
    return region_tiles_max(node, operation, node->region_memory);
}

bool region_is_due(const struct node_queue *node, const struct operation *operation)
{
    const bool is_quick = operation_is_quick(operation);
    const double cost = block_cost(&operation->block);
    const struct tile_load *load;
    uint32_t count = 0, unreserved = 0;
    double cost_left = 0;

    LIST_FOREACH (load, &node->loads, link) {
        if (is_quick ? load->is_quick : tile_load_is_like(load, cost)) {
            count += load->running;
            unreserved += load->unreserved;
            cost_left += (double)load->cost_left;
        }
    }
    if (unreserved >= node->threads)
        return false;
    if (cost_left < node->threads * tile_loads_overtaken_cost(&node->loads, cost))
        return queue_capacity(node, operation) > 0;
    if (needs_regions(node, operation) && !dispatch_op_of(&operation->block)->is_adaptive)
        return count <= tiles_max(node, operation) && queue_capacity(node, operation) > 0;
    const uint32_t rounds = is_quick ? 1 : 2;
    return count + rounds <= rounds * node->threads + SPARE_TILES &&
           queue_capacity(node, operation) > 0;
}

/* When a node could start on more tiles, and how fast it would finish them. */
struct outlook {
    double start_ns;
    double first_ns, each_ns; /* the first takes longer if it runs on one of several threads */
};

static double tiles_by(const struct outlook *outlook, double horizon_ns)
{
    const double ns = horizon_ns - outlook->start_ns;

    return ns < outlook->first_ns ? 0 : floor(ns / outlook->each_ns);
}

static struct outlook outlook_of(const struct node_queue *node, const struct operation *operation,
                                 const struct block *block, double typical_speed)
{
    const double noise = speed_is_only_probed(&node->speed, block) ? probe_noise : measured_noise;
    const double speed = speed_for(&node->speed, block);
    const double ratio = speed / typical_speed;
    /* No two nodes tie, so that the shares add up to the tiles exactly. */
    const double scale =
        (ratio < noise && ratio * noise > 1 ? ratio : 1) * (1 + 1e-6 * node->member->idx);

    return (struct outlook){.start_ns = scale * forecast_backlog_ns(node, operation),
                            .first_ns = scale * forecast_block_ns(node, block),
                            .each_ns = scale * block_cost(block) / speed / node->threads};
}

/* The geometric mean of the threads' speeds. */
static double typical_speed_of(const struct scheduler *scheduler, const struct operation *operation)
{
    double sum = 0, count = 0;

    for (uint32_t i = 0; i < scheduler->end; i++) {
        if (queue_can_work_on(scheduler->nodes[i], operation)) {
            sum += log(speed_for(&scheduler->nodes[i]->speed, &operation->block));
            count++;
        }
    }
    return exp(sum / count);
}

/* The earliest time by which the nodes can finish this many tiles. */
static double horizon_for(const struct outlook *outlooks, uint32_t count, double tiles,
                          double latest_ns)
{
    double early_ns = 0, late_ns = latest_ns;

    for (int i = 0; i < BISECTIONS; i++) {
        const double middle_ns = (early_ns + late_ns) / 2;
        double finished = 0;

        for (uint32_t j = 0; j < count; j++)
            finished += tiles_by(&outlooks[j], middle_ns);
        *(finished >= tiles ? &late_ns : &early_ns) = middle_ns;
    }
    return late_ns;
}

/* A region within its node's share does not move the horizon, so one survey serves many. */
static struct region_survey survey_nodes(const struct scheduler *scheduler,
                                         const struct node_queue *node,
                                         const struct operation *operation)
{
    const struct block block = operation_typical_tile(operation).block;
    const double typical_speed = typical_speed_of(scheduler, operation);
    const double tiles = (double)(operation->blocks - operation->tasks.taken);
    const struct outlook own = outlook_of(node, operation, &block, typical_speed);
    struct outlook outlooks[MEMBERS_MAX];
    double longest_region_ns = 0, fastest_ns = (double)INFINITY;
    uint32_t count = 0;
    bool has_untimed_device = false;

    for (uint32_t i = 0; i < scheduler->end; i++) {
        if (!queue_can_work_on(scheduler->nodes[i], operation))
            continue;
        const struct outlook outlook =
            outlook_of(scheduler->nodes[i], operation, &block, typical_speed);
        outlooks[count++] = outlook;
        has_untimed_device |= speed_has_untimed_device(&scheduler->nodes[i]->speed, &block);
        if (outlook.each_ns < fastest_ns) {
            fastest_ns = outlook.each_ns;
            longest_region_ns = fastest_ns * tiles_max(scheduler->nodes[i], operation);
        }
    }
    const double alone_ns = own.start_ns + own.first_ns + (tiles + 1) * own.each_ns;
    return (struct region_survey){.uses_left = 1 + count / SURVEYS_PER_ROUND,
                                  .taken_ns = node->members->now,
                                  .typical_speed = typical_speed,
                                  .horizon_ns = horizon_for(outlooks, count, tiles, alone_ns),
                                  .longest_region_ns = longest_region_ns,
                                  .has_untimed_device = has_untimed_device};
}

static bool has_unknown_share(const struct node_queue *node, const struct operation *operation)
{
    return operation->survey.has_untimed_device &&
           !speed_uses_device(&node->speed, &operation->block);
}

uint64_t region_size(const struct scheduler *scheduler, const struct node_queue *node,
                     struct operation *operation)
{
    struct region_survey *survey = &operation->survey;

    if (!needs_regions(node, operation))
        return 1;
    if (survey->uses_left == 0 || node->members->now > survey->taken_ns + SURVEY_AGE_MAX_NS)
        *survey = survey_nodes(scheduler, node, operation);
    survey->uses_left--;
    const struct block block = operation_typical_tile(operation).block;
    const struct outlook own = outlook_of(node, operation, &block, survey->typical_speed);
    const double whole_share = tiles_by(&own, survey->horizon_ns);
    /* The time of a search's tile depends on the data, and its panels are cheap in comparison.  So
     * its regions shrink toward the end, and a node gets the next only when it is nearly done. */
    const double share = dispatch_op_of(&block)->is_adaptive ? ceil(whole_share / 2) : whole_share;
    const double limit = fmin(tiles_max(node, operation), (double)queue_capacity(node, operation));
    /* No share is known until the devices have been timed, so a CPU takes what keeps it busy. */
    if (has_unknown_share(node, operation))
        return (uint64_t)fmin(fmin(share, limit), fmax(0, (double)node->threads - node->count));
    /* Regions should last equally long, or a slow node would need panels that its peers have
     * dropped. */
    const double in_step = fmax(round(survey->longest_region_ns / own.each_ns), node->threads);
    return (uint64_t)fmin(fmin(share, limit), share > limit ? in_step : share);
}

bool region_awaits_device(const struct node_queue *node, const struct operation *operation)
{
    if (!has_unknown_share(node, operation))
        return false;
    const struct block tile = operation_typical_tile(operation).block;
    const double tile_ns = block_cost(&tile) / speed_for(&node->speed, &tile);
    const double waited_ns = (double)(node->members->now - operation->running_since_ns);

    /* A tile that the device should have had delays the end by no more than its own time. */
    return tile_ns >= DEVICE_WAIT_MIN_NS && waited_ns < fmin(tile_ns, DEVICE_WAIT_MAX_NS);
}

uint64_t region_part_size(const struct node_queue *node, const struct operation *operation,
                          uint64_t tiles)
{
    const struct block tile = operation_typical_tile(operation).block;
    const double panels_len =
        ceil(sqrt((double)tiles)) * (double)(block_len(&tile, BLOCK_A) + block_len(&tile, BLOCK_B));
    const double least = fmax(PART_TILES_MIN, node->threads);
    const double parts = fmin(floor((double)tiles / least), PARTS_MAX);

    if (parts < 2 || !stages_form_grid(operation) || panels_len > (double)node->region_memory / 2)
        return tiles;
    return (uint64_t)ceil((double)tiles / parts);
}
