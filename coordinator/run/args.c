/* SPDX-License-Identifier: MIT */
#include <coordinator/run/args.h>

#include <cluster/util/cpus.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS_MAX = 256 };

static const char help_text[] =
    "gradwire-coordinator: trains a network over nodes, through packet loss, bit for bit\n"
    "\n"
    "  gradwire-coordinator train RUN.json [options]   train; nodes join by gradwire-node --join\n"
    "  gradwire-coordinator resume DIR [options]       go on with a run that was stopped or "
    "killed\n"
    "  gradwire-coordinator eval MODEL.safetensors RUN.json [options]   how good is it on "
    "data.test?\n"
    "  gradwire-coordinator plan RUN.json [--set A.B=V]... [--json]   layers, shapes, cost\n"
    "  gradwire-coordinator verify DIR_A DIR_B         same weights after every step?\n"
    "  gradwire-coordinator hash MODEL.safetensors     weights_xxh3 of a file\n"
    "                       (eval, hash: the directory of a run stands for its trained weights)\n"
    "  gradwire-coordinator matmul A.npy B.npy -o C.npy [options]   a product over nodes\n"
    "  gradwire-coordinator --version\n"
    "\n"
    "train:\n"
    "  --listen ADDR:PORT   where nodes join (default [::]:7171: every address, IPv4 too)\n"
    "  --nodes N            wait for N nodes (cluster.nodes)\n"
    "  --standalone N       start N nodes on this machine; 0: everything in this process\n"
    "  --threads N          threads of each local node (default: cores / local nodes)\n"
    "  --out DIR            run directory (default runs/NAME-TIME)\n"
    "  --set A.B=V          change a key of RUN.json, e.g. --set train.optimizer.lr=0.05; "
    "repeatable\n"
    "                       (train.strategy=local averages weights instead of adding gradients)\n"
    "  --impair SPEC        pass every datagram through a simulated link, e.g.\n"
    "                       loss=5%,delay=2ms,reorder=1%,duplicate=1%,corrupt=1%,seed=7\n"
    "  --trace FILE         what this process's connections do, a line of JSON each\n"
    "  --pcap FILE          the datagrams of this process, for Wireshark; like --trace it\n"
    "                       replaces a file that is there, and grows with all that is sent\n"
    "  --token-file FILE    only nodes that hold the same secret may join (16 to 1024 bytes)\n"
    "  --json               progress (stderr) and result (stdout) as one JSON object a line\n"
    "\n"
    "resume (with the options of train but --out): from the newest whole checkpoint in DIR, with "
    "any\n"
    "  number of nodes, to the same weights.  --set changes only cluster.*, train.checkpoint_* "
    "and\n"
    "  where the data files are.\n"
    "\n"
    "eval (and --set, --threads, --json):\n"
    "  --predictions F.npy  what the model gives for every sample: (samples, outputs); with "
    "cross_entropy\n"
    "                       before softmax\n"
    "  --samples FILE       of new samples without labels (IDX, .npy, .csv, .tsv) instead of "
    "data.test\n"
    "\n"
    "matmul (and --listen, --nodes, --standalone, --threads, --impair, --trace, --pcap, "
    "--token-file,\n"
    "  --json):\n"
    "  -o C.npy             where the result goes\n"
    "  --op OP              mul (default), or element by element: add, sub, avg\n"
    "  --weights X,Y        of A and B in avg (default 1,1)\n"
    "  --check              test every block (Freivalds); a node that computes wrong is named\n"
    "  --wait SECONDS       for the nodes, and for another when none is left (default 60)\n"
    "\n"
    "exit codes: 0 done, 1 anything else (verify: the weights differ), 2 usage, config or data,\n"
    "  3 could not start, 4 stopped by the user with the weights saved, 5 numeric failure,\n"
    "  6 too few nodes left, 7 told to stop again a second or more later: nothing is saved\n";

const char *args_help(void)
{
    return help_text;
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

static const char *const names[] = {"train", "eval", "verify", "hash", "matmul", "resume", "plan"};

/* Which commands an option is for. */
enum {
    FOR_TRAIN = 1 << COMMAND_TRAIN,
    FOR_RUN = FOR_TRAIN | 1 << COMMAND_RESUME,
    FOR_MATMUL = 1 << COMMAND_MATMUL,
    FOR_NODES = FOR_RUN | FOR_MATMUL,
    FOR_EVAL = 1 << COMMAND_EVAL,
    FOR_PLAN = 1 << COMMAND_PLAN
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
        text_format(why, ARGS_WHY_MAX, "%s %s: not a number from %u to %u", option->name, value,
                    option->min, option->max);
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
        text_format(why, ARGS_WHY_MAX, "%s: not for %s%s (see gradwire-coordinator --help)",
                    option->name, names[args->command], resume_out ? ", which goes on in DIR" : "");
        return -1;
    }
    if (option->flag)
        *option->flag = true;
    if (!option->text && !option->count)
        return 1;
    return value ? take_value(args, option, value, why) : bad(why, option->name, ": needs a value");
}

/* Returns how many words it took, 0: not an option. */
static int read_option(struct args *args, char **argv, char why[ARGS_WHY_MAX])
{
    const char *set = NULL;
    const struct option options[] = {
        {"--listen", FOR_NODES, .text = &args->listen},
        {"--nodes", FOR_NODES, NULL, &args->nodes, 1, 64, &args->has_nodes},
        {"--standalone", FOR_NODES, NULL, &args->standalone, 0, 64, NULL},
        {"--threads", FOR_NODES | FOR_EVAL, NULL, &args->threads, 1, THREADS_MAX, NULL},
        {"--out", FOR_TRAIN, .text = &args->out},
        {"--set", FOR_RUN | FOR_EVAL | FOR_PLAN, .text = &set},
        {"--impair", FOR_NODES, .text = &args->impair},
        {"--trace", FOR_NODES, .text = &args->trace},
        {"--pcap", FOR_NODES, .text = &args->pcap},
        {"--token-file", FOR_NODES, .text = &args->token_file},
        {"--json", FOR_NODES | FOR_EVAL | FOR_PLAN, .flag = &args->json},
        {"--predictions", FOR_EVAL, .text = &args->predictions},
        {"--samples", FOR_EVAL, .text = &args->samples},
        {"-o", FOR_MATMUL, .text = &args->out},
        {"--op", FOR_MATMUL, .text = &args->op},
        {"--weights", FOR_MATMUL, .text = &args->weights},
        {"--check", FOR_MATMUL, .flag = &args->check},
        {"--wait", FOR_MATMUL, NULL, &args->wait_s, 0, 1 << 30, &args->has_wait},
    };

    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        int took;

        if (strcmp(argv[0], options[i].name) != 0)
            continue;
        took = take_option(args, &options[i], argv[1], why);
        if (took > 0 && set && args->sets_count == ARGS_SETS_MAX)
            return bad(why, "--set: ", "given too often");
        if (took > 0 && set)
            args->sets[args->sets_count++] = set;
        return took;
    }
    return 0;
}

static int read_command(struct args *args, const char *word, char why[ARGS_WHY_MAX])
{
    static const char *const later[] = {"doctor", "status", "top", "stop", "serve", "explain"};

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
    for (size_t i = 0; i < sizeof later / sizeof *later; i++) {
        if (strcmp(word, later[i]) == 0)
            return bad(
                why, word,
                ": not in this version; there are train, resume, eval, plan, verify, hash, matmul");
    }
    text_format(
        why, ARGS_WHY_MAX,
        "%s: unknown command; there are train, resume, eval, plan, verify, hash, matmul (see "
        "gradwire-coordinator --help)",
        word);
    return -1;
}

/* Options that do not go together. */
static int check_options(const struct args *args, char why[ARGS_WHY_MAX])
{
    if (args->command == COMMAND_MATMUL && !args->out)
        return bad(why, "matmul needs -o C.npy", "");
    if (args->command == COMMAND_TRAIN && args->out && !args->out[0])
        return bad(why, "--out \"\": an empty name; it takes that of a directory", "");
    if (args->samples && !args->predictions)
        return bad(why, "--samples needs --predictions F.npy",
                   ": without labels they are the result");
    if (args->token_file && args->where == WHERE_STANDALONE && args->standalone == 0)
        return bad(why, "--token-file needs nodes", ": --standalone 0 has none");
    return 0;
}

static int check(struct args *args, char why[ARGS_WHY_MAX])
{
    bool two = args->command == COMMAND_EVAL || args->command == COMMAND_VERIFY ||
               args->command == COMMAND_MATMUL;

    if (!args->first || (two && !args->second)) {
        static const char *const needs[] = {
            "train needs RUN.json",         "eval needs MODEL.safetensors or DIR, and RUN.json",
            "verify needs DIR_A and DIR_B", "hash needs MODEL.safetensors or DIR",
            "matmul needs A.npy and B.npy", "resume needs DIR",
            "plan needs RUN.json"};

        return bad(why, needs[args->command], "");
    }
    if (args->second && !two)
        return bad(why, args->second, ": one argument too many");
    if (args->where == WHERE_STANDALONE && args->listen)
        return bad(why, "--standalone and --listen", ": choose one");
    if (args->where == WHERE_STANDALONE && args->has_nodes && args->nodes != args->standalone)
        return bad(why, "--standalone and --nodes", ": choose one");
    return check_options(args, why);
}

int args_read(struct args *args, int argc, char **argv, char why[ARGS_WHY_MAX])
{
    memset(args, 0, sizeof *args);
    if (argc < 2)
        return bad(why, "no command",
                   "; there are train, resume, eval, plan, verify, hash, matmul");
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
            if (args->second)
                return bad(why, argv[i], ": one argument too many");
            if (args->first)
                args->second = argv[i];
            else
                args->first = argv[i];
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
