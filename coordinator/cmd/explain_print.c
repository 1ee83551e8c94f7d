/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/explain_print.h>

#include <cluster/util/text.h>
#include <coordinator/status/view.h>

#include <jansson.h>

enum { FIRST_PLANS_SHOWN = 3, LAST_PLANS_SHOWN = 5 };

/* Later lines of the text are indented as far as the label is long. */
static void print_labelled(const char *label, const char *text)
{
    const int indent = (int)strlen(label);
    char line[VIEW_LINE_MAX];

    for (; *text; label = "") {
        text = view_wrap(text, VIEW_COLUMNS - indent, line);
        printf("%-*s%s\n", indent, label, line);
    }
}

static void print_sentences(const char *label, const json_t *sentences)
{
    if (json_array_size(sentences) > 0)
        putchar('\n');
    for (size_t i = 0; i < json_array_size(sentences); i++)
        print_labelled(label, json_string_value(json_array_get(sentences, i)));
}

static const char *plan_text(const json_t *summary, const char *key)
{
    return status_text(json_object_get(summary, key), "text");
}

static void print_summary(const char *label, const json_t *summary)
{
    print_labelled(label, plan_text(summary, "plan"));
    print_labelled("    because    ", status_text(summary, "reason_text"));
    print_labelled("    runner-up  ", plan_text(summary, "runner_up"));
    print_labelled("    replayed   ", plan_text(summary, "replayed"));
}

static void print_timeline(const json_t *timeline)
{
    const size_t count = json_array_size(timeline);
    char label[TEXT_NUMBER_MAX];

    if (count > 0)
        puts("Plans of the run:");
    for (size_t i = 0; i < count; i++) {
        const json_t *summary = json_array_get(timeline, i);

        text_format(label, sizeof label, "  step %-7.0f ", status_number(summary, "step"));
        if (i < FIRST_PLANS_SHOWN || i + LAST_PLANS_SHOWN >= count)
            print_summary(label, summary);
        else if (i == FIRST_PLANS_SHOWN)
            printf("  ... and %zu more, which --json lists\n", count - i - LAST_PLANS_SHOWN);
    }
}

static void print_details(const json_t *details)
{
    const json_t *members = json_object_get(details, "members");
    char text[VIEW_LINE_MAX];

    print_summary("  plan         ", details);
    putchar('\n');
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);

        text_format(text, sizeof text, "%s %s", status_text(member, "name"),
                    status_text(member, "text"));
        print_labelled("  - ", text);
        print_labelled("    ", status_text(member, "measured_text"));
    }
    print_sentences("  ", json_object_get(details, "layout"));
    print_sentences("  ", json_object_get(details, "quality"));
}

static void print_what_if(const json_t *what_if)
{
    const json_t *settings = json_object_get(what_if, "settings");

    printf("\nWith");
    for (size_t i = 0; i < json_array_size(settings); i++)
        printf(" %s", json_string_value(json_array_get(settings, i)));
    puts(":");
    print_details(what_if);
    putchar('\n');
    print_labelled("  ", status_text(what_if, "text"));
}

static void print_thresholds(const json_t *thresholds)
{
    for (size_t i = 0; i < json_array_size(thresholds); i++) {
        const json_t *threshold = json_array_get(thresholds, i);

        printf("%-28s %8g  %s\n", status_text(threshold, "name"), status_number(threshold, "value"),
               status_text(threshold, "unit"));
    }
}

void explain_print(const json_t *document)
{
    const json_t *decision = json_object_get(document, "decision");
    const json_t *what_if = json_object_get(document, "what_if");

    if (!decision) {
        print_thresholds(json_object_get(document, "thresholds"));
        return;
    }
    print_timeline(json_object_get(document, "timeline"));
    printf("\nAt step %.0f (%s):\n", status_number(decision, "step"),
           status_text(decision, "time"));
    print_details(decision);
    if (what_if)
        print_what_if(what_if);
    print_sentences("", json_object_get(document, "notes"));
}
