/* SPDX-License-Identifier: MIT */
#include <train/backends/device_use.h>

#include <cluster/threads/thread_system.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <math.h>

/* Starting a driver and loading the kernels takes 0.5 to 3 s. */
static const double long_job_ns = 4e9;

/* The CPU's first steps find cold caches and untouched memory. */
static const uint64_t measured_min_ns = 20000000;

/* One piece of work counts only so much, because it may have compiled a kernel, or the process may
 * have been suspended. */
static const double behind_max_ns = 1e9, lost_at_once_max_ns = 0.5e9;

void device_use_init(struct device_use *use, const struct device_backend_config *config,
                     struct device_choice choice, const struct cpu_speed *cpu)
{
    *use = (struct device_use){.config = *config, .choice = choice, .cpu = cpu};
}

/* ---------- opening and giving up ---------- */

static void add_notice(struct device_use *use, bool is_warning, const char *start, const char *end)
{
    assert(use->notices_count < DEVICE_NOTICES_MAX);
    struct device_notice *notice = &use->notices[use->notices_count];

    notice->is_warning = is_warning;
    text_format(notice->text, sizeof notice->text, "%s%s", start, end);
    use->notices_count++;
}

static void take_into_use(struct device_use *use)
{
    use->report = *device_backend_report(use->device);
    use->is_in_use = true;
    add_notice(use, false, "computing on ", use->report.name);
}

void device_use_close(struct device_use *use)
{
    struct backend *device = device_backend_base(use->device);

    opener_abandon(use->opener);
    if (device)
        device->type->close(device);
    use->opener = NULL;
    use->device = NULL;
    use->choice = (struct device_choice){.kind = DEVICE_CPU};
    use->is_in_use = use->is_opening = false;
}

/* `cause` begins with the name, unless the device is open. */
static void give_up(struct device_use *use, bool is_warning, const char *cause)
{
    char text[DEVICE_WARNING_MAX];

    device_warning(text, "computing", use->device ? device_backend_report(use->device)->name : NULL,
                   cause);
    add_notice(use, is_warning, text, "");
    if (use->device)
        device_backend_give_up(use->device);
    device_use_close(use);
}

int device_use_open(struct device_use *use, bool was_proved, const atomic_bool *is_stopping,
                    struct nn_error *error)
{
    struct chosen_device chosen;
    struct nn_error why;

    if (!device_choice_is_named(use->choice) || use->device)
        return 0;
    int err = chosen_device_open(&chosen, use->choice, &why);

    if (err == 0)
        err = device_backend_open(&use->device, &chosen, &use->config, is_stopping, &why);
    if (err == 0) {
        take_into_use(use);
    } else if (is_stopping && *is_stopping) {
        device_use_close(use);
    } else if (device_verdict(use->choice, err, was_proved) != DEVICE_REFUSED) {
        give_up(use, true, why.text);
    } else {
        *error = why;
        device_refusal(error);
        return err;
    }
    return 0;
}

/* ---------- auto ---------- */

bool device_use_is_automatic(const struct device_use *use)
{
    return use->choice.kind == DEVICE_AUTO;
}

static double cpu_step_ns(const struct device_use *use, uint32_t samples)
{
    return use->cpu->sample_ns * samples + use->cpu->update_ns;
}

static void finish_opening(struct device_use *use)
{
    const uint32_t batch =
        use->config.trains ? schedule_gradient_max(&use->config.leaves.schedule) : 0;
    struct nn_error why;
    const int err = opener_finish(use->opener, &use->device, &why);

    use->opener = NULL;
    use->is_opening = false;
    if (err < 0 && device_verdict(use->choice, err, true) == DEVICE_ABSENT)
        device_use_close(use);
    else if (err < 0)
        give_up(use, true, why.text);
    else if ((double)device_backend_report(use->device)->costs.step_ns > cpu_step_ns(use, batch))
        give_up(use, false, "it is slower for this job");
    else
        take_into_use(use);
}

static void start_opening(struct device_use *use)
{
    use->opener = opener_start(&use->config);
    use->is_opening = true;
    if (!use->opener)
        device_use_close(use);
}

/* `left_ns`: what the CPU would need for the rest of the job. */
static void review(struct device_use *use, double left_ns)
{
    if (!device_use_is_automatic(use))
        return;
    if (use->device) {
        if (use->behind_ns > behind_max_ns)
            give_up(use, false, "it is slower for this job");
    } else if (use->opener) {
        if (opener_is_done(use->opener))
            finish_opening(use);
    } else if (left_ns > long_job_ns && use->cpu->measured_ns >= measured_min_ns) {
        start_opening(use);
    }
}

/* A federated node numbers its epochs beyond the schedule's to get different orders. */
static double training_left_ns(const struct device_use *use, uint32_t epoch, uint64_t position)
{
    const struct schedule *schedule = &use->config.leaves.schedule;
    const uint64_t epochs_left = schedule->epochs - epoch % max(schedule->epochs, 1);

    return ((double)epochs_left * (double)schedule->samples - (double)position) *
           use->cpu->sample_ns;
}

void device_use_consider(struct device_use *use)
{
    if (device_use_is_automatic(use) && !use->device && !use->opener &&
        training_left_ns(use, 0, 0) > long_job_ns)
        start_opening(use);
}

/* Starts the device's work, unless `auto` expects the CPU to be faster. */
static struct backend *choose(struct device_use *use, double device_ns, double cpu_ns)
{
    if (!use->device || (device_use_is_automatic(use) && device_ns > cpu_ns))
        return NULL;
    use->cpu_ns = cpu_ns;
    use->started_ns = thread_clock_ns();
    return device_backend_base(use->device);
}

struct backend *device_use_for_gradient(struct device_use *use, const struct leaves_work *work)
{
    const struct device_costs *costs = &use->report.costs;
    const struct slice samples =
        leaves_slice(&use->config.leaves.schedule, work->batch, work->span);

    review(use, training_left_ns(use, work->epoch, work->batch.position));
    return choose(use, (double)(costs->fixed_ns + costs->leaf_ns * work->span.count),
                  use->cpu->sample_ns * samples.count);
}

struct backend *device_use_for_series(struct device_use *use, const struct series *series)
{
    const struct device_costs *costs = &use->report.costs;
    const struct series_step *first = series->steps;

    review(use, training_left_ns(use, first->epoch, first->batch.position));
    return choose(use, (double)(costs->series_ns + costs->step_ns * series->count),
                  cpu_step_ns(use, first->batch.count) * series->count);
}

/* Evaluation is not measured at opening, so the device always tries it. */
struct backend *device_use_for_test(struct device_use *use, const struct test_work *work)
{
    const double sample_ns = use->cpu->test_sample_ns;
    const struct slice samples = test_work_slice(&use->config.leaves, work);
    const uint64_t left = nn_dataset_count(use->config.leaves.test) - samples.position;

    review(use, use->config.trains ? 0 : sample_ns * (double)left);
    return choose(use, 0, sample_ns * samples.count);
}

bool device_use_finish(struct device_use *use, int status)
{
    const uint64_t busy_ns = thread_clock_ns() - use->started_ns;
    const double lost_ns = fmin((double)busy_ns - use->cpu_ns, lost_at_once_max_ns);

    use->busy_ns += busy_ns;
    if (use->cpu_ns > 0)
        use->behind_ns = fmax(use->behind_ns + lost_ns, 0);
    if (status < 0)
        give_up(use, true, device_backend_error(use->device));
    return status == 0;
}

/* ---------- for any thread ---------- */

struct device_report device_use_report(const struct device_use *use)
{
    struct device_report report = {.name = ""};

    if (use->is_in_use) {
        report = use->report;
        report.busy_ns = use->busy_ns;
    }
    report.is_opening = use->is_opening;
    return report;
}

const struct device_notice *device_use_next_notice(struct device_use *use)
{
    return use->notices_taken < use->notices_count ? &use->notices[use->notices_taken++] : NULL;
}
