/* SPDX-License-Identifier: MIT */
#include "zone.h"

#include <inttypes.h>

void zone_configure(struct zone *zone, const struct settings *settings, int stream, uint64_t now_ns)
{
    const struct direction *inward = settings->has_down ? &settings->down : &settings->up;

    zone->mtu = settings->up.config.mtu;
    zone->outages = settings->outages;
    zone->outages_ns = now_ns;
    direction_apply(&zone->paths[ZONE_OUT].link, &settings->up, stream, 0, now_ns);
    direction_apply(&zone->paths[ZONE_IN].link, inward, stream + 1, 0, now_ns);
}

void zone_close(struct zone *zone)
{
    rdt_link_free(zone->paths[ZONE_OUT].link);
    rdt_link_free(zone->paths[ZONE_IN].link);
}

static bool is_cut_off(const struct zone *zone, uint64_t now_ns)
{
    return outages_cover(&zone->outages, now_ns - zone->outages_ns);
}

void zone_put(struct zone *zone, enum zone_direction direction, const struct rdt_arrival *packet,
              uint64_t now_ns)
{
    if (is_cut_off(zone, now_ns))
        zone->outage_dropped++;
    else if (zone->mtu > 0 && packet->len > zone->mtu)
        zone->too_big++;
    else
        rdt_link_put(zone->paths[direction].link, packet, now_ns);
}

bool zone_next(struct zone *zone, enum zone_direction direction, uint64_t now_ns,
               struct rdt_arrival *out)
{
    struct zone_path *path = &zone->paths[direction];

    while (rdt_link_next(path->link, now_ns, out)) {
        if (!is_cut_off(zone, now_ns)) {
            path->delivered_bytes += out->len;
            return true;
        }
        zone->outage_dropped++;
    }
    return false;
}

uint64_t zone_deadline(const struct zone *zone, enum zone_direction *direction)
{
    const uint64_t out_ns = rdt_link_deadline(zone->paths[ZONE_OUT].link);
    const uint64_t in_ns = rdt_link_deadline(zone->paths[ZONE_IN].link);

    *direction = in_ns < out_ns ? ZONE_IN : ZONE_OUT;
    return in_ns < out_ns ? in_ns : out_ns;
}

void zone_sample(struct zone *zone, uint64_t since_ns, uint64_t now_ns)
{
    for (struct zone_path *path = zone->paths; path < zone->paths + ZONE_DIRECTIONS; path++) {
        const uint64_t capacity_bytes = rdt_link_capacity(path->link, since_ns, now_ns);
        const struct history_bin bin = {.length_ns = now_ns - since_ns,
                                        .capacity_bytes =
                                            is_cut_off(zone, now_ns) ? 0 : capacity_bytes,
                                        .delivered_bytes = path->delivered_bytes,
                                        .queue_delay_ns = rdt_link_queue_delay(path->link, now_ns)};

        history_add(&path->history, &bin);
        path->delivered_bytes = 0;
    }
}

int zone_report(const struct zone *zone, int idx, char *text, size_t cap)
{
    struct rdt_link_stats out = {.size = sizeof out};
    struct rdt_link_stats in = {.size = sizeof in};

    rdt_link_stats(zone->paths[ZONE_OUT].link, &out);
    rdt_link_stats(zone->paths[ZONE_IN].link, &in);
    return snprintf(text, cap,
                    "zone %d put=%" PRIu64 " delivered=%" PRIu64 " lost=%" PRIu64
                    " queue_dropped=%" PRIu64 " duplicated=%" PRIu64 " corrupted=%" PRIu64
                    " reordered=%" PRIu64 " bytes=%" PRIu64 " switch_dropped=%" PRIu64
                    " too_big=%" PRIu64 " outage_dropped=%" PRIu64 " policed=%" PRIu64
                    " codel_dropped=%" PRIu64 " received=%" PRIu64 " received_bytes=%" PRIu64 "\n",
                    idx, out.put, out.delivered, out.lost, out.queue_dropped, out.duplicated,
                    out.corrupted, out.reordered, out.bytes_put, in.queue_dropped + in.lost,
                    zone->too_big, zone->outage_dropped, out.policed, out.codel_dropped,
                    in.delivered, in.bytes_delivered);
}
