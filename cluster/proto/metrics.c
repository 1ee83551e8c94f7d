/* SPDX-License-Identifier: MIT */
#include <cluster/proto/metrics.h>

#include <math.h>

static const float value_max = 1e18F;

void metrics_init(struct metrics *metrics)
{
    for (size_t i = 0; i < METRICS; i++)
        metrics->values[i] = (double)NAN;
    metrics->links_count = 0;
}

static void write_value(struct wire_writer *w, float value)
{
    uint32_t bits;

    memcpy(&bits, &value, sizeof bits);
    write_u32(w, bits);
}

size_t metrics_encode(const struct metrics *metrics, uint8_t out[METRICS_BODY_MAX])
{
    struct wire_writer w = wire_writer(out, METRICS_BODY_MAX);

    for (size_t i = 0; i < METRICS; i++)
        write_value(&w, (float)metrics->values[i]);
    for (uint32_t i = 0; i < metrics->links_count; i++) {
        const struct link_metrics *link = &metrics->links[i];

        write_u32(&w, link->id);
        write_value(&w, link->rtt_s);
        write_value(&w, link->rtt_min_s);
        write_value(&w, link->loss);
        write_value(&w, link->goodput);
        write_value(&w, link->packets);
    }
    return w.len;
}

static float read_value(struct wire_reader *r, float max)
{
    const uint32_t bits = read_u32(r);
    float value;

    memcpy(&value, &bits, sizeof value);
    r->failed |= value < 0 || value > max;
    return value;
}

bool metrics_decode(struct metrics *out, const uint8_t *body, size_t len)
{
    struct wire_reader r = wire_reader(body, len);

    for (size_t i = 0; i < METRICS; i++) {
        const bool is_share =
            i == METRIC_WAIT_SHARE || i == METRIC_BLOCKED_SHARE || i == METRIC_PACKET_LOSS;

        out->values[i] = (double)read_value(&r, is_share ? 1 : value_max);
    }
    for (out->links_count = 0; r.left > 0 && out->links_count < METRICS_LINKS_MAX;) {
        struct link_metrics *link = &out->links[out->links_count++];

        link->id = read_u32(&r);
        link->rtt_s = read_value(&r, value_max);
        link->rtt_min_s = read_value(&r, value_max);
        link->loss = read_value(&r, 1);
        link->goodput = read_value(&r, value_max);
        link->packets = read_value(&r, value_max);
    }
    return read_done(&r);
}
