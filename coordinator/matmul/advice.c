/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/advice.h>

#include <cluster/util/text.h>

#include <math.h>

/* Nodes that compute this much hide the other work, however busy that keeps the coordinator. */
static const double saturated = 0.8;
static const double limiting_min = 0.4;  /* of the time */
static const double fallback_min = 0.25; /* of the bytes sent */
static const double repeats_min = 1.5;

enum resource { COMPUTE, LINK, DISK, CHECK, RESOURCES };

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

static struct product_limit limit_of(const char *kind, const char *subject, double share,
                                     const char *remedy)
{
    struct product_limit limit = {.kind = kind};

    text_format(limit.text, sizeof limit.text, "%s %.0f %% of the time; %s.", subject,
                100 * fmin(share, 1), remedy);
    return limit;
}

static struct product_limit explain_compute(const struct product_load *load, double share)
{
    if (load->nodes <= 0)
        return limit_of("compute", "Arithmetic takes", share, "add threads or nodes to go faster");
    return limit_of("compute", "The nodes' arithmetic takes", share,
                    (double)load->tiles > load->nodes
                        ? "add nodes or threads to go faster"
                        : "there are too few tiles for more nodes to help");
}

static struct product_limit explain_link(const struct product_load *load, double share)
{
    const double fallback = (double)load->usage.fallback_bytes / fmax((double)load->bytes_sent, 1);
    const char *subject = "The coordinator's link is busy";
    char remedy[ACTION_TEXT_MAX];

    if (fallback < fallback_min && (double)load->bytes_sent > repeats_min * load->bytes_needed)
        return limit_of("network", subject, share,
                        "the operands do not fit on the nodes and are sent repeatedly, so raise "
                        "the nodes' --memory, add nodes, or use a faster link");
    if (fallback < fallback_min)
        return limit_of("network", subject, share, "a faster link would help most");
    text_format(remedy, sizeof remedy,
                "%.0f %% of what it sends are copies that the nodes did not get from each other, "
                "so check the links and firewalls between them",
                100 * fallback);
    return limit_of("relay", subject, share, remedy);
}

struct product_limit advice_find_limit(const struct product_load *load)
{
    const double total_s = load->seconds + load->closing_s;
    const double busy_s[RESOURCES] = {[COMPUTE] = compute_s(load),
                                      [LINK] = link_s(load),
                                      [DISK] = advice_disk_s(load),
                                      [CHECK] = elapsed_s(load, load->usage.check_ns)};
    enum resource busiest = COMPUTE;

    if (load->seconds <= 0 || load->tiles == 0)
        return (struct product_limit){"none", "No work has been measured yet."};
    for (enum resource other = LINK; other < RESOURCES; other++)
        if (busy_s[other] > busy_s[busiest] && busy_s[COMPUTE] < saturated * total_s)
            busiest = other;
    const double share = busy_s[busiest] / total_s;

    if (load->shares_cores && (busiest == COMPUTE || (busiest == LINK && load->link_is_cpu)))
        return (struct product_limit){"cores", "The nodes share this machine's cores; use "
                                               "--standalone 0, or nodes on other machines."};
    if (share < limiting_min) {
        return limit_of("none",
                        "Neither the nodes nor the coordinator's link or disk are busy for over",
                        limiting_min,
                        "look for high latency, slow links between nodes, or a slow or lost node");
    }
    if (busiest == DISK)
        return limit_of("disk", "Reading, converting and writing the files takes", share,
                        "use a faster disk, and .npy files in C order");
    if (busiest == CHECK)
        return limit_of("check", "Checking the results takes", share,
                        "give the coordinator more --threads, or leave out --check");
    return busiest == LINK ? explain_link(load, share) : explain_compute(load, share);
}
