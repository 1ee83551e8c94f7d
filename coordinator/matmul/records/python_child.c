/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/python_child.h>

#include <blocks/matrix_file.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { WORDS_MAX = 16, COMMAND_LEN_MAX = 32 << 10, EXIT_NOT_FOUND = 127 };

static const struct {
    const char *word, *description;
} formats[] = {[NN_RECORDS_PARQUET] = {"parquet", "Parquet"},
               [NN_RECORDS_ARROW] = {"arrow", "Arrow"},
               [NN_RECORDS_HDF5] = {"hdf5", "HDF5"},
               [NN_RECORDS_TORCH] = {"torch", "a PyTorch file"},
               [NN_RECORDS_JSON] = {"json", "JSON with lists"},
               [NN_RECORDS_LISTS] = {"lists", "a table whose cells hold lists"},
               [NN_RECORDS_WORDS] = {"words", "a word2vec or GloVe file"}};

struct command_words {
    char *words[WORDS_MAX + 1];
    size_t count;
    bool lacks_memory;
};

/* It adds nothing if the value is NULL. */
static void add_word(struct command_words *command, const char *prefix, const char *value)
{
    char *word;

    assert(command->count < WORDS_MAX);
    if (!value)
        return;
    if (asprintf(&word, "%s%s", prefix, value) < 0)
        command->lacks_memory = true;
    else
        command->words[command->count++] = word;
}

static void advise_gradwire(const struct input_request *request, enum nn_record_format format)
{
    char command[COMMAND_LEN_MAX] = "gradwire", problem[MATMUL_WHY_MAX], *word = NULL;
    FILE *own = fopen("/proc/self/cmdline", "re");
    size_t capacity = 0;

    for (size_t i = 0; own && getdelim(&word, &capacity, '\0', own) > 0; i++)
        if (i > 0)
            text_append_word(command, sizeof command, word);
    free(word);
    if (own)
        fclose(own);
    text_format(problem, sizeof problem, "%.400s: %s needs the Python package; run", request->path,
                formats[format].description);
    input_advise(request, problem, command);
}

static bool begin_command(struct command_words *command, const struct input_request *request,
                          const char *verb, enum nn_record_format format)
{
    const char *python = getenv("GRADWIRE_RECORDS_PYTHON");
    /* -P keeps modules in the working directory from being imported. */
    const char *const words[] = {
        python, "-P", "-m", "gradwire._records", verb, formats[format].word};

    *command = (struct command_words){.count = 0};
    if (!python || !python[0]) {
        advise_gradwire(request, format);
        return false;
    }
    for (size_t i = 0; i < sizeof words / sizeof *words; i++)
        add_word(command, "", words[i]);
    return true;
}

/* Its own session keeps Ctrl-C from it, so that only this process answers that. */
static _Noreturn void become_python(char *const *words, int input, int output, pid_t parent)
{
    const bool is_ready = setsid() >= 0 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 &&
                          getppid() == parent && dup2(input, STDIN_FILENO) >= 0 &&
                          dup2(output, STDOUT_FILENO) >= 0;

    if (is_ready && words[0])
        execv(words[0], words);
    _exit(EXIT_NOT_FOUND);
}

/* Under vm.overcommit_memory=2, fork() would need all of this process's memory a second time.  The
 * child makes only system calls before it runs Python. */
static pid_t start_python(char *const *words, int input, int output)
{
    const pid_t parent = getpid();
    const pid_t pid = vfork(); // NOLINT(clang-analyzer-security.insecureAPI.vfork)

    if (pid == 0)
        become_python(words, input, output, parent); // NOLINT(clang-analyzer-unix.Vfork)
    return pid;
}

/* Returns 0 or an errno.  The paths go into a file, since a pipe might not hold them all. */
static int spawn(struct python_child *child, char *const *words, const struct shard_list *list)
{
    const int input = memfd_create("shards", MFD_CLOEXEC);
    int ends[2] = {-1, -1}, err = 0;

    if (input < 0)
        return errno;
    for (size_t i = 0, at = 0; !err && list && i < list->count; i++) {
        const size_t len = strlen(list->shards[i].path) + 1;

        err = matrix_file_write_bytes(input, list->shards[i].path, len, (int64_t)at);
        at += len;
    }
    if (!err && pipe2(ends, O_CLOEXEC) < 0)
        err = errno;
    if (!err) {
        child->stream.fd = ends[0];
        child->pid = start_python(words, input, ends[1]);
        err = child->pid < 0 ? errno : 0;
        close(ends[1]);
    }
    close(input);
    return err;
}

/* It frees the words. */
static struct python_child *start(struct command_words *command,
                                  const struct input_request *request,
                                  const struct shard_list *list)
{
    struct python_child *child = command->lacks_memory ? NULL : calloc(1, sizeof *child);
    int err = ENOMEM;

    if (child) {
        child->stream.request = request;
        child->stream.fd = -1;
        err = spawn(child, command->words, list);
    }
    for (size_t i = 0; i < command->count; i++)
        free(command->words[i]);
    if (!err)
        return child;
    python_child_close(child);
    failure_set(request->failure, EXIT_OTHER, "%.400s: cannot start Python: %s", request->path,
                strerror(err));
    return NULL;
}

struct python_child *python_child_read(const struct input_request *request,
                                       enum nn_record_format format, const struct shard_list *list)
{
    static const char *const headers[] = {[NN_HEADER_YES] = "yes", [NN_HEADER_NO] = "no"};
    const struct nn_records_options *options = &request->options;
    struct command_words command;

    if (!begin_command(&command, request, "read", format))
        return NULL;
    add_word(&command, "--name=", request->path);
    add_word(&command, "--output=", request->output);
    add_word(&command, "--vectors-flag=", options->vectors_option);
    add_word(&command, "--id-flag=", options->id_option);
    add_word(&command, "--vectors=", options->vectors);
    add_word(&command, "--id=", options->id);
    add_word(&command, "--header=", headers[options->table.header]);
    add_word(&command, "", request->searches ? "--search" : NULL);
    return start(&command, request, list);
}

void python_child_close(struct python_child *child)
{
    if (!child)
        return;
    /* If SIGCHLD is ignored, a child that has ended is gone, and its number may be in use again. */
    if (child->pid > 0 && waitpid(child->pid, NULL, WNOHANG) == 0) {
        kill(child->pid, SIGKILL);
        while (waitpid(child->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
    }
    if (child->stream.fd >= 0)
        close(child->stream.fd);
    free(child);
}

static bool run(struct command_words *command, const struct input_request *request)
{
    struct python_child *child = start(command, request, NULL);
    const bool ok = child && record_stream_read_end(&child->stream);

    python_child_close(child);
    return ok;
}

bool python_child_check_parquet(const struct input_request *request)
{
    struct command_words command;

    return begin_command(&command, request, "check", NN_RECORDS_PARQUET) && run(&command, request);
}

bool python_child_write_parquet(const struct input_request *request, const char *npz,
                                const char *parquet)
{
    struct command_words command;

    if (!begin_command(&command, request, "write", NN_RECORDS_PARQUET))
        return false;
    add_word(&command, npz[0] == '-' ? "./" : "", npz);
    add_word(&command, parquet[0] == '-' ? "./" : "", parquet);
    return run(&command, request);
}
