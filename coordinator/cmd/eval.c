/* SPDX-License-Identifier: MIT */
/* `eval`: scores a trained model on the test samples, equally for any threads and device. */
#include <coordinator/cmd/command.h>

#include <cluster/collective/tree.h>
#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/cmd/eval_data.h>
#include <coordinator/inference/score.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/train/coord.h>
#include <train/replica.h>

#include <stdio.h>
#include <stdlib.h>

static struct {
    const char *predictions; /* where the outputs go; NULL: nowhere */
    const char *samples;     /* these instead of data.test, without labels; NULL: none */
} given;

static const struct option options[] = {{"--predictions", .text = &given.predictions},
                                        {"--samples", .text = &given.samples},
                                        {.name = NULL}};

static void print_count(uint64_t samples, bool as_json)
{
    struct json_writer json;

    if (as_json) {
        json_write_begin(&json, stdout, JSON_LAYOUT_SPACED);
        json_write_uint(&json, "samples", samples);
        json_write_end(&json);
    } else {
        printf("%llu samples\n", (unsigned long long)samples);
    }
}

/* Fills `outputs` (test samples, outputs), and the results of the test leaves. */
static void compute_outputs(struct replica *replica, const struct test_work *work)
{
    replica_test(replica, work);
    for (const struct device_notice *notice; (notice = replica_next_notice(replica));)
        if (notice->is_warning)
            fprintf(stderr, "warning: %s\n", notice->text);
}

/* Negative: no memory. */
static int print(const struct args *args, const struct setup *setup, const struct test_work *work)
{
    const struct scored scored = {setup, setup->test, work->outputs, work->results};

    if (given.samples) {
        print_count(nn_dataset_count(setup->test), args->json);
        return 0;
    }
    return score_print(&scored, args->json ? stdout : NULL);
}

/* 0: not even one thread fits, and `why` gives the amount. */
static uint32_t fit_threads(const struct setup *setup, uint32_t wanted, char why[SETUP_WHY_MAX])
{
    const struct leaves_config config = {
        .model = setup->model, .schedule = setup->schedule, .threads = wanted};
    const struct machine_limits machine = machine_here();
    struct demand demand = replica_demand(&config, nn_dataset_count(setup->test));
    char text[BUDGET_TEXT_MAX];

    demand.tasks = 0; /* there are no gradients */
    const struct budget budget = budget_for(&machine, &demand);
    if (budget.threads == 0)
        budget_explain(&budget, why, SETUP_WHY_MAX);
    else if (budget_explain(&budget, text, sizeof text))
        fprintf(stderr, "warning: %s\n", text);
    return budget.threads;
}

/* 0 or an exit code.  Free the replica either way. */
static int open_replica(struct replica **out, const struct args *args, const struct setup *setup,
                        char why[SETUP_WHY_MAX])
{
    const struct replica_config config = {
        .purpose = REPLICA_ONLY_EVALUATES,
        .leaves = {.model = setup->model,
                   .test = setup->test,
                   .schedule = setup->schedule,
                   .normalize = setup->normalize,
                   .threads = fit_threads(setup, args_threads(args), why),
                   .tunes_threads = args->threads == 0},
        .device = args->device};
    struct nn_error error;

    if (config.leaves.threads == 0 || replica_open(out, &config, &error) < 0)
        return EXIT_OTHER;
    args_note_opening(args);
    if (replica_open_device(*out, &error) == 0)
        return 0;
    text_format(why, SETUP_WHY_MAX, "%s", error.text);
    return EXIT_NOT_STARTED;
}

static int evaluate(const struct args *args, const struct setup *setup, struct nn_matrix *outputs,
                    char why[SETUP_WHY_MAX])
{
    float *weights = nn_floats(nn_model_parameters(setup->model));
    const uint32_t leaves = (uint32_t)schedule_eval_leaves(outputs->rows);
    const struct test_work work = {.weights = weights,
                                   .span = {0, leaves},
                                   .results = calloc(leaves + 1, sizeof *work.results),
                                   .outputs = outputs->data};
    struct nn_error error = {.key = ""};
    struct replica *replica = NULL;
    int code = EXIT_OTHER;

    text_format(why, SETUP_WHY_MAX, "not enough memory to evaluate");
    if (!weights || !work.outputs || !work.results)
        goto out;
    if (nn_safetensors_read(args->first, setup->model, weights, &error) < 0) {
        text_format(why, SETUP_WHY_MAX, "%s", error.text);
        code = EXIT_USAGE;
        goto out;
    }
    if (error.text[0])
        fprintf(stderr, "warning: %s\n", error.text);
    code = open_replica(&replica, args, setup, why);
    if (code != 0)
        goto out;
    code = EXIT_OTHER;
    compute_outputs(replica, &work);
    for (size_t i = 0; i < outputs->rows; i++)
        nn_schema_restore(setup->schema, outputs->data + i * outputs->cols, outputs->cols);
    if (given.predictions && nn_npy_write(given.predictions, outputs, &error) < 0)
        text_format(why, SETUP_WHY_MAX, "%s", error.text);
    else if (print(args, setup, &work) == 0)
        code = EXIT_DONE;
out:
    replica_free(replica);
    free(work.results);
    nn_floats_free(weights);
    return code;
}

static int check_request(const struct args *args, const struct setup *setup,
                         char why[SETUP_WHY_MAX])
{
    const char *input = given.predictions ? datasets_replaced_by(setup, given.predictions,
                                                                 args->first, given.samples)
                                          : NULL;

    if (input) {
        text_format(why, SETUP_WHY_MAX,
                    "--predictions %s: would replace %s (allowed: a different file)",
                    given.predictions, input);
    } else if (schedule_eval_leaves(nn_dataset_count(setup->test)) > TREE_LEAVES_MAX) {
        text_format(why, SETUP_WHY_MAX, "%s: more than a million samples: %s",
                    given.samples ? "--samples" : args->second,
                    given.samples ? "use predict" : "set data.test_limit");
    } else {
        return 0;
    }
    return EXIT_USAGE;
}

static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    struct nn_matrix outputs = {.rows = 0};
    const bool has_data = eval_data_is_given(args);
    const bool has_config = args->second && !has_data;
    char run_config[PATH_MAX];
    struct setup setup;

    if (given.samples && !given.predictions)
        return command_misused("--samples needs --predictions F.npy",
                               ": unlabelled samples cannot be scored", why);
    if (given.samples && has_data)
        return command_misused("--samples and DATA", " cannot be used together", why);
    if (command_find_weights(args, why) != 0 ||
        (!has_config && command_find_config(args, run_config, why) != 0))
        return EXIT_USAGE;
    if (args_check_device(args, why, COMMAND_WHY_MAX) != 0)
        return EXIT_NOT_STARTED;
    const char *config = has_config ? args->second : run_config;
    int code = has_data ? eval_data_open(&setup, config, args)
                        : setup_test(&setup, config, args->sets, args->sets_count, args->first,
                                     given.samples);
    if (code != 0)
        text_format(why, SETUP_WHY_MAX, "%s", setup.why);
    else
        code = check_request(args, &setup, why);
    if (code == 0) {
        datasets_print_notes(&setup.notes, args->json);
        outputs.rows = (size_t)nn_dataset_count(setup.test);
        outputs.cols = nn_model_outputs(setup.model);
        outputs.data = nn_floats(outputs.rows * outputs.cols);
        code = evaluate(args, &setup, &outputs, why);
        nn_matrix_free(&outputs);
    }
    setup_close(&setup);
    return code;
}

const struct command eval_command = {
    .name = "eval",
    .summary = "  eval DIR [DATA]      evaluate a run on a labelled table, .npz file or image\n"
               "                       folder (default: its own test samples)\n"
               "  eval MODEL RUN.json  evaluate a model on data.test\n",
    .operands = {1, 2, "DIR, or MODEL and RUN.json"},
    .shared = "--set --threads --device --json",
    .options = options,
    .help = "eval options:\n"
            "  --predictions F.npy  write the model's outputs, one row per sample (logits\n"
            "                       if the loss is cross_entropy or bce)\n"
            "  --samples FILE       use unlabelled samples in any data format instead\n"
            "                       of data.test; requires --predictions\n",
    .run = run,
};
