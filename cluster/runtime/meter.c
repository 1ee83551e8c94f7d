/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/meter.h>

#include <cluster/util/numbers.h>

#include <math.h>
#include <stdlib.h>

enum { EARLY_READINGS = 4 };

static const double window_s = 2;
static const uint64_t interval_ns = 950000000, early_interval_ns = 200000000;

void meter_set_activity(struct meter *meter, enum meter_activity activity, uint64_t now_ns)
{
    if (meter->since_ns > 0 && now_ns > meter->since_ns)
        meter->activity_ns[meter->activity] += (double)(now_ns - meter->since_ns);
    meter->activity = activity;
    meter->since_ns = now_ns;
}

void meter_add_work(struct meter *meter, double flops, uint64_t busy_ns)
{
    meter->flops += flops;
    meter->flops_ns += (double)busy_ns;
}

void meter_add_step(struct meter *meter, uint64_t taken_ns)
{
    /* The wait for the run to start says nothing about its steps. */
    if (meter->steps == 0) {
        meter->activity_ns[METER_IDLE] = 0;
        meter->readings = 0;
    }
    meter->steps_s[meter->steps++ % METER_STEPS] = (double)taken_ns / 1e9;
}

void meter_add_staleness(struct meter *meter, uint32_t steps)
{
    meter->staleness += steps;
    meter->gradients++;
}

bool meter_is_due(const struct meter *meter, uint64_t now_ns)
{
    return now_ns >=
           meter->read_ns + (meter->readings < EARLY_READINGS ? early_interval_ns : interval_ns);
}

/* `keep` is the weight of the past; negative for a first reading, which only sets the baseline. */
static double grow(struct growth *growth, double counter, double keep)
{
    growth->sum = keep < 0 ? 0 : fmax(growth->sum * keep + counter - growth->last, 0);
    growth->last = counter;
    return isnan(counter) ? counter : growth->sum;
}

static double keep_since(uint64_t read_ns, uint64_t now_ns, double seconds)
{
    return read_ns == 0 ? -1 : exp(-(double)(now_ns - read_ns) / 1e9 / seconds);
}

static double ratio(double part, double whole)
{
    return whole > 0 ? part / whole : (double)NAN;
}

static double packet_loss(struct growth *lost, struct growth *packets,
                          const struct rdt_stats *stats, double keep)
{
    grow(packets, (double)stats->datagrams_sent, keep);
    grow(lost, (double)stats->lost - (double)stats->spurious, keep);
    return ratio(fmin(lost->sum, packets->sum), packets->sum);
}

/* By nearest rank. */
static double percentile(const double *sorted, size_t count, size_t percent)
{
    return count > 0 ? sorted[(count * percent - 1) / 100] : (double)NAN;
}

static void read_percentiles(const struct meter *meter, struct metrics *out)
{
    const size_t count = meter->steps < METER_STEPS ? meter->steps : METER_STEPS;
    double sorted[METER_STEPS];

    memcpy(sorted, meter->steps_s, sizeof sorted);
    qsort(sorted, count, sizeof *sorted, compare_doubles);
    out->values[METRIC_STEP_P50_S] = percentile(sorted, count, 50);
    out->values[METRIC_STEP_P99_S] = percentile(sorted, count, 99);
    static_assert((int)METRICS_LINKS_MAX <= (int)METER_STEPS, "the links fit");
    for (uint32_t i = 0; i < out->links_count; i++)
        sorted[i] = (double)out->links[i].rtt_s;
    qsort(sorted, out->links_count, sizeof *sorted, compare_doubles);
    out->values[METRIC_RTT_S] = percentile(sorted, out->links_count, 50);
}

static void read_work(struct meter *meter, double keep, double *values)
{
    double *ns = meter->activity_ns;
    const double wait_ns = ns[METER_IDLE] + ns[METER_BLOCKED];

    values[METRIC_GFLOPS] = ratio(meter->flops, meter->flops_ns);
    values[METRIC_WAIT_SHARE] = ratio(wait_ns, wait_ns + ns[METER_COMPUTING]);
    values[METRIC_BLOCKED_SHARE] = ratio(ns[METER_BLOCKED], wait_ns + ns[METER_COMPUTING]);
    values[METRIC_STALENESS_STEPS] = meter->staleness / fmax(meter->gradients, 1);
    for (size_t i = 0; i < METER_ACTIVITIES; i++)
        ns[i] *= keep;
    meter->staleness *= keep;
    meter->gradients *= keep;
    if (meter->flops_ns * keep > 1) { /* an idle node keeps its last speed */
        meter->flops *= keep;
        meter->flops_ns *= keep;
    }
}

/* A card's work counts when it ends, so some of it may lie before the window. */
static void read_card(struct meter *meter, double keep, double seconds, struct metrics *out)
{
    const struct card_usage *card = &meter->card;
    const double busy_s = grow(&meter->card_busy_s, (double)card->busy_ns / 1e9, keep);
    const bool has_card = card->name[0] != '\0';

    memcpy(out->card, card->name, sizeof out->card);
    out->values[METRIC_CARD_LOAD] = has_card ? ratio(fmin(busy_s, seconds), seconds) : (double)NAN;
    out->values[METRIC_CARD_USED_BYTES] = has_card ? (double)card->used_len : (double)NAN;
    out->values[METRIC_CARD_MEMORY_BYTES] = has_card ? (double)card->memory_len : (double)NAN;
}

void meter_read(struct meter *meter, const struct usage *usage, const struct rdt_endpoint *ep,
                uint64_t now_ns, struct metrics *out)
{
    struct rdt_stats stats = {.size = sizeof stats};
    double *values = out->values;

    read_percentiles(meter, out);
    const double keep =
        keep_since(meter->read_ns, now_ns, fmax(window_s, 2 * values[METRIC_STEP_P50_S]));
    const double seconds = grow(&meter->seconds, (double)now_ns / 1e9, keep);

    if (ep)
        rdt_endpoint_stats(ep, &stats);
    meter_set_activity(meter, meter->activity, now_ns);
    read_work(meter, fabs(keep), values);
    values[METRIC_CPU_CORES] = ratio(grow(&meter->cpu_s, usage->cpu_s, keep), seconds);
    values[METRIC_RESIDENT_BYTES] = usage->resident_bytes;
    values[METRIC_FREE_BYTES] = usage->free_bytes;
    values[METRIC_GOODPUT_IN] =
        ratio(grow(&meter->bytes_in, (double)stats.payload_received, keep), seconds);
    values[METRIC_GOODPUT_OUT] =
        ratio(grow(&meter->bytes_out, (double)stats.payload_sent, keep), seconds);
    values[METRIC_PACKET_LOSS] = packet_loss(&meter->lost, &meter->packets, &stats, keep);
    values[METRIC_POWER_WATTS] = ratio(grow(&meter->joules, usage->joules, keep), seconds);
    values[METRIC_ENERGY_JOULES] = usage->joules;
    read_card(meter, keep, seconds, out);
    meter->read_ns = now_ns;
    meter->readings++;
}

struct link_metrics link_meter_read(struct link_meter *meter, const struct rdt_endpoint *ep,
                                    struct rdt_conn conn, uint32_t id, uint64_t now_ns)
{
    const struct rdt_stats stats = step_conn_stats(ep, conn);
    const double keep =
        keep_since(step_same_conn(meter->conn, conn) ? meter->read_ns : 0, now_ns, window_s);
    const double seconds = grow(&meter->seconds, (double)now_ns / 1e9, keep);
    const double bytes = grow(&meter->bytes, (double)stats.payload_sent, keep);
    const double loss = packet_loss(&meter->lost, &meter->packets, &stats, keep);

    meter->conn = conn;
    meter->read_ns = now_ns;
    return (struct link_metrics){.id = id,
                                 .rtt_s = (float)stats.rtt_smoothed_ns / 1e9F,
                                 .rtt_min_s = (float)stats.rtt_min_ns / 1e9F,
                                 .loss = (float)loss,
                                 .goodput = (float)ratio(bytes, seconds),
                                 .packets = (float)meter->packets.sum};
}
