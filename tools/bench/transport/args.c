/* SPDX-License-Identifier: MIT */
/* Command line and result lines of the transport benchmarks. */
#include "args.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* What set_option says of words that it does not take. */
enum { UNKNOWN = 0, BAD_VALUE = -1, NO_VALUE = -2 };

enum { OPTION_NAME_MAX = 32 };

static const char usage[] =
    "usage: %s ROLE [OPTION VALUE ...]\n"
    "roles (server, client):\n"
    "  recv    send    bulk transfer\n"
    "  pong    ping    request and reply; pong runs until it is stopped\n"
    "  mirror  both    one message in each direction at the same time\n"
    "  hold    idle    many idle connections\n"
    "  swap    swap    peer_udp: --bytes in each direction, --count times; --ip is the other end\n"
    "options (defaults in parentheses):\n"
    "  --ip ADDRESS    server address (127.0.0.1)\n"
    "  --port P        server port (7700)\n"
    "  --bytes N       recv, send: bytes to transfer (256000000)\n"
    "  --secs S        time limit; hold, idle: duration once all are connected (8)\n"
    "  --size B        ping, both: message size, up to 64 MiB; set on both sides (64)\n"
    "  --reply B       ping: reply size; set on both sides (same as --size)\n"
    "  --budget B      ping: bytes of each message that may be lost (0)\n"
    "  --count K       ping, both: messages; hold, idle: connections (20000)\n"
    "  --peers N       recv: wait for N senders, which share --bytes (1)\n"
    "  --threads N     recv: threads sharing the port; send: threads with one connection\n"
    "                  each, sharing --bytes (1)\n"
    "  --endpoints N   send: endpoints polled by one thread, sharing --bytes; recv needs\n"
    "                  --peers N (1)\n"
    "  --socket N      size of each socket buffer in bytes (the library's default)\n"
    "  --settle S      recv: exclude the first S seconds from the result (0)\n"
    "                  defaults-bench, TCP and QUIC also take it for ping\n"
    "  --start NS      defaults-bench, TCP, QUIC: send connects at this CLOCK_MONOTONIC time,\n"
    "                  and recv measures the --secs seconds that follow\n"
    "  --dead S        seconds of silence before a peer times out (the library's default)\n"
    "  --mss N         largest UDP payload (from the route's MTU)\n"
    "  --chunk N       recv, send: bytes per message (1048576)\n"
    "  --wnd N         use a fixed congestion window of N bytes\n"
    "  --cc NAME       congestion control: auto, bbr, cubic, lan (auto)\n"
    "  --mode LIST     comma-separated: spin, no-gso, no-gro, epoll, and\n"
    "                  encrypt   use a fixed key; chacha: the same without AES\n"
    "                  rounds    recv, send: start messages together; the first is warm-up\n"
    "                  segments  recv: count bytes in the receive buffers, without a copy\n"
    "                  arrival   pong, ping: one-way time; both must run on one machine\n"
    "  --impair TEXT   use a simulated link: loss=5%%,delay=1ms,...\n"
    "  --trace FILE    write connection events as JSON lines\n"
    "  --pcap FILE     capture datagrams for Wireshark (tools/wireshark/rdt.lua); like\n"
    "                  --trace, it overwrites FILE and has no size limit\n"
    "  --stats         print the transport's counters at the end\n";

__attribute__((noreturn)) static void refuse(const char *program, const char *what, const char *why,
                                             const char *value)
{
    fprintf(stderr, "%s: %s: %s%s%s\n", program, what, why, value ? ": " : "", value ? value : "");
    fprintf(stderr, "%s --help lists roles and options\n", program);
    exit(2);
}

static bool read_number(uint64_t *out, const char *text, uint64_t min, uint64_t max)
{
    char *end;
    unsigned long long value;

    errno = 0;
    value = strtoull(text, &end, 10);
    if (errno || end == text || *end || *text == '-' || value < min || value > max)
        return false;
    *out = value;
    return true;
}

static bool read_seconds(double *out, const char *text, double min)
{
    char *end;
    double value = strtod(text, &end);

    if (end == text || *end || !(value >= min && value <= 86400))
        return false;
    *out = value;
    return true;
}

struct number {
    const char *option;
    uint64_t min;
    uint64_t max;
    enum { U16, U32, U64, SIZE } type;
    size_t at; /* in struct args */
};

static const struct number numbers[] = {
    {"--port", 1, 65535, U16, offsetof(struct args, port)},
    {"--mss", 88, 65507, U32, offsetof(struct args, mss)},
    {"--wnd", 1, UINT64_MAX / 2, U64, offsetof(struct args, window)},
    {"--bytes", 1, UINT64_MAX / 2, U64, offsetof(struct args, bytes)},
    {"--start", 1, UINT64_MAX / 2, U64, offsetof(struct args, start_ns)},
    {"--size", 1, ARGS_MESSAGE_MAX, SIZE, offsetof(struct args, size)},
    {"--reply", 1, ARGS_MESSAGE_MAX, SIZE, offsetof(struct args, reply)},
    {"--budget", 0, ARGS_MESSAGE_MAX, SIZE, offsetof(struct args, budget)},
    {"--count", 1, 100000000, SIZE, offsetof(struct args, count)},
    {"--peers", 1, 65536, SIZE, offsetof(struct args, peers)},
    {"--threads", 1, 256, SIZE, offsetof(struct args, threads)},
    {"--endpoints", 1, 4096, SIZE, offsetof(struct args, endpoints)},
    {"--socket", 4096, 1 << 30, SIZE, offsetof(struct args, socket)},
    {"--chunk", 1, UINT32_MAX, SIZE, offsetof(struct args, chunk)},
};

static const struct number *find_number(const char *option)
{
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++)
        if (strcmp(option, numbers[i].option) == 0)
            return &numbers[i];
    return NULL;
}

static bool set_number(struct args *a, const struct number *n, const char *text)
{
    void *to = (char *)a + n->at;
    uint64_t value;

    if (!read_number(&value, text, n->min, n->max))
        return false;
    switch (n->type) {
    case U16:
        *(uint16_t *)to = (uint16_t)value;
        break;
    case U32:
        *(uint32_t *)to = (uint32_t)value;
        break;
    case U64:
        *(uint64_t *)to = value;
        break;
    case SIZE:
        *(size_t *)to = (size_t)value;
        break;
    }
    return true;
}

static const char **find_text(struct args *a, const char *option)
{
    if (strcmp(option, "--ip") == 0)
        return &a->ip;
    if (strcmp(option, "--mode") == 0)
        return &a->mode;
    if (strcmp(option, "--cc") == 0)
        return &a->cc;
    if (strcmp(option, "--impair") == 0)
        return &a->impair;
    if (strcmp(option, "--trace") == 0)
        return &a->trace;
    return strcmp(option, "--pcap") == 0 ? &a->pcap : NULL;
}

static double *find_seconds(struct args *a, const char *option)
{
    if (strcmp(option, "--secs") == 0)
        return &a->secs;
    if (strcmp(option, "--settle") == 0)
        return &a->settle;
    return strcmp(option, "--dead") == 0 ? &a->dead : NULL;
}

/* Returns how many words it took, or what is wrong. */
static int set_option(struct args *a, const char *option, const char *value)
{
    const struct number *number = find_number(option);
    const char **text = find_text(a, option);
    double *seconds = find_seconds(a, option);

    if (strcmp(option, "--stats") == 0) {
        a->stats = true;
        return 1;
    }
    if (!number && !text && !seconds)
        return UNKNOWN;
    if (!value)
        return NO_VALUE;
    if (text)
        *text = value;
    else if (seconds ? !read_seconds(seconds, value, seconds == &a->settle ? 0 : 1e-9)
                     : !set_number(a, number, value))
        return BAD_VALUE;
    return 2;
}

/* Reads "--name value" or "--name=value" from `words`, which ends with NULL.  Returns how many
 * words it took. */
static int read_option(struct args *a, const char *program, char *const *words)
{
    const char *equals = strchr(words[0], '='), *value = equals ? equals + 1 : words[1];
    char option[OPTION_NAME_MAX];

    snprintf(option, sizeof option, "%.*s", (int)strcspn(words[0], "="), words[0]);
    const int taken = set_option(a, option, value);

    if (taken == UNKNOWN)
        refuse(program, words[0], "unknown option", NULL);
    if (taken == NO_VALUE)
        refuse(program, option, "needs a value", NULL);
    if (taken == BAD_VALUE)
        refuse(program, option, "bad value", value);
    if (equals && taken == 1)
        refuse(program, option, "takes no value", NULL);
    return equals ? 1 : taken;
}

static bool is_role(const char *word)
{
    static const char *const roles[] = {"recv",   "send", "ping", "pong", "both",
                                        "mirror", "hold", "idle", "swap"};

    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++)
        if (strcmp(word, roles[i]) == 0)
            return true;
    return false;
}

struct args args_parse(int argc, char **argv)
{
    struct args a = {
        .role = argc > 1 ? argv[1] : "",
        .ip = "127.0.0.1",
        .mode = "",
        .port = 7700,
        .size = 64,
        .count = 20000,
        .peers = 1,
        .threads = 1,
        .endpoints = 1,
        .bytes = 256000000,
        .secs = 8,
    };
    int i = 2;

    for (int k = 1; k < argc; k++) {
        if (strcmp(argv[k], "-h") == 0 || strcmp(argv[k], "--help") == 0) {
            printf(usage, argv[0]);
            exit(0);
        }
    }
    if (argc < 2) {
        fprintf(stderr, usage, argc > 0 ? argv[0] : "bench");
        exit(2);
    }
    if (!is_role(a.role))
        refuse(argv[0], a.role, "no such role", NULL);
    while (i < argc)
        i += read_option(&a, argv[0], &argv[i]);
    return a;
}

bool args_role_is(const struct args *args, const char *role)
{
    return strcmp(args->role, role) == 0;
}

void args_lack_role(const struct args *args, const char *program)
{
    fprintf(stderr, "%s: does not support the role %s\n", program, args->role);
    exit(2);
}

bool args_mode_has(const struct args *args, const char *word)
{
    const size_t len = strlen(word);

    for (const char *at = args->mode; *at;) {
        const size_t n = strcspn(at, ",");

        if (n == len && memcmp(at, word, len) == 0)
            return true;
        at += n;
        at += *at == ',';
    }
    return false;
}

double clock_seconds(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

void report_receive(uint64_t bytes, double secs)
{
    printf("RECV bytes=%llu secs=%.6f\n", (unsigned long long)bytes, secs);
    fflush(stdout);
}

static int compare(const void *a, const void *b)
{
    const double x = *(const double *)a;
    const double y = *(const double *)b;

    return (x > y) - (x < y);
}

static double at_share(const double *sorted, size_t count, double share)
{
    size_t i = (size_t)((double)count * share);

    return sorted[i < count ? i : count - 1];
}

void report_ping(double *samples_us, size_t count)
{
    if (count == 0) {
        printf("PING n=0\n");
    } else {
        qsort(samples_us, count, sizeof *samples_us, compare);
        printf("PING n=%zu p50=%.1f p95=%.1f p99=%.1f p999=%.1f max=%.1f\n", count,
               at_share(samples_us, count, 0.5), at_share(samples_us, count, 0.95),
               at_share(samples_us, count, 0.99), at_share(samples_us, count, 0.999),
               samples_us[count - 1]);
    }
    fflush(stdout);
}
