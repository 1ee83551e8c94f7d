/* SPDX-License-Identifier: MIT */
#include <coordinator/status/finetune_status.h>

#include <coordinator/status/history.h>

#include <jansson.h>
#include <math.h>
#include <string.h>

static void set_number(json_t *document, const char *key, double value)
{
    json_object_set_new(document, key, status_json_number(value));
}

/* The group sees all epochs as a single pass over shuffled samples. */
static void add_epochs(json_t *document, const json_t *run)
{
    const double epochs = status_number(run, "epochs");
    const double done =
        fmin(epochs, status_number(document, "step") / status_number(run, "epoch_steps"));

    set_number(document, "epochs", epochs);
    set_number(document, "epochs_done", done);
    set_number(document, "epoch", fmax(1, ceil(done)));
}

static void add_validation(json_t *document, const json_t *losses)
{
    json_t *points = json_array();

    for (size_t i = 0; i < json_array_size(losses); i++) {
        json_t *step = json_array_get(json_array_get(losses, i), 0);
        json_t *loss = json_array_get(json_array_get(losses, i), 1);

        if (!json_is_number(step) || !json_is_number(loss))
            continue;
        json_array_append_new(points, json_pack("[OOOO]", step, loss, loss, loss));
        json_object_set(document, "test_loss", loss);
    }
    json_object_set_new(json_object_get(document, "curves"), "test_loss", points);
}

void finetune_status_add(json_t *document, int dir)
{
    const bool is_group = strcmp(status_text(document, "job"), "group") == 0;
    json_t *run = is_group ? history_read_json(dir, "finetune.json") : NULL;

    if (status_number(run, "epoch_steps") > 0) {
        const double samples_per_s = status_number(document, "throughput");

        status_clean(run);
        json_object_set(document, "model", json_object_get(run, "model"));
        json_object_set(document, "devices", json_object_get(run, "devices"));
        set_number(document, "tokens_per_s", samples_per_s * status_number(run, "sample_tokens"));
        add_epochs(document, run);
        add_validation(document, json_object_get(run, "validation"));
    }
    json_decref(run);
}
