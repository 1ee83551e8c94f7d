/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/matmul.h>

#include <coordinator/dispatch/block_plan.h>
#include <coordinator/serve/dispatch_loop.h>

#include <inttypes.h>
#include <stdio.h>

static void show_progress(void *context, struct dispatcher *dispatcher, uint64_t now_ns)
{
    const struct operation *operation = context;
    struct progress *progress = operation->context;
    const uint32_t nodes = dispatcher_status(dispatcher).ready;

    (void)now_ns;
    if (!progress->tty || nodes == 0 || operation->blocks == 0)
        return;
    fprintf(stderr, "\r%" PRIu64 " of %" PRIu64 " blocks, %u node%s\033[K", operation->done,
            operation->blocks, nodes, nodes == 1 ? "" : "s");
    progress->open_line = true;
}

static struct matmul_result result_of(const struct dispatch_loop *loop,
                                      const struct operation *operation)
{
    uint64_t bytes;
    const struct dispatcher_status status = dispatch_loop_status(loop, &bytes);

    return (struct matmul_result){.seconds = (double)(status.end_ns - status.begun_ns) * 1e-9,
                                  .bytes = bytes,
                                  .nodes = status.helped,
                                  .blocks = operation->blocks,
                                  .again = operation->repeated,
                                  .wrong = status.wrong};
}

int matmul_run(struct matmul *matmul, struct standalone *nodes, struct matmul_result *result,
               char why[MATMUL_WHY_MAX])
{
    const void *const terms[] = {matmul->a.data, matmul->b.data};
    struct operation operation = {.block = matmul->shape,
                                  .data = {{terms[0], terms[1]}, matmul->c.data, NULL},
                                  .where = OPERATION_NODES,
                                  .tiling = plan_exact(&matmul->shape),
                                  .context = &matmul->progress};
    const struct dispatch_loop_config config = {.args = matmul->args,
                                                .nodes = nodes,
                                                .progress = &matmul->progress,
                                                .threads = matmul->threads,
                                                .needed =
                                                    plan_memory(&operation.block, operation.tiling),
                                                .context = &operation,
                                                .on_turn = show_progress};
    struct dispatch_loop *loop;
    int code = dispatch_loop_open(&loop, &config, why, MATMUL_WHY_MAX);

    if (operation.block.op == BLOCK_COMBINE)
        operation.data = (struct block_data){{matmul->weights}, matmul->c.data, terms};
    else
        operation.keys[BLOCK_B] = operation.kept[BLOCK_B] = true;
    if (code == 0)
        code = dispatch_loop_listen(loop, why, MATMUL_WHY_MAX);
    if (code == 0) {
        dispatch_loop_submit(loop, &operation);
        code = dispatch_loop_run(loop, why, MATMUL_WHY_MAX);
        *result = result_of(loop, &operation);
    }
    if (matmul->progress.open_line)
        fputs("\r\033[K", stderr);
    matmul->progress.open_line = false;
    return dispatch_loop_close(loop, code, why, MATMUL_WHY_MAX);
}
