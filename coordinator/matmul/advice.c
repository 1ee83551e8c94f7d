/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/advice.h>

#include <math.h>

static const double repeats_min = 1.5;

/* Turns a sum over the coordinator's threads into elapsed time.  A node keeps about one busy. */
static double elapsed_s(const struct product_load *load, uint64_t summed_ns)
{
    const double threads = fmin(load->threads, (double)load->tiles);
    const double used = load->nodes > 0 ? fmin(threads, load->nodes) : threads;

    return fmin((double)summed_ns * 1e-9 / fmax(used, 1), load->seconds);
}

double advice_disk_s(const struct product_load *load)
{
    return elapsed_s(load, load->usage.read_ns + load->usage.write_ns) + load->closing_s;
}

static double compute_s(const struct product_load *load)
{
    if (load->nodes > 0)
        return (double)load->usage.node_ns * 1e-9 / fmin(load->nodes, (double)load->tiles);
    return load->seconds + load->closing_s - advice_disk_s(load);
}

/* The two directions work at the same time. */
static double link_s(const struct product_load *load)
{
    const double receiving_s =
        load->link_rate > 0 ? (double)load->usage.result_bytes / load->link_rate : 0;

    return fmax(load->link_busy_s, receiving_s);
}

struct product_shares advice_shares(const struct product_load *load)
{
    const double total_s = load->seconds + load->closing_s;

    if (load->seconds <= 0 || load->tiles == 0)
        return (struct product_shares){.total_s = 0};
    return (struct product_shares){
        .busy = {[PRODUCT_COMPUTE] = compute_s(load) / total_s,
                 [PRODUCT_LINK] = link_s(load) / total_s,
                 [PRODUCT_DISK] = advice_disk_s(load) / total_s,
                 [PRODUCT_CHECK] = elapsed_s(load, load->usage.check_ns) / total_s},
        .total_s = total_s,
        .closing_s = load->closing_s,
        .fallback = (double)load->usage.fallback_bytes / fmax((double)load->bytes_sent, 1),
        .has_nodes = load->nodes > 0,
        .has_few_tiles = (double)load->tiles <= fmax(load->nodes, 1),
        .sends_repeatedly = (double)load->bytes_sent > repeats_min * load->bytes_needed,
        .shares_cores = load->shares_cores,
        .link_is_cpu = load->link_is_cpu};
}

struct product_limit advice_find_limit(const struct product_load *load)
{
    const struct product_shares shares = advice_shares(load);

    return product_limit_find(&shares);
}
