/* SPDX-License-Identifier: MIT */
/* rdt-cat's command line and connection setup. */
#include "invite.h"
#include "relay.h"
#include "tunnel/saved_key.h"
#include "tunnel/tunnel.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <rdt/key.h>
#include <rdt/link.h>
#include <rdt/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum {
    EXIT_USAGE = 2,
    EXIT_NO_CONNECTION = 3,
    REJECTIONS_POLL_NS = 250000000,
    FIRST_FREE_PORT = 1024,
    PRIVILEGED_PORT_OFFSET = 8000, /* 22 becomes 8022 */
    SERVICES_TEXT_MAX = 2 * SERVICES_MAX * (SERVICE_NAME_MAX + 16),
    NOTE_MAX = PATH_MAX + 100,
};

static const char usage[] =
    "Usage: rdt-cat [OPTION]... HOST:PORT\n"
    "       rdt-cat [OPTION]... --listen [HOST]:PORT\n"
    "       rdt-cat [OPTION]... --listen [HOST]:PORT --to [NAME=][HOST:]PORT\n"
    "       rdt-cat [OPTION]... HOST:PORT --from [NAME=][HOST:]PORT\n"
    "       rdt-cat --keygen FILE\n"
    "Copies standard input to the peer, and the peer's data to standard output.\n"
    "With --to and --from, it is a tunnel for TCP connections instead.\n"
    "--listen makes a key and prints the command for the other side,\n"
    "which has the key in the environment variable " INVITE_VARIABLE ".\n"
    "\n"
    "Options:\n"
    "  -l, --listen           wait for the other side; port 0 picks a free port\n"
    "      --to [NAME=][HOST:]PORT\n"
    "                         offer this TCP target to the other side\n"
    "      --from [NAME=][HOST:]PORT\n"
    "                         accept TCP connections for the other side's --to\n"
    "                         of that name; either side may repeat both options,\n"
    "                         and their default host is 127.0.0.1\n"
    "      --from [NAME=]-    carry one connection on standard input and output\n"
    "  -k, --key-file FILE    use this key; the peer needs the same file\n"
    "      --keygen FILE      write a new key file and exit\n"
    "      --plain            send clear text, without a key; both sides need it\n"
    "  -t, --tcp              use TCP while UDP does not pass; both sides need it\n"
    "  -n, --no-input         do not read standard input\n"
    "  -w, --timeout SECONDS  give up on a peer that does not respond (default 10\n"
    "                         while connecting, and then 60, or 900\n"
    "                         in a tunnel)\n"
    "      --rate-limit RATE  send at most this much, e.g. 20mbit\n"
    "  -q, --quiet            print only errors\n"
    "      --impair LINK      impair received packets, e.g. loss=5%,delay=20ms\n"
    "  -h, --help             show this help\n"
    "      --version          show the version\n";

enum key_source { KEY_NONE, KEY_FILE, KEY_VARIABLE, KEY_NEW };

struct options {
    const char *address;
    const char *impair;
    const char *key_file;
    struct services to;
    struct services from;
    uint64_t rate_limit_bits_per_s;
    uint64_t timeout_ns;
    bool has_timeout;
    bool listen;
    bool no_input;
    bool plain;
    bool quiet;
    bool tcp;
};

static uint64_t parse_timeout(const char *text)
{
    char *end;
    const double seconds = strtod(text, &end);

    if (*end == '\0' && seconds >= 0.1 && seconds <= 86400)
        return (uint64_t)(seconds * 1e9);
    fprintf(stderr, "rdt-cat: --timeout is '%s'; it must be from 0.1 to 86400 seconds\n", text);
    exit(EXIT_USAGE);
}

static uint64_t parse_rate(const char *text)
{
    char why[400];
    uint64_t bits_per_s;

    if (rdt_rate_parse(&bits_per_s, text, why, sizeof why) == 0)
        return bits_per_s;
    fprintf(stderr, "rdt-cat: --rate-limit: %s\n", why);
    exit(EXIT_USAGE);
}

static void add_service(struct services *services, const char *option, const char *text)
{
    const char *problem = services_add(services, text);

    if (!problem)
        return;
    fprintf(stderr, "rdt-cat: %s %s: %s\n", option, text, problem);
    exit(EXIT_USAGE);
}

static int keygen(const char *path)
{
    char why[400];

    if (rdt_key_create(path, why, sizeof why) == 0)
        return 0;
    fprintf(stderr, "rdt-cat: cannot create %s\n", why);
    return EXIT_USAGE;
}

static const struct option names[] = {{"listen", no_argument, NULL, 'l'},
                                      {"no-input", no_argument, NULL, 'n'},
                                      {"timeout", required_argument, NULL, 'w'},
                                      {"quiet", no_argument, NULL, 'q'},
                                      {"impair", required_argument, NULL, 'i'},
                                      {"help", no_argument, NULL, 'h'},
                                      {"key-file", required_argument, NULL, 'k'},
                                      {"keygen", required_argument, NULL, 'g'},
                                      {"plain", no_argument, NULL, 'p'},
                                      {"version", no_argument, NULL, 'V'},
                                      {"tcp", no_argument, NULL, 't'},
                                      {"to", required_argument, NULL, 'T'},
                                      {"from", required_argument, NULL, 'F'},
                                      {"rate-limit", required_argument, NULL, 'r'},
                                      {NULL, 0, NULL, 0}};

static struct options parse(int argc, char **argv)
{
    struct options o = {.timeout_ns = 10000000000};
    int option;

    while ((option = getopt_long(argc, argv, "lk:ntw:qh", names, NULL)) != -1) {
        switch (option) {
        case 'l':
            o.listen = true;
            break;
        case 'n':
            o.no_input = true;
            break;
        case 'p':
            o.plain = true;
            break;
        case 't':
            o.tcp = true;
            break;
        case 'w':
            o.timeout_ns = parse_timeout(optarg);
            o.has_timeout = true;
            break;
        case 'q':
            o.quiet = true;
            break;
        case 'i':
            o.impair = optarg;
            break;
        case 'k':
            o.key_file = optarg;
            break;
        case 'T':
            add_service(&o.to, "--to", optarg);
            break;
        case 'F':
            add_service(&o.from, "--from", optarg);
            break;
        case 'r':
            o.rate_limit_bits_per_s = parse_rate(optarg);
            break;
        case 'g':
            exit(keygen(optarg));
        case 'h':
            exit(fputs(usage, stdout) < 0);
        case 'V':
            exit(printf("rdt-cat %s\n", rdt_version()) < 0);
        default:
            exit(EXIT_USAGE);
        }
    }
    if (argc - optind != 1) {
        fputs("rdt-cat: expected one address, HOST:PORT; see rdt-cat --help\n", stderr);
        exit(EXIT_USAGE);
    }
    o.address = argv[optind];
    return o;
}

static bool is_tunnel(const struct options *o)
{
    return o->to.named.count > 0 || o->from.named.count > 0;
}

/* NULL: there is none. */
static const char *find_conflict(const struct options *o)
{
    if (services_use_stdio(&o->from) && (o->listen || o->to.named.count + o->from.named.count > 1))
        return "--from - cannot be combined with --listen, --to or a further --from";
    if (services_use_stdio(&o->from) && o->no_input)
        return "--from - cannot be combined with --no-input; redirect the input from /dev/null";
    if (is_tunnel(o) && o->plain)
        return "a tunnel always needs a key, so it cannot be combined with --plain";
    return NULL;
}

static enum key_source read_key(const char *path, uint8_t key[RDT_KEY_BYTES])
{
    char why[400];

    if (rdt_key_read(key, path, why, sizeof why) == 0)
        return KEY_FILE;
    fprintf(stderr, "rdt-cat: %s\n", why);
    exit(EXIT_USAGE);
}

/* Fills in `key` unless the source is KEY_NONE. */
static enum key_source find_key(const struct options *o, uint8_t key[RDT_KEY_BYTES])
{
    const char *secret = getenv(INVITE_VARIABLE);

    if (o->key_file)
        return read_key(o->key_file, key);
    if (o->plain)
        return KEY_NONE;
    if (secret) {
        const int err = rdt_key_derive(key, secret, strlen(secret));

        if (!err)
            return KEY_VARIABLE;
        fprintf(stderr, "rdt-cat: " INVITE_VARIABLE " has %zu bytes (allowed: %d to %d): %s\n",
                strlen(secret), RDT_SECRET_MIN, RDT_SECRET_MAX, rdt_strerror(err));
        exit(EXIT_USAGE);
    }
    if (!o->listen) {
        fprintf(stderr,
                "rdt-cat: a connection to %s needs a key; run the command that the "
                "listener printed, or give both sides --key-file%s\n",
                o->address, is_tunnel(o) ? "" : " or --plain");
        exit(EXIT_USAGE);
    }
    if (getrandom(key, RDT_KEY_BYTES, 0) == RDT_KEY_BYTES)
        return KEY_NEW;
    fprintf(stderr, "rdt-cat: cannot make a key: %s\n", strerror(errno));
    exit(EXIT_NO_CONNECTION);
}

static void report_rejections(struct rdt_listener *listener)
{
    char peer[RDT_ADDR_TEXT_MAX];
    struct rdt_rejection rejection;

    while (rdt_listener_next_rejection(listener, &rejection)) {
        rdt_addr_format(&rejection.peer, peer);
        fprintf(stderr, "rdt-cat: refused %s: %s\n", peer, rdt_key_problem(rejection.reason));
    }
}

/* One above the target's, so that both sides can be tried on one machine, and never privileged. */
static uint16_t suggest_port(uint16_t target_port)
{
    if (target_port < FIRST_FREE_PORT)
        return (uint16_t)(target_port + PRIVILEGED_PORT_OFFSET);
    return (uint16_t)(target_port < UINT16_MAX ? target_port + 1 : target_port - 1);
}

static void print_listening(const struct options *o, const struct rdt_addr *local)
{
    char text[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(local, text);
    if (!o->quiet)
        fprintf(stderr, "listening on %s\n", text);
}

static int show_key(const struct invitation *invitation, char *why, size_t why_cap)
{
    if (invite_print(invitation) == 0)
        return 0;
    snprintf(why, why_cap, "cannot show the new key privately: %s; use --key-file",
             strerror(errno));
    return RDT_ESYS;
}

static int accept_one(struct rdt_socket **out, const struct options *o,
                      const struct rdt_socket_config *config, bool has_new_key)
{
    struct invitation invitation = {.key = config->endpoint->key, .tcp = o->tcp};
    struct rdt_listener *listener;
    int err = o->tcp ? rdt_listen_tcp(&listener, o->address, config)
                     : rdt_listen(&listener, o->address, config);

    if (err)
        return err;
    rdt_listener_address(listener, &invitation.local);
    print_listening(o, &invitation.local);
    if (has_new_key && show_key(&invitation, config->why, config->why_cap)) {
        rdt_listener_close(listener);
        return RDT_ESYS;
    }
    do {
        err = rdt_accept(listener, out, REJECTIONS_POLL_NS);
        report_rejections(listener);
    } while (err == RDT_ETIMEDOUT);
    rdt_listener_close(listener);
    return err;
}

static struct rdt_config endpoint_config(const struct options *o, const uint8_t *key)
{
    struct rdt_config endpoint = {.size = sizeof endpoint,
                                  .connections_max = 4,
                                  .key = key,
                                  .rate_limit_bits_per_s = o->rate_limit_bits_per_s};

    /* These are the library's defaults, except that a closed stream has less time. */
    if (o->tcp && !o->has_timeout) {
        endpoint.dead_ns = o->timeout_ns;
        endpoint.ping_ns = 500000000;
        endpoint.outage_ns = 60000000000;
    }
    return endpoint;
}

/* Errors are left to the driver, which reads the settings again. */
static void warn_of_link(const char *text)
{
    char why[256];

    if (rdt_link_warning(text, why, sizeof why))
        fprintf(stderr, "rdt-cat: warning: --impair: %s\n", why);
}

static int report_setup_failure(int err, const char *why)
{
    fprintf(stderr, "rdt-cat: %s\n", why[0] ? why : rdt_strerror(err));
    return err == RDT_EINVAL ? EXIT_USAGE : EXIT_NO_CONNECTION;
}

static void append(char text[SERVICES_TEXT_MAX], const char *separator, const char *word)
{
    const size_t len = strlen(text);

    snprintf(text + len, SERVICES_TEXT_MAX - len, "%s%s", separator, word);
}

/* The options of the other side.  Only its user knows which of its ports to offer. */
static void suggest_services(const struct options *o, const struct tunnel *tunnel,
                             char text[SERVICES_TEXT_MAX])
{
    bool is_taken[UINT16_MAX + 1] = {false};
    char port[sizeof "65535"];

    for (size_t i = 0; i < o->to.named.count; i++)
        is_taken[tunnel_target(tunnel, i).port] = true;
    for (size_t i = 0; i < o->to.named.count; i++) {
        uint16_t number = suggest_port(tunnel_target(tunnel, i).port);

        while (is_taken[number])
            number = number < UINT16_MAX ? (uint16_t)(number + 1) : FIRST_FREE_PORT;
        is_taken[number] = true;
        snprintf(port, sizeof port, "%u", number);
        append(text, " --from ", o->to.named.names[i]);
        append(text, o->to.named.names[i][0] ? "=" : "", port);
    }
    for (size_t i = 0; i < o->from.named.count; i++) {
        append(text, " --to ", o->from.named.names[i]);
        append(text, o->from.named.names[i][0] ? "=" : "", "PORT");
    }
}

static void print_entrances(const struct options *o, const struct tunnel *tunnel)
{
    char text[RDT_ADDR_TEXT_MAX];

    for (size_t i = 0; i < o->from.named.count; i++) {
        const struct rdt_addr local = tunnel_entrance(tunnel, i);
        const char *name = o->from.named.names[i];

        rdt_addr_format(&local, text);
        fprintf(stderr, "listening on %s%s%s\n", text, name[0] ? " for " : "", name);
    }
}

/* Replaces a new key by the one that this command used before, and writes a line for the user. */
static void keep_key(const struct options *o, uint8_t key[RDT_KEY_BYTES], char note[NOTE_MAX])
{
    char path[PATH_MAX], why[400] = "port 0 changes with each start";
    const char *colon = strrchr(o->address, ':');
    const bool has_fixed_port = colon && strtoul(colon + 1, NULL, 10) > 0;

    if (has_fixed_port &&
        saved_key_find(path, o->address, &o->to, &o->from, why, sizeof why) == 0) {
        read_key(path, key);
        snprintf(note, NOTE_MAX, "a restart keeps this key, until you delete %s", path);
        return;
    }
    snprintf(note, NOTE_MAX, "a restart makes a different key, unless you give --key-file: %s",
             why);
}

/* Wipes the key, and returns the exit status. */
static int run_tunnel(const struct options *o, uint8_t key[RDT_KEY_BYTES], enum key_source source)
{
    char why[400] = "", note[NOTE_MAX], services[SERVICES_TEXT_MAX] = "";
    const bool quiet = o->quiet || services_use_stdio(&o->from);

    if (source == KEY_NEW)
        keep_key(o, key, note);
    const struct rdt_config endpoint = endpoint_config(o, key);
    const struct tunnel_config config = {.address = o->address,
                                         .to = &o->to,
                                         .from = &o->from,
                                         .listen = o->listen,
                                         .tcp = o->tcp,
                                         .quiet = quiet,
                                         .impair = o->impair,
                                         .endpoint = &endpoint,
                                         .connect_ns = o->timeout_ns,
                                         .dead_ns = o->has_timeout ? o->timeout_ns : 0};
    struct tunnel *tunnel;
    int err = tunnel_open(&tunnel, &config, why, sizeof why);

    if (err)
        return report_setup_failure(err, why);
    struct invitation invitation = {
        .key = key, .local = tunnel_local(tunnel), .tcp = o->tcp, .services = services};

    if (o->listen)
        print_listening(o, &invitation.local);
    if (!quiet)
        print_entrances(o, tunnel);
    if (source == KEY_NEW) {
        suggest_services(o, tunnel, services);
        err = show_key(&invitation, why, sizeof why);
    }
    rdt_wipe(key, RDT_KEY_BYTES);
    if (err) {
        tunnel_close(tunnel);
        return report_setup_failure(err, why);
    }
    if (source == KEY_NEW)
        fprintf(stderr, "%s\n", note);
    err = tunnel_run(tunnel);
    tunnel_close(tunnel);
    if (err == RDT_EREFUSED)
        return EXIT_NO_CONNECTION;
    return err ? EXIT_FAILURE : 0;
}

/* Likewise. */
static int run_copy(const struct options *o, uint8_t key[RDT_KEY_BYTES], enum key_source source)
{
    char why[400] = "";
    const struct rdt_config endpoint = endpoint_config(o, source == KEY_NONE ? NULL : key);
    const struct rdt_uring_config driver = {.size = sizeof driver, .impair = o->impair};
    const struct rdt_socket_config config = {.size = sizeof config,
                                             .why = why,
                                             .why_cap = sizeof why,
                                             .message_max = RELAY_MESSAGE_MAX,
                                             .endpoint = &endpoint,
                                             .driver = &driver,
                                             .dead_ns = o->has_timeout ? o->timeout_ns : 0,
                                             .plain = o->plain};
    const bool is_interactive = isatty(STDIN_FILENO) && isatty(STDOUT_FILENO);
    const struct relay_config relay = {
        .no_input = o->no_input || (isatty(STDIN_FILENO) && !is_interactive),
        .shows_progress = !o->quiet && isatty(STDERR_FILENO) && !is_interactive,
        .shows_warning = !o->quiet};
    struct rdt_socket *socket = NULL;
    int err;

    if (o->listen)
        err = accept_one(&socket, o, &config, source == KEY_NEW);
    else if (o->tcp)
        err = rdt_dial_tcp(&socket, o->address, &config, o->timeout_ns, NULL);
    else
        err = rdt_dial(&socket, o->address, &config, o->timeout_ns);
    rdt_wipe(key, RDT_KEY_BYTES);
    if (err)
        return report_setup_failure(err, why);
    relay_run(socket, &relay);
    return 0;
}

int main(int argc, char **argv)
{
    char why[400];
    const struct options o = parse(argc, argv);
    const char *conflict = find_conflict(&o);
    uint8_t key[RDT_KEY_BYTES];

    if (conflict)
        return report_setup_failure(RDT_EINVAL, conflict);
    if (fcntl(STDIN_FILENO, F_GETFD) < 0 || fcntl(STDOUT_FILENO, F_GETFD) < 0) {
        fputs("rdt-cat: standard input and output must be open; use /dev/null\n", stderr);
        return EXIT_USAGE;
    }
    /* A socket must not take the place of standard error, or messages would mix with its data. */
    if (fcntl(STDERR_FILENO, F_GETFD) < 0 && open("/dev/null", O_WRONLY) != STDERR_FILENO)
        return EXIT_USAGE;
    if (!o.quiet && o.impair)
        warn_of_link(o.impair);
    const enum key_source source = find_key(&o, key);

    if (!o.quiet && o.key_file && rdt_key_warning(o.key_file, why, sizeof why))
        fprintf(stderr, "rdt-cat: warning: %s\n", why);
    signal(SIGPIPE, SIG_IGN);
    return is_tunnel(&o) ? run_tunnel(&o, key, source) : run_copy(&o, key, source);
}
