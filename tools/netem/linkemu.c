/* SPDX-License-Identifier: MIT */
/*
 * linkemu: network namespaces joined by the simulated link of rdt/link.h.
 *
 * Each namespace has one TUN device; what the kernel sends into one is read here, goes through the
 * link's model and is written to the one it is addressed to.  Real programs, real sockets, any
 * protocol over IPv4.  A program gets in through nsenter:
 *
 *     linkemu --link rate=1gbit,delay=500us,loss=5% &     prints  READY 0=/proc/7/fd/5 1=...
 *     nsenter --net=/proc/7/fd/5 ping 10.77.0.2
 *
 * Two nodes are joined by a cable.  More hang on a switch: what a node sends passes its own link
 * with all that is wrong with it, and then the rate, the queue and the MTU of the receiver's.
 * A node with down.KEY= receives through that link instead, on a cable too.
 * A node on the shared medium sends and receives through that instead of at a rate of its own, so a
 * packet between two such nodes crosses it twice, as it does through an access point.
 * Between the two nodes' links, a packet crosses the link of the zone that it leaves, and then that
 * of the zone that it enters.
 *
 * The namespaces end with this process.  tools/netem/net is the user's door to it.
 */
#include "capture.h"
#include "history.h"
#include "medium.h"
#include "place.h"
#include "predict.h"
#include "settings.h"
#include "train.h"
#include "zone.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <rdt/link.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum {
    NODES_MIN = 2,
    NODES_MAX = 64,
    TAKE_MAX = 64, /* reads in a row from one node */
    COALESCE_NS = 50000,
    STREAM_NS = 200000,        /* packets closer together than this are a stream */
    SPIN_NS = 80000,           /* before a lone packet is due, and after, when it may be answered */
    LATE_NS = 2000000,         /* a packet that is delivered later than this counts as late */
    CONTENDED_NS = 1000000000, /* no spinning for this long after it has cost the core */
    YIELD_MAX_NS = 500000,
    SLICE_NS = 100000, /* the shortest that Linux allows */
    SAMPLE_NS = 50000000,
    TIMED_WRITES = 17,      /* one in so many is timed; a prime avoids the patterns of protocols */
    WRITE_MAX_NS = 1000000, /* a longer write is a stall of the machine, and not typical */
    COMMAND_MAX = SETTINGS_TEXT_MAX + 16,
    WHY_MAX = 1024,
    QUEUE_DEFAULT_MIN = 65536,         /* as in rdt/link.h */
    REPORT_MAX = 2 * NODES_MAX * 1024, /* a line for each node and each zone */
    COMMAND_PATIENCE_US = 200000,
};

struct node {
    struct place place;
    char address[24];
    int mtu;
    bool drops_fragments;                   /* mtu= was given */
    struct rdt_link *up;                    /* what it sends */
    struct rdt_link *down;                  /* what the switch sends it; NULL: a cable */
    struct medium_queue *air_up, *air_down; /* NULL: it has never been on the shared medium */
    bool is_shared;
    struct zone *zone; /* NULL: it is in none */
    struct outages outages;
    uint64_t outages_ns; /* the start of their schedule */
    uint64_t outage_dropped;
    struct coupling coupling;
    uint64_t astray;                     /* sent to an address nobody has */
    uint64_t too_big;                    /* for this node's MTU */
    uint64_t start_ns;                   /* of its traces and pauses */
    uint64_t sent_bytes, received_bytes; /* since the last sample */
    struct history up_history, down_history;
    struct lateness {
        uint64_t timed_count, count, sum_ns, max_ns;
    } late; /* of what it receives */
    uint64_t write_count;
    uint64_t kernel_ns; /* CPU time of its kernel's receive path, which runs in this process */
};

static struct node nodes[NODES_MAX];
static int node_count;
static struct medium medium;
static struct node *senders[MEDIUM_QUEUES_MAX]; /* by queue; NULL: the access point */
static_assert(2 * NODES_MAX <= MEDIUM_QUEUES_MAX, "two queues for each node");
static const char *texts[NODES_MAX]; /* --link, in their order */
static int text_count;
static struct settings first_settings[NODES_MAX]; /* what they say */
static struct zone zones[NODES_MAX];
static int zone_count;
static const char *zone_texts[NODES_MAX]; /* --zone, in their order */
static struct settings first_zone_settings[NODES_MAX];
static bool check;
static bool hold;
static bool single;
static bool predicts;
static const char *history_path;
static int capture_fd = -1;
static struct capture capture;
static uint64_t sampled_ns;
static uint64_t contended_until_ns;
static const char *control_path;
static int control_fd = -1;
static volatile sig_atomic_t stop;
static uint64_t given_ns; /* the newest packet was delivered */
static bool is_lone;      /* and none shortly before it */

static void on_signal(int signal_number)
{
    (void)signal_number;
    stop = 1;
}

static uint64_t clock_ns(clockid_t clock)
{
    struct timespec t;

    clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static uint64_t now_ns(void)
{
    return clock_ns(CLOCK_MONOTONIC);
}

/* ---------- history ---------- */

static struct history_bin sample_link(const struct node *node, const struct rdt_link *link,
                                      const struct medium_queue *air, uint64_t now)
{
    struct history_bin bin = {.length_ns = now - sampled_ns, .capacity_bytes = UINT64_MAX};

    if (node->is_shared) {
        const double bytes_per_ns = (double)air->rate_bps / 8e9;

        bin.capacity_bytes = (uint64_t)((double)bin.length_ns * bytes_per_ns);
        bin.queue_delay_ns = (uint64_t)((double)air->bytes / bytes_per_ns);
    } else if (link) {
        bin.capacity_bytes = rdt_link_capacity(link, sampled_ns, now);
        bin.queue_delay_ns = rdt_link_queue_delay(link, now);
    }
    if (outages_cover(&node->outages, now - node->outages_ns))
        bin.capacity_bytes = 0;
    return bin;
}

static void sample(uint64_t now)
{
    for (struct node *node = nodes; node < nodes + node_count; node++) {
        struct history_bin up = sample_link(node, node->up, node->air_up, now);
        struct history_bin down = sample_link(node, node->down, node->air_down, now);

        up.delivered_bytes = node->sent_bytes;
        down.delivered_bytes = node->received_bytes;
        history_add(&node->up_history, &up);
        history_add(&node->down_history, &down);
        node->sent_bytes = node->received_bytes = 0;
    }
    for (int i = 0; i < zone_count; i++)
        zone_sample(&zones[i], sampled_ns, now);
    sampled_ns = now;
}

static bool write_history(void)
{
    FILE *file = fopen(history_path, "we");

    if (!file)
        return false;
    /* A very short last bin would show one packet as a high rate. */
    if (nodes[0].up_history.sample_count == 0 || now_ns() - sampled_ns > SAMPLE_NS / 4)
        sample(now_ns());
    for (int i = 0; i < node_count; i++) {
        history_write(&nodes[i].up_history, file, i, "up");
        if (nodes[i].down || nodes[i].air_down)
            history_write(&nodes[i].down_history, file, i, "down");
    }
    for (int i = 0; i < zone_count; i++) {
        history_write(&zones[i].paths[ZONE_OUT].history, file, i, "out");
        history_write(&zones[i].paths[ZONE_IN].history, file, i, "in");
    }
    return fclose(file) == 0;
}

/* ---------- forwarding ---------- */

/* Counts the packet if it falls into an outage. */
static bool is_cut_off(struct node *node, uint64_t now)
{
    const bool is_out = outages_cover(&node->outages, now - node->outages_ns);

    node->outage_dropped += is_out;
    return is_out;
}

/* Whether an IPv4 header has the flag "more fragments" or a fragment offset (RFC 791, 3.1). */
static bool is_fragment(const uint8_t *header)
{
    return (header[6] & 0x3f) != 0 || header[7] != 0;
}

/* The node that an address belongs to, or -1.  Each has a second one, to which it may move. */
static int find_addressee(const uint8_t *address)
{
    enum { SECOND_HOST = 101 };
    static const uint8_t network[] = {10, 77, 0};
    const int idx = address[3] - (address[3] >= SECOND_HOST ? SECOND_HOST : 1);

    return memcmp(address, network, sizeof network) == 0 && idx < node_count ? idx : -1;
}

/* The addressee travels beside the bytes: damage on the way must not change it. */
static void put_packet(struct node *from, void *packet, size_t len, uint64_t now)
{
    const int to = find_addressee((const uint8_t *)packet + 16); /* the destination */
    struct rdt_arrival one = {
        .bytes = packet, .len = len, .ecn = ((const uint8_t *)packet)[1] & TRAIN_ECN};

    if (to < 0) {
        from->astray++;
        return;
    }
    one.from.port = (uint16_t)to;
    if (is_cut_off(from, now))
        return;
    /* The node's kernel splits a datagram that exceeds the device's MTU, which would let it pass.
     */
    if (from->drops_fragments && is_fragment(packet)) {
        from->too_big++;
        return;
    }
    if (from->is_shared)
        medium_put(from->air_up, &one, now);
    else
        rdt_link_put(from->up, &one, now);
}

/* false: there was nothing. */
static bool take_packets(struct node *from)
{
    static uint8_t bytes[TRAIN_BYTES + 1];
    static uint8_t packet[TRAIN_BYTES];
    struct virtio_net_hdr head;
    struct iovec pieces[2] = {{&head, sizeof head}, {bytes, sizeof bytes}};
    int taken = 0;

    for (; taken < TAKE_MAX; taken++) {
        const ssize_t n = readv(from->place.tun, pieces, 2);
        const uint64_t now = now_ns(); /* an earlier time would shorten the delay */
        struct train train;
        size_t len;

        if (n <= (ssize_t)sizeof head)
            break;
        /* The kernel tries IPv6 on every device; not over this one. */
        if (!train_open(&train, &head, bytes, (size_t)n - sizeof head))
            continue;
        while ((len = train_next(&train, packet)) > 0) {
            capture_put(&capture, packet, len);
            put_packet(from, packet, len, now);
        }
    }
    return taken > 0;
}

static ssize_t write_packet(struct node *to, const struct iovec pieces[2])
{
    if (++to->write_count % TIMED_WRITES != 0)
        return writev(to->place.tun, pieces, 2);
    const uint64_t before_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
    const uint64_t start_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
    const ssize_t written = writev(to->place.tun, pieces, 2);
    const uint64_t spent_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - start_ns;
    const uint64_t clock_cost_ns = start_ns - before_ns;
    const uint64_t write_ns = spent_ns > clock_cost_ns ? spent_ns - clock_cost_ns : 0;

    to->kernel_ns += TIMED_WRITES * (write_ns < WRITE_MAX_NS ? write_ns : WRITE_MAX_NS);
    return written;
}

static void flush(struct node *to)
{
    struct coupling *c = &to->coupling;
    struct iovec pieces[2] = {{&c->head, sizeof c->head}, {c->bytes, 0}};
    ssize_t n;

    if (c->count == 0)
        return;
    coupling_finish(c);
    pieces[1].iov_len = c->len;
    do
        n = write_packet(to, pieces);
    while (n < 0 && errno == EINTR); /* a packet damaged beyond reading is refused: lost */
    coupling_clear(c);
}

static void note_lateness(struct lateness *late, uint64_t late_ns)
{
    late->timed_count++;
    if (late_ns <= LATE_NS)
        return;
    late->count++;
    late->sum_ns += late_ns;
    if (late_ns > late->max_ns)
        late->max_ns = late_ns;
}

static void deliver(struct node *to, const struct rdt_arrival *one, uint64_t due, uint64_t now)
{
    if (is_cut_off(to, now))
        return;
    if (one->len > (size_t)to->mtu) {
        to->too_big++;
        return;
    }
    note_lateness(&to->late, now - due);
    to->received_bytes += one->len;
    if (one->ecn == TRAIN_ECN)
        train_mark(one->bytes);
    if (!coupling_add(&to->coupling, one->bytes, one->len, !to->place.trains)) {
        flush(to);
        coupling_add(&to->coupling, one->bytes, one->len, !to->place.trains);
    }
}

static void leave_medium(uint64_t due, uint64_t now)
{
    struct rdt_arrival one;
    const struct medium_queue *queue = medium_next(&medium, due, &one);

    assert(queue);
    const struct node *from = senders[queue - medium.queues];

    if (from) /* A node that has left the medium has put newer packets already. */
        rdt_link_put(from->up, &one, from->is_shared ? due : now);
    else
        deliver(&nodes[one.from.port], &one, due, now);
}

/* Hands a packet to the link of its addressee. */
static void enter_downlink(const struct rdt_arrival *one, uint64_t due, uint64_t now)
{
    struct node *to = &nodes[one->from.port];

    if (to->is_shared)
        medium_put(to->air_down, one, due);
    else if (to->down)
        rdt_link_put(to->down, one, due);
    else
        deliver(to, one, due, now);
}

/* Takes a packet that is outside all zones towards its addressee. */
static void cross_switch(const struct rdt_arrival *one, uint64_t due, uint64_t now)
{
    struct zone *zone = nodes[one->from.port].zone;

    if (zone)
        zone_put(zone, ZONE_IN, one, due);
    else
        enter_downlink(one, due, now);
}

static void leave_uplink(struct node *from, uint64_t due, uint64_t now)
{
    struct rdt_arrival one;

    while (rdt_link_next(from->up, due, &one)) {
        from->sent_bytes += one.len;
        if (from->zone == nodes[one.from.port].zone)
            enter_downlink(&one, due, now);
        else if (from->zone)
            zone_put(from->zone, ZONE_OUT, &one, due);
        else
            cross_switch(&one, due, now);
    }
}

static void leave_zone_link(struct zone *zone, enum zone_direction direction, uint64_t due,
                            uint64_t now)
{
    struct rdt_arrival one;

    while (zone_next(zone, direction, due, &one)) {
        if (direction == ZONE_OUT)
            cross_switch(&one, due, now);
        else
            enter_downlink(&one, due, now);
    }
}

/* The next packet to leave a zone's link, an uplink or the medium. */
struct departure {
    uint64_t due;
    struct zone *zone; /* NULL: it leaves an uplink or the medium */
    enum zone_direction direction;
    struct node *from; /* of the uplink */
};

static struct departure next_departure(void)
{
    struct departure first = {.due = medium_deadline(&medium)};

    for (int i = 0; i < node_count; i++) {
        const uint64_t due = rdt_link_deadline(nodes[i].up);

        if (due < first.due)
            first = (struct departure){.due = due, .from = &nodes[i]};
    }
    for (int i = 0; i < zone_count; i++) {
        enum zone_direction direction;
        const uint64_t due = zone_deadline(&zones[i], &direction);

        if (due < first.due)
            first = (struct departure){.due = due, .zone = &zones[i], .direction = direction};
    }
    return first;
}

/* Packets enter their next stage in order, and at the time when they were due.  Otherwise lateness
 * would add up, and would make bursts that overflow the next queue.  false: none is due. */
static bool move_earliest(uint64_t now)
{
    const struct departure first = next_departure();

    if (first.due > now)
        return false;
    if (first.zone)
        leave_zone_link(first.zone, first.direction, first.due, now);
    else if (first.from)
        leave_uplink(first.from, first.due, now);
    else
        leave_medium(first.due, now);
    return true;
}

/* What is due goes from the nodes' links to the switch, and from there to the nodes. */
static bool give_packets(uint64_t now)
{
    struct rdt_arrival one;
    bool any = false;

    while (move_earliest(now))
        any = true;
    for (int i = 0; i < node_count; i++) {
        while (nodes[i].down) {
            const uint64_t due = rdt_link_deadline(nodes[i].down);

            if (!rdt_link_next(nodes[i].down, now, &one))
                break;
            deliver(&nodes[i], &one, due, now);
        }
        flush(&nodes[i]);
    }
    if (any) {
        is_lone = now - given_ns >= STREAM_NS;
        given_ns = now;
    }
    return any;
}

static uint64_t next_due(void)
{
    uint64_t due = next_departure().due;

    for (int i = 0; i < node_count; i++) {
        const uint64_t down = nodes[i].down ? rdt_link_deadline(nodes[i].down) : UINT64_MAX;

        due = down < due ? down : due;
    }
    return history_path && sampled_ns + SAMPLE_NS < due ? sampled_ns + SAMPLE_NS : due;
}

/*
 * Packets of a fast link are due microseconds apart.  Waking for each would measure this machine's
 * scheduler, so they are delivered in small groups, up to COALESCE_NS late, as a network card does.
 * A lone packet is on time: its last SPIN_NS are waited for awake, since a sleeper wakes late, and
 * so is what may be its answer.  On a busy core it is the other way round: a process that yields
 * waits for the time slices of all others, and one that wakes does not.
 */
static struct timespec time_to_sleep(bool busy)
{
    const uint64_t due = next_due();
    const uint64_t now = now_ns();
    const uint64_t spin = now < contended_until_ns ? 0 : SPIN_NS;
    const uint64_t early = due - given_ns < STREAM_NS ? 0 : spin;

    if (busy || due <= now)
        return (struct timespec){0};
    if (due <= now + early || (is_lone && now - given_ns < spin)) {
        sched_yield(); /* to whoever has got the packet, on this core */
        if (now_ns() - now > YIELD_MAX_NS)
            contended_until_ns = now + CONTENDED_NS;
        return (struct timespec){0};
    }
    if (due - now < COALESCE_NS)
        return (struct timespec){.tv_nsec = COALESCE_NS};
    if (due - now < 1000000000)
        return (struct timespec){.tv_nsec = (long)(due - now - early)};
    return (struct timespec){.tv_sec = 1};
}

static void answer(void);

static void forward(void)
{
    struct pollfd watched[NODES_MAX + 1];
    bool busy = false;

    prctl(PR_SET_TIMERSLACK, 1UL, 0UL, 0UL, 0UL);
    for (int i = 0; i < node_count; i++)
        watched[i] = (struct pollfd){.fd = nodes[i].place.tun, .events = POLLIN};
    watched[node_count] = (struct pollfd){.fd = control_fd, .events = POLLIN};
    while (!stop) {
        if (!busy) /* for those who watch it live; the command "pcap" reports a failure */
            capture_flush(&capture);
        const struct timespec wait = time_to_sleep(busy);

        busy = false;
        if (ppoll(watched, (nfds_t)node_count + 1, &wait, NULL) > 0) {
            for (int i = 0; i < node_count; i++) {
                if (watched[i].revents & POLLIN)
                    busy |= take_packets(&nodes[i]);
            }
            if (watched[node_count].revents & POLLIN)
                answer();
        }
        const uint64_t now = now_ns();

        busy |= give_packets(now);
        if (history_path && now - sampled_ns >= SAMPLE_NS)
            sample(now);
    }
}

/* ---------- counters ---------- */

static int report_node(char *at, size_t room, int i)
{
    const struct node *n = &nodes[i];
    struct rdt_link_stats up = {.size = sizeof up};
    struct rdt_link_stats down = {.size = sizeof down};

    rdt_link_stats(n->up, &up);
    if (n->down)
        rdt_link_stats(n->down, &down);
    if (n->air_up) {
        up.put += n->air_up->dropped;
        up.queue_dropped += n->air_up->dropped;
        down.queue_dropped += n->air_down->dropped;
    }
    return snprintf(
        at, room,
        "from %d put=%" PRIu64 " delivered=%" PRIu64 " lost=%" PRIu64 " queue_dropped=%" PRIu64
        " duplicated=%" PRIu64 " corrupted=%" PRIu64 " reordered=%" PRIu64 " bytes=%" PRIu64
        " astray=%" PRIu64 " switch_dropped=%" PRIu64 " too_big=%" PRIu64 " outage_dropped=%" PRIu64
        " policed=%" PRIu64 " codel_dropped=%" PRIu64 " timed_packets=%" PRIu64
        " late_packets=%" PRIu64 " late_sum_us=%" PRIu64 " late_max_us=%" PRIu64
        " kernel_ns=%" PRIu64 " start_ns=%" PRIu64 "\n",
        i, up.put, up.delivered, up.lost, up.queue_dropped, up.duplicated, up.corrupted,
        up.reordered, up.bytes_put, n->astray, down.queue_dropped + down.lost, n->too_big,
        n->outage_dropped, up.policed, up.codel_dropped, n->late.timed_count, n->late.count,
        n->late.sum_ns / 1000, n->late.max_ns / 1000, n->kernel_ns, n->start_ns);
}

static size_t report(char *text, size_t cap)
{
    size_t len = 0;

    for (int i = 0; i < node_count && nodes[i].up; i++)
        len += (size_t)report_node(text + len, cap - len, i);
    for (int i = 0; i < zone_count; i++)
        len += (size_t)zone_report(&zones[i], i, text + len, cap - len);
    return len;
}

static void print_stats(void)
{
    static char text[REPORT_MAX];

    report(text, sizeof text);
    for (char *line = strtok(text, "\n"); line; line = strtok(NULL, "\n"))
        fprintf(stderr, "linkemu: %s\n", line);
}

/* ---------- settings ---------- */

/* The medium takes over the link's rate and queue. */
static void join_medium(struct node *node, struct rdt_link_config *config)
{
    const uint64_t tenth_second = config->rate_bps / 8 / 10;
    const uint64_t usual = tenth_second > QUEUE_DEFAULT_MIN ? tenth_second : QUEUE_DEFAULT_MIN;
    const uint64_t limit = config->queue_bytes > 0 ? config->queue_bytes : usual;

    if (node->air_up) {
        node->air_up->rate_bps = node->air_down->rate_bps = config->rate_bps;
        node->air_up->limit_bytes = node->air_down->limit_bytes = limit;
    } else {
        senders[medium.count] = node;
        node->air_up = medium_add(&medium, config->rate_bps, limit);
        node->air_down = medium_add(&medium, config->rate_bps, limit);
    }
    config->rate_bps = 0;
}

/* A link that varies releases bursts.  UDP would get each as one batch, but TCP would not. */
static void stop_batches_if_varying(const struct settings *settings)
{
    for (int i = 0; i < node_count && (settings->up.model || settings->down.model); i++)
        place_stop_trains(&nodes[i].place);
}

/* Applies all settings but the MTU.  Counters and packets in flight are kept. */
static void configure_node(int i, const struct settings *settings, uint64_t now)
{
    struct node *node = &nodes[i];
    struct direction up = settings->up;

    node->drops_fragments = node->drops_fragments || up.config.mtu > 0;
    node->outages = settings->outages;
    node->outages_ns = node->start_ns = now;
    node->is_shared = settings->is_shared;
    if (node->is_shared)
        join_medium(node, &up.config);
    direction_apply(&node->up, &up, i, 0, now);
    if (node_count > NODES_MIN && !settings->has_down) {
        const struct direction port = {.config = {.rate_bps = up.config.rate_bps,
                                                  .queue_bytes = up.config.queue_bytes,
                                                  .seed = up.config.seed},
                                       .model = up.model};

        direction_apply(&node->down, &port, i, RDT_LINK_QUEUE_ONLY, now);
    } else if (settings->has_down || node->down) {
        direction_apply(&node->down, &settings->down, NODES_MAX + i, 0, now);
    }
    stop_batches_if_varying(settings);
}

static void configure_zone(int i, const struct settings *settings, uint64_t now)
{
    const int node_stream_count = 2 * NODES_MAX;

    zone_configure(&zones[i], settings, node_stream_count + i * ZONE_DIRECTIONS, now);
    stop_batches_if_varying(settings);
}

/* After success, the settings must be closed. */
static bool read_settings(struct settings *out, const char *text, bool is_zone, char why[WHY_MAX])
{
    if (!settings_parse(out, text, rdt_link_model_load, why, WHY_MAX))
        return false;
    if (is_zone && out->is_shared) {
        snprintf(why, WHY_MAX, "medium=shared is for the links of nodes, not of zones");
        settings_close(out);
        return false;
    }
    return true;
}

/* The owner of a link that a command changes. */
struct target {
    bool is_zone;
    int idx;
};

/* Returns the TEXT of "I TEXT" or "zoneI TEXT", or NULL with an error in `why`. */
static const char *read_target(const char *words, struct target *out, char why[WHY_MAX])
{
    const bool is_zone = strncmp(words, "zone", strlen("zone")) == 0;
    const char *number = is_zone ? words + strlen("zone") : words;
    const int count = is_zone ? zone_count : node_count;
    char *end;
    const long i = strtol(number, &end, 10);

    if (end == number || *end != ' ' || i < 0 || i >= count) {
        snprintf(why, WHY_MAX, "expected a %s from 0 to %d", is_zone ? "zone" : "node", count - 1);
        return NULL;
    }
    *out = (struct target){.is_zone = is_zone, .idx = (int)i};
    return end + 1;
}

/* "I TEXT".  Returns the length of the answer. */
static size_t set_outages(const char *words, char *text, size_t cap)
{
    char why[WHY_MAX] = "ok";
    struct target target;
    struct outages outages;
    const char *schedule = read_target(words, &target, why);

    if (!schedule || !outages_parse(&outages, schedule, why, sizeof why))
        return (size_t)snprintf(text, cap, "%s\n", why);
    const uint64_t now = now_ns();

    give_packets(now); /* a zone must not see a time before its schedule */
    if (target.is_zone) {
        zones[target.idx].outages = outages;
        zones[target.idx].outages_ns = now;
    } else {
        nodes[target.idx].outages = outages;
        nodes[target.idx].outages_ns = now;
    }
    return (size_t)snprintf(text, cap, "%s\n", why);
}

/* "I TEXT".  Returns the length of the answer. */
static size_t set_link(const char *words, char *text, size_t cap)
{
    struct settings settings;
    char why[WHY_MAX];
    struct target target;
    const char *link = read_target(words, &target, why);

    if (!link || !read_settings(&settings, link, target.is_zone, why))
        return (size_t)snprintf(text, cap, "%s\n", why);
    const uint64_t now = now_ns();

    give_packets(now); /* so that no link sees an earlier time after this one */
    if (history_path && now - sampled_ns > SAMPLE_NS / 4)
        sample(now);
    if (target.is_zone)
        configure_zone(target.idx, &settings, now);
    else
        configure_node(target.idx, &settings, now);
    settings_close(&settings);
    return (size_t)snprintf(text, cap, "ok\n");
}

/*
 * One command for each connection, from the owner of the socket's directory:
 *     counters        answered by a line for each node, and then for each zone
 *     stay            lives on when its parent ends; answered by "ok"
 *     outage I TEXT   replaces node I's outages, counted from now; answered by "ok" or an error
 *     set I TEXT      replaces all of node I's settings but its MTU; answered likewise
 *     history         writes the file of --history; answered likewise
 *     pcap            completes the capture of --pcap so far; answered likewise
 * In place of I, zoneI names the link of a zone.
 */
static void answer(void)
{
    static char text[REPORT_MAX];
    const struct timeval patience = {.tv_usec = COMMAND_PATIENCE_US};
    const int fd = accept4(control_fd, NULL, NULL, SOCK_CLOEXEC);
    char command[COMMAND_MAX] = "";
    size_t len = 0;

    if (fd < 0)
        return;
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience);
    if (recv(fd, command, sizeof command - 1, 0) > 0) {
        command[strcspn(command, "\n")] = '\0';
        if (strcmp(command, "counters") == 0) {
            len = report(text, sizeof text);
        } else if (strcmp(command, "stay") == 0) {
            prctl(PR_SET_PDEATHSIG, 0UL);
            len = (size_t)snprintf(text, sizeof text, "ok\n");
        } else if (history_path && strcmp(command, "history") == 0) {
            len = (size_t)snprintf(text, sizeof text, "%s\n",
                                   write_history() ? "ok" : strerror(errno));
        } else if (strcmp(command, "pcap") == 0) {
            const int error = capture_flush(&capture);

            len = (size_t)snprintf(text, sizeof text, "%s\n", error ? strerror(error) : "ok");
        } else if (strncmp(command, "outage ", strlen("outage ")) == 0) {
            len = set_outages(command + strlen("outage "), text, sizeof text);
        } else if (strncmp(command, "set ", strlen("set ")) == 0) {
            len = set_link(command + strlen("set "), text, sizeof text);
        } else {
            len = (size_t)snprintf(text, sizeof text, "unknown command\n");
        }
        send(fd, text, len, MSG_NOSIGNAL);
    }
    close(fd);
}

static void open_control_socket(void)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};

    if (!control_path)
        return;
    if (strlen(control_path) >= sizeof name.sun_path) {
        fprintf(stderr, "linkemu: --control: path exceeds %zu bytes\n", sizeof name.sun_path - 1);
        exit(2);
    }
    memcpy(name.sun_path, control_path, strlen(control_path));
    control_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (control_fd < 0 || bind(control_fd, (const struct sockaddr *)&name, sizeof name) < 0 ||
        listen(control_fd, 8) < 0) {
        fprintf(stderr, "linkemu: %s: %s\n", control_path, strerror(errno));
        exit(1);
    }
}

/* ---------- command line ---------- */

static void usage(FILE *to)
{
    fputs(
        "usage: linkemu [--nodes N] [--link TEXT]... [--zone MASK:TEXT]... [--check] [--hold]\n"
        "               [--single] [--control PATH] [--history PATH] [--pcap FD] [--predict]\n"
        "  --nodes N       number of nodes, 2 to 64 (default 2); node i is 10.77.0.(i + 1)\n"
        "  --link TEXT     impair a node's outgoing traffic; repeat for successive nodes.\n"
        "                  The last applies to all remaining nodes.  Example:\n"
        "                  loss=5%,burst=4,delay=2ms,jitter=500us,reorder=1%,duplicate=1%,\n"
        "                  corrupt=1%,rate=100mbit,queue=64k,mtu=1500,seed=7,\n"
        "                  medium=shared,outage=12s:4s:16s,down.trace=FILE\n"
        "  --zone MASK:TEXT\n"
        "                  put the nodes of a hexadecimal bit mask behind one more link\n"
        "  --check         validate the links and exit with 0 (valid) or 2 (invalid)\n"
        "  --hold          only create the namespaces, plus one for a switch\n"
        "  --single        forward one packet per system call, as before Linux 6.2\n"
        "  --control PATH  control socket for the commands counters, stay, outage and set\n"
        "  --history PATH  sample the links, and write that here on the command history\n"
        "  --pcap FD       write all that the nodes send to this open file, as a capture\n"
        "  --predict       simulate packets from node 0 to 1, given as lines SEND_NS LENGTH\n"
        "Prints READY and the namespaces, then forwards until SIGTERM or until its parent exits.\n"
        "Creates a user namespace when run without root.\n",
        to);
}

static void print_warnings(const struct direction *direction, const char *prefix)
{
    if (direction->warning[0])
        fprintf(stderr, "linkemu: warning: %s%s\n", prefix, direction->warning);
}

static void read_link(struct settings *out, const char *text, bool is_zone)
{
    const char *option = is_zone ? "--zone" : "--link";
    char why[WHY_MAX];

    if (!read_settings(out, text, is_zone, why)) {
        fprintf(stderr, "linkemu: %s: %s\n", option, why);
        exit(2);
    }
    const uint32_t mtu = out->up.config.mtu;

    if (mtu > 0 && mtu < PLACE_MTU_MIN) {
        fprintf(stderr, "linkemu: %s: mtu=%" PRIu32 ": expected %d to %d\n", option, mtu,
                PLACE_MTU_MIN, PLACE_MTU_MAX);
        exit(2);
    }
    print_warnings(&out->up, "");
    print_warnings(&out->down, "downlink: ");
}

static void read_zone(int idx)
{
    char *end;
    uint64_t mask = strtoull(zone_texts[idx], &end, 16);

    for (int i = 0; i < node_count; i++) {
        const uint64_t bit = UINT64_C(1) << i;

        if ((mask & bit) && !nodes[i].zone) {
            nodes[i].zone = &zones[idx];
            mask &= ~bit;
        }
    }
    if (*end != ':' || mask != 0) {
        fputs("linkemu: --zone: expected MASK:TEXT, with nodes that exist and have no zone yet\n",
              stderr);
        exit(2);
    }
    read_link(&first_zone_settings[idx], end + 1, true);
}

static const struct settings *first_settings_of(int i)
{
    return &first_settings[i < text_count ? i : text_count - 1];
}

static void start_links(uint64_t now)
{
    for (int i = 0; i < node_count; i++)
        configure_node(i, first_settings_of(i), now);
    for (int i = 0; i < text_count; i++)
        settings_close(&first_settings[i]);
    for (int i = 0; i < zone_count; i++) {
        configure_zone(i, &first_zone_settings[i], now);
        settings_close(&first_zone_settings[i]);
    }
    sampled_ns = now;
}

static bool read_number(int *out, const char *text, int min, int max)
{
    char *end;
    const long value = strtol(text, &end, 10);

    if (end == text || *end || value < min || value > max)
        return false;
    *out = (int)value;
    return true;
}

static bool is_flag(const char *option)
{
    static const struct {
        const char *name;
        bool *value;
    } flags[] = {
        {"--check", &check}, {"--hold", &hold}, {"--single", &single}, {"--predict", &predicts}};

    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        if (strcmp(option, flags[i].name) == 0)
            return *flags[i].value = true;
    }
    return false;
}

/* `word` is "--name" or "--name=value". */
static bool has_name(const char *word, const char *name)
{
    const size_t len = strcspn(word, "=");

    return len == strlen(name) && memcmp(word, name, len) == 0;
}

/* false: not a command line of ours. */
static bool read_options(int argc, char **argv)
{
    bool is_valid = true;

    node_count = NODES_MIN;
    for (int i = 1; i < argc && is_valid; i++) {
        const char *word = argv[i], *equals = strchr(word, '=');

        if (is_flag(word))
            continue;
        const char *value = equals ? equals + 1 : argv[++i];

        if (!value)
            return false;
        if (has_name(word, "--link") && text_count < NODES_MAX)
            texts[text_count++] = value;
        else if (has_name(word, "--zone") && zone_count < NODES_MAX)
            zone_texts[zone_count++] = value;
        else if (has_name(word, "--control"))
            control_path = value;
        else if (has_name(word, "--history"))
            history_path = value;
        else if (has_name(word, "--pcap"))
            is_valid = read_number(&capture_fd, value, 0, INT_MAX);
        else if (has_name(word, "--nodes"))
            is_valid = read_number(&node_count, value, NODES_MIN, NODES_MAX);
        else
            is_valid = false;
    }
    if (text_count == 0)
        texts[text_count++] = "";
    return is_valid;
}

static void print_ready(const struct place *hub)
{
    printf("READY");
    for (int i = 0; i < node_count; i++)
        printf(" %d=/proc/%d/fd/%d", i, (int)getpid(), nodes[i].place.net);
    if (hub)
        printf(" hub=/proc/%d/fd/%d", (int)getpid(), hub->net);
    printf("\n");
    fflush(stdout);
}

/* Namespaces for devices that somebody else makes. */
static void hold_namespaces(void)
{
    struct place hub;

    for (int i = 0; i < node_count; i++)
        place_open(&nodes[i].place);
    place_open(&hub);
    start_links(now_ns());
    print_ready(&hub);
    forward(); /* no links, no devices: only the control socket */
}

/* Since Linux 6.12, a process with a short time slice runs at once when it wakes.  That needs no
 * privilege.  Older C libraries declare neither the call nor its structure. */
static void shorten_time_slice(void)
{
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime_ns, deadline_ns, period_ns;
    } attributes = {0};

    if (syscall(SYS_sched_getattr, 0, &attributes, sizeof attributes, 0) == 0 &&
        attributes.policy == SCHED_OTHER) {
        attributes.runtime_ns = SLICE_NS;
        syscall(SYS_sched_setattr, 0, &attributes, 0);
    }
}

/* Without the right to do this, the emulator competes with all other processes as an equal. */
static void raise_priority(void)
{
    /* Linux may share the cores between sessions first; see "autogroup" in sched(7). */
    FILE *group = getsid(0) == getpid() ? fopen("/proc/self/autogroup", "we") : NULL;

    setpriority(PRIO_PROCESS, 0, PRIO_MIN);
    if (group) {
        fprintf(group, "%d", PRIO_MIN);
        fclose(group);
    }
}

static void emulate(void)
{
    for (int i = 0; i < node_count; i++) {
        const uint32_t mtu = first_settings_of(i)->up.config.mtu;

        snprintf(nodes[i].address, sizeof nodes[i].address, "10.77.0.%d", i + 1);
        nodes[i].mtu = mtu > 0 ? (int)mtu : PLACE_MTU_DEFAULT;
        place_open(&nodes[i].place);
        place_add_tun(&nodes[i].place, nodes[i].address, nodes[i].mtu, !single);
    }
    if (capture_fd >= 0) {
        signal(SIGPIPE, SIG_IGN); /* the reader of a pipe may leave */
        capture_open(&capture, capture_fd);
    }
    raise_priority();
    shorten_time_slice();
    start_links(now_ns());
    print_ready(NULL);
    forward();
    capture_close(&capture);
    print_stats();
}

int main(int argc, char **argv)
{
    struct sigaction action = {.sa_handler = on_signal};

    if (!read_options(argc, argv)) {
        const bool help = argc > 1 && strcmp(argv[1], "--help") == 0;

        usage(help ? stdout : stderr);
        return help ? 0 : 2;
    }
    for (int i = 0; i < text_count; i++)
        read_link(&first_settings[i], texts[i], false);
    for (int i = 0; i < zone_count; i++)
        read_zone(i);
    if (check)
        return 0;
    if (predicts) {
        start_links(0);
        return predict(nodes[0].up, nodes[1].down) ? 0 : 2;
    }
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGHUP, &action, NULL);
    place_enter_user_namespace();
    prctl(PR_SET_PDEATHSIG, SIGTERM); /* whoever started it wants it no longer than himself */
    open_control_socket();
    if (hold)
        hold_namespaces();
    else
        emulate();
    if (control_path)
        unlink(control_path);
    for (int i = 0; i < node_count; i++) {
        rdt_link_free(nodes[i].up);
        rdt_link_free(nodes[i].down);
    }
    for (int i = 0; i < zone_count; i++)
        zone_close(&zones[i]);
    medium_close(&medium);
    return 0;
}
