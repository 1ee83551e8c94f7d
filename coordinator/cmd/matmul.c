/* SPDX-License-Identifier: MIT */
/* `matmul`: one product or element-wise operation on two files. */
#include <coordinator/cmd/command.h>

#include <cluster/runtime/process.h>
#include <coordinator/matmul/matmul.h>

static struct matmul_options given;

static const struct option options[] = {
    {"--op", .text = &given.op}, {"--weights", .text = &given.weights}, {.name = NULL}};

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    struct matmul matmul = {.args = args, .given = given, .threads = args_threads(args)};
    struct standalone nodes;

    if (!args->out)
        return command_misused("matmul", " needs -o C.npy", why);
    process_exit_on_stop("gradwire-coordinator: stopped by the user; nothing was written\n");
    int code = standalone_fork(&nodes, args, why, COMMAND_WHY_MAX);
    if (code == 0)
        code = matmul_open(&matmul, why);
    command_catch_signals(
        args, "stopping without writing a result; press Ctrl-C again to exit immediately");
    if (code == 0)
        code = matmul_run(&matmul, &nodes, why);
    if (code == 0) {
        command_catch_signals(args, "writing the result; press Ctrl-C again to exit immediately");
        code = matmul_end(&matmul, why);
    }
    matmul_close(&matmul);
    standalone_end(&nodes);
    return code;
}

const struct command matmul_command = {
    .name = "matmul",
    .summary = "  matmul A.npy B.npy -o C.npy\n"
               "                       multiply matrices or vectors (.npy or CSV)\n",
    .operands = {2, 2, "A.npy and B.npy"},
    .shared = CLUSTER_OPTIONS " --json -o --check --wait",
    .options = options,
    .help = "matmul options:\n"
            "  -o C.npy             output file\n"
            "  --op OP              mul (default), or element-wise add, sub or avg\n"
            "  --weights X,Y        weights of A and B for avg (default 1,1)\n"
            "  --check              verify each block (Freivalds) and report faulty nodes\n"
            "  --wait SECONDS       time to wait for nodes at the start, or after all have\n"
            "                       failed (default 60)\n",
    .runs_job = true,
    .run = run,
};
