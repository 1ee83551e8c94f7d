/* SPDX-License-Identifier: MIT */
#include <coordinator/driver/progress.h>

#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/status/model.h>

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <unistd.h>

static const uint64_t tty_pause_ns = 100000000;
static const uint64_t plain_pause_ns = 2000000000;

void progress_init(struct progress *progress, bool json, uint64_t steps, uint64_t epochs)
{
    *progress = (struct progress){
        .json = json, .tty = !json && isatty(STDERR_FILENO), .steps = steps, .epochs = epochs};
}

static void end_line(struct progress *progress)
{
    if (progress->open_line)
        fputc('\n', stderr);
    progress->open_line = false;
}

void progress_say(struct progress *progress, const char *text)
{
    progress_event(progress, "", text);
}

void progress_event(struct progress *progress, const char *kind, const char *text)
{
    end_line(progress);
    if (progress->json) {
        struct json_writer json;

        json_write_begin(&json, stderr, JSON_LAYOUT_SPACED);
        json_write_text(&json, "note", text);
        if (kind[0])
            json_write_text(&json, "event", kind);
        json_write_end(&json);
    } else {
        fprintf(stderr, "%s\n", text);
    }
}

static void show_step(struct progress *progress, uint64_t now_ns)
{
    const struct record *last = &progress->last;
    const double seconds = (double)(now_ns - progress->begun_ns) * 1e-9;
    const double rate = seconds > 0 ? (double)progress->samples / seconds : 0;
    const double left =
        seconds * (double)(progress->steps - last->step - 1) / (double)progress->done;

    if (progress->json) {
        struct json_writer json;

        json_write_begin(&json, stderr, JSON_LAYOUT_SPACED);
        json_write_uint(&json, "step", last->step + 1);
        json_write_uint(&json, "steps", progress->steps);
        json_write_uint(&json, "epoch", last->epoch + 1);
        json_write_real(&json, "loss", last->loss, 6);
        json_write_fixed(&json, "samples_per_s", rate, 1);
        json_write_uint(&json, "nodes", last->nodes);
        if (last->working > 0)
            json_write_uint(&json, "nodes_working", last->working);
        json_write_uint(&json, "bytes_retransmitted", progress->retransmitted);
        json_write_fixed(&json, "eta_s", left, 0);
        json_write_end(&json);
    } else {
        char loss[TEXT_NUMBER_MAX + sizeof "  loss "] = "", working[TEXT_NUMBER_MAX] = "";

        if (last->working > 0 && last->working < last->nodes)
            text_format(working, sizeof working, "%" PRIu32 " of ", last->working);
        if (!isnan(last->loss)) /* the script of an elastic group need not report one */
            snprintf(loss, sizeof loss, "  loss %.4g", last->loss);
        fprintf(stderr,
                "%sepoch %" PRIu32 "/%" PRIu64 "  %s %" PRIu64 "/%" PRIu64
                "  %.0f samples/s%s  nodes %s%" PRIu32 "  retransmitted %.1f MB  ETA "
                "%d:%02d%s",
                progress->tty ? "\r\033[K" : "", last->epoch + 1, progress->epochs,
                progress->rounds ? "round" : "step", last->step + 1, progress->steps, rate, loss,
                working, last->nodes, (double)progress->retransmitted * 1e-6, (int)left / 60,
                (int)left % 60, progress->tty ? "" : "\n");
        progress->open_line = progress->tty;
    }
    progress->shown_ns = now_ns;
}

static void show_eval(struct progress *progress, const struct record *record)
{
    const double accuracy = (double)record->correct / (double)record->samples;
    /* A run resumed for this evaluation has seen no step of the epoch. */
    const bool has_train = progress->epoch_samples > 0 && progress->last.epoch == record->epoch;
    const double train_loss =
        has_train ? progress->epoch_loss / (double)progress->epoch_samples : 0;
    char train[64] = "", test[64] = "";

    end_line(progress);
    if (progress->json) {
        struct json_writer json;

        json_write_begin(&json, stderr, JSON_LAYOUT_SPACED);
        json_write_uint(&json, "epoch", record->epoch + 1);
        if (has_train)
            json_write_real(&json, "train_loss", train_loss, 6);
        if (progress->has_accuracy)
            json_write_fixed(&json, "test_accuracy", accuracy, 6);
        json_write_real(&json, "test_loss", record->loss, 6);
        json_write_end(&json);
    } else {
        if (has_train)
            snprintf(train, sizeof train, "  train loss %.4g", train_loss);
        if (progress->has_accuracy)
            snprintf(test, sizeof test, "  accuracy %.2f %%", 100 * accuracy);
        fprintf(stderr, "epoch %" PRIu32 "/%" PRIu64 "%s  test loss %.4g%s\n", record->epoch + 1,
                progress->epochs, train, record->loss, test);
    }
}

static void show_members(struct progress *progress, const struct record *record)
{
    end_line(progress);
    if (progress->json) {
        struct json_writer json;

        json_write_begin(&json, stderr, JSON_LAYOUT_SPACED);
        json_write_uint(&json, "nodes", record->nodes);
        json_write_uint(&json, "wanted", record->wanted);
        if (record->preparing > 0)
            json_write_uint(&json, "preparing", record->preparing);
        json_write_end(&json);
    } else if (record->preparing > 0) {
        fprintf(stderr, "%" PRIu32 " %s data before joining\n", record->preparing,
                record->preparing == 1 ? "node is loading" : "nodes are loading");
    } else {
        fprintf(stderr, "%" PRIu32 "/%" PRIu32 " nodes joined\n", record->nodes, record->wanted);
    }
}

void progress_record(struct progress *progress, const struct record *record, uint64_t now_ns)
{
    uint64_t pause = progress->tty ? tty_pause_ns : plain_pause_ns;

    switch (record->kind) {
    case RECORD_MEMBERS:
        if (record->wanted > 0)
            show_members(progress, record);
        return;
    case RECORD_EVAL:
        show_eval(progress, record);
        return;
    case RECORD_SAVE:
    case RECORD_SAVED:
    case RECORD_RESULT:
    case RECORD_SCORES:
    case RECORD_GROUPS:
    case RECORD_DECISION:
        return;
    case RECORD_POSITION:
        if (record->step == 0) {
            progress->epoch_loss = 0;
            progress->epoch_samples = 0;
        }
        return;
    case RECORD_STEP:
        break;
    }
    if (progress->done == 0)
        progress->begun_ns = progress->shown_ns = now_ns;
    if (!progress->is_timed)
        progress->begun_ns -= record->taken_ns;
    progress->is_timed |= !record->more_follow;
    if (progress->last.epoch != record->epoch) {
        progress->epoch_loss = 0;
        progress->epoch_samples = 0;
    }
    progress->epoch_loss += record->loss * (double)record->samples;
    progress->epoch_samples += record->samples;
    progress->last = *record;
    progress->done++;
    progress->samples += record->samples;
    if ((!record->more_follow && now_ns - progress->shown_ns >= pause) ||
        record->step + 1 == progress->steps)
        show_step(progress, now_ns);
}

static void show_product(struct progress *progress, const struct product_status *product)
{
    char line[ACTION_TEXT_MAX];

    text_format(line, sizeof line, "%" PRIu64 " of %" PRIu64 " tiles", product->done,
                product->blocks);
    if (product->nodes > 0)
        text_append(line, sizeof line, ", %u node%s", product->nodes,
                    product->nodes == 1 ? "" : "s");
    text_append(line, sizeof line, "  %.0f %%  %.1f GFLOP/s", floor(100 * product->progress),
                product->gflops);
    if (product->left_s < INT32_MAX) {
        const int left = (int)ceil(product->left_s);

        text_append(line, sizeof line, "  ETA %d:%02d:%02d", left / 3600, left / 60 % 60,
                    left % 60);
    }
    fprintf(stderr, progress->tty ? "\r%s\033[K" : "%s\n", line);
    progress->open_line = progress->tty;
}

void progress_product(struct progress *progress, const struct product_status *product,
                      uint64_t now_ns)
{
    struct json_writer json;

    if (progress->shown_ns == 0)
        progress->shown_ns = now_ns;
    if (now_ns - progress->shown_ns < (progress->tty ? tty_pause_ns : plain_pause_ns))
        return;
    progress->shown_ns = now_ns;
    if (!progress->json) {
        show_product(progress, product);
        return;
    }
    json_write_begin(&json, stderr, JSON_LAYOUT_SPACED);
    json_write_uint(&json, "blocks_done", product->done);
    json_write_uint(&json, "blocks", product->blocks);
    json_write_fixed(&json, "progress", product->progress, 4);
    json_write_fixed(&json, "gflops", product->gflops, 3);
    json_write_uint(&json, "nodes", product->nodes);
    json_write_fixed(&json, "eta_s", product->left_s, 0);
    json_write_end(&json);
}
