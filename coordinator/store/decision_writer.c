/* SPDX-License-Identifier: MIT */
#include <coordinator/store/decision_writer.h>

#include <cluster/util/text.h>
#include <coordinator/store/text_file.h>

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static_assert(REASONS <= 64, "a set of reasons has 64 bits");

void decision_writer_init(struct decision_writer *writer, int dir)
{
    *writer = (struct decision_writer){.dir = dir};
}

/* Returns the length of the file up to its last newline, or -1 with errno. */
static off_t whole_lines_len(int fd, off_t len)
{
    char block[4096];

    while (len > 0) {
        const size_t block_len = len < (off_t)sizeof block ? (size_t)len : sizeof block;

        len -= (off_t)block_len;
        const ssize_t read_len = pread(fd, block, block_len, len);

        if (read_len < 0)
            return -1;
        const char *newline = memrchr(block, '\n', (size_t)read_len);

        if (newline)
            return len + (newline - block) + 1;
    }
    return 0;
}

/* A coordinator that was killed may have left a part of a line, which is removed. */
static bool open_log(struct decision_writer *writer)
{
    const int fd =
        openat(writer->dir, DECISIONS_NAME, O_RDWR | O_CREAT | O_NONBLOCK | O_CLOEXEC, 0666);
    struct stat status;

    if (fd < 0)
        return false;
    const off_t len = fstat(fd, &status) == 0 ? whole_lines_len(fd, status.st_size) : -1;

    if (len < 0) {
        close(fd);
        return false;
    }
    log_file_init(&writer->log, fd, status.st_size);
    log_file_cut(&writer->log, len);
    return true;
}

/* Returns the review that a killed coordinator has left outside the log, or NULL. */
static char *read_latest(int dir)
{
    FILE *file = text_file_open(dir, DECISIONS_LATEST_NAME);

    if (!file)
        return NULL;
    char *line = malloc(DECISION_LINE_MAX);
    const bool is_whole = line && fgets(line, DECISION_LINE_MAX, file) && strchr(line, '\n');

    fclose(file);
    if (is_whole)
        return line;
    free(line);
    return NULL;
}

static bool rotate(struct decision_writer *writer)
{
    const bool is_moved =
        renameat(writer->dir, DECISIONS_NAME, writer->dir, DECISIONS_OLD_NAME) == 0;

    if (!is_moved && errno != ENOENT)
        return false;
    log_file_flush(&writer->log);
    log_file_close(&writer->log);
    return open_log(writer);
}

static bool append(struct decision_writer *writer, const char *line)
{
    struct log_file *log = &writer->log;

    if (!log->is_open && !open_log(writer))
        return false;
    const size_t new_len = (size_t)log->len + log->pending_len + strlen(line);

    if (new_len > DECISIONS_LEN_MAX && !rotate(writer))
        return false;
    errno = log_file_append(log, line) ? log->error : ENOMEM;
    return errno == 0;
}

/* The file goes first, so that it is never older than the end of the log. */
static void remove_latest(struct decision_writer *writer, bool moves_to_log)
{
    unlinkat(writer->dir, DECISIONS_LATEST_NAME, 0);
    if (writer->latest && moves_to_log)
        append(writer, writer->latest);
    free(writer->latest);
    writer->latest = NULL;
}

static char *format_stamped(const struct logged_decision *entry)
{
    struct logged_decision stamped = *entry;
    const time_t now = time(NULL);
    struct tm parts;

    strftime(stamped.time, sizeof stamped.time, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&now, &parts));
    text_format(stamped.version, sizeof stamped.version, "%s", GRADWIRE_VERSION);
    return decision_json_format(&stamped);
}

static bool is_power_of_four(uint64_t number)
{
    return __builtin_popcountll(number) == 1 && __builtin_ctzll(number) % 2 == 0;
}

bool decision_writer_add(struct decision_writer *writer, const struct logged_decision *entry)
{
    const bool is_review = !entry->is_installed && !entry->input.is_trial;
    const uint64_t reason = UINT64_C(1) << entry->decision.reason;
    const bool is_repeated = is_review && (writer->reasons & reason) != 0;
    char *line = format_stamped(entry);

    if (!line)
        return false;
    if (!writer->log.is_open && !writer->latest)
        writer->latest = read_latest(writer->dir);
    writer->reviews = is_review ? writer->reviews + 1 : 0;
    writer->reasons = is_review ? writer->reasons | reason : 0;
    if (is_repeated && !is_power_of_four(writer->reviews)) {
        free(writer->latest);
        writer->latest = line;
        log_file_flush(&writer->log);
        return text_file_replace(writer->dir, DECISIONS_LATEST_NAME, line, false);
    }
    remove_latest(writer, !is_repeated);
    const bool is_written = append(writer, line);

    free(line);
    return is_written;
}

void decision_writer_close(struct decision_writer *writer)
{
    if (writer->latest)
        remove_latest(writer, true);
    log_file_flush(&writer->log);
    log_file_close(&writer->log);
}
