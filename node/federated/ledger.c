/* SPDX-License-Identifier: MIT */
#include <node/federated/ledger.h>

#include <cluster/util/text.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define OLD_PREFIX "group-"

/* Missing from glibc 2.28.  Linux reports it from version 5.8. */
#ifndef STATX_ATTR_MOUNT_ROOT
#define STATX_ATTR_MOUNT_ROOT 0x2000
#endif

/* How well a line describes the offered data.  The best one gives it its group. */
enum { MATCH_DATASET = 1, MATCH_NAME = 2, MATCH_FILE = 4, MATCH_ROWS = 8 };

/* What the records say about the rows. */
struct review {
    struct ledger *ledger;
    const char *dataset, *name;
    bool is_joined; /* since then, other sites of this run and machine may have added lines */
    char run[SITE_HASH_MAX];
    enum ledger_place place; /* of the record that is being read */
    const char *path;

    bool has_sums, is_allowed;
    bool has_line[LEDGER_PLACES]; /* that ledger_record would add */
    bool has_state_sums, has_old_sums;
    int match; /* of the best line */
    bool is_ambiguous;
    char site[BODY_NAME_MAX], group[FEDERATED_GROUP_MAX];
    char bound[FEDERATED_GROUP_MAX];    /* the group of the same rows or file; "": none */
    char conflict_path[STATE_PATH_MAX]; /* of a record that binds them to a different one */
};

static bool is_same(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static void weigh_group(struct review *review, const struct site_line *line, int match)
{
    if (match >= MATCH_FILE && !review->bound[0])
        text_format(review->bound, sizeof review->bound, "%s", line->group);
    if (match >= MATCH_FILE && !is_same(review->bound, line->group))
        text_format(review->conflict_path, sizeof review->conflict_path, "%s", review->path);
    if (match == review->match)
        review->is_ambiguous |= match == MATCH_DATASET && !is_same(review->site, line->site);
    if (match <= review->match || match == MATCH_NAME || review->is_joined)
        return;
    review->match = match;
    review->is_ambiguous = false;
    text_format(review->site, sizeof review->site, "%s", line->site);
    text_format(review->group, sizeof review->group, "%s", line->group);
    text_format(review->ledger->group_path, STATE_PATH_MAX, "%s", review->path);
}

static void on_line(void *context, const struct site_line *line)
{
    struct review *review = context;
    const struct ledger *ledger = review->ledger;
    const bool has_summed_rows = is_same(line->rows, ledger->summed_rows);

    review->is_allowed |= has_summed_rows;
    if (line->kind != SITE_LINE_SUM && line->kind != SITE_LINE_LEFT)
        return;
    /* An old line names no data set, so it stands for the first one that is summed. */
    const bool has_dataset =
        line->dataset[0] ? is_same(line->dataset, review->dataset) : !review->has_state_sums;
    const int of_data = MATCH_ROWS * is_same(line->rows, ledger->all_rows) +
                        MATCH_FILE * is_same(line->file, ledger->files[review->place]);
    const bool has_name = is_same(line->site, review->name);
    const int match = of_data + MATCH_NAME * has_name + MATCH_DATASET * has_dataset;
    const bool is_neighbour = (review->place != LEDGER_STATE && ledger->offers->has_node_name) ||
                              (review->is_joined && is_same(line->run, review->run));

    if (is_neighbour && !of_data && !has_name)
        return;
    review->has_sums = true;
    review->has_old_sums |= !line->dataset[0];
    review->has_state_sums |= review->place == LEDGER_STATE && line->dataset[0];
    if (line->kind == SITE_LINE_LEFT)
        return;
    review->has_line[review->place] |=
        has_summed_rows && (match & MATCH_FILE) && has_name && has_dataset;
    weigh_group(review, line, match);
}

static int read_record(struct review *review, const char *path, const char *old_file)
{
    struct nn_error *error = &review->ledger->error;

    review->path = path;
    return site_record_read(path, old_file, (struct site_record_reader){on_line, review},
                            error->text, sizeof error->text);
}

static int fail_at(struct ledger *ledger, const char *path)
{
    text_format(ledger->error.text, sizeof ledger->error.text, "%s: %s", path, strerror(errno));
    return -1;
}

static int read_old_records(struct review *review)
{
    char path[STATE_PATH_MAX];
    struct dirent **entries;
    int err = 0;

    state_dir_path("", "", path);
    const int count = scandir(path, &entries, NULL, alphasort);

    if (count < 0)
        return fail_at(review->ledger, path);
    review->place = LEDGER_STATE;
    for (int i = 0; i < count; i++) {
        const char *file = entries[i]->d_name;

        state_dir_path("", file, path);
        if (err == 0 && strncmp(file, OLD_PREFIX, strlen(OLD_PREFIX)) == 0)
            err = read_record(review, path, file + strlen(OLD_PREFIX));
        free(entries[i]);
    }
    free(entries);
    review->path = NULL;
    return err;
}

/* The record that outlasts the state directory. */
static enum ledger_place lasting_place(const struct ledger *ledger)
{
    return ledger->offers->record_dir ? LEDGER_NAMED : LEDGER_BESIDE;
}

static void lasting_dir(const struct ledger *ledger, char dir[STATE_PATH_MAX])
{
    text_format(dir, STATE_PATH_MAX, "%s", ledger->paths[lasting_place(ledger)]);
    char *slash = strrchr(dir, '/');

    slash[slash == dir] = '\0';
}

/* The command may be longer than an error, and must not be cut. */
static int ask_for_consent(const struct review *review)
{
    struct ledger *ledger = review->ledger;
    const bool has_group = review->group[0] != '\0';
    const bool is_upgraded =
        review->has_old_sums || !is_same(ledger->summed_rows, ledger->all_rows);
    char dir[STATE_PATH_MAX], command[4 * STATE_PATH_MAX] = "";

    lasting_dir(ledger, dir);
    text_append_word(command, sizeof command, program_invocation_name);
    text_append_option(command, sizeof command, "--record", dir);
    text_append_option(command, sizeof command, "--consent", ledger->summed_rows);
    fprintf(stderr,
            "This site has entered sums before, and has no record of these rows. By subtracting "
            "the sums, the coordinator could work out the total of the rows that were added, "
            "removed or changed, or that only this run or only an earlier one leaves out, as for a "
            "blank target. For one person, that is that person's exact values.%s%s To consent "
            "for these rows only, run this command and start the node again:\n %s\n",
            is_upgraded ? " Even if no row has changed, it could work out the total of the rows "
                          "that were held out in a run of an earlier release."
                        : "",
            has_group
                ? ""
                : " It could also work out the totals of any site by which the groups differ.",
            command);
    ledger->refusal = "the node's rows may have changed since an earlier sum, which needs its "
                      "owner's consent; its log has the command";
    text_format(ledger->error.text, sizeof ledger->error.text, "%s", ledger->refusal);
    return -1;
}

static int review_records(struct review *review)
{
    struct ledger *ledger = review->ledger;

    text_format(review->run, sizeof review->run, "%016" PRIx64, ledger->run_id);
    for (review->place = LEDGER_STATE; review->place < LEDGER_PLACES; review->place++) {
        const char *path = ledger->paths[review->place];

        if (path[0] && read_record(review, path, NULL) < 0)
            return -1;
    }
    if (read_old_records(review) < 0)
        return -1;
    if (review->is_ambiguous) /* the records are those of several sites, and none is this one */
        review->group[0] = ledger->group_path[0] = '\0';
    if (review->conflict_path[0]) {
        ledger->refusal = "the node's rows have been summed in a different group, and the "
                          "difference of the two sums could reveal single sites";
        text_format(ledger->error.text, sizeof ledger->error.text, "%s; see %s", ledger->refusal,
                    review->conflict_path);
        return -1;
    }
    return review->has_sums && !review->is_allowed ? ask_for_consent(review) : 0;
}

/* The record is in the directory that ends at `base`, and knows the file by the rest of `path`. */
static void place_record(struct ledger *ledger, enum ledger_place place, const char *path,
                         const char *base)
{
    site_record_hash(base, strlen(base), ledger->files[place]);
    text_format(ledger->paths[place], STATE_PATH_MAX, "%.*s/" SITE_RECORD_FILE, (int)(base - path),
                path);
}

/* If the offered path is a link, sets `link` to it with its directory resolved, and else to "". */
static int find_link(struct ledger *ledger, const char *offered, char link[STATE_PATH_MAX])
{
    char path[STATE_PATH_MAX], dir[STATE_PATH_MAX];
    struct stat info;

    link[0] = '\0';
    text_format(path, sizeof path, "%s", offered);
    /* The system would follow the link in "current/" and "current/.". */
    for (size_t len = strlen(path); len > 1; path[--len] = '\0') {
        if (path[len - 1] != '/' && !is_same(path + len - 2, "/."))
            break;
    }
    if (lstat(path, &info) < 0)
        return fail_at(ledger, offered);
    if (!S_ISLNK(info.st_mode))
        return 0;
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

    text_format(dir, sizeof dir, "%.*s.", (int)(name - path), path);
    if (!realpath(dir, link))
        return fail_at(ledger, offered);
    text_append(link, STATE_PATH_MAX, "%s%s", is_same(link, "/") ? "" : "/", name);
    return 0;
}

static int check_writable(struct ledger *ledger)
{
    const char *path = ledger->paths[lasting_place(ledger)];

    if (access(path, R_OK) < 0 || access(path, W_OK) == 0) /* reading reports the former */
        return 0;
    fail_at(ledger, path);
    text_append(ledger->error.text, sizeof ledger->error.text,
                "; use chown or chmod so that this user can write it%s",
                ledger->offers->record_dir ? ""
                                           : ", or name a lasting directory with --record DIR");
    return -1;
}

/* An image folder has the record inside, since it may be all that a container has mounted.  For
 * that reason, there is no lasting place beside a file that is mounted alone. */
static int find_records(struct ledger *ledger, const char *offered)
{
    const char *named = ledger->offers->record_dir;
    char real[STATE_PATH_MAX], link[STATE_PATH_MAX], dir[STATE_PATH_MAX];
    struct statx info;

    if (!realpath(offered, real) || statx(AT_FDCWD, real, 0, STATX_TYPE, &info) < 0)
        return fail_at(ledger, offered);
    if (find_link(ledger, offered, link) < 0)
        return -1;
    const bool is_folder = S_ISDIR(info.stx_mode);
    const char *base = is_folder ? real + strlen(real) : strrchr(real, '/');

    site_record_hash(real, strlen(real), ledger->files[LEDGER_STATE]);
    memcpy(ledger->files[LEDGER_NAMED], ledger->files[LEDGER_STATE], SITE_HASH_MAX);
    state_dir_path("sums", "", ledger->paths[LEDGER_STATE]);
    place_record(ledger, link[0] ? LEDGER_TARGET : LEDGER_BESIDE, real, base);
    if (link[0])
        place_record(ledger, LEDGER_BESIDE, link, strrchr(link, '/'));
    if (named && !realpath(named, real))
        return fail_at(ledger, named);
    if (named)
        text_format(ledger->paths[LEDGER_NAMED], STATE_PATH_MAX, "%s/" SITE_RECORD_FILE, real);
    lasting_dir(ledger, dir);
    const bool is_mounted_alone =
        !named && !is_folder && (info.stx_attributes & STATX_ATTR_MOUNT_ROOT);

    if (!is_mounted_alone && access(dir, W_OK | X_OK) == 0)
        return check_writable(ledger);
    text_format(ledger->error.text, sizeof ledger->error.text,
                "a site must keep a record beside its data, or in a lasting directory that its "
                "owner names with --record DIR; %s: %s",
                dir, is_mounted_alone ? "only the offered file is mounted there" : strerror(errno));
    return -1;
}

int ledger_open(struct ledger *ledger, const struct offers *offers, struct offer *offer,
                const char *node_name)
{
    struct review review = {.ledger = ledger, .dataset = offer->name, .name = node_name};

    ledger->offers = offers;
    ledger->refusal = "the node cannot keep its record; see its log";
    if (find_records(ledger, offer->files[BODY_TRAIN].samples) < 0 || review_records(&review) < 0)
        return -1;
    text_format(offer->site, sizeof offer->site, "%s", review.group[0] ? review.site : node_name);
    memcpy(offer->group, review.group, sizeof offer->group);
    return 0;
}

static int add_lines(const struct review *review, enum ledger_place place)
{
    struct ledger *ledger = review->ledger;
    struct nn_error *error = &ledger->error;
    struct site_line line = {SITE_LINE_SUM,   ledger->all_rows, ledger->files[place], review->run,
                             review->dataset, review->name,     review->bound};

    if (review->has_line[place])
        return 0;
    if (site_record_add(ledger->paths[place], &line, error->text, sizeof error->text) < 0)
        return -1;
    line.rows = ledger->summed_rows;
    return is_same(ledger->summed_rows, ledger->all_rows)
               ? 0
               : site_record_add(ledger->paths[place], &line, error->text, sizeof error->text);
}

int ledger_record(struct ledger *ledger, const struct offer *offer, const char *group)
{
    if (ledger->is_recorded)
        return 0;
    struct review review = {
        .ledger = ledger, .dataset = offer->name, .name = offer->site, .is_joined = true};
    const int lock = state_dir_lock(ledger->error.text, sizeof ledger->error.text);

    if (lock < 0)
        return -1;
    text_format(review.bound, sizeof review.bound, "%s", group);
    text_format(review.group, sizeof review.group, "%s", offer->group);
    ledger->is_recorded = review_records(&review) == 0 &&
                          add_lines(&review, lasting_place(ledger)) == 0 &&
                          add_lines(&review, LEDGER_STATE) == 0;
    /* This copy serves a later offer without the link.  The target may well be read-only. */
    if (ledger->is_recorded && ledger->paths[LEDGER_TARGET][0] && !ledger->offers->record_dir)
        (void)add_lines(&review, LEDGER_TARGET);
    for (enum ledger_place place = LEDGER_BESIDE; place <= LEDGER_TARGET; place++) {
        if (ledger->is_recorded && !ledger->offers->record_dir)
            site_record_share(ledger->paths[place], offer->files[BODY_TRAIN].samples);
    }
    close(lock);
    return ledger->is_recorded ? 0 : -1;
}

int ledger_consent(const char *dir, const char *rows, char *why, size_t cap)
{
    char path[STATE_PATH_MAX];

    text_format(path, sizeof path, "%s/" SITE_RECORD_FILE, dir);
    return site_record_add(path, &(struct site_line){.kind = SITE_LINE_CONSENT, .rows = rows}, why,
                           cap);
}
