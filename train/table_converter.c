/* SPDX-License-Identifier: MIT */
#include <train/table_converter.h>

#include <cluster/config/config.h>
#include <cluster/runtime/python_child.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { ANSWER_MAX = 16 << 10, NUMBER_MAX = 24, COMMAND_SHOWN_MAX = 200 };

static const struct {
    const char *verb, *description;
} formats[] = {[NN_WORKBOOK] = {"sheet", "a workbook"},
               [NN_PARQUET] = {"parquet", "Parquet"},
               [NN_ARROW] = {"arrow", "Feather or Arrow"}};

struct result {
    uint64_t key; /* of the input and the command */
    struct nn_converted converted;
    char answer[ANSWER_MAX]; /* the child's lines, which `converted` points into */
};

static _Thread_local struct result *latest;
static _Thread_local table_converter_fn *in_process;

static int fail(struct nn_converted *out, int code, const char *problem, const char *cause)
{
    text_format(out->problem, sizeof out->problem, "%s%s", problem, cause);
    return code;
}

static int lack_python(struct nn_converted *out, const struct nn_conversion *request)
{
    const bool is_node = strcmp(program_invocation_short_name, "gradwire-node") == 0;
    char command[COMMAND_SHOWN_MAX];

    python_command_advise(command, sizeof command, "gradwire");
    if (strlen(command) + 1 == sizeof command)
        text_format(command, sizeof command, "gradwire, with the same arguments");
    text_format(
        out->problem, sizeof out->problem,
        "%s needs the Python package, which tools/install in Gradwire's source tree "
        "installs; %s%s",
        formats[request->format].description,
        is_node ? "start the gradwire-node of that installation" : "run: ", is_node ? "" : command);
    return NN_EIO;
}

static void add_number(struct python_command *command, const char *prefix, unsigned number)
{
    char text[NUMBER_MAX];

    text_format(text, sizeof text, "%u", number);
    python_command_add(command, prefix, text);
}

static void add_sheet_options(struct python_command *command, const struct nn_conversion *request)
{
    static const char *const layouts[] = {
        [NN_LAYOUT_BASIC] = "basic", [NN_LAYOUT_DETECT] = "detect", [NN_LAYOUT_EXACT] = "exact"};
    const struct nn_source *source = request->source;
    const bool is_test_set = source->is_test && source->answers != NN_UNLABELLED;
    const char *sheet_key = is_test_set ? "data.test.sheet" : "data.csv.sheet";

    python_command_add(command, "--sheet=", source->sheet ? source->sheet : "");
    python_command_add(command, "--sheet-key=", request->is_matrix ? "" : sheet_key);
    python_command_add(command, "--sheet-optional", source->sheet_optional ? "" : NULL);
    python_command_add(command, "--layout=", layouts[source->layout]);
    python_command_add(command, "--keep-gaps", request->keeps_gaps ? "" : NULL);
    python_command_add(command, "--decimal-comma", request->decimal == ',' ? "" : NULL);
    add_number(command, "--skip-lines=", request->skip_lines);
}

static uint64_t key_of(const struct python_command *command, const struct nn_conversion *request)
{
    uint64_t key = nn_hash64(request->bytes, request->len);

    for (size_t i = 0; i < command->count; i++) {
        const uint64_t pair[] = {key, nn_hash64(command->words[i], strlen(command->words[i]))};

        key = nn_hash64(pair, sizeof pair);
    }
    return key;
}

/* Python gets the bytes that libnn has recognized, which may have been gzipped or replaced.
 * Returns 0 or an errno. */
static int write_input(int input, const struct nn_conversion *request)
{
    int err = 0;

    for (size_t done = 0; !err && done < request->len;) {
        const ssize_t len =
            pwrite(input, (const char *)request->bytes + done, request->len - done, (off_t)done);

        if (len >= 0)
            done += (size_t)len;
        else if (errno != EINTR)
            err = errno;
    }
    return err;
}

static int read_answer(struct result *result, int pipe)
{
    size_t len = 0;
    ssize_t got;

    while ((got = python_child_read(pipe, result->answer + len, ANSWER_MAX - 1 - len)) > 0)
        len += (size_t)got;
    return got < 0 ? fail(&result->converted, NN_EIO, "stopped by the user", "")
                   : table_converter_parse(&result->converted, result->answer);
}

static int ask_child(struct result *result, const struct python_command *command, int input)
{
    struct python_child child = {.pid = 0};
    const int cause = python_child_open(&child, command, input, result->converted.fd);
    const int err = cause
                        ? fail(&result->converted, NN_EIO, "cannot start Python: ", strerror(cause))
                        : read_answer(result, child.output);

    python_child_close(&child);
    return err;
}

static int ask_in_process(struct result *result, struct python_command *command, int input)
{
    add_number(command, "--input=", (unsigned)input);
    if (command->lacks_memory)
        return fail(&result->converted, NN_ENOMEM, "not enough memory to convert it", "");
    in_process(command->words, result->answer, ANSWER_MAX);
    return table_converter_parse(&result->converted, result->answer);
}

static int convert(struct result *result, struct python_command *command,
                   const struct nn_conversion *request)
{
    const int output = result->converted.fd = memfd_create("converted table", MFD_CLOEXEC);
    const int input = output < 0 ? -1 : memfd_create("table", MFD_CLOEXEC);
    const int cause = input < 0 ? errno : write_input(input, request);
    int err;

    if (cause) {
        err = fail(&result->converted, NN_EIO, "cannot be converted: ", strerror(cause));
    } else {
        add_number(command, "--output=", (unsigned)output);
        err =
            in_process ? ask_in_process(result, command, input) : ask_child(result, command, input);
        result->converted.len = (size_t)lseek(output, 0, SEEK_END);
    }
    if (input >= 0)
        close(input);
    return err;
}

/* It closes the command. */
static int run(struct nn_converted *out, struct python_command *command,
               const struct nn_conversion *request)
{
    const uint64_t key = key_of(command, request);
    int err = NN_OK;

    if (!latest || latest->key != key) {
        table_converter_release();
        latest = calloc(1, sizeof *latest);
        err = latest ? convert(latest, command, request)
                     : fail(out, NN_ENOMEM, "not enough memory to convert it", "");
    }
    python_command_close(command);
    if (!latest)
        return err;
    *out = latest->converted;
    latest->key = key;
    if (err)
        table_converter_release();
    return err;
}

void table_converter_use(table_converter_fn *function)
{
    in_process = function;
}

int table_converter_run(struct nn_converted *out, const struct nn_conversion *request)
{
    const char *verb = formats[request->format].verb;
    struct python_command command = {.count = 0};

    if (in_process)
        python_command_add(&command, "", verb);
    else if (!python_command_open(&command, verb))
        return lack_python(out, request);
    if (request->format == NN_WORKBOOK)
        add_sheet_options(&command, request);
    return run(out, &command, request);
}

int table_converter_export(struct nn_converted *out, enum nn_converted_format format,
                           const char *text, size_t len)
{
    const struct nn_conversion request = {.format = format, .bytes = text, .len = len};
    struct python_command command;

    assert(format != NN_WORKBOOK);
    if (!python_command_open(&command, "predictions"))
        return lack_python(out, &request);
    python_command_add(&command, "", formats[format].verb);
    return run(out, &command, &request);
}

/* Returns whether the line is the last. */
static bool take_line(struct nn_converted *out, char *line)
{
    char *rest = line + strcspn(line, " ");

    if (*rest)
        *rest++ = '\0';
    const int kind = config_choice("note warning", line);
    if (kind >= 0 && out->note_count < NN_CONVERTED_NOTES_MAX) {
        out->notes[out->note_count].text = rest;
        out->notes[out->note_count++].is_warning = kind == 1;
    } else if (strcmp(line, "place") == 0) {
        out->first_row = strtoull(rest, &rest, 10);
        out->first_column = strtoul(rest, NULL, 10);
    } else if (strcmp(line, "uncalculated") == 0) {
        out->uncalculated = rest;
    } else if (strcmp(line, "summary") == 0) {
        out->summary = rest;
    } else if (strcmp(line, "advice") == 0) {
        out->advice = rest;
    } else if (strcmp(line, "error") == 0) {
        fail(out, NN_EFORMAT, rest, "");
    }
    return strcmp(line, "end") == 0;
}

int table_converter_parse(struct nn_converted *out, char *answer)
{
    bool is_complete = false;

    while (answer && !is_complete)
        is_complete = take_line(out, strsep(&answer, "\n"));
    if (out->problem[0])
        return NN_EFORMAT;
    if (is_complete)
        return NN_OK;
    if (out->advice && out->advice[0])
        return fail(out, NN_EFORMAT, "is damaged, or ", out->advice);
    return fail(out, NN_EIO, "the Python process for this file ended early",
                "; if it printed no error, it may have run out of memory");
}

void table_converter_release(void)
{
    if (latest && latest->converted.fd >= 0)
        close(latest->converted.fd);
    free(latest);
    latest = NULL;
}
