/* SPDX-License-Identifier: MIT */
/*
 * Checks a back end against the scalar reference, bit for bit, on a list of seeded workloads.
 *
 * Threads take seeds in turn and compute what is expected.  They share one device, which only one
 * of them uses at a time.
 */
#include "must.h"
#include "nn/src/model/graph.h"
#include "outcome.h"

#include <nn/parallel.h>

#include <getopt.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

enum { THREADS_MAX = 256, FAILURES_SHOWN = 3, EXIT_USAGE = 2 };

static const char usage[] =
    "usage: compare_backends [OPTION...]\n"
    "  --device NAME  cpu (the default), cuda or opencl\n"
    "  --oracle NAME  reference (the default), or cpu, which is far faster\n"
    "  --list NAME    small (the default), large or networks\n"
    "  --seed N       the first seed; alone, the only one\n"
    "  --seeds N      how many (default 100)\n"
    "  --kinds A,B    draw only dense layers and these, such as conv,relu,max_pool\n"
    "  --checks A,B   some of gradient, evaluate, infer, diverge and train\n"
    "  --threads N    work on so many seeds at once (default 1)\n"
    "  --verbose      print each workload before it runs\n";

static const char *const device_names[] = {
    [NN_DEVICE_CUDA] = "cuda", [NN_DEVICE_OPENCL] = "opencl", "cpu"};
static const char *const list_names[LISTS] = {"small", "large", "networks"};
static const char *const check_names[CHECKS] = {"gradient", "evaluate", "infer", "diverge",
                                                "train"};

enum { DEVICE_CPU = 2, DEVICES, ORACLES = 2 };

static const char *const oracle_names[ORACLES] = {"reference", "cpu"};
static const struct backend *const oracles[ORACLES] = {&backend_reference, &backend_cpu};

struct settings {
    struct workload_options first;
    uint64_t seeds;
    unsigned device, oracle, checks, threads;
    bool is_verbose;
};

struct run {
    struct settings settings;
    struct nn_device *device;
    pthread_mutex_t device_lock, output_lock;
    atomic_uint_fast64_t taken;
    uint64_t failures; /* under output_lock */
};

/* ---------- options ---------- */

static _Noreturn void refuse(const char *argument)
{
    fprintf(stderr, "not understood: %s\n%s", argument, usage);
    exit(EXIT_USAGE);
}

static uint64_t parse_number(const char *text, uint64_t least, uint64_t most)
{
    char *end;
    const uint64_t number = strtoull(text, &end, 10);

    if (end == text || *end != '\0' || number < least || number > most)
        refuse(text);
    return number;
}

static unsigned parse_name(const char *text, const char *const *names, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(text, names[i]) == 0)
            return i;
    }
    refuse(text);
}

static unsigned parse_set(char *text, const char *const *names, unsigned count)
{
    unsigned set = 0;

    for (const char *name = strtok(text, ","); name != NULL; name = strtok(NULL, ","))
        set |= 1u << parse_name(name, names, count);
    if (set == 0)
        refuse("an empty list");
    return set;
}

static unsigned parse_kinds(char *text)
{
    const char *names[NN_KINDS];

    for (unsigned kind = 0; kind < NN_KINDS; kind++)
        names[kind] = kind_name((enum nn_kind)kind);
    return parse_set(text, names, NN_KINDS);
}

static struct settings parse_settings(int argc, char **argv)
{
    static const struct option options[] = {
        {"device", required_argument, NULL, 'd'}, {"oracle", required_argument, NULL, 'o'},
        {"list", required_argument, NULL, 'l'},   {"seed", required_argument, NULL, 's'},
        {"seeds", required_argument, NULL, 'n'},  {"kinds", required_argument, NULL, 'k'},
        {"checks", required_argument, NULL, 'c'}, {"threads", required_argument, NULL, 't'},
        {"verbose", no_argument, NULL, 'v'},      {NULL, 0, NULL, 0}};
    struct settings s = {.first.kinds = ~0u, .device = DEVICE_CPU, .checks = ~0u, .threads = 1};
    uint64_t default_seeds = 100;

    for (int option; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        if (option == 'd') {
            s.device = parse_name(optarg, device_names, DEVICES);
        } else if (option == 'o') {
            s.oracle = parse_name(optarg, oracle_names, ORACLES);
        } else if (option == 'l') {
            s.first.list = (enum workload_list)parse_name(optarg, list_names, LISTS);
        } else if (option == 's') {
            s.first.seed = parse_number(optarg, 0, UINT32_MAX);
            default_seeds = 1;
        } else if (option == 'n') {
            s.seeds = parse_number(optarg, 1, UINT32_MAX);
        } else if (option == 'k') {
            s.first.kinds = parse_kinds(optarg);
        } else if (option == 'c') {
            s.checks = parse_set(optarg, check_names, CHECKS);
        } else if (option == 't') {
            s.threads = (unsigned)parse_number(optarg, 1, THREADS_MAX);
        } else if (option == 'v') {
            s.is_verbose = true;
        } else {
            refuse(argv[optind - 1]);
        }
    }
    if (optind < argc)
        refuse(argv[optind]);
    s.seeds = s.seeds > 0 ? s.seeds : default_seeds;
    s.first.may_round = s.device == DEVICE_CPU;
    return s;
}

/* ---------- one seed ---------- */

static void report_failure(struct run *run, uint64_t seed, const struct backend *backend,
                           const struct workload *workload, const char *differences)
{
    pthread_mutex_lock(&run->output_lock);
    printf("FAILED on %s: --list %s --seed %" PRIu64 "\n", backend->name,
           list_names[run->settings.first.list], seed);
    if (run->failures++ < FAILURES_SHOWN) {
        workload_print(workload, stdout);
        fputs(differences, stdout);
    } else {
        printf("%.*s\n", (int)strcspn(differences, "\n"), differences);
    }
    fflush(stdout);
    pthread_mutex_unlock(&run->output_lock);
}

static bool check_backend(struct run *run, uint64_t seed, const struct backend *backend,
                          const struct workload *workload, const struct outcome *expected)
{
    struct outcome got;
    char *differences = NULL;
    size_t len = 0;
    FILE *text = open_memstream(&differences, &len);

    assert(text != NULL);
    if (run->device != NULL)
        pthread_mutex_lock(&run->device_lock);
    outcome_open(&got, backend, run->device, workload, run->settings.checks);
    if (run->device != NULL)
        pthread_mutex_unlock(&run->device_lock);
    const bool matches = outcome_matches(&got, expected, workload, text);

    fclose(text);
    if (!matches)
        report_failure(run, seed, backend, workload, differences);
    free(differences);
    outcome_close(&got);
    return matches;
}

static void check_seed(struct run *run, uint64_t seed)
{
    struct workload_options options = run->settings.first;
    struct workload workload;
    struct outcome expected;

    options.seed = seed;
    workload_open(&workload, &options);
    if (run->settings.is_verbose) {
        pthread_mutex_lock(&run->output_lock);
        printf("seed %" PRIu64 "\n", seed);
        workload_print(&workload, stdout);
        fflush(stdout);
        pthread_mutex_unlock(&run->output_lock);
    }
    outcome_open(&expected, oracles[run->settings.oracle], NULL, &workload, run->settings.checks);
    if (run->device != NULL)
        check_backend(run, seed, &backend_device, &workload, &expected);
    else if (check_backend(run, seed, &backend_cpu, &workload, &expected))
        check_backend(run, seed, &backend_cpu_packed, &workload, &expected);
    outcome_close(&expected);
    workload_close(&workload);
}

static void *check_seeds(void *arg)
{
    struct run *run = arg;

    nn_thread_init();
    for (uint64_t i; (i = atomic_fetch_add(&run->taken, 1)) < run->settings.seeds;)
        check_seed(run, run->settings.first.seed + i);
    return NULL;
}

int main(int argc, char **argv)
{
    struct run run = {.settings = parse_settings(argc, argv),
                      .device_lock = PTHREAD_MUTEX_INITIALIZER,
                      .output_lock = PTHREAD_MUTEX_INITIALIZER};
    const struct settings *settings = &run.settings;
    pthread_t threads[THREADS_MAX] = {0};
    struct nn_error error;

    if (settings->device != DEVICE_CPU &&
        nn_device_acquire(&run.device, (enum nn_device_kind)settings->device, 0, &error) < 0) {
        fprintf(stderr, "%s: %s\n", device_names[settings->device], error.text);
        return EXIT_FAILURE;
    }
    for (unsigned i = 1; i < settings->threads; i++)
        must(pthread_create(&threads[i], NULL, check_seeds, &run));
    check_seeds(&run);
    for (unsigned i = 1; i < settings->threads; i++)
        must(pthread_join(threads[i], NULL));
    printf("%" PRIu64 " of %" PRIu64 " seeds differ on %s\n", run.failures, settings->seeds,
           run.device ? nn_device_report(run.device).name : nn_isa());
    if (run.device != NULL)
        nn_device_release(run.device);
    return run.failures == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
