/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/tracker.h>

#include <cluster/proto/ops/op.h>
#include <cluster/util/cpus.h>
#include <coordinator/dispatch/panels/panel_packing.h>

#include <math.h>

static const double window_s = 30; /* over which the speed is averaged */
static const double busy_window_s = 4;

void tracker_init(struct tracker *tracker, const struct operation *operation, uint64_t resumed,
                  const struct args *args)
{
    const struct block *block = &operation->block;
    const uint64_t tiles = tiling_count(block, operation->tiling);
    const double share = (double)resumed / (double)tiles;
    /* The speed counts both triangles of a symmetric block, so that it is 2 m n k over the time. */
    const double product_flops = 2 * (double)block->m * (double)block->n * (double)block->k;
    const double flops = shape_op_of(block)->has_factors ? product_flops : (double)block->n;
    const bool is_standalone = args->where == WHERE_STANDALONE;

    *tracker = (struct tracker){
        .operation = operation,
        .flops = flops * (1 - share),
        .status = {.done = resumed, .blocks = tiles, .progress = share, .left_s = (double)NAN},
        .load = {.tiles = tiles - resumed,
                 .threads = args_threads(args),
                 .link_is_cpu = is_standalone && !args->impair},
        .resumed_share = share,
        .cpus = cpus_available(),
    };
    /* Local nodes divide the cores among them by default. */
    tracker->load.shares_cores = is_standalone && args->standalone > 0 && args->threads == 0;
    tracker->status.limit = advice_find_limit(&tracker->load);
}

static bool fill_this_machine(const struct members *members, uint32_t cpus)
{
    uint32_t threads = 0;

    for (uint32_t i = 0; i < members->end; i++) {
        const struct member *member = &members->all[i];

        if (!member_is_able(member))
            continue;
        /* The other loopback addresses lead through the tunnels of --hosts. */
        const struct rdt_addr local = rdt_addr_v4(127, 0, 0, 1, member->peer.port);
        const bool is_tunnelled =
            rdt_addr_is_v4(&member->peer) && !rdt_addr_equal(&member->peer, &local);

        if (!rdt_addr_is_loopback(&member->peer) || is_tunnelled)
            return false;
        threads += member->threads;
    }
    return threads >= cpus;
}

void tracker_on_load(struct tracker *tracker, double step_s)
{
    struct product_status *status = &tracker->status;
    struct product_shares shares = advice_shares(&tracker->load);

    status->limit = product_limit_find(&shares);
    if (step_s <= 0 || shares.total_s <= 0)
        return;
    /* An exponential average, which gives no weight to the time before the start. */
    const double weight = expm1(-step_s / busy_window_s) / expm1(-shares.total_s / busy_window_s);
    for (size_t i = 0; i < PRODUCT_RESOURCES; i++) {
        const double busy_s = shares.busy[i] * shares.total_s;
        const double latest = (busy_s - tracker->busy_s[i]) / step_s;

        tracker->busy_s[i] = busy_s;
        shares.busy[i] = fmax((1 - weight) * status->recent.busy[i] + weight * latest, 0);
    }
    shares.closing_s = 0;
    status->recent = shares;
}

/* The bytes on the link if each operand leaves once. */
static double bytes_needed(const struct operation *operation)
{
    const struct block *block = &operation->block;
    const size_t of_a = panel_packing_estimate(operation, BLOCK_A, block_len(block, BLOCK_A));
    const size_t of_b = panel_packing_estimate(operation, BLOCK_B, block_len(block, BLOCK_B));

    return (double)(operation->keys[BLOCK_A] == operation->keys[BLOCK_B] ? of_a : of_a + of_b);
}

static void measure(struct tracker *tracker, const struct dispatcher_status *status,
                    uint64_t now_ns)
{
    struct product_load *load = &tracker->load;
    const double seconds = (double)(now_ns - status->begun_ns) * 1e-9;
    const double step_s = seconds - load->seconds;

    tracker->node_s += tracker->status.nodes * step_s;
    load->seconds = seconds;
    load->nodes = tracker->node_s > 0 ? tracker->node_s / seconds : status->helped;
    load->usage = tracker->operation->usage;
    load->bytes_sent = tracker->operation->bytes_sent;
    load->bytes_needed = bytes_needed(tracker->operation);
    load->link_busy_s = (double)status->link_busy_ns * 1e-9;
    load->link_rate = status->link_rate * 1e9;
    tracker->status.done = tracker->operation->done;
    /* A fresh search may have got larger tiles. */
    load->tiles -= tracker->status.blocks - tracker->operation->blocks;
    tracker->status.blocks = tracker->operation->blocks;
    tracker->status.seconds = seconds;
    tracker_on_load(tracker, step_s + load->closing_s);
}

void tracker_on_progress(struct tracker *tracker, double share, double step_s)
{
    struct product_status *status = &tracker->status;
    const double kept = exp(-step_s / window_s);
    const double progress = fmax(share, status->progress);

    tracker->recent_share = kept * tracker->recent_share + (progress - status->progress);
    tracker->recent_s = kept * tracker->recent_s + step_s;
    status->progress = progress;
    if (tracker->recent_share > 0 && tracker->recent_s > 0 && tracker->flops > 0) {
        const double rate = tracker->recent_share / tracker->recent_s;

        status->left_s = (1 - progress) / rate;
        status->gflops = rate * tracker->flops / (1 - tracker->resumed_share) * 1e-9;
    }
}

bool tracker_on_turn(struct tracker *tracker, struct dispatcher *dispatcher, uint64_t now_ns)
{
    const struct lifecycle *life = dispatcher_lifecycle(dispatcher);
    const struct dispatcher_status status = dispatcher_status(dispatcher);
    const double before_s = tracker->load.seconds;

    if (tracker->operation->blocks == 0 || life->phase == LIFECYCLE_END || now_ns < status.begun_ns)
        return false;
    tracker->status.nodes = status.ready;
    if (!tracker->load.link_is_cpu || !tracker->load.shares_cores)
        tracker->load.shares_cores = fill_this_machine(&life->members, tracker->cpus);
    measure(tracker, &status, now_ns);
    tracker_on_progress(tracker, dispatcher_progress(dispatcher, tracker->operation),
                        tracker->load.seconds - before_s);
    if (life->phase != LIFECYCLE_RUN)
        tracker->status.left_s = (double)NAN;
    return life->phase == LIFECYCLE_RUN;
}

void tracker_on_end(struct tracker *tracker, const struct dispatcher_status *status,
                    double closing_s)
{
    tracker->load.closing_s = closing_s;
    measure(tracker, status, status->end_ns);
    const double seconds = tracker->load.seconds;
    tracker->status.progress = 1;
    tracker->status.gflops = seconds > 0 ? tracker->flops / seconds * 1e-9 : 0;
}
