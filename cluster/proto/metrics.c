/* SPDX-License-Identifier: MIT */
#include <cluster/proto/metrics.h>

#include <math.h>

static const float value_max = 1e18F;

void metrics_init(struct metrics *metrics)
{
    for (size_t i = 0; i < METRICS; i++)
        metrics->values[i] = (double)NAN;
    metrics->relayed_id = metrics->links_count = 0;
    metrics->card[0] = '\0';
}

/* NAN passes. */
static void wire_value(struct wire_cursor *c, float *value, float max)
{
    wire_bytes(c, value, sizeof *value);
    wire_check(c, !(*value < 0 || *value > max));
}

static bool is_not_nul(char character)
{
    return character != '\0';
}

static void wire_metrics(struct wire_cursor *c, struct metrics *metrics)
{
    for (size_t i = 0; i < METRICS; i++) {
        const bool is_share = i == METRIC_WAIT_SHARE || i == METRIC_BLOCKED_SHARE ||
                              i == METRIC_PACKET_LOSS || i == METRIC_CARD_LOAD;
        float value = (float)metrics->values[i];

        wire_value(c, &value, is_share ? 1 : value_max);
        metrics->values[i] = (double)value;
    }
    wire_u32(c, &metrics->relayed_id);
    wire_string(c, metrics->card, sizeof metrics->card, 1, is_not_nul);
    if (c->is_reading && c->left <= (size_t)METRICS_LINK_LEN * METRICS_LINKS_MAX)
        metrics->links_count = (uint32_t)(c->left / METRICS_LINK_LEN);
    for (uint32_t i = 0; i < metrics->links_count; i++) {
        struct link_metrics *link = &metrics->links[i];

        wire_u32(c, &link->id);
        wire_value(c, &link->rtt_s, value_max);
        wire_value(c, &link->rtt_min_s, value_max);
        wire_value(c, &link->loss, 1);
        wire_value(c, &link->goodput, value_max);
        wire_value(c, &link->packets, value_max);
    }
}

size_t metrics_encode(const struct metrics *metrics, uint8_t out[METRICS_BODY_MAX])
{
    struct wire_cursor w = wire_writer(out, METRICS_BODY_MAX);
    struct metrics copy = *metrics;

    wire_metrics(&w, &copy);
    return w.len;
}

bool metrics_decode(struct metrics *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);

    metrics_init(out);
    wire_metrics(&r, out);
    return read_done(&r);
}
