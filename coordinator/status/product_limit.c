/* SPDX-License-Identifier: MIT */
#include <coordinator/status/product_limit.h>

#include <cluster/util/text.h>

#include <math.h>

/* Nodes that compute this much hide the other work, however busy that keeps the coordinator. */
static const double saturated = 0.8;
static const double limiting_min = 0.4;  /* of the time */
static const double fallback_min = 0.25; /* of the bytes sent */
static const double closing_min = 0.01;  /* of the time */

/* A summary's time ends with the last tile, so the sentence states its own if that is longer. */
static struct product_limit describe(const struct product_shares *shares, const char *kind,
                                     enum product_resource resource, const char *remedy)
{
    const char *const subjects[PRODUCT_RESOURCES] = {
        [PRODUCT_COMPUTE] = shares->has_nodes ? "The nodes' arithmetic takes" : "Arithmetic takes",
        [PRODUCT_LINK] = "The coordinator's link is busy",
        [PRODUCT_DISK] = "Reading, converting and writing the files takes",
        [PRODUCT_CHECK] = "Checking the results takes"};
    struct product_limit limit = {.kind = kind};
    const size_t cap = sizeof limit.text;

    text_format(limit.text, cap, "%s %.0f %% of the time", subjects[resource],
                100 * fmin(shares->busy[resource], 1));
    if (shares->closing_s > closing_min * shares->total_s)
        text_append(limit.text, cap, " (%.4g s with saving the result)", shares->total_s);
    if (resource != PRODUCT_COMPUTE)
        text_append(limit.text, cap, ", and arithmetic takes %.0f %%",
                    100 * shares->busy[PRODUCT_COMPUTE]);
    text_append(limit.text, cap, "; %s.", remedy);
    return limit;
}

static struct product_limit explain_link(const struct product_shares *shares)
{
    char remedy[ACTION_TEXT_MAX];

    if (shares->fallback < fallback_min && shares->sends_repeatedly)
        return describe(shares, "network", PRODUCT_LINK,
                        "the operands do not fit on the nodes and are sent repeatedly, so raise "
                        "the nodes' --memory, add nodes, or use a faster link");
    if (shares->fallback < fallback_min)
        return describe(shares, "network", PRODUCT_LINK, "a faster link would help most");
    text_format(remedy, sizeof remedy,
                "%.0f %% of what it sends are copies that the nodes did not get from each other, "
                "so check the links and firewalls between them",
                100 * fmin(shares->fallback, 1));
    return describe(shares, "relay", PRODUCT_LINK, remedy);
}

struct product_limit product_limit_find(const struct product_shares *shares)
{
    const double *busy = shares->busy;
    const double cores = busy[PRODUCT_COMPUTE] + (shares->link_is_cpu ? busy[PRODUCT_LINK] : 0);
    enum product_resource busiest = PRODUCT_COMPUTE;

    for (enum product_resource other = PRODUCT_LINK; other < PRODUCT_RESOURCES; other++)
        if (busy[other] > busy[busiest] && busy[PRODUCT_COMPUTE] < saturated)
            busiest = other;
    const bool needs_cores =
        busiest == PRODUCT_COMPUTE || (busiest == PRODUCT_LINK && shares->link_is_cpu);

    if (shares->shares_cores && needs_cores && cores >= limiting_min)
        return (struct product_limit){"cores", "The nodes share this machine's cores; use "
                                               "--standalone 0, or nodes on other machines."};
    if (busy[busiest] < limiting_min && busy[PRODUCT_COMPUTE] <= 0)
        return (struct product_limit){"none", "No work has been measured yet."};
    if (busy[busiest] < limiting_min)
        return describe(shares, "none", PRODUCT_COMPUTE,
                        "the coordinator's link and disk are mostly idle too, so look for high "
                        "latency, slow links between nodes, or a slow or lost node");
    if (busiest == PRODUCT_DISK)
        return describe(shares, "disk", busiest, "use a faster disk, and .npy files in C order");
    if (busiest == PRODUCT_CHECK)
        return describe(shares, "check", busiest,
                        "give the coordinator more --threads, or leave out --check");
    if (busiest == PRODUCT_LINK)
        return explain_link(shares);
    return describe(shares, "compute", busiest,
                    shares->has_few_tiles ? "there are too few tiles for more nodes to help"
                                          : "add threads or nodes to go faster");
}
