/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/record_child.h>

#include <blocks/matrix_file.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { COMMAND_LEN_MAX = 32 << 10 };

static const struct {
    const char *word, *description;
} formats[] = {[NN_RECORDS_PARQUET] = {"parquet", "Parquet"},
               [NN_RECORDS_ARROW] = {"arrow", "Arrow"},
               [NN_RECORDS_HDF5] = {"hdf5", "HDF5"},
               [NN_RECORDS_TORCH] = {"torch", "a PyTorch file"},
               [NN_RECORDS_JSON] = {"json", "JSON with lists"},
               [NN_RECORDS_LISTS] = {"lists", "a table whose cells hold lists"},
               [NN_RECORDS_WORDS] = {"words", "a word2vec or GloVe file"},
               [NN_RECORDS_SHEET] = {"sheet", "a workbook"}};

/* `problem` goes before the command that has Python. */
static bool open_command(struct python_command *command, const struct input_request *request,
                         const char *verb, const char *problem)
{
    char advice[COMMAND_LEN_MAX];

    if (python_command_open(command, verb))
        return true;
    python_command_advise(advice, sizeof advice, "gradwire");
    return input_advise(request, problem, advice);
}

static bool begin_command(struct python_command *command, const struct input_request *request,
                          const char *verb, enum nn_record_format format)
{
    char problem[MATMUL_WHY_MAX];

    text_format(problem, sizeof problem, "%.400s: %s needs the Python package; run", request->path,
                formats[format].description);
    if (!open_command(command, request, verb, problem))
        return false;
    python_command_add(command, "", formats[format].word);
    return true;
}

static void add_request(struct python_command *command, const struct input_request *request)
{
    static const char *const headers[] = {[NN_HEADER_YES] = "yes", [NN_HEADER_NO] = "no"};
    const struct nn_records_options *options = &request->options;

    python_command_add(command, "--name=", request->path);
    python_command_add(command, "--output=", request->output);
    python_command_add(command, "--vectors-flag=", options->vectors_option);
    python_command_add(command, "--id-flag=", options->id_option);
    python_command_add(command, "--vectors=", options->vectors);
    python_command_add(command, "--id=", options->id);
    python_command_add(command, "--header=", headers[options->table.header]);
    python_command_add(command, "--encoding=", options->table.encoding);
    python_command_add(command, "", request->searches ? "--search" : NULL);
}

/* What the child reads on its stdin. */
struct child_input {
    const struct shard_list *list; /* a path for each shard; or NULL, and the text */
    bool is_examined; /* only the files that need Python, each after its format and a space */
    bool has_rows;    /* the shard's rows and a space precede each path */
    const char *text;
    size_t len;
};

static int write_input(int fd, const struct child_input *input)
{
    int err = input->len > 0 ? matrix_file_write_bytes(fd, input->text, input->len, 0) : 0;

    for (size_t i = 0; !err && input->list && i < input->list->count; i++) {
        const struct shard *shard = &input->list->shards[i];

        if (input->is_examined && shard->verdict != SHARD_NEEDS_PYTHON)
            continue;
        if ((input->is_examined && dprintf(fd, "%s ", formats[shard->format].word) < 0) ||
            (input->has_rows && dprintf(fd, "%" PRIu64 " ", shard->rows) < 0) ||
            dprintf(fd, "%s%c", shard->path, '\0') < 0)
            err = errno;
    }
    return !err && lseek(fd, 0, SEEK_SET) < 0 ? errno : err;
}

/* Returns 0 or an errno.  The input goes into a file, since a pipe might not hold it all. */
static int spawn(struct record_child *child, const struct python_command *command,
                 const struct child_input *input)
{
    const int fd = memfd_create("input", MFD_CLOEXEC);

    if (fd < 0)
        return errno;
    int err = write_input(fd, input);
    if (!err)
        err = python_child_open(&child->process, command, fd, -1);
    close(fd);
    return err;
}

/* It closes the command. */
static struct record_child *start(struct python_command *command,
                                  const struct input_request *request, struct child_input input)
{
    struct record_child *child = calloc(1, sizeof *child);
    const int err = child ? spawn(child, command, &input) : ENOMEM;

    python_command_close(command);
    if (child && !err) {
        child->stream.request = request;
        child->stream.fd = child->process.output;
        return child;
    }
    free(child);
    failure_set(request->failure, EXIT_OTHER, "%.400s: cannot start Python: %s", request->path,
                strerror(err));
    return NULL;
}

struct record_child *record_child_read(const struct input_request *request,
                                       enum nn_record_format format, const struct shard_list *list)
{
    struct python_command command;
    char log_hash[sizeof "18446744073709551615"];

    if (!begin_command(&command, request, "read", format))
        return NULL;
    text_format(log_hash, sizeof log_hash, "%llu", (unsigned long long)list->log_hash);
    python_command_add(&command, "--log-hash=", log_hash);
    add_request(&command, request);
    return start(&command, request, (struct child_input){.list = list});
}

struct record_child *record_child_read_ids(const struct input_request *request,
                                           const struct shard_list *list)
{
    struct python_command command;
    char problem[MATMUL_WHY_MAX];

    text_format(problem, sizeof problem,
                "%.400s: ids of the dtype object need the Python package; add %s none, or run",
                request->path, request->options.id_option);
    if (!open_command(&command, request, "pickled_ids", problem))
        return NULL;
    add_request(&command, request);
    return start(&command, request, (struct child_input){.list = list, .has_rows = true});
}

bool record_child_examine(const struct input_request *request, struct shard_list *files,
                          size_t width)
{
    struct python_command command;
    char problem[MATMUL_WHY_MAX], number[sizeof "18446744073709551615"];
    size_t idx = 0;

    while (idx < files->count && files->shards[idx].verdict != SHARD_NEEDS_PYTHON)
        idx++;
    if (idx == files->count)
        return true;
    text_format(problem, sizeof problem,
                "%.400s: may have records too, and needs the Python package; choose the files with "
                "a quoted pattern, or run",
                files->shards[idx].path);
    if (!open_command(&command, request, "examine", problem))
        return false;
    text_format(number, sizeof number, "%zu", width);
    python_command_add(&command, "--width=", number);
    add_request(&command, request);
    struct record_child *child =
        start(&command, request, (struct child_input){.list = files, .is_examined = true});
    bool ok = child != NULL;
    for (; ok && idx < files->count; idx++)
        if (files->shards[idx].verdict == SHARD_NEEDS_PYTHON)
            ok = record_stream_read_verdict(&child->stream, &files->shards[idx].verdict);
    ok = ok && record_stream_read_end(&child->stream);
    record_child_close(child);
    return ok;
}

int record_child_choose_columns(void *arg, const char *description, size_t len, char *roles,
                                struct nn_error *error)
{
    const struct input_request *request = arg;
    struct python_command command;
    char problem[MATMUL_WHY_MAX];
    bool has_lists = false;

    text_format(problem, sizeof problem, "%s, or to let the Python package choose, run",
                error->text);
    if (!open_command(&command, request, "choose_columns", problem))
        return NN_EFORMAT;
    add_request(&command, request);
    struct record_child *child =
        start(&command, request, (struct child_input){.text = description, .len = len});
    const bool ok = child && record_stream_read_roles(&child->stream, roles, &has_lists);
    record_child_close(child);
    if (!ok)
        return NN_EFORMAT;
    return has_lists ? NN_EMISSING : NN_OK;
}

void record_child_close(struct record_child *child)
{
    if (!child)
        return;
    python_child_close(&child->process);
    free(child);
}

static bool run(struct python_command *command, const struct input_request *request)
{
    struct record_child *child = start(command, request, (struct child_input){.len = 0});
    const bool ok = child && record_stream_read_end(&child->stream);

    record_child_close(child);
    return ok;
}

bool record_child_check_parquet(const struct input_request *request)
{
    struct python_command command;

    return begin_command(&command, request, "check", NN_RECORDS_PARQUET) && run(&command, request);
}

bool record_child_write_parquet(const struct input_request *request, const char *npz,
                                const char *parquet)
{
    struct python_command command;

    if (!begin_command(&command, request, "write", NN_RECORDS_PARQUET))
        return false;
    python_command_add(&command, npz[0] == '-' ? "./" : "", npz);
    python_command_add(&command, parquet[0] == '-' ? "./" : "", parquet);
    return run(&command, request);
}
