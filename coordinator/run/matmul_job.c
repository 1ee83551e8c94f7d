/* SPDX-License-Identifier: MIT */
#include <coordinator/run/matmul.h>

#include <cluster/util/text.h>
#include <coordinator/matmul/product.h>
#include <coordinator/run/driver.h>

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { LOGS_MAX = 1024, DEFAULT_WAIT_S = 60, STUCK_S = 60 };

/* A product, while it runs. */
struct over {
    struct matmul *matmul;
    struct standalone *nodes;
    uint32_t nodes_count; /* started here */
    struct product *product;
    struct driver driver;
    struct remote_config config;
    char logs[LOGS_MAX]; /* directory of the local nodes' logs; "": none */
};

static bool starts(const char *text, const char *word)
{
    return strncmp(text, word, strlen(word)) == 0;
}

static void on_event(void *context, const char *text)
{
    const struct over *over = context;

    if (!starts(text, "joining") && !starts(text, "listening") && !starts(text, "end "))
        progress_say(&over->matmul->progress, text);
}

static void on_record(void *context, const struct record *record, uint64_t now_ns)
{
    const struct over *over = context;

    if (record->preparing == 0)
        progress_record(&over->matmul->progress, record, now_ns);
}

static void on_turn(void *context, uint64_t now_ns)
{
    const struct over *over = context;
    struct progress *progress = &over->matmul->progress;
    const struct product_status status = product_status(over->product);

    (void)now_ns;
    if (!progress->tty || over->driver.life->phase != LIFECYCLE_RUN)
        return;
    fprintf(stderr, "\r%" PRIu64 " of %" PRIu64 " blocks, %u node%s\033[K", status.done,
            status.blocks, status.ready, status.ready == 1 ? "" : "s");
    progress->open_line = true;
}

/* ---------- logs of local nodes ---------- */

static int make_logs(struct over *over)
{
    const char *base = getenv("TMPDIR");

    text_format(over->logs, sizeof over->logs, "%s/gradwire-matmul-XXXXXX",
                base && base[0] ? base : "/tmp");
    if (mkdtemp(over->logs))
        return 0;
    over->logs[0] = '\0';
    return -1;
}

/* They are of interest only when something went wrong. */
static void end_logs(struct over *over, int code)
{
    char path[LOGS_MAX + 32];

    if (!over->logs[0])
        return;
    if (code != EXIT_DONE && code != EXIT_STOPPED) {
        text_format(path, sizeof path, "the nodes' logs are in %s", over->logs);
        progress_say(&over->matmul->progress, path);
        return;
    }
    for (uint32_t i = 0; i < over->nodes_count; i++) {
        text_format(path, sizeof path, "%s/n%u.log", over->logs, i + 1);
        unlink(path);
    }
    rmdir(over->logs);
}

/* ---------- from start to end ---------- */

static int open_product(struct over *over)
{
    const struct matmul *matmul = over->matmul;
    const struct args *args = matmul->args;
    const struct config_cluster cluster = {.nodes = over->nodes->count > 0 ? over->nodes->count
                                                    : args->has_nodes      ? args->nodes
                                                                           : 1,
                                           .wait_s = args->has_wait ? args->wait_s : DEFAULT_WAIT_S,
                                           .stuck_s = STUCK_S};
    struct product_config config = {
        .lifecycle = driver_lifecycle(&over->config, &cluster),
        .shape = matmul->shape,
        .a = matmul->a.data,
        .b = matmul->b.data,
        .c = matmul->c.data,
        .check = args->check,
    };

    if (nn_product_fingerprint(&config.fingerprint) < 0)
        return -1;
    return product_open(&over->product, &config);
}

static int start(struct over *over, char why[MATMUL_WHY_MAX])
{
    int code = remote_config(&over->config, over->matmul->args, why, MATMUL_WHY_MAX);

    if (code != 0)
        return code;
    if (open_product(over) < 0) {
        text_format(why, MATMUL_WHY_MAX, "not enough memory for the product's blocks");
        return EXIT_OTHER;
    }
    if (over->nodes_count > 0 && make_logs(over) < 0) {
        text_format(why, MATMUL_WHY_MAX, "cannot start the local nodes: %s", strerror(errno));
        return EXIT_NOT_STARTED;
    }
    over->driver =
        (struct driver){.life = product_lifecycle(over->product),
                        .config = &over->config,
                        .nodes = over->nodes,
                        .logs = over->logs,
                        .progress = &over->matmul->progress,
                        .executor = {.threads = over->matmul->threads, .b = over->matmul->b.data},
                        .context = over,
                        .on_event = on_event,
                        .on_record = on_record,
                        .on_turn = on_turn};
    return driver_open(&over->driver, why, MATMUL_WHY_MAX);
}

static void fill(const struct over *over, struct matmul_result *result)
{
    struct product_status status = product_status(over->product);
    const struct rdt_stats stats = driver_stats(&over->driver);

    *result = (struct matmul_result){
        .seconds = (double)(status.end_ns - status.begun_ns) * 1e-9,
        .bytes = stats.bytes_sent + stats.bytes_received,
        .nodes = over->config.in_process ? 0 : status.helped,
        .blocks = status.blocks,
        .again = status.again,
        .wrong = status.wrong,
    };
}

int matmul_run(struct matmul *matmul, struct standalone *nodes, struct matmul_result *result,
               char why[MATMUL_WHY_MAX])
{
    struct over over = {.matmul = matmul, .nodes = nodes, .nodes_count = nodes->count};
    char text[ACTION_TEXT_MAX];
    int code = start(&over, why);

    if (code == 0) {
        code = driver_run(&over.driver, text);
        if (matmul->progress.open_line)
            fputs("\r\033[K", stderr);
        matmul->progress.open_line = false;
        if (code == EXIT_DONE)
            fill(&over, result);
        else
            text_format(why, MATMUL_WHY_MAX, "%s", text);
    }
    driver_close(&over.driver);
    product_free(over.product);
    code = remote_config_fini(&over.config, code, why, MATMUL_WHY_MAX);
    end_logs(&over, code);
    return code;
}
