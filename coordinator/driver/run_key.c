/* SPDX-License-Identifier: MIT */
#include <coordinator/driver/run_key.h>

#include <cluster/access/key_directory.h>
#include <cluster/util/text.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/text_file.h>
#include <nn/data.h>

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { DIGITS = 16, PATH_AT = 2 * (DIGITS + 1), LINE_LEN_MAX = PATH_AT + 2 * PATH_MAX };

static const char retired[] = "0000000000000000 0000000000000000 \n";

/* The line ends with a newline. */
static void describe(const struct remote_config *config, char line[LINE_LEN_MAX])
{
    const struct job_key *key = &config->key;
    uint8_t digest[RDT_KEY_BYTES];
    char folder[PATH_MAX];

    token_reset_key(key->bytes, "fingerprint", digest);
    line[0] = '\0';
    for (size_t i = 0; i < DIGITS / 2; i++)
        text_append(line, LINE_LEN_MAX - 1, "%02x", digest[i]);
    text_append(line, LINE_LEN_MAX - 1, " %016" PRIx64 " ", config->key_number);
    /* Links stay as they are, since those of a mounted secret change. */
    if (key->path && key->path[0] != '/' && getcwd(folder, sizeof folder))
        text_append(line, LINE_LEN_MAX - 1, "%s/", folder);
    text_append(line, LINE_LEN_MAX - 1, "%s", key->path ? key->path : "");
    memcpy(line + strlen(line), "\n", sizeof "\n");
}

static uint64_t number_in(const char *line)
{
    return strtoull(line + DIGITS + 1, NULL, 16);
}

/* false: there is no such record or it is retired, and `line` is "". */
static bool read_record(int dir, const char *name, char line[LINE_LEN_MAX])
{
    FILE *file = text_file_open(dir, name);
    const size_t len = file ? fread(line, 1, LINE_LEN_MAX - 1, file) : 0;

    if (file)
        fclose(file);
    line[len] = '\0';
    if (len <= PATH_AT || number_in(line) == 0)
        line[0] = '\0';
    return line[0] != '\0';
}

static bool write_record(int dir, const char *name, const char *line)
{
    const int flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC;

    unlinkat(dir, name, 0);
    return text_file_write(openat(dir, name, flags, S_IRUSR | S_IWUSR), line, true);
}

static bool names_key_file(const char *line)
{
    return line[0] && line[PATH_AT] != '\n';
}

/* The file that has the record of a federated run while the run has no directory. */
static bool locate_unstarted(const struct remote_config *config, const char *path,
                             char out[PATH_MAX])
{
    char name[sizeof "unstarted-" + DIGITS], why[PATH_MAX], whole[2 * PATH_MAX] = "";

    if (!config->dataset || config->key.source != JOB_KEY_DERIVED ||
        (path[0] != '/' && !getcwd(whole, PATH_MAX)))
        return false;
    text_append(whole, sizeof whole, "/%s", path);
    text_format(name, sizeof name, "unstarted-%016" PRIx64,
                nn_hash64(whole, strlen(whole)) ^ config->config_hash);
    return key_directory_path(name, out, why, sizeof why);
}

/* For a run whose directory has no record. */
static uint64_t choose_number(const struct remote_config *config, const char *path)
{
    char file[PATH_MAX], line[LINE_LEN_MAX];
    const bool is_repetition = locate_unstarted(config, path, file) &&
                               read_record(AT_FDCWD, file, line) && unlink(file) == 0;

    return is_repetition ? number_in(line) : config->run_id;
}

/* `stored` is the run's line, or "". */
static bool take_own_key(struct remote_config *config, const char *stored, char *why, size_t cap)
{
    static char path[PATH_MAX]; /* the key borrows it */

    if (names_key_file(stored)) {
        text_format(path, sizeof path, "%.*s", (int)strcspn(stored + PATH_AT, "\n"),
                    stored + PATH_AT);
        return job_key_choose(&config->key, path, false, why, cap);
    }
    config->key = (struct job_key){.source = JOB_KEY_UNDECIDED};
    return job_key_of_run(&config->key, config->key_number, config->dataset != NULL, why, cap);
}

int run_key_settle(struct remote_config *config, struct run_key_directory dir,
                   struct progress *progress, char *why, size_t cap)
{
    const bool is_chosen = config->key.source == JOB_KEY_FILE;
    char stored[LINE_LEN_MAX], line[LINE_LEN_MAX];

    if (!config->is_by_hand || config->has_plain_option)
        return 0;
    const bool has_record = read_record(dir.fd, RUNDIR_KEY_NAME, stored);

    /* Neither GRADWIRE_PLAIN nor a full home directory removes a run's key. */
    if (!has_record && (config->key.source == JOB_KEY_PLAIN || config->key.is_lasting))
        return 0;
    config->key_number = has_record ? number_in(stored) : choose_number(config, dir.path);
    const bool is_read = is_chosen || take_own_key(config, stored, why, cap);

    describe(config, line);
    const bool has_changed = stored[0] && strncmp(line, stored, DIGITS) != 0;

    if (is_read && has_changed && !is_chosen && config->key.path)
        text_format(why, cap, "key file %s: holds a different key now", config->key.path);
    if (!is_read || (has_changed && !is_chosen && config->key.path)) {
        text_append(why, cap, "; give this run's key, or a new one, with --token-file");
        return EXIT_USAGE;
    }
    if (has_changed)
        progress_say(progress,
                     "warning: this run had a different key before, so its nodes need the new one. "
                     "To keep the state that they hold, start again with the earlier key");
    if (strcmp(line, stored) != 0 && !write_record(dir.fd, RUNDIR_KEY_NAME, line)) {
        text_format(line, sizeof line,
                    "warning: %s/" RUNDIR_KEY_NAME
                    ": cannot write: %s; a restart may have a different key",
                    dir.path, strerror(errno));
        progress_say(progress, line);
    }
    return 0;
}

void run_key_retire(int dir)
{
    char line[LINE_LEN_MAX];

    if (read_record(dir, RUNDIR_KEY_NAME, line) && !names_key_file(line))
        write_record(dir, RUNDIR_KEY_NAME, retired);
}

void run_key_keep_if_unstarted(const struct remote_config *config, const char *path)
{
    char file[PATH_MAX], line[LINE_LEN_MAX];

    if (config->key_number == 0 || text_file_read(path, RUNDIR_KEY_NAME, line, sizeof line) >= 0 ||
        !locate_unstarted(config, path, file))
        return;
    describe(config, line);
    write_record(AT_FDCWD, file, line);
}
