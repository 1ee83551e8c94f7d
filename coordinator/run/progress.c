/* SPDX-License-Identifier: MIT */
#include <coordinator/run/progress.h>

#include <cluster/util/text.h>

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const uint64_t tty_pause_ns = 100000000;
static const uint64_t plain_pause_ns = 2000000000;

void progress_init(struct progress *progress, bool json, uint64_t steps, uint64_t epochs)
{
    memset(progress, 0, sizeof *progress);
    progress->json = json;
    progress->tty = !json && isatty(STDERR_FILENO);
    progress->steps = steps;
    progress->epochs = epochs;
}

static void end_line(struct progress *progress)
{
    if (progress->open_line)
        fputc('\n', stderr);
    progress->open_line = false;
}

void progress_say(struct progress *progress, const char *text)
{
    end_line(progress);
    if (progress->json) {
        fputs("{\"note\": \"", stderr);
        for (const char *at = text; *at; at++) {
            if (*at == '"' || *at == '\\')
                fputc('\\', stderr);
            fputc(*at, stderr);
        }
        fputs("\"}\n", stderr);
    } else {
        fprintf(stderr, "%s\n", text);
    }
    fflush(stderr);
}

double progress_rate(const struct progress *progress, uint64_t now_ns)
{
    double seconds = (double)(now_ns - progress->begun_ns) * 1e-9;

    return seconds > 0 ? (double)progress->samples / seconds : 0;
}

static void show_step(struct progress *progress, uint64_t now_ns)
{
    const struct record *last = &progress->last;
    double rate = progress_rate(progress, now_ns);
    double left = progress->done > 0
                      ? (double)(now_ns - progress->begun_ns) * 1e-9 *
                            (double)(progress->steps - last->step - 1) / (double)progress->done
                      : 0;
    char loss[TEXT_NUMBER_MAX];

    if (progress->json) {
        fprintf(stderr,
                "{\"step\": %" PRIu64 ", \"steps\": %" PRIu64 ", \"epoch\": %" PRIu32
                ", \"loss\": %s, \"samples_per_s\": %.1f, \"nodes\": %" PRIu32
                ", \"bytes_retransmitted\": %" PRIu64 ", \"eta_s\": %.0f}\n",
                last->step + 1, progress->steps, last->epoch + 1, text_number(last->loss, 6, loss),
                rate, last->nodes, progress->retransmitted, left);
    } else {
        fprintf(stderr,
                "%sepoch %" PRIu32 "/%" PRIu64 "  %s %" PRIu64 "/%" PRIu64
                "  %.0f samples/s  loss %.4g  nodes %" PRIu32 "  retransmitted %.1f MB  ETA "
                "%d:%02d%s",
                progress->tty ? "\r\033[K" : "", last->epoch + 1, progress->epochs,
                progress->rounds ? "round" : "step", last->step + 1, progress->steps, rate,
                last->loss, last->nodes, (double)progress->retransmitted * 1e-6, (int)left / 60,
                (int)left % 60, progress->tty ? "" : "\n");
        progress->open_line = progress->tty;
    }
    progress->shown_ns = now_ns;
    fflush(stderr);
}

static void show_eval(struct progress *progress, const struct record *record)
{
    double accuracy = (double)record->correct / (double)record->samples;
    char number[TEXT_NUMBER_MAX], train[TEXT_NUMBER_MAX + 32] = "", test[64] = "";
    double mean;

    end_line(progress);
    /* A run resumed for this evaluation has seen no step of the epoch. */
    if (progress->epoch_samples > 0 && progress->last.epoch == record->epoch) {
        mean = progress->epoch_loss / (double)progress->epoch_samples;
        if (progress->json)
            text_format(train, sizeof train, ", \"train_loss\": %s", text_number(mean, 6, number));
        else
            text_format(train, sizeof train, "  train loss %.4g", mean);
    }
    if (progress->has_accuracy && progress->json)
        text_format(test, sizeof test, ", \"test_accuracy\": %.6f", accuracy);
    else if (progress->has_accuracy)
        text_format(test, sizeof test, "  accuracy %.2f %%", 100 * accuracy);
    if (progress->json)
        fprintf(stderr, "{\"epoch\": %" PRIu32 "%s%s, \"test_loss\": %s}\n", record->epoch + 1,
                train, test, text_number(record->loss, 6, number));
    else
        fprintf(stderr, "epoch %" PRIu32 "/%" PRIu64 "%s  test loss %.4g%s\n", record->epoch + 1,
                progress->epochs, train, record->loss, test);
    fflush(stderr);
}

static void show_members(struct progress *progress, const struct record *record)
{
    end_line(progress);
    if (record->preparing > 0 && progress->json) {
        fprintf(stderr,
                "{\"nodes\": %" PRIu32 ", \"wanted\": %" PRIu32 ", \"preparing\": %" PRIu32 "}\n",
                record->nodes, record->wanted, record->preparing);
    } else if (record->preparing > 0) {
        fprintf(stderr, "%" PRIu32 " %s data before joining\n", record->preparing,
                record->preparing == 1 ? "node is loading" : "nodes are loading");
    } else if (progress->json) {
        fprintf(stderr, "{\"nodes\": %" PRIu32 ", \"wanted\": %" PRIu32 "}\n", record->nodes,
                record->wanted);
    } else {
        fprintf(stderr, "%" PRIu32 "/%" PRIu32 " nodes joined\n", record->nodes, record->wanted);
    }
    fflush(stderr);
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
    case RECORD_SCORES:
    case RECORD_POSITION:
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
