/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/matmul.h>

#include <coordinator/dispatch/block_plan.h>
#include <coordinator/serve/dispatch_loop.h>

#include <inttypes.h>
#include <stdio.h>

static void show_progress(void *context, struct dispatcher *dispatcher, uint64_t now_ns)
{
    struct matmul *matmul = context;
    const struct operation *operation = &matmul->operation;
    struct progress *progress = &matmul->progress;
    const uint32_t nodes = dispatcher_status(dispatcher).ready;

    (void)now_ns;
    if (!progress->tty || nodes == 0 || operation->blocks == 0)
        return;
    fprintf(stderr, "\r%" PRIu64 " of %" PRIu64 " blocks, %u node%s\033[K", operation->done,
            operation->blocks, nodes, nodes == 1 ? "" : "s");
    progress->open_line = true;
}

int matmul_run(struct matmul *matmul, struct standalone *nodes, char why[MATMUL_WHY_MAX])
{
    const void **terms = matmul->terms;
    struct operation *operation = &matmul->operation;

    terms[0] = matmul->operands.a.data;
    terms[1] = matmul->operands.b.data;
    operation->data = (struct block_data){{terms[0], terms[1]}, matmul->c.data, NULL};
    operation->where = OPERATION_NODES;
    operation->tiling = plan_exact(&operation->block);
    const struct dispatch_loop_config config = {
        .args = matmul->args,
        .nodes = nodes,
        .progress = &matmul->progress,
        .threads = matmul->threads,
        .needed = plan_memory(&operation->block, operation->tiling),
        .context = matmul,
        .on_turn = show_progress};
    struct dispatch_loop *loop;
    int code = dispatch_loop_open(&loop, &config, why, MATMUL_WHY_MAX);

    if (operation->block.op == BLOCK_COMBINE)
        operation->data = (struct block_data){{matmul->weights}, matmul->c.data, terms};
    else
        operation->keys[BLOCK_B] = operation->kept[BLOCK_B] = true;
    if (code == 0)
        code = dispatch_loop_listen(loop, why, MATMUL_WHY_MAX);
    if (code == 0) {
        dispatch_loop_submit(loop, operation);
        code = dispatch_loop_run(loop, why, MATMUL_WHY_MAX);
        const struct dispatcher_status status = dispatch_loop_status(loop, &matmul->bytes);
        matmul->seconds = (double)(status.end_ns - status.begun_ns) * 1e-9;
        matmul->nodes = status.helped;
        matmul->nodes_wrong = status.wrong;
    }
    if (matmul->progress.open_line)
        fputs("\r\033[K", stderr);
    matmul->progress.open_line = false;
    return dispatch_loop_close(loop, code, why, MATMUL_WHY_MAX);
}
