/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/shard_list.h>

#include <cluster/util/text.h>
#include <coordinator/matmul/records/archive_names.h>
#include <coordinator/matmul/records/folder_child.h>
#include <coordinator/matmul/records/shard_order.h>
#include <coordinator/setup/folder_kind.h>
#include <coordinator/store/file_system.h>
#include <nn/internal/file_head.h>

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define DIGITS     "0123456789"
#define GZIP_MAGIC "\x1f\x8b"

enum { SHARDS_MAX = 1 << 20, DEPTH_MAX = 8, NAMES_SHOWN = 5 };

enum { HEAD_LEN = 4096, ARCHIVE_HEAD_LEN = 1 << 18 };

/* Of equally many files, the earlier suffix wins.  The last few often only describe the shards. */
static const char *const suffixes[] = {
    ".npy",    ".safetensors", ".fvecs", ".bvecs", ".fbin",  ".f16bin",  ".u8bin",  ".i8bin",
    ".pt",     ".pth",         ".h5",    ".hdf5",  ".npz",   ".parquet", ".pq",     ".arrow",
    ".arrows", ".feather",     ".ipc",   ".vec",   ".jsonl", ".ndjson",  ".csv",    ".tsv",
    ".ivecs",  ".ibin",        ".json",  ".txt",   ".bin",   ".pkl",     ".pickle", ".xlsx",
    ".xlsm",   ".xlsb",        ".xls",   ".ods",   ""};

enum {
    SUFFIXES = sizeof suffixes / sizeof *suffixes,
    STRONG_SUFFIXES = SUFFIXES - 13,
    KINDS = 2 * SUFFIXES
};

/* The first few of some names, for a message. */
struct name_sample {
    size_t count;
    char text[MATMUL_WHY_MAX];
};

static void add_name(struct name_sample *sample, const char *name)
{
    if (sample->count++ < NAMES_SHOWN)
        text_append(sample->text, sizeof sample->text, "%s%.100s", sample->count > 1 ? ", " : "",
                    name);
}

static void say_names(const struct input_request *request, const char *what,
                      struct name_sample *sample)
{
    if (sample->count > NAMES_SHOWN)
        text_append(sample->text, sizeof sample->text, " and %zu more",
                    sample->count - NAMES_SHOWN);
    if (sample->count > 0)
        input_say(request, false, "%s %s", what, sample->text);
}

/* ---------- names ---------- */

static bool differ_only_in_numbers(const struct shard *first, const struct shard *second)
{
    for (const char *a = shard_name(first), *b = shard_name(second);; a++, b++) {
        a += strspn(a, DIGITS);
        b += strspn(b, DIGITS);
        if (*a != *b || *a == '\0')
            return *a == *b;
    }
}

/* A shard whose name is of the form that most have, if most have one: Boyer and Moore's vote. */
static const struct shard *usual_shard(const struct shard_list *list, size_t *count)
{
    const struct shard *usual = list->shards;
    size_t lead = 0;

    for (size_t i = 0; i < list->count; i++) {
        usual = lead == 0 ? &list->shards[i] : usual;
        lead = differ_only_in_numbers(usual, &list->shards[i]) ? lead + 1 : lead - 1;
    }
    *count = 0;
    for (size_t i = 0; i < list->count; i++)
        *count += differ_only_in_numbers(usual, &list->shards[i]);
    return usual;
}

static bool describes_others(const char *name)
{
    static const char *const words[] = {"id",       "ids",      "keys",  "label",  "labels",
                                        "meta",     "metadata", "names", "readme", "license",
                                        "manifest", "config",   "cache"};

    for (const char *at = name; *at;) {
        const size_t len = strcspn(at, DIGITS "._- ");

        for (size_t i = 0; i < sizeof words / sizeof *words; i++)
            if (strlen(words[i]) == len && strncasecmp(at, words[i], len) == 0)
                return true;
        at += len > 0 ? len : 1;
    }
    return false;
}

/* The index of its suffix, plus SUFFIXES for a name like ids_3.npy.  KINDS: it is no shard. */
static size_t kind_of(const struct shard *shard)
{
    const char *name = shard_name(shard), *dot = strrchr(name, '.');
    const char *end = dot && strcasecmp(dot, ".gz") == 0 ? dot : name + strlen(name);

    dot = memrchr(name, '.', (size_t)(end - name));
    const bool lists_splits = strcmp(name, "dataset_dict.json") == 0; /* of Hugging Face */
    if (S_ISDIR(shard->opened.st_mode) || lists_splits || (!dot && !strpbrk(name, DIGITS)))
        return KINDS;
    const size_t len = dot ? (size_t)(end - dot) : 0;
    for (size_t i = 0; i < SUFFIXES; i++)
        if (strlen(suffixes[i]) == len && strncasecmp(end - len, suffixes[i], len) == 0)
            return describes_others(name) ? SUFFIXES + i : i;
    return KINDS;
}

/* ---------- listing ---------- */

/* Excel keeps such a file beside a workbook that is open. */
static bool is_lock_file(const char *path)
{
    const char *slash = strrchr(path, '/');

    return strncmp(slash ? slash + 1 : path, "~$", strlen("~$")) == 0;
}

/* A file that cannot be examined gets the mode 0, and matters only if it is a shard. */
static bool add_file(struct shard_list *list, const struct input_request *request, const char *path)
{
    if (list->count == SHARDS_MAX)
        return failure_set(request->failure, EXIT_USAGE, "%.400s: has too many files (allowed: %d)",
                           request->path, SHARDS_MAX);
    if (list->count == list->capacity) {
        struct shard *grown = reallocarray(list->shards, 2 * list->capacity + 1, sizeof *grown);

        if (!grown)
            return input_lack_memory(request);
        list->shards = grown;
        list->capacity = 2 * list->capacity + 1;
    }
    struct shard *shard = &list->shards[list->count++];
    *shard = (struct shard){.path = strdup(path)};
    file_system_settle_input(path);
    if (stat(path, &shard->opened) < 0)
        shard->opened.st_mode = 0;
    return shard->path || input_lack_memory(request);
}

static bool add_folder(struct shard_list *list, const struct input_request *request,
                       const char *folder)
{
    char path[PATH_MAX + NAME_MAX + 2];
    DIR *entries = opendir(folder);
    bool ok = true;

    if (!entries)
        return failure_set(request->failure, EXIT_USAGE, "%.400s: %s", folder, strerror(errno));
    errno = 0;
    for (const struct dirent *entry; ok && (entry = readdir(entries)); errno = 0) {
        snprintf(path, sizeof path, "%s%s%s", folder, folder[strlen(folder) - 1] == '/' ? "" : "/",
                 entry->d_name);
        if (entry->d_name[0] != '.' && !is_lock_file(path))
            ok = add_file(list, request, path);
    }
    if (errno != 0)
        ok = failure_set(request->failure, EXIT_OTHER, "%.400s: cannot be read: %s", folder,
                         strerror(errno));
    closedir(entries);
    return ok;
}

/* Spark and Arrow write a data set into folders like year=2024. */
static bool is_partition(const struct shard *shard)
{
    return S_ISDIR(shard->opened.st_mode) && strchr(shard_name(shard), '=');
}

static bool add_tree(struct shard_list *list, const struct input_request *request)
{
    if (!add_folder(list, request, request->path))
        return false;
    for (size_t depth = 0, done = 0; done < list->count; depth++) {
        if (depth > DEPTH_MAX)
            return failure_set(request->failure, EXIT_USAGE,
                               "%.400s: its partitions are nested too deeply (allowed: %d levels)",
                               request->path, DEPTH_MAX);
        for (const size_t end = list->count; done < end; done++)
            if (is_partition(&list->shards[done]) &&
                !add_folder(list, request, list->shards[done].path))
                return false;
    }
    return true;
}

static int stops_glob(const char *path, int err)
{
    (void)path;
    return err != ENOENT && err != ENOTDIR;
}

static bool add_matches(struct shard_list *list, const struct input_request *request)
{
    glob_t found = {.gl_pathc = 0};
    const int err = glob(request->path, GLOB_NOSORT, stops_glob, &found);
    bool ok =
        !err || failure_set(request->failure, EXIT_USAGE, "%.400s: %s", request->path,
                            err == GLOB_NOMATCH ? strerror(ENOENT) : "a folder cannot be read");

    for (size_t i = 0; ok && i < found.gl_pathc; i++)
        ok = is_lock_file(found.gl_pathv[i]) || add_file(list, request, found.gl_pathv[i]);
    globfree(&found);
    if (ok && list->count == 0)
        return failure_set(request->failure, EXIT_USAGE, "%.400s: matches only Excel's lock files",
                           request->path);
    return ok;
}

/* ---------- choosing ---------- */

/* Lower is better. */
static int tier_of(size_t kind)
{
    return 2 * (kind % SUFFIXES >= STRONG_SUFFIXES) + (kind >= SUFFIXES);
}

static size_t choose_kind(const struct shard_list *list)
{
    size_t counts[KINDS + 1] = {0}, best = KINDS;

    for (size_t i = 0; i < list->count; i++)
        counts[kind_of(&list->shards[i])]++;
    for (size_t kind = 0; kind < KINDS; kind++) {
        const int lead = best == KINDS ? 1 : tier_of(best) - tier_of(kind);

        if (counts[kind] > 0 && (lead > 0 || (lead == 0 && counts[kind] > counts[best])))
            best = kind;
    }
    /* Many files such as part-3.json outweigh a single one such as ids.csv. */
    for (size_t kind = STRONG_SUFFIXES; best < KINDS && best >= SUFFIXES && kind < SUFFIXES; kind++)
        if (counts[best] == 1 && counts[kind] > 2)
            best = kind;
    return best;
}

/* Subfolders often hold different things, such as splits, or the vectors of images and of texts. */
static bool refuse_folder(const struct shard_list *list, const struct input_request *request)
{
    struct name_sample folders = {.count = 0};

    for (size_t i = 0; i < list->count; i++)
        if (S_ISDIR(list->shards[i].opened.st_mode) && !is_partition(&list->shards[i]))
            add_name(&folders, shard_name(&list->shards[i]));
    if (folders.count == 0) {
        return failure_set(request->failure, EXIT_USAGE,
                           "%.400s: is a directory without shards (allowed: files such as .npy, "
                           ".safetensors or .parquet in it)",
                           request->path);
    }
    return failure_set(
        request->failure, EXIT_USAGE,
        "%.200s: is a directory without shards; give one of its subfolders (%.150s%s), "
        "or join them with a quoted pattern such as 'DIR/*/*.npy'",
        request->path, folders.text, folders.count > NAMES_SHOWN ? ", ..." : "");
}

/* A folder may have millions of images, and a notebook or a log may quote a vector. */
static bool is_media_or_document(const struct shard *file)
{
    return fnmatch("*.@(jp?(e)g|png|webp|gif|bmp|tif?(f)|svg|wav|flac|mp[34]|pdf|md|rst|htm?(l)|"
                   "xml|y?(a)ml|toml|log|ipynb|py|sh)?(.+([0-9]))?(.@(gz|zst|bz2|xz|lz4))",
                   shard_name(file), FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

/* No reader takes these, so they cannot be shown to have no records.  Some are unfinished
 * downloads, or numbered parts. */
static bool is_foreign(const struct shard *file)
{
    return !is_media_or_document(file) &&
           fnmatch("*.@(@(csv|tsv|json|jsonl|npy|parquet|?vecs).*(+([0-9]).)@(zip|part|filepart|"
                   "crdownload|incomplete|+([0-9]))|@(?(t)@(zst|bz2|xz)|lz4|7z|rar)?(.+([0-9]))|"
                   "orc|avro)",
                   shard_name(file), FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

/* `best` is the shards' kind.  pandas names a member after its archive, without a suffix. */
static bool is_named_like_shard(const struct shard *member, const struct shard *archive,
                                size_t best)
{
    const char *name = member->path, *archive_name = shard_name(archive);
    const bool has_archive_name = strlen(name) == strcspn(archive_name, ".") &&
                                  strncmp(name, archive_name, strlen(name)) == 0;

    return has_archive_name || kind_of(member) < STRONG_SUFFIXES || kind_of(member) == best;
}

enum archive_kind { ARCHIVE_NONE, ARCHIVE_OF_SHARDS, ARCHIVE_OF_OTHERS };

/* `head` has the file's first bytes.  Listing all members of a gzipped archive of images would take
 * as long as unpacking it. */
static enum archive_kind archive_kind_of(const struct shard *file, size_t best, const char *head,
                                         size_t len)
{
    struct archive_names names = {.head = head, .len = len};
    enum archive_kind kind = ARCHIVE_NONE;
    char name[PATH_MAX];

    if (strncmp(head, GZIP_MAGIC, strlen(GZIP_MAGIC)) != 0 && !archive_names_next(&names, name))
        return ARCHIVE_NONE;
    char *longer = malloc(ARCHIVE_HEAD_LEN);
    if (!longer)
        return ARCHIVE_OF_SHARDS;
    names = (struct archive_names){longer, nn_file_head(file->path, longer, ARCHIVE_HEAD_LEN), 0};
    while (kind != ARCHIVE_OF_SHARDS && archive_names_next(&names, name)) {
        const struct shard member = {.path = name};

        kind = is_named_like_shard(&member, file, best) ? ARCHIVE_OF_SHARDS : ARCHIVE_OF_OTHERS;
    }
    free(longer);
    return kind;
}

/* The vecs formats have no mark, but each row begins with its length. */
static bool has_row_lengths(const char *head, uint64_t file_len)
{
    uint32_t len;

    memcpy(&len, head, sizeof len);
    return len > 1 && len <= UINT16_MAX &&
           (file_len % (sizeof len + len) == 0 ||
            file_len % (sizeof len + len * sizeof(float)) == 0);
}

enum head_kind { HEAD_OTHER, HEAD_TEXT, HEAD_DATA_FORMAT, HEAD_VECS };

/* What the first bytes show of a file whose suffix is unknown. */
static enum head_kind head_kind_of(const struct shard *file, size_t best)
{
    static const char *const magics[] = {"PAR1",    "\x93NUMPY", "ARROW1",
                                         "\x89HDF", GZIP_MAGIC,  "\xff\xff\xff\xff"};
    char head[HEAD_LEN + 1] = "";

    if (!S_ISREG(file->opened.st_mode) || is_media_or_document(file))
        return HEAD_OTHER;
    const int fd = open(file->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return HEAD_OTHER;
    const ssize_t got = read(fd, head, HEAD_LEN);
    close(fd);
    const enum archive_kind archive = archive_kind_of(file, best, head, got > 0 ? (size_t)got : 0);
    if (archive != ARCHIVE_NONE)
        return archive == ARCHIVE_OF_SHARDS ? HEAD_DATA_FORMAT : HEAD_OTHER;
    for (size_t i = 0; i < sizeof magics / sizeof *magics; i++)
        if (strncmp(head, magics[i], strlen(magics[i])) == 0)
            return HEAD_DATA_FORMAT;
    if (has_row_lengths(head, (uint64_t)file->opened.st_size))
        return HEAD_VECS;
    const bool is_text = (ssize_t)strlen(head) == got;
    /* A record may have a long text before its vector. */
    return is_text && (got == HEAD_LEN || strpbrk(head, DIGITS)) ? HEAD_TEXT : HEAD_OTHER;
}

static bool may_have_records(const struct shard *file, const struct input_request *request,
                             size_t best)
{
    const bool is_empty = S_ISREG(file->opened.st_mode) && file->opened.st_size == 0;
    struct stat output;

    if (is_empty ||
        (kind_of(file) == KINDS && !is_foreign(file) && head_kind_of(file, best) == HEAD_OTHER))
        return false;
    return stat(request->output, &output) < 0 || output.st_dev != file->opened.st_dev ||
           output.st_ino != file->opened.st_ino;
}

/* Such are the unfinished work of Spark and of this command. */
static bool is_ignored(const char *name)
{
    return fnmatch("@(.*|~$*|_temporary|lost+found|*.partial)", name, FNM_EXTMATCH) == 0;
}

static bool add_subfolder(struct shard_list *others, const struct input_request *request,
                          char *folder, size_t best)
{
    const size_t first = others->count;
    FTS *tree = fts_open((char *[]){folder, NULL}, FTS_LOGICAL, NULL);
    bool ok = tree || input_lack_memory(request);

    for (FTSENT *entry; ok && (entry = fts_read(tree));) {
        if (is_ignored(entry->fts_name)) {
            fts_set(tree, entry, FTS_SKIP);
        } else if (entry->fts_info == FTS_DNR || entry->fts_info == FTS_ERR) {
            failure_doubt(request->failure, "%.400s: %s", entry->fts_path,
                          strerror(entry->fts_errno));
        } else if (entry->fts_info == FTS_F &&
                   may_have_records(
                       &(struct shard){.path = entry->fts_path, .opened = *entry->fts_statp},
                       request, best)) {
            ok = add_file(others, request, entry->fts_path);
        }
    }
    if (tree)
        fts_close(tree);
    for (size_t i = first; i < others->count; i++)
        others->shards[i].is_in_subfolder = true;
    return ok;
}

static bool set_aside_others(struct shard_list *list, const struct input_request *request)
{
    const size_t best = choose_kind(list);
    const bool has_manifest = folder_saved_kind(request->path) != NULL;
    struct name_sample unread = {.count = 0};
    size_t kept = 0;

    if (best == KINDS)
        return refuse_folder(list, request);
    list->others = calloc(1, sizeof *list->others);
    if (!list->others)
        return input_lack_memory(request);
    bool ok = true;
    for (size_t i = 0; i < list->count; i++) {
        const struct shard *file = &list->shards[i];

        if (kind_of(file) == best) {
            list->shards[kept++] = *file;
            continue;
        }
        if (S_ISDIR(file->opened.st_mode))
            ok = ok &&
                 (is_partition(file) || add_subfolder(list->others, request, file->path, best));
        else if (!has_manifest && may_have_records(file, request, best))
            ok = ok && add_file(list->others, request, file->path);
        else
            add_name(&unread, shard_name(file));
        free(file->path);
    }
    assert(kept > 0);
    list->count = kept;
    say_names(request, "left out", &unread);
    return ok;
}

/* The kind of table whose log chooses among all of this folder's files, or NULL.  Below a table's
 * root, a folder of other formats is the user's own. */
static const char *table_kind(const struct shard_list *list, const struct input_request *request)
{
    bool is_root;
    const char *kind = folder_table_kind(request->path, &is_root);

    if (!kind || is_root)
        return kind;
    const size_t best = choose_kind(list);
    return best == KINDS || strcmp(suffixes[best % SUFFIXES], ".parquet") == 0 ? kind : NULL;
}

static bool is_link(const struct shard *file)
{
    struct stat info;

    return lstat(file->path, &info) == 0 && S_ISLNK(info.st_mode);
}

/* A file comes directly before the links to it. */
static int by_identity(const void *left, const void *right)
{
    const struct shard *a = left, *b = right;

    if (a->opened.st_dev != b->opened.st_dev)
        return a->opened.st_dev < b->opened.st_dev ? -1 : 1;
    if (a->opened.st_ino != b->opened.st_ino)
        return a->opened.st_ino < b->opened.st_ino ? -1 : 1;
    return is_link(a) != is_link(b) ? is_link(a) - is_link(b) : strcmp(a->path, b->path);
}

/* Would the file be read, if the link to it would? */
static bool can_replace(const struct shard *file, const struct shard *link)
{
    const size_t kind = kind_of(file), link_kind = kind_of(link);

    return !is_link(file) && is_link(link) &&
           (kind <= link_kind || (kind < KINDS && kind == link_kind + SUFFIXES));
}

/* For two names of one file.  Some network file systems give different files the same inode. */
static bool would_be_read_twice(const struct shard *first, const struct shard *second, size_t best)
{
    const size_t kind = kind_of(first), other = kind_of(second);
    const bool are_links = is_link(first) || first->opened.st_nlink > 1;
    const bool are_shards = kind < KINDS && other < KINDS && kind % SUFFIXES == other % SUFFIXES &&
                            (kind == best || other == best);

    return are_links && are_shards && first->opened.st_size > 0;
}

/* A symbolic link such as latest.npy only gives a shard a second name.  But two hard links, or two
 * links to a file elsewhere, may also be equal shards, which a cache stores once. */
static void drop_aliases(struct shard_list *list, const struct input_request *request, bool is_tree)
{
    const size_t best = choose_kind(list);
    struct name_sample aliases = {.count = 0};
    size_t kept = 0;

    if (list->count > 1)
        qsort(list->shards, list->count, sizeof *list->shards, by_identity);
    for (size_t i = 0; i < list->count; i++) {
        const struct shard *file = &list->shards[i], *last = &list->shards[kept > 0 ? kept - 1 : 0];
        const bool is_same = kept > 0 && S_ISREG(file->opened.st_mode) &&
                             file->opened.st_dev == last->opened.st_dev &&
                             file->opened.st_ino == last->opened.st_ino;

        if (is_same && can_replace(last, file)) {
            add_name(&aliases, shard_name(file));
            free(file->path);
            continue;
        }
        if (is_same && is_tree && would_be_read_twice(last, file, best)) {
            failure_doubt(request->failure,
                          "%.250s: links to the same file as %.100s; remove one, or choose the "
                          "files with a quoted pattern",
                          file->path, shard_name(last));
        }
        list->shards[kept++] = *file;
    }
    list->count = kept;
    say_names(request, "left out these links to its other files:", &aliases);
}

/* Replaces the shards with those that a log or a manifest names. */
static bool keep_current(struct shard_list *list, const struct input_request *request,
                         const char *reason)
{
    struct current_files current;
    bool ok = folder_child_list(request, reason, list->shards, list->count, &current);

    while (list->count > 0)
        free(list->shards[--list->count].path);
    for (const char *path = current.paths; ok && *path; path += strlen(path) + 1)
        ok = add_file(list, request, path);
    free(current.paths);
    assert(!ok || list->count > 0);
    list->log_hash = current.log_hash;
    return ok;
}

static void say_odd_names(const struct shard_list *list, const struct input_request *request)
{
    struct name_sample odd = {.count = 0};
    size_t usual_count;
    const struct shard *usual = usual_shard(list, &usual_count);

    for (size_t i = 0; usual_count > 1 && 2 * usual_count >= list->count && i < list->count; i++)
        if (!differ_only_in_numbers(usual, &list->shards[i]))
            add_name(&odd, shard_name(&list->shards[i]));
    say_names(request, "despite their different names, the shards include", &odd);
}

/* By how much the first number in which two names differ has grown. */
static uint64_t step_between(const struct shard *first, const struct shard *second)
{
    const char *a = shard_name(first), *b = shard_name(second);

    while (*a && *b) {
        char *a_end, *b_end;
        const uint64_t from = strtoull(a + strcspn(a, DIGITS), &a_end, 10);
        const uint64_t to = strtoull(b + strcspn(b, DIGITS), &b_end, 10);

        if (from != to)
            return to > from ? to - from : 0;
        a = a_end;
        b = b_end;
    }
    return 0;
}

/* Describes the first sign that rows are missing.  false: there is none. */
static bool find_loss(const struct shard_list *list, char out[MATMUL_WHY_MAX])
{
    const char *total = strstr(shard_name(list->shards), "-of-");
    const struct shard *after_gap = NULL, *empty = NULL;
    size_t successors = 0, gaps = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct shard *shard = &list->shards[i];
        const uint64_t step =
            i > 0 && differ_only_in_numbers(shard - 1, shard) ? step_between(shard - 1, shard) : 0;

        successors += step == 1;
        if (step > 1 && gaps++ == 0)
            after_gap = shard;
        if (!empty && shard->opened.st_size == 0)
            empty = shard;
    }
    out[0] = '\0';
    if (total && strtoull(total + strlen("-of-"), NULL, 10) > list->count)
        text_format(out, MATMUL_WHY_MAX, "has only %zu of the shards that the name %.100s implies",
                    list->count, shard_name(list->shards));
    else if (after_gap && successors >= gaps)
        text_format(out, MATMUL_WHY_MAX, "a shard may be missing before %.100s",
                    shard_name(after_gap));
    else if (empty)
        text_format(out, MATMUL_WHY_MAX, "%.100s is an empty file", shard_name(empty));
    return out[0] != '\0';
}

/* A pattern is the user's own choice of files.  Spark marks a complete export, in which it has left
 * out or emptied the parts without rows. */
static void check_complete(const struct shard_list *list, const struct input_request *request,
                           bool is_pattern)
{
    char loss[MATMUL_WHY_MAX], marker[PATH_MAX];

    if (!find_loss(list, loss))
        return;
    text_format(marker, sizeof marker, "%s/_SUCCESS", request->path);
    if (is_pattern || access(marker, F_OK) == 0) {
        input_say(request, true, "%s", loss);
        return;
    }
    failure_doubt(request->failure,
                  "%.250s: %s; complete the folder, or choose the files with a quoted pattern such "
                  "as 'DIR/*%s'",
                  request->path, loss, suffixes[kind_of(list->shards) % SUFFIXES]);
}

static bool measure(struct shard_list *list, const struct input_request *request)
{
    list->len = 0;
    for (struct shard *shard = list->shards; shard < list->shards + list->count; shard++) {
        if (shard->opened.st_mode == 0 && stat(shard->path, &shard->opened) < 0)
            return failure_set(request->failure, EXIT_USAGE, "%.400s: %s", shard->path,
                               strerror(errno));
        shard->start = list->len;
        list->len += (uint64_t)shard->opened.st_size;
    }
    return true;
}

bool shard_list_open(struct shard_list *list, const struct input_request *request)
{
    struct stat info;
    const bool exists = stat(request->path, &info) == 0;
    const bool is_pattern = !exists && strpbrk(request->path, "*?[");
    const bool is_tree = exists && S_ISDIR(info.st_mode);

    list->is_folder = is_pattern || is_tree;
    if (!(is_pattern ? add_matches(list, request)
          : is_tree  ? add_tree(list, request)
                     : add_file(list, request, request->path)))
        return false;
    drop_aliases(list, request, is_tree);
    shard_order_sort(list->shards, list->count);
    const char *table = is_tree ? table_kind(list, request) : NULL;
    if (is_tree && !table && !set_aside_others(list, request))
        return false;
    const char *reason =
        table || !list->is_folder ? table : folder_child_reason(list->shards, list->count);
    if (reason && !keep_current(list, request, reason))
        return false;
    /* Again, since the order depends on all names, and some have gone. */
    shard_order_sort(list->shards, list->count);
    if (!measure(list, request))
        return false;
    if (!list->is_folder)
        return true;
    input_say(request, false, "%zu shard%s, from %s to %s", list->count,
              list->count == 1 ? "" : "s", shard_name(list->shards),
              shard_name(&list->shards[list->count - 1]));
    if (!table) {
        say_odd_names(list, request);
        check_complete(list, request, is_pattern);
    }
    return true;
}

static void free_shards(struct shard_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        free(list->shards[i].path);
    free(list->shards);
}

static void forget_others(struct shard_list *list)
{
    if (list->others)
        free_shards(list->others);
    free(list->others);
    list->others = NULL;
}

void shard_list_close(struct shard_list *list)
{
    forget_others(list);
    free_shards(list);
    *list = (struct shard_list){.count = 0};
}

/* It may be a copy in a different format, an earlier export or a different split. */
static void doubt_other(const struct shard *file, const struct input_request *request,
                        const char *suffix)
{
    const bool was_read = file->verdict != SHARD_UNREADABLE && file->verdict != SHARD_DAMAGED;

    failure_doubt(request->failure,
                  "%.300s: %s, but is %s; move it, or choose the files with a quoted pattern such "
                  "as 'DIR/*%s'",
                  file->path,
                  was_read ? "seems to have records too" : "cannot be read and may have records",
                  file->is_in_subfolder ? "in a subfolder" : "not of the shards' kind", suffix);
}

/* For an unreadable file.  Notes, settings and lists of ids are often no tables at all. */
static bool only_describes(const struct shard *file, size_t best)
{
    const size_t kind = kind_of(file);
    const enum head_kind head = kind == KINDS ? head_kind_of(file, best) : HEAD_OTHER;

    if (kind == best || head == HEAD_VECS || file->content == SHARD_LIKELY_VECTORS)
        return false;
    if (describes_others(shard_name(file)))
        return true;
    const bool is_often_no_table =
        kind < KINDS ? tier_of(kind) > 0 : !is_foreign(file) && head == HEAD_TEXT;

    return is_often_no_table && file->content == SHARD_NO_VECTORS;
}

bool shard_list_take_others(struct shard_list *list, const struct input_request *request)
{
    const size_t best = kind_of(list->shards);
    struct name_sample added = {.count = 0}, unlike = {.count = 0};

    for (size_t i = 0; i < list->others->count; i++) {
        const struct shard *file = &list->others->shards[i];
        const size_t kind = kind_of(file);
        const bool is_beside =
            !file->is_in_subfolder && kind < KINDS && kind % SUFFIXES == best % SUFFIXES;

        if (file->verdict == SHARD_ALIKE && is_beside) {
            if (!add_file(list, request, file->path))
                return false;
            add_name(&added, shard_name(file));
        } else if (file->verdict == SHARD_UNLIKE ||
                   (file->verdict == SHARD_UNREADABLE && only_describes(file, best))) {
            add_name(&unlike, file->is_in_subfolder ? file->path : shard_name(file));
        } else {
            doubt_other(file, request, suffixes[best % SUFFIXES]);
        }
    }
    forget_others(list);
    say_names(request, "found no such vectors in", &unlike);
    say_names(request, "the shards also include", &added);
    shard_order_sort(list->shards, list->count);
    return measure(list, request);
}

const struct shard *shard_list_at(const struct shard_list *list, uint64_t offset)
{
    size_t low = 0, high = list->count;

    while (high - low > 1) {
        const size_t middle = (low + high) / 2;

        if (list->shards[middle].start <= offset)
            low = middle;
        else
            high = middle;
    }
    return &list->shards[low];
}

/* The part of its path that the input's name does not spell out. */
static const char *path_below(const struct shard *shard, const char *input)
{
    size_t len = 0;

    while (input[len] && input[len] == shard->path[len])
        len++;
    while (input[len] && len > 0 && input[len - 1] != '/')
        len--;
    return shard->path + len;
}

void shard_check_partitions(const struct shard *shard, const struct input_request *request)
{
    const struct nn_records_options *options = &request->options;

    for (const char *at = path_below(shard, request->path), *end; (end = strchr(at, '/'));
         at = end + 1) {
        const char *sign = memchr(at, '=', (size_t)(end - at));
        char *number_end;

        if (!sign)
            continue;
        (void)strtod(sign + 1, &number_end);
        const bool is_id = strncasecmp(at, "id=", strlen("id=")) == 0;
        const bool is_number = number_end == end && end > sign + 1;
        if (is_id ? !options->id : is_number && !options->vectors) {
            failure_doubt(request->failure,
                          "%.250s: the partition %.*s is not read as a column in this format; save "
                          "the table as Parquet, or name the %s among the files' columns with %s",
                          request->path, (int)(end - at), at, is_id ? "ids" : "vectors",
                          is_id ? options->id_option : options->vectors_option);
        }
    }
}

bool shard_list_refuse(const struct shard_list *list, const struct input_request *request,
                       const char *problem)
{
    char pattern[2 * PATH_MAX] = "", word[4 * PATH_MAX] = "", text[MATMUL_WHY_MAX];
    size_t usual_count;
    const struct shard *usual = usual_shard(list, &usual_count);

    if (usual_count == list->count || usual_count == 1)
        return failure_set(request->failure, EXIT_USAGE, "%s", problem);
    for (const char *at = usual->path; *at;) {
        const size_t digits = at >= shard_name(usual) ? strspn(at, DIGITS) : 0;

        if (digits > 0)
            text_append(pattern, sizeof pattern, "*[0-9]");
        else
            text_append_literal(pattern, sizeof pattern, at, 1);
        at += digits > 0 ? digits : 1;
    }
    text_append_path(word, sizeof word, pattern);
    text_format(text, sizeof text, "%s; to read only files like %.60s, give this input", problem,
                shard_name(usual));
    return input_advise(request, text, word + 1);
}
