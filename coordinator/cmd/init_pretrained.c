/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/init_pretrained.h>

#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <nn/tuning.h>

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum {
    STEM_KERNEL = 7,
    /* A linear layer on good features converges after about this many samples. */
    SAMPLES_WANTED = 1500,
    EPOCHS_MIN = 3,
    EPOCHS_MAX = 30
};

static const char allowed[] = "expected the state dict of a torchvision or timm ResNet, ResNeXt or "
                              "Wide ResNet";

static const char basic_layers[] =
    "        \"params\": {\"out\": null, \"stride\": 1, \"project\": false},\n"
    "        \"layers\": [\n"
    "          {\"conv\": \"$out\", \"kernel\": 3, \"stride\": \"$stride\", \"pad\": 1, "
    "\"bias\": false, \"name\": \"conv1\"},\n"
    "          {\"batch_norm\": true, \"name\": \"bn1\"}, \"relu\",\n"
    "          {\"conv\": \"$out\", \"kernel\": 3, \"pad\": 1, \"bias\": false, "
    "\"name\": \"conv2\"},\n"
    "          {\"batch_norm\": true, \"name\": \"bn2\"},\n";

static const char bottleneck_layers[] =
    "        \"params\": {\"width\": null, \"groups\": null, \"out\": null, \"stride\": 1, "
    "\"project\": false},\n"
    "        \"layers\": [\n"
    "          {\"conv\": \"$width\", \"kernel\": 1, \"bias\": false, \"name\": \"conv1\"},\n"
    "          {\"batch_norm\": true, \"name\": \"bn1\"}, \"relu\",\n"
    "          {\"conv\": \"$width\", \"kernel\": 3, \"stride\": \"$stride\", \"pad\": 1, "
    "\"groups\": \"$groups\",\n"
    "           \"bias\": false, \"name\": \"conv2\"},\n"
    "          {\"batch_norm\": true, \"name\": \"bn2\"}, \"relu\",\n"
    "          {\"conv\": \"$out\", \"kernel\": 1, \"bias\": false, \"name\": \"conv3\"},\n"
    "          {\"batch_norm\": true, \"name\": \"bn3\"},\n";

/* ---------- the configuration ---------- */

static void print_block(FILE *out, const struct init_pretrained *net)
{
    fprintf(out,
            "    \"blocks\": {\n"
            "      \"residual\": {\n"
            "%s"
            "          {\"if\": \"$project\", \"conv\": \"$out\", \"kernel\": 1, "
            "\"stride\": \"$stride\", \"bias\": false,\n"
            "           \"from\": \"input\", \"name\": \"downsample.0\"},\n"
            "          {\"if\": \"$project\", \"batch_norm\": true, \"name\": \"downsample.1\"},\n"
            "          {\"if\": \"$project\", \"add\": \"bn%d\"},\n"
            "          {\"unless\": \"$project\", \"add\": \"input\"},\n"
            "          \"relu\"\n"
            "        ]\n"
            "      }\n"
            "    },\n",
            net->has_bottlenecks ? bottleneck_layers : basic_layers, net->has_bottlenecks ? 3 : 2);
}

static void print_stage(FILE *out, const struct init_pretrained *net, unsigned idx)
{
    const struct pretrained_stage *stage = &net->stages[idx];

    fprintf(out, "      {\"block\": \"residual\", \"name\": \"layer%u\", \"repeat\": %u, ", idx + 1,
            stage->blocks);
    if (net->has_bottlenecks)
        fprintf(out, "\"width\": %u, \"groups\": %u, ", stage->width, stage->groups);
    fprintf(out, "\"out\": %u,\n       \"first\": {\"stride\": %d, \"project\": %s}},\n",
            stage->out, idx > 0 ? 2 : 1, stage->projects ? "true" : "false");
}

void init_pretrained_print_model(FILE *out, const struct init_pretrained *net, uint32_t outputs,
                                 const char *loss, bool normalizes)
{
    fprintf(out, "{\n    \"input\": [3, %d, %d],\n", PRETRAINED_SIDE, PRETRAINED_SIDE);
    print_block(out, net);
    fputs("    \"layers\": [\n", out);
    if (normalizes) { /* ImageNet's statistics */
        fputs("      {\"normalize\": {\"mean\": [0.485, 0.456, 0.406], "
              "\"deviation\": [0.229, 0.224, 0.225]}},\n",
              out);
    }
    fprintf(out,
            "      {\"conv\": %u, \"kernel\": 7, \"stride\": 2, \"pad\": 3, \"bias\": false, "
            "\"name\": \"conv1\"},\n"
            "      {\"batch_norm\": true, \"name\": \"bn1\"}, \"relu\", "
            "{\"max_pool\": 3, \"stride\": 2, \"pad\": 1},\n",
            net->stem);
    for (unsigned idx = 0; idx < PRETRAINED_STAGES; idx++)
        print_stage(out, net, idx);
    fprintf(
        out,
        "      \"global_pool\", {\"dense\": %u, \"name\": \"fc\", \"init\": {\"normal\": 0.01}}\n"
        "    ],\n"
        "    \"loss\": \"%s\"\n"
        "  }",
        outputs, loss);
}

void init_pretrained_print_training(FILE *out, const char *weights, uint64_t samples, uint64_t seed)
{
    const uint64_t wanted = SAMPLES_WANTED / samples;
    const uint64_t epochs = wanted < EPOCHS_MIN   ? EPOCHS_MIN
                            : wanted > EPOCHS_MAX ? EPOCHS_MAX
                                                  : wanted;
    /* The members of an object that is already open, so that the path is escaped. */
    struct json_writer json = {.file = out, .layout = JSON_LAYOUT_SPACED};

    fputs("  \"train\": {\n    ", out);
    json_write_text(&json, "init", weights);
    json_write_flush(&json);
    fprintf(
        out,
        ",\n"
        "    \"new_head\": true,  // \"fc\" starts afresh\n"
        "    // To train more of the network, remove names from the end and divide lr by 10.\n"
        "    \"freeze\": [\"conv1\", \"bn1\", \"layer1\", \"layer2\", \"layer3\", \"layer4\"],\n"
        "    \"epochs\": %" PRIu64 ",\n"
        "    \"batch\": 32,\n"
        "    \"leaf\": 8,\n"
        "    \"seed\": %" PRIu64 ",  // for the last layer, the sample order and the split\n"
        "    \"optimizer\": {\"name\": \"adam\", \"lr\": 0.01, \"schedule\": \"cosine\"}\n"
        "  }\n",
        epochs, seed);
}

/* ---------- recognizing ---------- */

/* NULL: the file has no convolution of that name. */
static const struct nn_tensor *find_conv(const struct nn_safetensors *file, const char *name)
{
    for (uint32_t i = 0; i < file->tensors; i++) {
        const struct nn_tensor *tensor = &file->table[i];

        if (strcmp(tensor->name, name) == 0 && tensor->rank == 4 && tensor->count > 0)
            return tensor;
    }
    return NULL;
}

static const struct nn_tensor *find_in_block(const struct nn_safetensors *file, unsigned stage,
                                             uint32_t block, const char *layer)
{
    char name[2 * NN_NAME_MAX];

    text_format(name, sizeof name, "layer%u.%u.%s.weight", stage + 1, block, layer);
    return find_conv(file, name);
}

static int refuse(struct nn_error *error, const char *path, const char *problem)
{
    text_format(error->text, sizeof error->text, "%.200s: %s; %s", path, problem, allowed);
    return -1;
}

/* Takes the sizes from the first block of each stage.  Reading the file checks all the others. */
static int recognize(struct init_pretrained *net, const struct nn_safetensors *file,
                     const char *path, struct nn_error *error)
{
    const struct nn_tensor *stem = find_conv(file, "conv1.weight");
    char problem[128];

    if (!stem || stem->shape[1] != 3 || stem->shape[2] != STEM_KERNEL)
        return refuse(error, path, "has no tensor conv1.weight of shape N x 3 x 7 x 7");
    net->stem = stem->shape[0];
    net->has_bottlenecks = find_in_block(file, 0, 0, "conv3") != NULL;
    for (unsigned idx = 0; idx < PRETRAINED_STAGES; idx++) {
        const char *last_name = net->has_bottlenecks ? "conv3" : "conv2";
        const struct nn_tensor *middle = find_in_block(file, idx, 0, "conv2");
        const struct nn_tensor *last = find_in_block(file, idx, 0, last_name);
        struct pretrained_stage *stage = &net->stages[idx];

        if (!middle || !last) {
            text_format(problem, sizeof problem, "has no tensor layer%u.0.%s.weight", idx + 1,
                        middle ? last_name : "conv2");
            return refuse(error, path, problem);
        }
        *stage = (struct pretrained_stage){.width = middle->shape[0],
                                           .groups = middle->shape[0] / middle->shape[1],
                                           .out = last->shape[0],
                                           .projects =
                                               find_in_block(file, idx, 0, "downsample.0") != NULL};
        while (find_in_block(file, idx, stage->blocks, "conv2"))
            stage->blocks++;
    }
    return 0;
}

/* Without the last layer, and the counters of batch norms. */
static size_t body_floats(const struct nn_safetensors *file)
{
    size_t floats = 0;

    for (uint32_t i = 0; i < file->tensors; i++) {
        const struct nn_tensor *tensor = &file->table[i];

        if (strncmp(tensor->name, "fc.", strlen("fc.")) != 0 && !strstr(tensor->name, ".num_"))
            floats += tensor->count;
    }
    return floats;
}

static int build(struct nn_model **model, const struct init_pretrained *net, struct nn_error *error)
{
    char *json = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&json, &len);

    text_format(error->text, sizeof error->text, "not enough memory for the model");
    if (!out)
        return NN_ENOMEM;
    init_pretrained_print_model(out, net, 1, "mse", false);
    const int err = fclose(out) == 0 ? nn_model_open(model, json, len, error) : NN_ENOMEM;

    free(json);
    return err;
}

/* A variant with further layers would load, and silently compute something else. */
static int check_tensors(const struct init_pretrained *net, const struct nn_safetensors *file,
                         const char *path, struct nn_error *error)
{
    struct nn_model *model = NULL;
    int err = build(&model, net, error);

    if (err < 0)
        return err == NN_ENOMEM ? err : refuse(error, path, "its layers do not form a ResNet");
    const size_t head = nn_model_layer(model, nn_model_head(model)).parameters;
    const size_t wanted = nn_model_parameters(model) - head;
    char problem[128];

    /* The file's own vector has served its purpose, and is large enough. */
    if (body_floats(file) == wanted) {
        err = nn_safetensors_read_body(path, model, file->vector, error);
    } else {
        text_format(
            problem, sizeof problem,
            "has %zu values before its last layer, but a plain ResNet-%u of this size has %zu",
            body_floats(file), init_pretrained_depth(net), wanted);
        err = refuse(error, path, problem);
    }
    nn_model_free(model);
    return err;
}

int init_pretrained_open(struct init_pretrained *out, const char *path, struct nn_error *error)
{
    struct nn_safetensors file;
    char real[PATH_MAX];

    if (nn_safetensors_open(&file, path, error) < 0)
        return -1;
    const bool fits =
        recognize(out, &file, path, error) == 0 && check_tensors(out, &file, path, error) == 0;

    nn_safetensors_close(&file);
    if (!fits)
        return -1;
    const bool resolves = realpath(path, real) != NULL;

    if (!resolves || strlen(real) >= sizeof out->path) {
        text_format(error->text, sizeof error->text, "%.200s: %s", path,
                    strerror(resolves ? ENAMETOOLONG : errno));
        return -1;
    }
    text_format(out->path, sizeof out->path, "%s", real);
    error->text[0] = '\0';
    return 0;
}

uint32_t init_pretrained_depth(const struct init_pretrained *net)
{
    uint32_t depth = 2;

    for (size_t i = 0; i < PRETRAINED_STAGES; i++)
        depth += net->stages[i].blocks * (net->has_bottlenecks ? 3 : 2);
    return depth;
}
