/* SPDX-License-Identifier: MIT */
/* The fingerprint must cover every kind of layer and loss that a model uses. */
#include "nn/src/model/fingerprint.h"

#include "nn/src/model/model.h"
#include "suite.h"

#include <string.h>

/* What the self-test covers. */
enum { SELF_TEST_KINDS = 18, SELF_TEST_LOSSES = 4, SEED = 1, LEAF = 32 };

static const char mlp[] = "{\"input\":[9],\"layers\":[{\"dense\":8},\"relu\",{\"dense\":4}],"
                          "\"loss\":\"cross_entropy\"}";
static const char cnn[] = "{\"input\":[6,6],\"layers\":[{\"conv\":4,\"kernel\":3},\"batch_norm\","
                          "\"gelu\",\"flatten\",{\"dense\":3}],\"loss\":\"huber\","
                          "\"math\":\"standard\"}";

static struct nn_model *open_model(const char *json)
{
    struct nn_error error = {.text = ""};
    struct nn_model *model = NULL;

    nn_thread_init();
    ck_assert_msg(nn_model_open(&model, json, strlen(json), &error) == 0, "%s", error.text);
    return model;
}

/* Without probes, that of nn_fingerprint. */
static uint64_t fingerprint(const struct probes *probes, const char *json)
{
    struct nn_model *model = open_model(json);
    uint64_t out = 0;
    const int err = probes ? fingerprint_compute(probes, model, SEED, LEAF, &out)
                           : nn_fingerprint(model, SEED, LEAF, &out);

    ck_assert_int_eq(err, 0);
    nn_model_free(model);
    return out;
}

static bool has_layer(const char *json, int kind)
{
    struct nn_model *model = open_model(json);
    bool found = false;

    for (uint32_t i = 0; i < model->graph.count; i++)
        found = found || (int)model->graph.nodes[i].layer.kind == kind;
    nn_model_free(model);
    return found;
}

static bool has_loss(const char *json, int kind)
{
    struct nn_model *model = open_model(json);
    const bool found = (int)nn_model_loss(model) == kind;

    nn_model_free(model);
    return found;
}

static void check_probe(const char *json, int kind, int covered, bool (*has)(const char *, int))
{
    if (kind < covered)
        return;
    ck_assert_msg(json != NULL, "kind %d needs an entry in fingerprint_probes", kind);
    ck_assert_msg(has(json, kind), "the probe of kind %d does not use it", kind);
}

START_TEST(probes__every_later_layer_kind_has_one)
{
    ck_assert_int_eq(NN_CONCAT + 1, SELF_TEST_KINDS);
    for (int kind = 0; kind < NN_KINDS; kind++)
        check_probe(fingerprint_probes.layers[kind], kind, SELF_TEST_KINDS, has_layer);
}
END_TEST

START_TEST(probes__every_later_loss_has_one)
{
    ck_assert_int_eq(NN_HUBER + 1, SELF_TEST_LOSSES);
    for (int kind = 0; kind < NN_LOSSES; kind++)
        check_probe(fingerprint_probes.losses[kind], kind, SELF_TEST_LOSSES, has_loss);
}
END_TEST

/* GELU and the Huber loss stand in for later kinds. */
START_TEST(probes__change_only_the_models_that_use_their_kind)
{
    static const char probe[] = "{\"input\":[5],\"layers\":[{\"dense\":7},\"gelu\"],"
                                "\"loss\":\"huber\"}";
    const struct probes tables[] = {{.layers = {[NN_GELU] = probe}},
                                    {.losses = {[NN_HUBER] = probe}}};

    ck_assert(has_layer(probe, NN_GELU) && has_loss(probe, NN_HUBER));
    ck_assert(!has_layer(mlp, NN_GELU) && !has_loss(mlp, NN_HUBER));
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        ck_assert_uint_eq(fingerprint(&tables[i], mlp), fingerprint(NULL, mlp));
        ck_assert_uint_ne(fingerprint(&tables[i], cnn), fingerprint(NULL, cnn));
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        probes__every_later_layer_kind_has_one,
        probes__every_later_loss_has_one,
        probes__change_only_the_models_that_use_their_kind,
    };

    return RUN_SUITE("fingerprint", tests);
}
