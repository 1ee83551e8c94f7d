/* SPDX-License-Identifier: MIT */
/* `eval`: scores a trained model on the test samples, equally for any threads and device. */
#include <coordinator/cmd/command.h>

#include <cluster/collective/tree.h>
#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/cmd/eval_data.h>
#include <coordinator/cmd/eval_targets.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/train/coord.h>
#include <train/replica.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    TOP = 5,              /* of more classes: how often the label is among the first so many */
    MATRIX_SHOWN = 20,    /* classes whose matrix a terminal has room for */
    MATRIX_COUNTED = 1000 /* and memory and JSON */
};

static struct {
    const char *predictions; /* where the outputs go; NULL: nowhere */
    const char *samples;     /* these instead of data.test, without labels; NULL: none */
} given;

static const struct option options[] = {{"--predictions", .text = &given.predictions},
                                        {"--samples", .text = &given.samples},
                                        {.name = NULL}};

struct score {
    double loss; /* mean */
    const struct nn_schema *schema;
    size_t classes;
    uint64_t samples, correct;
    uint64_t top;     /* the label is among the first TOP */
    uint64_t *counts; /* (classes): samples of each */
    uint64_t *right;  /* (classes): of these, taken for what they are */
    uint64_t *matrix; /* (classes, classes): label, taken for; NULL: too many classes */
};

static int score_open(struct score *score, size_t classes)
{
    score->classes = classes;
    score->counts = calloc(classes, sizeof *score->counts);
    score->right = calloc(classes, sizeof *score->right);
    if (classes <= MATRIX_COUNTED)
        score->matrix = calloc(classes * classes, sizeof *score->matrix);
    return score->counts && score->right && (score->matrix || classes > MATRIX_COUNTED) ? 0 : -1;
}

static void score_close(struct score *score)
{
    free(score->counts);
    free(score->right);
    free(score->matrix);
}

/* Does class a come before class b?  Of equals the first does, as in nn. */
static bool is_before(const float *outputs, size_t a, size_t b)
{
    return outputs[a] > outputs[b] || (a < b && !(outputs[a] < outputs[b]));
}

static void score_add(struct score *score, const float *outputs, uint32_t label)
{
    size_t rank = 0;
    size_t first = 0;

    for (size_t i = 0; i < score->classes; i++) {
        rank += i != label && is_before(outputs, i, label);
        if (is_before(outputs, i, first))
            first = i;
    }
    score->samples++;
    score->counts[label]++;
    score->top += rank < TOP;
    score->correct += first == label;
    score->right[label] += first == label;
    if (score->matrix)
        score->matrix[label * score->classes + first]++;
}

static double share(uint64_t part, uint64_t all)
{
    return (double)part / (double)all;
}

static void print_json(const struct score *score)
{
    const size_t classes = score->classes;
    struct json_writer json;

    json_write_begin(&json, stdout, JSON_LAYOUT_SPACED);
    json_write_fixed(&json, "test_accuracy", share(score->correct, score->samples), 6);
    json_write_real(&json, "test_loss", score->loss, 9);
    json_write_uint(&json, "correct", score->correct);
    json_write_uint(&json, "samples", score->samples);
    if (classes > TOP)
        json_write_fixed(&json, "top5_accuracy", share(score->top, score->samples), 6);
    json_write_open(&json, "recall", JSON_AS_ARRAY);
    for (size_t i = 0; i < classes; i++)
        json_write_real(&json, NULL, share(score->right[i], score->counts[i]), 6);
    json_write_close(&json, JSON_AS_ARRAY);
    if (score->matrix) {
        json_write_open(&json, "confusion", JSON_AS_ARRAY);
        for (size_t i = 0; i < classes; i++) {
            json_write_open(&json, NULL, JSON_AS_ARRAY);
            for (size_t j = 0; j < classes; j++)
                json_write_uint(&json, NULL, score->matrix[i * classes + j]);
            json_write_close(&json, JSON_AS_ARRAY);
        }
        json_write_close(&json, JSON_AS_ARRAY);
    }
    if (nn_schema_classes(score->schema) > 0) {
        json_write_open(&json, "classes", JSON_AS_ARRAY);
        for (size_t i = 0; i < nn_schema_classes(score->schema); i++)
            json_write_text(&json, NULL, nn_schema_class(score->schema, i));
        json_write_close(&json, JSON_AS_ARRAY);
    }
    json_write_end(&json);
}

static void print_table(const struct score *score)
{
    char number[TEXT_NUMBER_MAX];
    size_t shown = score->classes <= MATRIX_SHOWN ? score->classes : 0;

    printf("test accuracy %.6f  loss %s  (%llu of %llu)\n", share(score->correct, score->samples),
           text_number(score->loss, 9, number), (unsigned long long)score->correct,
           (unsigned long long)score->samples);
    if (score->classes > TOP)
        printf("top-%d accuracy %.6f\n", TOP, share(score->top, score->samples));
    printf("\nlabel  samples  recall");
    for (size_t i = 0; i < shown; i++)
        printf(i < 10 ? "   as %zu" : "  as %zu", i);
    printf("\n");
    for (size_t i = 0; i < score->classes; i++) {
        char name[CONFIG_TEXT_MAX] = "";

        printf("%5zu %8llu", i, (unsigned long long)score->counts[i]);
        if (score->counts[i] > 0)
            printf("  %.4f", share(score->right[i], score->counts[i]));
        else
            printf("       -");
        for (size_t j = 0; j < shown; j++)
            printf(" %6llu", (unsigned long long)score->matrix[i * score->classes + j]);
        if (nn_schema_class(score->schema, i))
            text_format(name, sizeof name, "  %s", nn_schema_class(score->schema, i));
        puts(name);
    }
}

static int count_all(struct score *score, const struct setup *setup, const float *outputs)
{
    if (score_open(score, nn_model_outputs(setup->model)) < 0)
        return -1;
    for (uint64_t id = 0; id < nn_dataset_count(setup->test); id++)
        score_add(score, outputs + (size_t)id * score->classes, nn_dataset_label(setup->test, id));
    return 0;
}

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

/* Negative: no memory. */
static int print(const struct args *args, const struct setup *setup, const float *outputs,
                 double loss)
{
    struct score score = {.loss = loss, .schema = setup->schema};
    int err;

    if (given.samples) {
        print_count(nn_dataset_count(setup->test), args->json);
        return 0;
    }
    if (nn_dataset_targets(setup->test) > 0)
        return eval_targets(setup, outputs, loss, args->json);
    err = count_all(&score, setup, outputs);
    if (err == 0 && args->json)
        print_json(&score);
    else if (err == 0)
        print_table(&score);
    score_close(&score);
    return err;
}

/* Fills `outputs` (test samples, outputs) and the mean loss, summed as a run sums it.  NN_ENOMEM.
 */
static int compute_outputs(struct replica *replica, const float *weights, float *outputs,
                           double *loss)
{
    const uint64_t samples = nn_dataset_count(replica_settings(replica)->test);
    const uint32_t count = (uint32_t)schedule_eval_leaves(samples);
    struct nn_result *results = calloc(count + 1, sizeof *results);
    struct partial *losses = calloc(count + 1, sizeof *losses);
    const int err = results && losses ? 0 : NN_ENOMEM;

    if (err == 0) {
        replica_test(replica, &(struct test_work){.weights = weights,
                                                  .span = {0, count},
                                                  .results = results,
                                                  .outputs = outputs});
        for (uint32_t i = 0; i < count; i++)
            losses[i] = (struct partial){.span = {i, 1}, .loss = results[i].loss};
        *loss = tree_sum_loss(count, losses, count) / (double)samples;
    }
    for (const struct device_notice *notice; (notice = replica_next_notice(replica));)
        if (notice->is_warning)
            fprintf(stderr, "warning: %s\n", notice->text);
    free(results);
    free(losses);
    return err;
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
    struct nn_error error = {.key = ""};
    struct replica *replica = NULL;
    double loss = 0;
    int code = EXIT_OTHER;

    text_format(why, SETUP_WHY_MAX, "not enough memory to evaluate");
    if (!weights || !outputs->data)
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
    if (compute_outputs(replica, weights, outputs->data, &loss) < 0)
        goto out;
    for (size_t i = 0; i < outputs->rows; i++)
        nn_schema_restore(setup->schema, outputs->data + i * outputs->cols, outputs->cols);
    if (given.predictions && nn_npy_write(given.predictions, outputs, &error) < 0)
        text_format(why, SETUP_WHY_MAX, "%s", error.text);
    else if (print(args, setup, outputs->data, loss) == 0)
        code = EXIT_DONE;
out:
    replica_free(replica);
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
