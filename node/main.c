/* SPDX-License-Identifier: MIT */
/* gradwire-node: joins a coordinator and computes what it is given. */
#include <cluster/access/joining.h>
#include <cluster/group/packing.h>
#include <cluster/member/sampler.h>
#include <cluster/runtime/host.h>
#include <cluster/runtime/impair.h>
#include <cluster/runtime/memory_watch.h>
#include <cluster/runtime/process.h>
#include <cluster/runtime/shared_memory.h>
#include <cluster/util/budget.h>
#include <cluster/util/options.h>
#include <cluster/util/text.h>
#include <nn/mapping.h>
#include <nn/parallel.h>
#include <node/disk/disk_threads.h>
#include <node/doctor/doctor.h>
#include <node/federated/ledger.h>
#include <node/idle.h>
#include <node/invited.h>
#include <node/node.h>
#include <node/ticket_argument.h>

#include <errno.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    EXIT_BAD_USAGE = 2,
    WHY_MAX = OPTIONS_WHY_MAX,
    CONNECTIONS_MIN = 16,
    LOCAL_NODES_MAX = 1024
};

static const char help_text[] =
    "Usage: gradwire-node --join TICKET|HOST:PORT [options]\n"
    "\n"
    "Join a gradwire-coordinator and run the training or matrix tasks it assigns.\n"
    "Either program may be started first.\n"
    "\n"
    "Options:\n"
    "  --join TICKET      the word gw1... that the coordinator prints (default:\n"
    "                     GRADWIRE_TICKET).  HOST:PORT is enough with its user's home\n"
    "                     directory or a key file.  With -, as under --hosts, read\n"
    "                     the ticket from stdin, and exit when that closes\n"
    "  --doctor           check the network, key, version and data without joining,\n"
    "                     and print a fix for each problem\n"
    "  --bind ADDR        local address (default: any)\n"
    "  --name NAME        name in logs: 1 to 63 letters, digits, '.', '_' or '-'\n"
    "                     (default: HOSTNAME-PID)\n"
    "  --threads N        compute threads, 1 to 256 (default: the fastest number, up\n"
    "                     to the available CPUs)\n"
    "  --cpu-limit PERCENT\n"
    "                     use only this share of each compute thread, 1 to 100\n"
    "  --idle             use the CPUs and disks only while other programs do not\n"
    "  --rate-limit RATE  send at most this much, such as 20mbit or 500kbit\n"
    "  --memory MIB       memory for matrices and served models (default: half of\n"
    "                     the machine's for serve, all of it for matmul)\n"
    "  --device DEVICE    compute on cpu, gpu, gpu:N, opencl, or with auto on a GPU\n"
    "                     if that is faster (default: " DEVICE_DEFAULT ")\n"
    "  --data DIR         look for the data files here first; if there is no local\n"
    "                     copy, the coordinator sends the samples or matrices\n"
    "  --offer [NAME=]PATH[,LABELS]\n"
    "                     train on this private table, array or image folder, and\n"
    "                     join only federated runs; repeat it for several data sets.\n"
    "                     The node shows what a run will read, and asks first\n"
    "  --offer-test [NAME=]PATH[,LABELS]\n"
    "                     evaluate on these private samples\n"
    "  --require-secure N\n"
    "                     contribute only to secure sums, in a fixed group of at\n"
    "                     least N sites (default: 3); 1 allows any sum, even one that\n"
    "                     shows the coordinator this site's own values\n"
    "  --approve HASH     do not ask, and join only the federated run with this hash;\n"
    "                     repeatable.  With any, join every run\n"
    "  --record DIR       record the summed rows here, not beside the data\n"
    "  --consent HASH     with only --record: allow these changed rows, and exit\n"
    "  --set KEY=VALUE    how offered files are written: data.csv.*, data.train.arrays,\n"
    "                     data.test.arrays or data.image.*\n"
    "  --token-file FILE  a private file with the coordinator's key or ticket\n"
    "                     (default: GRADWIRE_KEY_FILE)\n"
    "  --plain            use no key, for a coordinator with --plain\n"
    "  --launched         use the key of a launcher's ranks; launch sets this\n"
    "  --wait SECONDS     exit after this long without a coordinator (default: never)\n"
    "  --stay             when a job ends, fails or refuses this node, wait for the\n"
    "                     next one instead of exiting.  A ticket opens no other run,\n"
    "                     so use a key file or the coordinator's home directory\n"
    "  --tcp              use TCP while UDP does not reach the coordinator, which\n"
    "                     needs --tcp too\n"
    "  --impair SPEC      simulate a bad network link, e.g. loss=5%,delay=2ms\n"
    "  --impair-peers SPEC\n"
    "                     the same, only for what is sent to other nodes\n"
    "  --trace FILE       write transport events as JSON lines\n"
    "  --pcap FILE        write a packet capture for Wireshark\n"
    "                     (--trace and --pcap overwrite FILE and have no size limit)\n"
    "  -h, --help         print this help\n"
    "  --version          print the version\n"
    "\n"
    "Exit codes:\n"
    "  0  the run ended, the node was drained, or it passed --doctor\n"
    "  1  other failure\n"
    "  2  invalid arguments or data\n"
    "  3  could not start, found no coordinator, was refused, or failed --doctor\n"
    "  4  stopped by a signal\n"
    "  7  forced exit: a second signal, at least 1 s after the first\n";

struct node_args {
    struct joining joining;
    char ticket[TICKET_WORD_MAX]; /* with --join -; otherwise "" */
    const char *bind, *name, *data, *impair, *impair_peers, *trace, *pcap, *cpu_limit, *memory,
        *device;
    uint32_t threads; /* 0: all cores */
    bool waits;
    uint32_t wait_s;
    const char *rate_limit, *consent;
    struct offers offers;
    bool stay, idle, tcp, doctor, help, version;
};

static int bad(char why[WHY_MAX], const char *what, const char *text)
{
    return options_fail("gradwire-node", what, text, why);
}

static int check_consent(const struct node_args *args, char why[WHY_MAX])
{
    if (args->joining.coordinator || args->offers.count > 0 || !args->offers.record_dir)
        return bad(why, "--consent is a command of its own, with only --record DIR", "");
    if (!site_record_is_hash(args->consent))
        return bad(why, "--consent: expected 32 hexadecimal digits, got ", args->consent);
    return 0;
}

static int give_consent(const struct node_args *args)
{
    char why[WHY_MAX];

    if (ledger_consent(args->offers.record_dir, args->consent, why, sizeof why) < 0) {
        fprintf(stderr, "gradwire-node: %s\n", why);
        return WORKER_NOT_STARTED;
    }
    printf("The rows with the hash %s may now enter sums. The coordinator can then work out how "
           "they differ from the site's earlier rows.\n",
           args->consent);
    return 0;
}

static int check_args(struct node_args *args, char why[WHY_MAX])
{
    struct joining *joining = &args->joining;

    if (args->consent)
        return check_consent(args, why);
    if (!joining->coordinator)
        joining->coordinator = getenv(TICKET_VARIABLE);
    if (!joining->coordinator)
        return bad(why, "--join is required, with a ticket or HOST:PORT", "");
    if (strcmp(joining->coordinator, "-") == 0 && (args->stay || joining->key_file))
        return bad(why, "--join - cannot be combined with --stay or --token-file", "");
    if (joining->is_plain && joining->key_file)
        return bad(why, "--plain cannot be combined with --token-file", "");
    if (args->impair && args->impair_peers)
        return bad(why, "--impair-peers cannot be combined with --impair", "");
    if (args->name && !body_name_ok(args->name))
        return bad(why, "--name: expected 1 to 63 letters, digits, '.', '_' or '-', got ",
                   args->name);
    if (args->offers.count > 0 && args->data)
        return bad(why, "--data cannot be combined with --offer", "");
    args->offers.has_node_name = args->name != NULL;
    return offers_finish(&args->offers, why, WHY_MAX);
}

static int add_offer(void *offers, const char *name, const char *value, char why[WHY_MAX])
{
    return offers_add_option(offers, name, value, why, WHY_MAX);
}

static int read_args(struct node_args *args, char **words, char why[WHY_MAX])
{
    const struct option table[] = {
        {"--join", .text = &args->joining.coordinator},
        {"--doctor", .given = &args->doctor},
        {"--bind", .text = &args->bind},
        {"--name", .text = &args->name},
        {"--threads", .number = &args->threads, .min = 1, .max = BUDGET_THREADS_MAX},
        {"--cpu-limit", .text = &args->cpu_limit},
        {"--rate-limit", .text = &args->rate_limit},
        {"--memory", .text = &args->memory},
        {"--device", .text = &args->device},
        {"--data", .text = &args->data},
        {"--offer", .take = add_offer},
        {"--offer-test", .take = add_offer},
        {"--require-secure", .take = add_offer},
        {"--approve", .take = add_offer},
        {"--record", .text = &args->offers.record_dir},
        {"--consent", .text = &args->consent},
        {"--set", .take = add_offer},
        {"--token-file", .text = &args->joining.key_file},
        {"--plain", .given = &args->joining.is_plain},
        {"--launched", .given = &args->joining.is_launched},
        {"--wait", .number = &args->wait_s, .max = 1 << 30, .given = &args->waits},
        {"--idle", .given = &args->idle},
        {"--stay", .given = &args->stay},
        {"--tcp", .given = &args->tcp},
        {"--impair", .text = &args->impair},
        {"--impair-peers", .text = &args->impair_peers},
        {"--trace", .text = &args->trace},
        {"--pcap", .text = &args->pcap},
        {"-h", .given = &args->help, .is_final = true},
        {"--help", .given = &args->help, .is_final = true},
        {"--version", .given = &args->version, .is_final = true},
        {.name = NULL},
    };
    struct options options = {
        .program = "gradwire-node", .tables = {table}, .context = &args->offers};

    if (options_read(&options, words, why) < 0)
        return -1;
    return args->help || args->version ? 0 : check_args(args, why);
}

static void on_event(void *state, const struct event *event, uint64_t now_ns)
{
    (void)state;
    (void)now_ns;
    fprintf(stderr, "%s\n", event->text);
}

static void on_record(void *state, const void *record, uint64_t now_ns)
{
    struct saved_run run;
    char why[WHY_MAX];

    (void)state;
    (void)now_ns;
    memcpy(&run, record, sizeof run);
    if (state_dir_write_saved(&run, why, sizeof why) < 0)
        fprintf(stderr, "warning: %s; resuming from this checkpoint needs a new --approve\n", why);
}

static int resolve_bind(struct rdt_addr *out, const char *bind, char why[WHY_MAX])
{
    char text[256];

    memset(out, 0, sizeof *out); /* any address, any port */
    if (!bind)
        return 0;
    text_format(text, sizeof text, strchr(bind, ':') && bind[0] != '[' ? "[%s]:0" : "%s:0", bind);
    return host_resolve(out, 1, text, why, WHY_MAX);
}

static bool is_directory(const char *path, char why[WHY_MAX])
{
    struct stat info;

    errno = ENOTDIR;
    if (stat(path, &info) == 0 && S_ISDIR(info.st_mode))
        return true;
    text_format(why, WHY_MAX, "--data %s: %s", path, strerror(errno));
    return false;
}

/* Local nodes are told by a signal that their coordinator is gone, however it went. */
static bool is_orphan(pid_t parent)
{
    int told = 0;

    return prctl(PR_GET_PDEATHSIG, &told) == 0 && told != 0 && getppid() != parent;
}

/* 0 or an exit code. */
static int configure_blocks(const struct node_args *args, struct node_config *node,
                            char why[WHY_MAX])
{
    uint32_t mib = 0;
    const struct option memory = {"--memory", .number = &mib, .min = 1, .max = 1 << 30};

    if (options_number(&memory, args->memory, why) < 0)
        return EXIT_BAD_USAGE;
    node->memory = (uint64_t)mib << 20;
    return 0;
}

/* 0 or an exit code. */
static int configure_device(const struct node_args *args, struct node_config *node,
                            char why[WHY_MAX])
{
    struct nn_error error;
    char name[DEVICE_CHOICE_TEXT_MAX];

    if (device_choice_parse(&node->device_choice, args->device, &error) < 0) {
        bad(why, "--device: ", error.text);
        return EXIT_BAD_USAGE;
    }
    node->is_stopping = process_stop_flag();
    if (!device_choice_is_named(node->device_choice))
        return 0;
    if (device_choice_check(node->device_choice, &error) < 0) {
        text_format(why, WHY_MAX, "--device %s: %s" DEVICE_REMEDY,
                    device_choice_text(node->device_choice, name), error.text);
        return WORKER_NOT_STARTED;
    }
    return 0;
}

/* A name that is not known yet is left to the worker, unless an option needs its address now.  0 or
 * an exit code. */
static int configure_join(struct node_args *args, struct worker_config *worker, char why[WHY_MAX])
{
    const struct job_key *key = &args->joining.key;
    char reason[WHY_MAX];

    args->joining.stays = args->stay && !args->doctor;
    if (!joining_read(&args->joining, worker, why, WHY_MAX))
        return EXIT_BAD_USAGE;
    if (key->path && rdt_key_warning(key->path, reason, sizeof reason))
        fprintf(stderr, "warning: key file %s\n", reason);
    if (args->ticket[0] && args->name)
        invited_succeed(key->bytes, args->name);
    const bool has_numeric_ticket = key->source == JOB_KEY_TICKET && !worker->resolver;

    if (!has_numeric_ticket) {
        struct lookup_result found;

        lookup_resolve(&found, worker->coordinator);
        if (found.count == 0 && (args->doctor || args->impair_peers)) {
            text_format(why, WHY_MAX, "%s", found.why);
            return WORKER_NOT_STARTED;
        }
        memcpy(worker->peers, found.addrs, sizeof worker->peers);
        worker->peers_count = found.count;
    }
    worker->stays = args->stay;
    if (!args->doctor && key->source != JOB_KEY_TICKET)
        worker_config_follow_address_file(worker);
    return 0;
}

/* Under `ulimit -v`, half must remain for the job.  A peer without a connection counts as
 * unreachable. */
static uint32_t connections_max(const struct machine_limits *machine)
{
    uint32_t count = PEERING_CONNECTIONS_MAX;

    while (count / 2 >= CONNECTIONS_MIN &&
           (double)host_limited_len(count) > machine->address_space / 2)
        count /= 2;
    return count;
}

static int check_local_nodes(char why[WHY_MAX])
{
    const char *value = getenv(MACHINE_LOCAL_NODES);
    uint32_t count;
    const struct option option = {MACHINE_LOCAL_NODES, .number = &count, .max = LOCAL_NODES_MAX};

    return value && value[0] ? options_number(&option, value, why) : 0;
}

/* The most threads that the node wants. */
static int count_threads(const struct node_args *args, const struct machine_limits *machine,
                         uint32_t *out, char why[WHY_MAX])
{
    const char *share = getenv(MACHINE_CPU_SHARE);
    uint32_t given = args->threads;
    const struct option option = {MACHINE_CPU_SHARE, .number = &given, .min = 1,
                                  .max = BUDGET_THREADS_MAX};

    if (given == 0 && share && share[0] && options_number(&option, share, why) < 0)
        return -1;
    *out = budget_for(machine, &(struct demand){.threads = given}).wanted;
    return 0;
}

static int read_rate_limit(const char *text, uint64_t *bits_per_s, char why[WHY_MAX])
{
    char reason[WHY_MAX];

    if (!text || rdt_rate_parse(bits_per_s, text, reason, sizeof reason) == 0)
        return 0;
    return bad(why, "--rate-limit: ", reason);
}

/* From the arguments to what worker and host want.  0 or an exit code. */
static int configure(struct node_args *args, struct node_config *node, struct host_config *host,
                     char why[WHY_MAX])
{
    char reason[IMPAIR_WHY_MAX];
    const struct machine_limits machine = machine_here();
    const char *impair = args->impair ? args->impair : args->impair_peers;
    const struct option cpu_limit = {"--cpu-limit", .number = &host->cpu_percent, .min = 1,
                                     .max = 100};
    int err;

    if (options_number(&cpu_limit, args->cpu_limit, why) < 0 || check_local_nodes(why) < 0 ||
        read_rate_limit(args->rate_limit, &host->rate_limit_bits_per_s, why) < 0)
        return EXIT_BAD_USAGE;
    host->connections_max = connections_max(&machine);
    host->impair = impair;
    host->impair_except = args->impair_peers ? node->worker.peers : NULL;
    if (impair && !impair_check(impair, reason)) {
        bad(why, args->impair ? "--impair: " : "--impair-peers: ", reason);
        return EXIT_BAD_USAGE;
    }
    if (impair && reason[0] != '\0')
        fprintf(stderr, "warning: %s: %s\n", args->impair ? "--impair" : "--impair-peers", reason);
    err = configure_join(args, &node->worker, why);
    if (err != 0)
        return err;
    err = resolve_bind(&host->bind, args->bind, why);
    if (err < 0)
        return err == RDT_EINVAL ? EXIT_BAD_USAGE : WORKER_NOT_STARTED;
    /* A tunnel's end is on loopback too, while the job is on other machines. */
    if (!args->bind && !args->tcp && !args->ticket[0])
        host->bind = args->joining.bind;
    host->key = job_key_bytes(&args->joining.key);
    host->key_finder = args->joining.key_finder;
    if (args->ticket[0] && !invited_watch(&host->bind, &node->worker.tunnel, why, WHY_MAX))
        return WORKER_NOT_STARTED;
    const bool has_alternatives = node->worker.peers_count > 1 || node->worker.tunnel.port != 0;

    if (has_alternatives || (node->worker.resolver && !args->doctor))
        host->handshake_ns = worker_handshake_ns;
    if (args->data && !is_directory(args->data, why))
        return EXIT_BAD_USAGE;
    process_choose_name(node->worker.name, args->name);
    if (count_threads(args, &machine, &node->worker.threads, why) < 0)
        return EXIT_BAD_USAGE;
    node->tunes_threads = args->threads == 0;
    node->data_dir = args->data;
    node->worker.wait_ns = args->waits ? (uint64_t)args->wait_s * 1000000000u : UINT64_MAX;
    if (getrandom(&node->worker.instance, sizeof node->worker.instance, 0) !=
        sizeof node->worker.instance) {
        text_format(why, WHY_MAX, "cannot get random bytes: %s", strerror(errno));
        return WORKER_FAILED;
    }
    return 0;
}

/* The host's callbacks get only the worker. */
static struct operand_disk *disk;

static void step(void *worker, const struct input *input, uint64_t now_ns, struct actions *out)
{
    disk_threads_clear_news(disk);
    worker_step(worker, input, now_ns, out);
}

static uint64_t deadline(const void *worker)
{
    return disk_threads_have_news(disk) ? 0 : worker_deadline(worker);
}

static void wake(void *host)
{
    host_wake(host);
}

static int run(struct node_config *node, struct host_config *host_config, char why[WHY_MAX])
{
    struct host_client client = {.step = step,
                                 .deadline = deadline,
                                 .run = worker_run,
                                 .on_event = on_event,
                                 .on_record = on_record,
                                 .on_turn = sampler_on_turn};
    struct worker *worker;
    struct host *host;
    int code = WORKER_FAILED;

    node->disk = disk = disk_threads_open(node->data_dir);
    if (node_open(&worker, node) < 0) {
        disk_threads_close(disk);
        text_format(why, WHY_MAX, "not enough memory");
        return code;
    }
#ifdef M_TRIM_THRESHOLD
    /* Every step allocates and frees its chunks; keep that memory instead of faulting it in again.
     */
    mallopt(M_TRIM_THRESHOLD, 64 << 20);
    mallopt(M_MMAP_THRESHOLD, 16 << 20); /* the same for the vectors of every segment */
#endif
    nn_thread_init();
    client.state = worker;
    host_config->why = why;
    host_config->why_cap = WHY_MAX;
    if (host_open(&host, host_config, &client) < 0) {
        code = WORKER_NOT_STARTED;
    } else {
        const struct rdt_addr local = host_local(host);

        invited_connect_tunnel(&local);
        sampler_start(worker, local);
        host_equip_neighbours(host, &worker_peering(worker)->neighbours);
        disk_threads_set_wake(disk, wake, host);
        code = host_run(host, why);
        if (code == HOST_EXIT_FAILED && node->worker.stays) { /* as when messages fill the memory */
            fprintf(stderr, "gradwire-node: %s\n", why);
            process_restart();
        }
        disk_threads_set_wake(disk, NULL, NULL);
        host_free(host);
    }
    worker_free(worker);
    disk_threads_close(disk);
    return code;
}

/* A recording that is not whole is an error where nothing else was. */
static int end_recording(struct recorder *recorder, int code, char why[WHY_MAX])
{
    char reason[WHY_MAX];

    if (recorder_close(recorder, reason, sizeof reason) == 0 || code != 0)
        return code;
    text_format(why, WHY_MAX, "%s", reason);
    return WORKER_FAILED;
}

/* 0 or an exit code. */
static int read_environment(struct worker_config *worker, struct host_config *host,
                            char why[WHY_MAX])
{
    const char *packing = getenv(PACKING_VARIABLE), *zone = getenv(ZONE_VARIABLE);
    const char *sharing = getenv(SHARED_MEMORY_VARIABLE);

    if (!packing_parse(&worker->packing, packing, host->key != NULL))
        text_format(why, WHY_MAX, PACKING_INVALID, packing);
    else if (!zone_name_parse(zone, &worker->zone))
        text_format(why, WHY_MAX, ZONE_INVALID, zone);
    else if (!shared_memory_parse(&host->may_share_memory, sharing))
        text_format(why, WHY_MAX, SHARED_MEMORY_INVALID, sharing);
    else
        return 0;
    return EXIT_BAD_USAGE;
}

/* `gradwire join --tcp` sets the variable. */
static enum host_tcp tcp_preference(void)
{
    const char *value = getenv("GRADWIRE_TCP");

    return value && strcmp(value, "prefer") == 0 ? HOST_TCP_PREFER : HOST_TCP_DIAL;
}

static void warn(const char *text)
{
    fprintf(stderr, "%s\n", text);
}

/* Before any thread starts.  0 or an exit code. */
static int set_up_process(struct node_args *args, char **argv, char why[WHY_MAX])
{
    if (args->idle && !args->doctor)
        idle_begin();
    if (args->stay && !args->doctor)
        process_allow_restart(argv);
    if (strcmp(args->joining.coordinator, "-") == 0) {
        if (!invited_read(args->ticket, why, WHY_MAX))
            return EXIT_BAD_USAGE;
        args->joining.coordinator = args->ticket;
    }
    /* No Ctrl-C reaches a member of `gradwire join`, which stops it and says why. */
    const bool is_member = getenv("GRADWIRE_LOCAL_MEMBER") != NULL;

    process_defer_stop(is_member ? NULL : "stopping; press Ctrl-C again to exit immediately\n");
    if (!getenv(MACHINE_LOCAL_NODES)) /* Otherwise its coordinator watches the same cgroup. */
        memory_watch_start(warn);
    return 0;
}

int main(int argc, char **argv)
{
    static struct node_args args;
    struct data_store store = {.sets = {{.data = NULL}}};
    struct node_config node = {.store = &store};
    struct host_config host = {.listen = true};
    char why[WHY_MAX] = "";
    int code;

    ticket_argument_hide(argv + (argc > 0));
    process_init();
    nn_set_changed_file_handler(process_exit_for_changed_data);
    if (read_args(&args, argv + (argc > 0), why) < 0) {
        fprintf(stderr, "gradwire-node: %s\n", why);
        return EXIT_BAD_USAGE;
    }
    if (args.help) {
        fputs(help_text, stdout);
        return 0;
    }
    if (args.version) {
        puts("gradwire-node " GRADWIRE_VERSION);
        return 0;
    }
    if (args.consent)
        return give_consent(&args);
    code = set_up_process(&args, argv, why);
    const pid_t parent = getppid();

    node.offers = args.offers.count > 0 ? &args.offers : NULL;
    host.listen = !node.offers && !args.doctor; /* otherwise it talks only to the coordinator */
    host.tcp = args.tcp ? tcp_preference() : HOST_TCP_OFF;
    if (code == 0)
        code = configure(&args, &node, &host, why);
    if (code == 0)
        code = configure_blocks(&args, &node, why);
    if (code == 0)
        code = configure_device(&args, &node, why);
    if (code == 0)
        code = read_environment(&node.worker, &host, why);
    if (code == 0 && node.offers && state_dir_open(node.offers, why, sizeof why) < 0)
        code = WORKER_NOT_STARTED;
    if (code == 0 && recorder_open(&host.recorder, args.trace, args.pcap, why, sizeof why) < 0)
        code = WORKER_NOT_STARTED;
    if (code == 0 && nn_isa_warning())
        fprintf(stderr, "gradwire-node: warning: %s\n", nn_isa_warning());
    if (code == 0)
        code = args.doctor ? doctor_run(&node, &host, why, sizeof why) : run(&node, &host, why);
    code = end_recording(host.recorder, code, why);
    if (code == WORKER_STOPPED && is_orphan(parent))
        text_format(why, sizeof why, "stopped: the parent process exited");
    if (why[0])
        fprintf(stderr, "gradwire-node: %s\n", why);
    rdt_wipe(&args.joining, sizeof args.joining);
    rdt_wipe(args.ticket, sizeof args.ticket);
    data_store_close(&store);
    return code;
}
