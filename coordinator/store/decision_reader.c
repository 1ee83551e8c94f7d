/* SPDX-License-Identifier: MIT */
#include <coordinator/store/decision_reader.h>

#include <cluster/util/text.h>
#include <coordinator/store/text_file.h>

#include <errno.h>
#include <inttypes.h>

static const char *const names[] = {DECISIONS_OLD_NAME, DECISIONS_NAME, DECISIONS_LATEST_NAME};

void decision_reader_init(struct decision_reader *reader, int dir)
{
    memset(reader, 0, sizeof *reader);
    reader->dir = dir;
}

static void count_fault(struct decision_reader *reader, const char *why)
{
    if (reader->faults++ == 0)
        text_format(reader->first_fault, sizeof reader->first_fault, "%s:%" PRIu64 ": %s",
                    names[reader->file_idx], reader->line_number, why);
}

/* Returns the length of the next whole line, of which it keeps what fits, or 0 at the end. */
static size_t read_line(struct decision_reader *reader)
{
    size_t len = 0;

    for (int byte; (byte = getc_unlocked(reader->file)) != EOF;) {
        if (len < sizeof reader->line)
            reader->line[len] = (char)byte;
        len++;
        if (byte == '\n')
            return len;
    }
    if (ferror(reader->file))
        count_fault(reader, strerror(errno));
    return 0;
}

static bool next_in_file(struct decision_reader *reader, struct logged_decision *out)
{
    for (size_t len; (len = read_line(reader)) > 0;) {
        char why[DECISION_WHY_MAX] = "the line is too long for a decision";
        const bool is_valid =
            len <= sizeof reader->line && decision_json_parse(reader->line, len, out, why);

        if (!is_valid)
            count_fault(reader, why);
        reader->line_number++;
        if (is_valid)
            return true;
    }
    fclose(reader->file);
    reader->file = NULL;
    return false;
}

bool decision_reader_next(struct decision_reader *reader, struct logged_decision *out)
{
    for (; reader->file_idx < sizeof names / sizeof *names; reader->file_idx++) {
        if (!reader->file) {
            reader->line_number = 1;
            reader->file = text_file_open(reader->dir, names[reader->file_idx]);
        }
        if (!reader->file && errno != ENOENT)
            count_fault(reader, strerror(errno));
        if (reader->file && next_in_file(reader, out))
            return true;
    }
    return false;
}
