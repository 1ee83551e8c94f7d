/* SPDX-License-Identifier: MIT */
/* gradwire-coordinator: what each command does, in order. */
#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <coordinator/cmd/eval.h>
#include <coordinator/cmd/init.h>
#include <coordinator/cmd/launch.h>
#include <coordinator/cmd/operate.h>
#include <coordinator/cmd/plan.h>
#include <coordinator/cmd/predict.h>
#include <coordinator/cmd/serve.h>
#include <coordinator/cmd/verify.h>
#include <coordinator/launch/args.h>
#include <coordinator/launch/remote.h>
#include <coordinator/launch/standalone.h>
#include <coordinator/matmul/matmul.h>
#include <coordinator/run/resume.h>
#include <coordinator/run/session.h>
#include <coordinator/run/training.h>
#include <coordinator/serve/dashboard/dashboard.h>
#include <coordinator/serve/dashboard/report.h>
#include <coordinator/store/summary.h>

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { WHY_MAX = 1024 };

static int say(int code, const char *why)
{
    fprintf(stderr, "gradwire-coordinator: %s\n", why);
    return code;
}

/* Catches signals.  `what` is the answer to the first, given by the handler: so it is made before.
 * A progress line may be open on a terminal. */
static void catch_signals(const struct args *args, const char *what)
{
    static char lines[2][160]; /* the other one may be in use */
    static size_t idx;
    char *line = lines[idx++ % 2];

    if (args->json)
        snprintf(line, sizeof lines[0], "{\"note\": \"%s\"}\n", what);
    else
        snprintf(line, sizeof lines[0], "%s%s\n", isatty(STDERR_FILENO) ? "\n" : "", what);
    process_defer_stop(line);
}

/* Of a command whose result is what it prints: one that nobody could read is none. */
static int printed(int code)
{
    char why[WHY_MAX];

    if (fflush(stdout) == 0 && !ferror(stdout))
        return code;
    text_format(why, sizeof why, "cannot write to stdout: %s", strerror(errno));
    return say(EXIT_OTHER, why);
}

static int fork_nodes(struct standalone *nodes, const struct args *args, char *why, size_t cap)
{
    const struct standalone_config config = {.count = args->standalone,
                                             .threads = args_threads(args),
                                             .impair = args->impair,
                                             .token_file = args->token_file};

    return standalone_fork(nodes, &config, why, cap);
}

/* An option that is about datagrams, or NULL. */
static const char *network_option(const struct args *args)
{
    return args->impair ? "--impair" : args->trace ? "--trace" : args->pcap ? "--pcap" : NULL;
}

static int say_no_network(const struct args *args)
{
    char why[WHY_MAX];

    text_format(why, sizeof why, "%s needs nodes: --standalone 0 does not use the network",
                network_option(args));
    return say(EXIT_USAGE, why);
}

/* The dashboard opens first, so that a bad --http leaves the run directory untouched. */
static int run_session(const struct args *args, struct remote_config *config,
                       struct standalone *nodes)
{
    struct dashboard dashboard = {.board = NULL};
    struct http *http = NULL;
    struct session session;
    char why[WHY_MAX];
    int code = dashboard_listen(&dashboard, &http, args, why, sizeof why);

    if (code != 0)
        return say(code, why);
    code = args->command == COMMAND_RESUME ? resume_open(&session, args)
                                           : session_open(&session, args);
    if (code == 0)
        code = session_monitor(&session);
    if (code != 0) {
        http_close(http);
        return code;
    }
    dashboard.board = monitor_board(session.monitor);
    code = training_run(&session, config, nodes);
    monitor_set_outcome(session.monitor, code); /* also if nothing was saved */
    http_close(http);
    session_close(&session);
    return code;
}

/* Also `resume`: it only begins elsewhere. */
static int train(const struct args *args)
{
    bool in_process = args->where == WHERE_STANDALONE && args->standalone == 0;
    struct standalone nodes = {.count = 0};
    struct remote_config config = {.has_token = false};
    char why[WHY_MAX] = "";
    int code = 0;

    catch_signals(args,
                  "stopping after the current step; press Ctrl-C again to exit without saving");
    if (in_process && network_option(args))
        return say_no_network(args);
    code = remote_config(&config, args, why, sizeof why);
    if (code != 0) {
        code = remote_config_fini(&config, code, why, sizeof why);
        return say(code, why);
    }
    /* The children first, while this process is small. */
    if (!in_process && args->standalone > 0 && fork_nodes(&nodes, args, why, sizeof why) < 0)
        code = say(EXIT_NOT_STARTED, why);
    if (code == 0)
        code = run_session(args, &config, &nodes);
    why[0] = '\0';
    code = remote_config_fini(&config, code, why, sizeof why);
    if (why[0])
        say(code, why);
    standalone_end(&nodes);
    return code;
}

static int resume(const struct args *args)
{
    char why[CONFIG_WHY_MAX];
    uint64_t steps;

    if (resume_check(args, why, sizeof why) < 0)
        return say(EXIT_USAGE, why);
    if (!run_is_finished(args->first, &steps))
        return train(args);
    if (resume_check_values(args, why) < 0)
        return say(EXIT_USAGE, why);
    printf(args->json ? "{\"outcome\": \"done\", \"steps\": %llu, \"nothing_to_do\": true}\n"
                      : "nothing to do: the run finished after %llu steps\n",
           (unsigned long long)steps);
    return EXIT_DONE;
}

static int train_or_resume(const struct args *args)
{
    return args->command == COMMAND_RESUME ? resume(args) : train(args);
}

/* A run directory stands for its trained weights; `path` has room for where they are. */
static int find_weights(struct args *args, char path[PATH_MAX])
{
    char why[WHY_MAX];
    struct stat status;

    if (stat(args->first, &status) < 0 || !S_ISDIR(status.st_mode))
        return 0;
    text_format(path, PATH_MAX, "%s/model.safetensors", args->first);
    if (access(path, F_OK) < 0) {
        text_format(why, sizeof why,
                    "%s: model.safetensors not found; it is written when the run ends",
                    args->first);
        return say(EXIT_USAGE, why);
    }
    args->first = path;
    return 0;
}

static int eval(const struct args *args)
{
    char why[SETUP_WHY_MAX];
    int code = eval_run(args, args_threads(args), why);

    return code == 0 ? 0 : say(code, why);
}

static int init(const struct args *args)
{
    char why[SETUP_WHY_MAX];
    const int code = init_run(args, why);

    return code == 0 ? 0 : say(code, why);
}

static int predict(const struct args *args)
{
    char why[SETUP_WHY_MAX];
    const int code = predict_run(args, why);

    return code == 0 ? 0 : say(code, why);
}

static int operate(const struct args *args)
{
    char why[WHY_MAX];
    const int code = operate_run(args, why, sizeof why);

    return code == 0 ? 0 : say(code, why);
}

static int report(const struct args *args)
{
    const char *path = args->out ? args->out : "report.html";
    char line[WHY_MAX];
    const int code = report_write(path, args->runs, args->runs_count, line, sizeof line);

    if (code != 0)
        return say(code, line);
    text_format(line, sizeof line, "wrote %s", path);
    puts(line);
    return 0;
}

static int matmul(const struct args *args)
{
    bool in_process = args->where == WHERE_STANDALONE && args->standalone == 0;
    struct standalone nodes = {.count = 0};
    struct matmul matmul = {.threads = args_threads(args)};
    struct matmul_result result;
    char why[MATMUL_WHY_MAX] = "";
    int code = 0;

    if (in_process && network_option(args))
        return say_no_network(args);
    process_exit_on_stop("gradwire-coordinator: stopped by the user; nothing was written\n");
    if (!in_process && args->standalone > 0 && fork_nodes(&nodes, args, why, sizeof why) < 0)
        code = EXIT_NOT_STARTED;
    if (code == 0)
        code = matmul_open(&matmul, args, why);
    catch_signals(args,
                  "stopping without writing a result; press Ctrl-C again to exit immediately");
    if (code == 0)
        code = matmul_run(&matmul, &nodes, &result, why);
    if (code == 0) {
        catch_signals(args, "writing the result; press Ctrl-C again to exit immediately");
        code = matmul_end(&matmul, &result, why);
    }
    matmul_close(&matmul);
    standalone_end(&nodes);
    return code == 0 ? 0 : say(code, why);
}

static int serve(const struct args *args)
{
    struct standalone nodes = {.count = 0};
    char why[SETUP_WHY_MAX] = "";
    int code = EXIT_NOT_STARTED;

    if (args->where == WHERE_STANDALONE && args->standalone == 0 && network_option(args))
        return say_no_network(args);
    catch_signals(args, "finishing the requests in progress; press Ctrl-C again to exit at once");
    if (args->standalone == 0 || fork_nodes(&nodes, args, why, sizeof why) == 0)
        code = serve_run(args, &nodes, why);
    standalone_end(&nodes);
    return code == 0 ? 0 : say(code, why);
}

static int keygen(const char *path)
{
    char why[WHY_MAX] = "cannot create ";
    const size_t len = strlen(why);

    if (rdt_key_create(path, why + len, sizeof why - len) < 0)
        return say(EXIT_USAGE, why);
    printf("wrote %s; copy it to each machine with mode 600 and pass it as --token-file\n", path);
    return printed(EXIT_DONE);
}

int main(int argc, char **argv)
{
    struct args args;
    char why[ARGS_WHY_MAX], weights[PATH_MAX];

    process_init();
    if (args_read(&args, argc, argv, why) < 0)
        return say(EXIT_USAGE, why);
    if ((args.command == COMMAND_EVAL || args.command == COMMAND_HASH ||
         args.command == COMMAND_PREDICT) &&
        find_weights(&args, weights) != 0)
        return EXIT_USAGE;
    switch (args.command) {
    case COMMAND_TRAIN:
        return train(&args);
    case COMMAND_RESUME:
        return resume(&args);
    case COMMAND_LAUNCH:
        return launch_run(&args, train_or_resume);
    case COMMAND_EVAL:
        return printed(eval(&args));
    case COMMAND_VERIFY:
        return printed(verify(args.first, args.second));
    case COMMAND_HASH:
        return printed(verify_hash(args.first));
    case COMMAND_PLAN:
        return printed(plan_print(&args));
    case COMMAND_INIT:
        return printed(init(&args));
    case COMMAND_PREDICT:
        return printed(predict(&args));
    case COMMAND_MATMUL:
        return matmul(&args);
    case COMMAND_SERVE:
        return serve(&args);
    case COMMAND_STATUS:
    case COMMAND_TOP:
    case COMMAND_STOP:
    case COMMAND_DRAIN:
        return printed(operate(&args));
    case COMMAND_REPORT:
        return printed(report(&args));
    case COMMAND_KEYGEN:
        return keygen(args.first);
    case COMMAND_VERSION:
        puts("gradwire-coordinator " GRADWIRE_VERSION);
        return printed(EXIT_DONE);
    case COMMAND_HELP:
        break;
    }
    fputs(args_help(), stdout);
    return printed(EXIT_DONE);
}
