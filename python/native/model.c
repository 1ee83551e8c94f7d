/* SPDX-License-Identifier: MIT */
#include <python/native/model.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <python/native/stack.h>

#include <fenv.h>
#include <string.h>

static_assert(COMPUTE_REPORT_MAX > NN_NOTES_MAX * sizeof(struct nn_error){0}.text, "all notes fit");

int compute_fail(int code, const char *reason, char report[COMPUTE_REPORT_MAX])
{
    text_format(report, COMPUTE_REPORT_MAX, "%s", reason);
    return code;
}

/* A part of a call that runs the command's code. */
struct step {
    int (*run)(void *context, char report[COMPUTE_REPORT_MAX]);
    void *context;
    locale_t locale;
    char *report;
    int code;
};

/* The command's results rest on the locale and the floating-point mode of its threads. */
static void *run_step(void *arg)
{
    struct step *step = arg;
    const locale_t locale = uselocale(step->locale);
    fenv_t floating_point;

    fegetenv(&floating_point);
    nn_thread_init();
    step->code = step->run(step->context, step->report);
    fesetenv(&floating_point);
    uselocale(locale);
    return NULL;
}

int compute_as_command(const struct compute_model *model,
                       int (*run)(void *context, char report[COMPUTE_REPORT_MAX]), void *context,
                       char report[COMPUTE_REPORT_MAX])
{
    struct step step = {
        .run = run, .context = context, .locale = model->c_locale, .report = report};

    if (!compute_with_stack(run_step, &step))
        return compute_fail(EXIT_OTHER, "cannot start a thread with a larger stack", report);
    return step.code;
}

int compute_report_notes(const struct nn_notes *notes, char report[COMPUTE_REPORT_MAX])
{
    size_t len = 0;

    for (size_t i = 0; i < notes->count; i++) {
        text_format(report + len, COMPUTE_REPORT_MAX - len, "%s", notes->lines[i].text);
        len += strlen(report + len);
        report[len++] = '\n';
    }
    report[len] = '\0';
    return EXIT_DONE;
}

int compute_take_samples(struct compute_samples *samples, const struct compute_model *model,
                         struct nn_dataset *data, char report[COMPUTE_REPORT_MAX])
{
    const struct nn_normalize normalize =
        setup_normalize(&model->loaded.setup, nn_dataset_element(data));
    struct block block = model->loaded.block;

    block.m = nn_dataset_count(data);
    *samples = (struct compute_samples){
        .data = data, .count = block.m, .is_worth_threads = inference_threads_max(&block) > 1};
    if (nn_normalize_ok(&normalize))
        return EXIT_DONE;
    return compute_fail(EXIT_USAGE,
                        "data.normalize: the normalized samples would not be finite in float32",
                        report);
}
