/* SPDX-License-Identifier: MIT */
#include <node/doctor/checklist.h>

#include <cluster/util/text.h>

#include <stdarg.h>

void finding_set(struct finding *finding, const char *format, ...)
{
    va_list args;

    finding->verdict = VERDICT_OK;
    va_start(args, format);
    vsnprintf(finding->text, sizeof finding->text, format, args);
    va_end(args);
}

void finding_flag(struct finding *finding, enum verdict verdict, const char *fix, ...)
{
    va_list args;

    finding->verdict = verdict;
    va_start(args, fix);
    vsnprintf(finding->fix, sizeof finding->fix, fix, args);
    va_end(args);
}

static void print_row(FILE *out, const char *verdict, const char *name, const char *text)
{
    char printable[FINDING_TEXT_MAX]; /* paths come from the network */

    text_format(printable, sizeof printable, "%s", text);
    fprintf(out, "%-4s  %-8s  %s\n", verdict, name, printable);
}

const struct finding *checklist_print(FILE *out, const struct finding list[CHECK_COUNT])
{
    static const char *const verdicts[] = {"skip", "ok", "warn", "FAIL"};
    static const char *const names[CHECK_COUNT] = {"outbound", "inbound",  "key",  "version",
                                                   "mtu",      "loss",     "rate", "offload",
                                                   "buffers",  "io_uring", "job",  "data"};
    const struct finding *failure = NULL;

    for (size_t i = 0; i < CHECK_COUNT; i++) {
        const struct finding *finding = &list[i];

        print_row(out, verdicts[finding->verdict], names[i],
                  finding->verdict == VERDICT_SKIP ? "not tested" : finding->text);
        if (finding->verdict >= VERDICT_WARN)
            print_row(out, "", "    fix:", finding->fix);
        if (finding->verdict == VERDICT_FAIL && !failure)
            failure = finding;
    }
    return failure;
}
