/* SPDX-License-Identifier: MIT */
#include <train/device_choice.h>

#include <cluster/util/text.h>

#include <string.h>

static const char *const kind_names[] = {
    [DEVICE_CPU] = "cpu", [DEVICE_AUTO] = "auto", [DEVICE_GPU] = "gpu", [DEVICE_OPENCL] = "opencl"};
static const char card_prefix[] = "gpu:";

static bool parse_card(uint32_t *out, const char *digits)
{
    uint32_t idx = 0;

    for (const char *at = digits; *at; at++) {
        if (*at < '0' || *at > '9')
            return false;
        idx = idx * 10 + (uint32_t)(*at - '0');
        if (idx >= DEVICE_CARDS_MAX)
            return false;
    }
    *out = idx;
    return digits[0] != '\0';
}

int device_choice_parse(struct device_choice *out, const char *text, struct nn_error *error)
{
    const size_t prefix_len = sizeof card_prefix - 1;
    uint32_t idx;

    if (!text)
        text = DEVICE_DEFAULT;
    for (size_t kind = 0; kind < sizeof kind_names / sizeof *kind_names; kind++) {
        if (strcmp(text, kind_names[kind]) == 0) {
            *out = (struct device_choice){.kind = (enum device_kind)kind};
            return 0;
        }
    }
    if (strncmp(text, card_prefix, prefix_len) == 0 && parse_card(&idx, text + prefix_len)) {
        *out = (struct device_choice){.kind = DEVICE_GPU, .has_idx = true, .idx = idx};
        return 0;
    }
    memset(error, 0, sizeof *error);
    text_format(error->text, sizeof error->text, "expected auto, cpu, gpu, gpu:N or opencl, got %s",
                text);
    return NN_EINVAL;
}

const char *device_choice_text(struct device_choice choice, char out[DEVICE_CHOICE_TEXT_MAX])
{
    if (choice.has_idx)
        text_format(out, DEVICE_CHOICE_TEXT_MAX, "%s%u", card_prefix, choice.idx);
    else
        text_format(out, DEVICE_CHOICE_TEXT_MAX, "%s", kind_names[choice.kind]);
    return out;
}

const char *device_choice_opening_text(struct device_choice choice,
                                       char out[DEVICE_OPENING_TEXT_MAX])
{
    char name[DEVICE_CHOICE_TEXT_MAX];

    text_format(out, DEVICE_OPENING_TEXT_MAX,
                "opening %s; the first time, compiling its kernels can take many seconds",
                device_choice_text(choice, name));
    return out;
}

bool device_choice_is_named(struct device_choice choice)
{
    return choice.kind == DEVICE_GPU || choice.kind == DEVICE_OPENCL;
}
