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
 * A node on the shared medium sends and receives through that instead of at a rate of its own, so a
 * packet between two such nodes crosses it twice, as it does through an access point.
 *
 * The namespaces end with this process.  tools/netem/net is the user's door to it.
 */
#include "medium.h"
#include "place.h"
#include "settings.h"
#include "train.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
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
#include <sys/uio.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum {
    NODES_MIN = 2,
    NODES_MAX = 64,
    TAKE_MAX = 64, /* reads in a row from one node */
    COALESCE_NS = 50000,
    STREAM_NS = 200000, /* packets closer together than this are a stream */
    SPIN_NS = 80000,    /* before a lone packet is due, and after, when it may be answered */
    COMMAND_MAX = SETTINGS_TEXT_MAX + 16,
    WHY_MAX = 256,
    QUEUE_DEFAULT_MIN = 65536, /* as in rdt/link.h */
    REPORT_MAX = NODES_MAX * 512,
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
    struct outages outages;
    uint64_t outages_ns; /* the start of their schedule */
    uint64_t outage_dropped;
    struct coupling coupling;
    uint64_t astray;  /* sent to an address nobody has */
    uint64_t too_big; /* for this node's MTU */
};

static struct node nodes[NODES_MAX];
static int node_count;
static struct medium medium;
static struct node *senders[MEDIUM_QUEUES_MAX]; /* by queue; NULL: the access point */
static_assert(2 * NODES_MAX <= MEDIUM_QUEUES_MAX, "two queues for each node");
static const char *texts[NODES_MAX]; /* --link, in their order */
static int text_count;
static bool check;
static bool hold;
static bool single;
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

static uint64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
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

/* The addressee travels beside the bytes: damage on the way must not change it. */
static void put_packet(struct node *from, void *packet, size_t len, uint64_t now)
{
    static const uint8_t network[] = {10, 77, 0};
    const uint8_t *to = (const uint8_t *)packet + 16; /* the destination */
    struct rdt_arrival one = {
        .bytes = packet, .len = len, .ecn = ((const uint8_t *)packet)[1] & TRAIN_ECN};

    if (memcmp(to, network, sizeof network) != 0 || to[3] == 0 || to[3] > node_count) {
        from->astray++;
        return;
    }
    one.from.port = to[3] - 1;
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
        while ((len = train_next(&train, packet)) > 0)
            put_packet(from, packet, len, now);
    }
    return taken > 0;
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
        n = writev(to->place.tun, pieces, 2);
    while (n < 0 && errno == EINTR); /* a packet damaged beyond reading is refused: lost */
    coupling_clear(c);
}

static void deliver(struct node *to, const struct rdt_arrival *one, uint64_t now)
{
    if (is_cut_off(to, now))
        return;
    if (one->len > (size_t)to->mtu) {
        to->too_big++;
        return;
    }
    if (one->ecn == TRAIN_ECN)
        train_mark(one->bytes);
    if (!coupling_add(&to->coupling, one->bytes, one->len, !to->place.trains)) {
        flush(to);
        coupling_add(&to->coupling, one->bytes, one->len, !to->place.trains);
    }
}

/* What is due goes from the nodes' links to the switch, and from there to the nodes. */
static bool give_packets(uint64_t now)
{
    struct rdt_arrival one;
    bool any = false;

    for (const struct medium_queue *queue; (queue = medium_next(&medium, now, &one)); any = true) {
        const struct node *from = senders[queue - medium.queues];

        if (from)
            rdt_link_put(from->up, &one, now);
        else
            deliver(&nodes[one.from.port], &one, now);
    }
    for (int i = 0; i < node_count; i++) {
        for (; rdt_link_next(nodes[i].up, now, &one); any = true) {
            struct node *to = &nodes[one.from.port];

            if (to->is_shared)
                medium_put(to->air_down, &one, now);
            else if (to->down)
                rdt_link_put(to->down, &one, now);
            else
                deliver(to, &one, now);
        }
    }
    for (int i = 0; i < node_count; i++) {
        while (nodes[i].down && rdt_link_next(nodes[i].down, now, &one))
            deliver(&nodes[i], &one, now);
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
    uint64_t due = medium_deadline(&medium);

    for (int i = 0; i < node_count; i++) {
        const uint64_t up = rdt_link_deadline(nodes[i].up);
        const uint64_t down = nodes[i].down ? rdt_link_deadline(nodes[i].down) : UINT64_MAX;

        due = up < due ? up : due;
        due = down < due ? down : due;
    }
    return due;
}

/*
 * Packets of a fast link are due microseconds apart.  Waking for each would measure this machine's
 * scheduler, so they are delivered in small groups, up to COALESCE_NS late, as a network card does.
 * A lone packet is on time: its last SPIN_NS are waited for awake, since a sleeper wakes late, and
 * so is what may be its answer.
 */
static struct timespec time_to_sleep(bool busy)
{
    const uint64_t due = next_due();
    const uint64_t now = now_ns();
    const uint64_t early = due - given_ns < STREAM_NS ? 0 : SPIN_NS;

    if (busy || due <= now)
        return (struct timespec){0};
    if (due <= now + early || (is_lone && now - given_ns < SPIN_NS)) {
        sched_yield(); /* to whoever has got the packet, on this core */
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
        busy |= give_packets(now_ns());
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
    return snprintf(at, room,
                    "from %d put=%" PRIu64 " delivered=%" PRIu64 " lost=%" PRIu64
                    " queue_dropped=%" PRIu64 " duplicated=%" PRIu64 " corrupted=%" PRIu64
                    " reordered=%" PRIu64 " bytes=%" PRIu64 " astray=%" PRIu64
                    " switch_dropped=%" PRIu64 " too_big=%" PRIu64 " outage_dropped=%" PRIu64 "\n",
                    i, up.put, up.delivered, up.lost, up.queue_dropped, up.duplicated, up.corrupted,
                    up.reordered, up.bytes_put, n->astray, down.queue_dropped, n->too_big,
                    n->outage_dropped);
}

static size_t report(char *text, size_t cap)
{
    size_t len = 0;

    for (int i = 0; i < node_count && nodes[i].up; i++)
        len += (size_t)report_node(text + len, cap - len, i);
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

/* Applies all settings but the MTU.  Counters and packets in flight are kept. */
static void configure_node(int i, const struct settings *settings, uint64_t now)
{
    struct node *node = &nodes[i];
    struct rdt_link_config config = settings->link;

    node->drops_fragments = node->drops_fragments || config.mtu > 0;
    config.mtu = 0;            /* the device sees to that */
    config.overhead_bytes = 0; /* the headers are among the bytes here */
    config.seed ^= (uint64_t)i * UINT64_C(0x5851f42d4c957f2d);
    node->outages = settings->outages;
    node->outages_ns = now;
    node->is_shared = settings->is_shared;
    if (node->is_shared)
        join_medium(node, &config);
    rdt_link_change(node->up, &config, now);
    if (node->down) {
        const struct rdt_link_config last = {.rate_bps = config.rate_bps,
                                             .queue_bytes = config.queue_bytes};
        rdt_link_change(node->down, &last, now);
    }
}

/* Returns the TEXT of "I TEXT", or NULL with an error in `why`. */
static const char *read_node(const char *words, int *idx, char why[WHY_MAX])
{
    char *end;
    const long i = strtol(words, &end, 10);

    if (end == words || *end != ' ' || i < 0 || i >= node_count) {
        snprintf(why, WHY_MAX, "expected a node from 0 to %d", node_count - 1);
        return NULL;
    }
    *idx = (int)i;
    return end + 1;
}

/* "I TEXT".  Returns the length of the answer. */
static size_t set_outages(const char *words, char *text, size_t cap)
{
    char why[WHY_MAX] = "ok";
    int i = 0;
    const char *schedule = read_node(words, &i, why);

    if (schedule && outages_parse(&nodes[i].outages, schedule, why, sizeof why))
        nodes[i].outages_ns = now_ns();
    return (size_t)snprintf(text, cap, "%s\n", why);
}

/* "I TEXT".  Returns the length of the answer. */
static size_t set_link(const char *words, char *text, size_t cap)
{
    struct settings settings;
    char why[WHY_MAX];
    int i = 0;
    const char *link = read_node(words, &i, why);

    if (!link || !settings_parse(&settings, link, why, sizeof why))
        return (size_t)snprintf(text, cap, "%s\n", why);
    configure_node(i, &settings, now_ns());
    return (size_t)snprintf(text, cap, "ok\n");
}

/*
 * One command for each connection, from the owner of the socket's directory:
 *     counters        answered by a line for each node
 *     stay            lives on when its parent ends; answered by "ok"
 *     outage I TEXT   replaces node I's outages, counted from now; answered by "ok" or an error
 *     set I TEXT      replaces all of node I's settings but its MTU; answered likewise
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
        "usage: linkemu [--nodes N] [--link TEXT]... [--check] [--hold]\n"
        "               [--single] [--control PATH]\n"
        "  --nodes N       number of nodes, 2 to 64 (default 2); node i is 10.77.0.(i + 1)\n"
        "  --link TEXT     impair a node's outgoing traffic; repeat for successive nodes.\n"
        "                  The last applies to all remaining nodes.  Example:\n"
        "                  loss=5%,burst=4,delay=2ms,jitter=500us,reorder=1%,duplicate=1%,\n"
        "                  corrupt=1%,rate=100mbit,queue=64k,mtu=1500,seed=7,\n"
        "                  medium=shared,outage=12s:4s:16s\n"
        "  --check         validate the links and exit with 0 (valid) or 2 (invalid)\n"
        "  --hold          only create the namespaces, plus one for a switch\n"
        "  --single        forward one packet per system call, as before Linux 6.2\n"
        "  --control PATH  control socket for the commands counters, stay, outage and set\n"
        "Prints READY and the namespaces, then forwards until SIGTERM or until its parent exits.\n"
        "Creates a user namespace when run without root.\n",
        to);
}

static struct rdt_link *open_link(void)
{
    const struct rdt_link_config perfect = {.loss = 0};
    struct rdt_link *link;

    if (rdt_link_open(&link, &perfect, 0)) {
        fputs("linkemu: out of memory\n", stderr);
        exit(1);
    }
    return link;
}

static void open_node(int i)
{
    struct node *node = &nodes[i];
    const char *text = text_count > 0 ? texts[i < text_count ? i : text_count - 1] : "";
    struct settings settings;
    char why[WHY_MAX];

    if (!settings_parse(&settings, text, why, sizeof why)) {
        fprintf(stderr, "linkemu: --link: %s\n", why);
        exit(2);
    }
    const struct rdt_link_config config = settings.link;

    if (config.mtu > 0 && config.mtu < PLACE_MTU_MIN) {
        fprintf(stderr, "linkemu: --link: mtu=%" PRIu32 ": expected %d to %d\n", config.mtu,
                PLACE_MTU_MIN, PLACE_MTU_MAX);
        exit(2);
    }
    snprintf(node->address, sizeof node->address, "10.77.0.%d", i + 1);
    node->mtu = config.mtu > 0 ? (int)config.mtu : PLACE_MTU_DEFAULT;
    if (i < text_count && rdt_link_warning(text, why, sizeof why))
        fprintf(stderr, "linkemu: warning: %s\n", why);
    node->up = open_link();
    if (node_count > NODES_MIN)
        node->down = open_link();
    configure_node(i, &settings, now_ns());
}

static bool read_count(const char *text)
{
    char *end;
    const long value = strtol(text, &end, 10);

    if (end == text || *end || value < NODES_MIN || value > NODES_MAX)
        return false;
    node_count = (int)value;
    return true;
}

static bool is_flag(const char *option)
{
    static const struct {
        const char *name;
        bool *value;
    } flags[] = {{"--check", &check}, {"--hold", &hold}, {"--single", &single}};

    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        if (strcmp(option, flags[i].name) == 0)
            return *flags[i].value = true;
    }
    return false;
}

/* false: not a command line of ours. */
static bool read_options(int argc, char **argv)
{
    node_count = NODES_MIN;
    for (int i = 1; i < argc; i++) {
        const char *value = i + 1 < argc ? argv[i + 1] : NULL;

        if (is_flag(argv[i]))
            continue;
        if (value && strcmp(argv[i], "--link") == 0 && text_count < NODES_MAX)
            texts[text_count++] = value;
        else if (value && strcmp(argv[i], "--control") == 0)
            control_path = value;
        else if (!value || strcmp(argv[i], "--nodes") != 0 || !read_count(value))
            return false;
        i++;
    }
    return true;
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
    print_ready(&hub);
    forward(); /* no links, no devices: only the control socket */
}

static void emulate(void)
{
    for (int i = 0; i < node_count; i++) {
        place_open(&nodes[i].place);
        place_add_tun(&nodes[i].place, nodes[i].address, nodes[i].mtu, !single);
    }
    for (int i = 0; i < node_count; i++)
        nodes[i].outages_ns = now_ns();
    print_ready(NULL);
    forward();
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
    for (int i = 0; i < (check ? text_count : node_count); i++)
        open_node(i);
    if (check)
        return 0;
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
    medium_close(&medium);
    return 0;
}
