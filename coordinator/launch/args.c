/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/args.h>

#include <cluster/util/cpus.h>
#include <cluster/util/text.h>
#include <coordinator/launch/standalone.h>
#include <coordinator/membership/members.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS_MAX = 256, QUEUE_MAX = 256 };

static const char help_text[] =
    "Usage: gradwire-coordinator COMMAND [options]\n"
    "\n"
    "Train neural networks and multiply matrices on machines running gradwire-node.\n"
    "\n"
    "Commands:\n"
    "  init DATA            inspect a table, .npz file or image folder and write a\n"
    "                       configuration for it\n"
    "  train RUN.json       train a model\n"
    "  resume DIR           resume a run from its newest valid checkpoint\n"
    "  launch RUN.json      train or resume as one rank of srun, mpirun or torchrun\n"
    "  eval MODEL RUN.json  evaluate a model on data.test\n"
    "  predict DIR DATA     apply a trained run to new data and write CSV\n"
    "  plan RUN.json        print layer shapes and estimated costs\n"
    "  verify DIR_A DIR_B   compare the weights of two runs at every step\n"
    "  hash MODEL           print the hash of the weights (weights_xxh3)\n"
    "  matmul A.npy B.npy -o C.npy\n"
    "                       multiply matrices or vectors (.npy or CSV)\n"
    "  serve                stay up as a matrix service and inference server\n"
    "  status DIR           print a run's progress, node metrics and bottleneck\n"
    "  top DIR              watch a run in the terminal\n"
    "  stop DIR             stop a run with a checkpoint, and wait for it\n"
    "  drain DIR NODE       take a node out of a run without losing work\n"
    "  report DIR...        write an HTML page that shows or compares up to 16 runs\n"
    "  keygen FILE          write a new random key for --token-file\n"
    "MODEL is a .safetensors file or a run directory.\n"
    "\n"
    "Cluster options (train, resume, matmul, serve):\n"
    "  --listen ADDR:PORT   address for nodes to join (default [::]:7171: all IPv4\n"
    "                       and IPv6 addresses)\n"
    "  --nodes N            wait for N nodes, 1 to 1024 (overrides cluster.nodes)\n"
    "  --standalone N       start N local nodes; 0 computes in this process\n"
    "  --threads N          threads per local node, 1 to 256 (default: available\n"
    "                       CPUs divided by local nodes); also for eval\n"
    "  --token-file FILE    encrypt, and admit only nodes with this key (see keygen)\n"
    "  --impair SPEC        simulate a bad network link, e.g. loss=5%,delay=2ms or\n"
    "                       reorder=1%,duplicate=1%,corrupt=1%,seed=7\n"
    "  --trace FILE         write transport events as JSON lines\n"
    "  --pcap FILE          write a packet capture for Wireshark\n"
    "                       (both overwrite FILE and have no size limit)\n"
    "\n"
    "Configuration options (init, train, resume, eval, predict, plan):\n"
    "  --set KEY=VALUE      override a key, e.g. train.optimizer.lr=0.05; repeatable.\n"
    "                       resume accepts only cluster.*, train.checkpoint_*,\n"
    "                       train.federated.deadline_s and data file paths;\n"
    "                       init only data.csv.*, data.columns.*,\n"
    "                       data.train.arrays, data.validation and train.seed\n"
    "\n"
    "init options:\n"
    "  --label COLUMN       column of classes: a name, first, last or '#3'\n"
    "  --target COLUMNS     columns of numbers to predict, separated by commas\n"
    "  -o RUN.json          output file (default run.json)\n"
    "\n"
    "predict options:\n"
    "  -o OUT.csv           output file (default: standard output)\n"
    "\n"
    "train options:\n"
    "  --out DIR            run directory (default runs/NAME-TIME)\n"
    "  --replay DIR         repeat the decisions and update order of the run in DIR\n"
    "\n"
    "launch options (also --set, --threads and --token-file):\n"
    "  --out DIR            run directory (default runs/NAME-JOB)\n"
    "  --wait SECONDS       time to wait for rank 0 (default 300)\n"
    "\n"
    "eval options:\n"
    "  --predictions F.npy  write the model's outputs, one row per sample (logits\n"
    "                       if the loss is cross_entropy or bce)\n"
    "  --samples FILE       use unlabelled samples in any data format instead\n"
    "                       of data.test; requires --predictions\n"
    "\n"
    "matmul options:\n"
    "  -o C.npy             output file\n"
    "  --op OP              mul (default), or element-wise add, sub or avg\n"
    "  --weights X,Y        weights of A and B for avg (default 1,1)\n"
    "  --check              verify each block (Freivalds) and report faulty nodes\n"
    "  --wait SECONDS       time to wait for nodes at the start, or after all have\n"
    "                       failed (default 60)\n"
    "\n";

/* A second string, because C guarantees only 4095 characters in one. */
static const char help_rest[] =
    "serve options (also --check and --wait):\n"
    "  --socket PATH        Unix socket for matrix clients (default gradwire.sock,\n"
    "                       or none with --model)\n"
    "  --model NAME=DIR     serve the trained run in DIR over HTTP; repeatable\n"
    "  --queue N            requests in progress per model, 1 to 256 (default 128)\n"
    "  --distribute         use the nodes even when this process would be faster\n"
    "  --out DIR            directory for status, top, stop and drain (default: none)\n"
    "\n"
    "HTTP options (train, resume, serve):\n"
    "  --http ADDR:PORT     address of the dashboard, /metrics and inference; :PORT\n"
    "                       is loopback (default: none, or :8000 with --model)\n"
    "  --http-token-file FILE\n"
    "                       bearer token; required unless ADDR is loopback\n"
    "\n"
    "report options:\n"
    "  -o OUT.html          output file (default report.html)\n"
    "\n"
    "General options:\n"
    "  --json               print progress (stderr) and the result (stdout) as JSON\n"
    "                       lines; not for init, predict, verify, hash, top, stop,\n"
    "                       drain or report\n"
    "  -h, --help           print this help\n"
    "  --version            print the version\n"
    "\n"
    "Exit codes:\n"
    "  0  success\n"
    "  1  other failure; for verify, the weights differ\n"
    "  2  invalid arguments, configuration or data\n"
    "  3  could not start\n"
    "  4  stopped by a signal or by stop; training saves weights and a checkpoint\n"
    "  5  numeric failure (NaN or infinity)\n"
    "  6  too few nodes remain\n"
    "  7  forced exit without saving: a second signal, at least 1 s after the first\n";

const char *args_help(void)
{
    static char whole[sizeof help_text + sizeof help_rest];

    memcpy(whole, help_text, sizeof help_text);
    memcpy(whole + sizeof help_text - 1, help_rest, sizeof help_rest);
    return whole;
}

static int to_count(const char *text, uint32_t max, uint32_t *out)
{
    char *end;
    unsigned long value;

    errno = 0;
    value = strtoul(text, &end, 10);
    if (errno || end == text || *end || text[0] == '-' || value > max)
        return -1;
    *out = (uint32_t)value;
    return 0;
}

static const char *const names[] = {"train", "eval", "verify",  "hash",   "matmul", "resume",
                                    "plan",  "init", "predict", "launch", "keygen", "status",
                                    "top",   "stop", "drain",   "report", "serve"};

/* Which commands an option is for. */
enum {
    FOR_TRAIN = 1 << COMMAND_TRAIN,
    FOR_RUN = FOR_TRAIN | 1 << COMMAND_RESUME,
    FOR_MATMUL = 1 << COMMAND_MATMUL,
    FOR_SERVE = 1 << COMMAND_SERVE,
    FOR_NODES = FOR_RUN | FOR_MATMUL | FOR_SERVE,
    FOR_EVAL = 1 << COMMAND_EVAL,
    FOR_PLAN = 1 << COMMAND_PLAN,
    FOR_LAUNCH = 1 << COMMAND_LAUNCH,
    FOR_STATUS = 1 << COMMAND_STATUS,
    FOR_REPORT = 1 << COMMAND_REPORT,
    FOR_INIT = 1 << COMMAND_INIT,
    FOR_PREDICT = 1 << COMMAND_PREDICT
};

struct option {
    const char *name;
    int commands;
    const char **text; /* where the value goes, as it is */
    uint32_t *count;   /* or as a number */
    uint32_t min, max;
    bool *flag; /* or that it was given; without text and count it has no value */
};

static int bad(char why[ARGS_WHY_MAX], const char *what, const char *value)
{
    text_format(why, ARGS_WHY_MAX, "%s%s (see gradwire-coordinator --help)", what, value);
    return -1;
}

static int take_value(struct args *args, const struct option *option, const char *value,
                      char why[ARGS_WHY_MAX])
{
    if (option->text)
        *option->text = value;
    else if (to_count(value, option->max, option->count) < 0 || *option->count < option->min) {
        text_format(why, ARGS_WHY_MAX, "%s %s: expected an integer from %u to %u", option->name,
                    value, option->min, option->max);
        return -1;
    }
    if (option->count == &args->standalone)
        args->where = WHERE_STANDALONE;
    return 2;
}

/* One that is there.  Returns how many words it took, or negative. */
static int take_option(struct args *args, const struct option *option, const char *value,
                       char why[ARGS_WHY_MAX])
{
    bool resume_out = args->command == COMMAND_RESUME && option->text == &args->out;

    if (!(option->commands & 1 << args->command)) {
        text_format(why, ARGS_WHY_MAX,
                    "%s: not an option of %s%s (see gradwire-coordinator --help)", option->name,
                    names[args->command], resume_out ? ", which writes to DIR" : "");
        return -1;
    }
    if (option->flag)
        *option->flag = true;
    if (!option->text && !option->count)
        return 1;
    return value ? take_value(args, option, value, why) : bad(why, option->name, ": missing value");
}

/* Returns how many words it took, 0: not an option. */
static int read_option(struct args *args, char **argv, char why[ARGS_WHY_MAX])
{
    const char *set = NULL, *model = NULL;
    const struct option options[] = {
        {"--listen", FOR_NODES, .text = &args->listen},
        {"--nodes", FOR_NODES, NULL, &args->nodes, 1, COORD_NODES_MAX, &args->has_nodes},
        {"--standalone", FOR_NODES, NULL, &args->standalone, 0, STANDALONE_MAX, NULL},
        {"--threads", FOR_LAUNCH | FOR_NODES | FOR_EVAL, NULL, &args->threads, 1, THREADS_MAX,
         NULL},
        {"--replay", FOR_TRAIN, .text = &args->replay},
        {"--out", FOR_SERVE | FOR_LAUNCH | FOR_TRAIN, .text = &args->out},
        {"--set", FOR_LAUNCH | FOR_RUN | FOR_EVAL | FOR_PLAN | FOR_INIT | FOR_PREDICT,
         .text = &set},
        {"--impair", FOR_NODES, .text = &args->impair},
        {"--trace", FOR_NODES, .text = &args->trace},
        {"--pcap", FOR_NODES, .text = &args->pcap},
        {"--token-file", FOR_LAUNCH | FOR_NODES, .text = &args->token_file},
        {"--json", FOR_STATUS | FOR_LAUNCH | FOR_NODES | FOR_EVAL | FOR_PLAN, .flag = &args->json},
        {"--predictions", FOR_EVAL, .text = &args->predictions},
        {"--samples", FOR_EVAL, .text = &args->samples},
        {"--label", FOR_INIT, .text = &args->label},
        {"--target", FOR_INIT, .text = &args->target},
        {"-o", FOR_REPORT | FOR_MATMUL | FOR_INIT | FOR_PREDICT, .text = &args->out},
        {"--op", FOR_MATMUL, .text = &args->op},
        {"--weights", FOR_MATMUL, .text = &args->weights},
        {"--check", FOR_MATMUL | FOR_SERVE, .flag = &args->check},
        {"--wait", FOR_LAUNCH | FOR_MATMUL | FOR_SERVE, NULL, &args->wait_s, 0, 1 << 30,
         &args->has_wait},
        {"--socket", FOR_SERVE, .text = &args->socket},
        {"--http", FOR_RUN | FOR_SERVE, .text = &args->http},
        {"--http-token-file", FOR_RUN | FOR_SERVE, .text = &args->http_token_file},
        {"--model", FOR_SERVE, .text = &model},
        {"--queue", FOR_SERVE, NULL, &args->queue, 1, QUEUE_MAX, NULL},
        {"--distribute", FOR_SERVE, .flag = &args->distribute},
    };

    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        int took;

        if (strcmp(argv[0], options[i].name) != 0)
            continue;
        took = take_option(args, &options[i], argv[1], why);
        if (took > 0 && set && args->sets_count == ARGS_SETS_MAX) {
            text_format(why, ARGS_WHY_MAX, "--set: too many overrides; the maximum is %d",
                        ARGS_SETS_MAX);
            return -1;
        }
        if (took > 0 && set)
            args->sets[args->sets_count++] = set;
        if (model && args->models_count == ARGS_MODELS_MAX) {
            text_format(why, ARGS_WHY_MAX, "--model: too many; the maximum is %d", ARGS_MODELS_MAX);
            return -1;
        }
        if (model)
            args->models[args->models_count++] = model;
        return took;
    }
    return 0;
}

static int read_command(struct args *args, const char *word, char why[ARGS_WHY_MAX])
{
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strcmp(word, names[i]) == 0) {
            args->command = (enum command)i;
            return 0;
        }
    }
    if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "help") == 0) {
        args->command = COMMAND_HELP;
        return 0;
    }
    if (strcmp(word, "--version") == 0) {
        args->command = COMMAND_VERSION;
        return 0;
    }
    text_format(
        why, ARGS_WHY_MAX,
        "%s: unknown command; expected one of train, resume, eval, plan, verify, hash, "
        "matmul, init, predict, launch, keygen, serve, status, top, stop, drain, report (see "
        "gradwire-coordinator --help)",
        word);
    return -1;
}

/* Options that do not go together. */
static int check_options(const struct args *args, char why[ARGS_WHY_MAX])
{
    if (args->command == COMMAND_MATMUL && !args->out)
        return bad(why, "matmul needs -o C.npy", "");
    if ((1 << args->command & (FOR_TRAIN | FOR_LAUNCH | FOR_SERVE)) && args->out && !args->out[0])
        return bad(why, "--out \"\": expected a directory name", "");
    if (args->http_token_file && !args->http && args->command != COMMAND_SERVE)
        return bad(why, "--http-token-file needs --http ADDR:PORT", "");
    if (args->label && args->target)
        return bad(why, "--label and --target", " cannot be used together");
    if (args->samples && !args->predictions)
        return bad(why, "--samples needs --predictions F.npy",
                   ": unlabelled samples cannot be scored");
    if (args->token_file && args->where == WHERE_STANDALONE && args->standalone == 0)
        return bad(why, "--token-file needs nodes", ": --standalone 0 does not use the network");
    return 0;
}

static int check(struct args *args, char why[ARGS_WHY_MAX])
{
    bool two = args->command == COMMAND_DRAIN || args->command == COMMAND_EVAL ||
               args->command == COMMAND_VERIFY || args->command == COMMAND_MATMUL ||
               args->command == COMMAND_PREDICT;

    if (args->command == COMMAND_SERVE && args->first)
        return bad(why, args->first, ": unexpected argument; a model is given as --model NAME=DIR");
    if (args->command != COMMAND_SERVE && (!args->first || (two && !args->second))) {
        static const char *const needs[] = {"train needs RUN.json",
                                            "eval needs MODEL.safetensors or DIR, and RUN.json",
                                            "verify needs DIR_A and DIR_B",
                                            "hash needs MODEL.safetensors or DIR",
                                            "matmul needs A.npy and B.npy",
                                            "resume needs DIR",
                                            "plan needs RUN.json",
                                            "init needs DATA",
                                            "predict needs DIR and DATA",
                                            "launch needs RUN.json",
                                            "keygen needs FILE",
                                            "status needs DIR",
                                            "top needs DIR",
                                            "stop needs DIR",
                                            "drain needs DIR and NODE",
                                            "report needs at least one DIR"};

        return bad(why, needs[args->command], "");
    }
    if (args->second && !two)
        return bad(why, args->second, ": unexpected argument");
    if (args->where == WHERE_STANDALONE && args->listen)
        return bad(why, "--standalone and --listen", " cannot be used together");
    if (args->where == WHERE_STANDALONE && args->has_nodes && args->nodes != args->standalone)
        return bad(why, "--standalone and --nodes", " cannot be used together");
    return check_options(args, why);
}

static int take_operand(struct args *args, const char *word, char why[ARGS_WHY_MAX])
{
    if (args->runs_count == ARGS_RUNS_MAX) {
        text_format(why, ARGS_WHY_MAX, "report: too many runs; the maximum is %d", ARGS_RUNS_MAX);
        return -1;
    }
    if (args->second)
        return bad(why, word, ": unexpected argument");
    if (args->command == COMMAND_REPORT)
        args->runs[args->runs_count++] = word;
    else if (args->first)
        args->second = word;
    if (!args->first)
        args->first = word;
    return 0;
}

int args_read(struct args *args, int argc, char **argv, char why[ARGS_WHY_MAX])
{
    memset(args, 0, sizeof *args);
    if (argc < 2)
        return bad(why, "missing command",
                   "; expected one of train, resume, eval, plan, verify, hash, matmul, init, "
                   "predict, launch, serve, status, top, stop, drain, report");
    args->program = argv[0];
    if (read_command(args, argv[1], why) < 0)
        return -1;
    for (int i = 2; i < argc && args->command < COMMAND_HELP;) {
        int took;

        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            args->command = COMMAND_HELP;
            return 0;
        }
        took = read_option(args, argv + i, why);
        if (took < 0)
            return -1;
        if (took == 0) {
            if (argv[i][0] == '-' && argv[i][1])
                return bad(why, argv[i], ": unknown option");
            if (take_operand(args, argv[i], why) < 0)
                return -1;
            took = 1;
        }
        i += took;
    }
    return args->command >= COMMAND_HELP ? 0 : check(args, why);
}

uint32_t args_threads(const struct args *args)
{
    uint32_t nodes = args->where == WHERE_STANDALONE && args->standalone ? args->standalone : 1;
    uint32_t threads;

    if (args->threads)
        return args->threads;
    threads = cpus_available() / nodes;
    if (threads > THREADS_MAX)
        return THREADS_MAX;
    return threads ? threads : 1;
}
