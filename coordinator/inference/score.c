/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/score.h>

#include <cluster/collective/tree.h>
#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/inference/score_targets.h>

#include <stdlib.h>

enum {
    TOP = 5,              /* of more classes: how often the label is among the first so many */
    MATRIX_SHOWN = 20,    /* classes whose matrix a terminal has room for */
    MATRIX_COUNTED = 1000 /* and memory and JSON */
};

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

static void print_json(const struct score *score, FILE *file)
{
    const size_t classes = score->classes;
    struct json_writer json;

    json_write_begin(&json, file, JSON_LAYOUT_SPACED);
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

static int print_classes(const struct scored *scored, double loss, FILE *json)
{
    struct score score = {.loss = loss, .schema = scored->setup->schema};
    const int err = score_open(&score, nn_model_outputs(scored->setup->model));

    for (uint64_t id = 0; err == 0 && id < nn_dataset_count(scored->data); id++) {
        score_add(&score, scored->outputs + (size_t)id * score.classes,
                  nn_dataset_label(scored->data, id));
    }
    if (err == 0 && json)
        print_json(&score, json);
    else if (err == 0)
        print_table(&score);
    score_close(&score);
    return err;
}

int score_print(const struct scored *scored, FILE *json)
{
    const uint64_t samples = nn_dataset_count(scored->data);
    const uint32_t leaves = (uint32_t)schedule_eval_leaves(samples);
    struct partial *losses = calloc(leaves + 1, sizeof *losses);

    if (!losses)
        return -1;
    for (uint32_t i = 0; i < leaves; i++)
        losses[i] = (struct partial){.span = {i, 1}, .loss = scored->results[i].loss};
    const double loss = tree_sum_loss(leaves, losses, leaves) / (double)samples; /* as in a run */

    free(losses);
    if (nn_dataset_targets(scored->data) > 0)
        return score_targets_print(scored->setup, scored->data, scored->outputs, loss, json);
    return print_classes(scored, loss, json);
}
