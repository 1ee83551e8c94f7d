/* SPDX-License-Identifier: MIT */
#include <node/federated/site_record.h>

#include <cluster/util/text.h>
#include <node/federated/state_dir.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LINE_MAX_LEN = 32 + 3 * SITE_HASH_MAX + 2 * BODY_NAME_MAX + FEDERATED_GROUP_MAX };

static const char damaged[] = "damaged; restore it from the site's other record";
static const char unreadable[] =
    "Permission denied; use chown or chmod so that this user can read it, and do not delete it";

void site_record_hash(const void *bytes, size_t len, char out[SITE_HASH_MAX])
{
    uint8_t digest[FEDERATED_DIGEST_LEN];
    char hex[FEDERATED_HEX_MAX];

    federated_digest(bytes, len, digest);
    federated_hex(digest, hex);
    text_format(out, SITE_HASH_MAX, "%.*s", SITE_HASH_MAX - 1, hex);
}

bool site_record_is_hash(const char *text)
{
    return strlen(text) == SITE_HASH_MAX - 1 && strspn(text, "0123456789abcdef") == strlen(text);
}

static const char *next_word(char **rest)
{
    return *rest ? strsep(rest, " ") : "";
}

static bool take_group(struct site_line *out, char *rest)
{
    char *colon = rest ? strstr(rest, ": ") : NULL;

    if (!colon)
        return false;
    *colon = '\0';
    out->site = rest;
    out->group = colon + 2;
    const struct federated_group group = {out->group, strlen(out->group)};

    return federated_group_size(group) > 0 && federated_group_has(group, out->site);
}

const char *site_record_parse(struct site_line *out, char *text, const char *old_file)
{
    char *end = strchr(text, '\n');

    *out = (struct site_line){SITE_LINE_SUM, "", old_file ? old_file : "", "", "", "", ""};
    if (!end)
        return damaged;
    *end = '\0';
    if (old_file)
        return take_group(out, text) ? NULL : "damaged; expected lines like 'b: a b c'";
    const char *kind = next_word(&text);

    if (strcmp(kind, "format") == 0) {
        const long format = strtol(next_word(&text), NULL, 10);

        out->kind = SITE_LINE_FORMAT;
        if (format > SITE_RECORD_FORMAT)
            return "written by a newer release; upgrade Gradwire";
        return format == SITE_RECORD_FORMAT ? NULL : damaged;
    }
    out->rows = next_word(&text);
    if (!site_record_is_hash(out->rows))
        return damaged;
    if (strcmp(kind, "consent") == 0) {
        out->kind = SITE_LINE_CONSENT;
        return text ? damaged : NULL;
    }
    out->file = next_word(&text);
    out->run = next_word(&text);
    out->dataset = next_word(&text);
    if (strcmp(kind, "left") == 0)
        out->kind = SITE_LINE_LEFT;
    const bool is_sum =
        (strcmp(kind, "sum") == 0 || out->kind == SITE_LINE_LEFT) && body_name_ok(out->dataset);

    return is_sum && take_group(out, text) ? NULL : damaged;
}

int site_record_read(const char *path, const char *old_file, struct site_record_reader reader,
                     char *why, size_t cap)
{
    FILE *file = fopen(path, "re");
    const char *problem = file || errno == ENOENT ? NULL
                          : errno == EACCES       ? unreadable
                                                  : strerror(errno);
    char text[LINE_MAX_LEN];
    struct site_line line;

    while (file && !problem && fgets(text, sizeof text, file)) {
        problem = site_record_parse(&line, text, old_file);
        if (!problem && reader.visit)
            reader.visit(reader.context, &line);
    }
    if (file && ferror(file))
        problem = "cannot be read";
    if (file)
        fclose(file);
    if (problem)
        text_format(why, cap, "%s: %s", path, problem);
    return problem ? -1 : 0;
}

void site_record_share(const char *path, const char *data)
{
    const int fd = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    struct stat record, model;

    if (fd < 0)
        return;
    const bool is_private = fstat(fd, &record) == 0 && record.st_uid == geteuid() &&
                            record.st_nlink == 1 && !(record.st_mode & (S_IRWXG | S_IRWXO));

    if (is_private && stat(data, &model) == 0) {
        const bool has_group =
            fchown(fd, model.st_uid, model.st_gid) == 0 || fchown(fd, (uid_t)-1, model.st_gid) == 0;
        /* To the data, the members of a different group are others. */
        const bool group_reads = model.st_mode & (has_group ? S_IRGRP : S_IROTH);

        fchmod(fd, S_IRUSR | S_IWUSR | (group_reads ? S_IRGRP : 0) | (model.st_mode & S_IROTH));
    }
    close(fd);
}

int site_record_add(const char *path, const struct site_line *line, char *why, size_t cap)
{
    char text[LINE_MAX_LEN] = "";
    struct stat info;

    if (site_record_read(path, NULL, (struct site_record_reader){NULL, NULL}, why, cap) < 0)
        return -1;
    if (stat(path, &info) < 0 || info.st_size == 0)
        snprintf(text, sizeof text, "format %d\n", SITE_RECORD_FORMAT);
    const size_t len = strlen(text);

    if (line->kind == SITE_LINE_CONSENT)
        snprintf(text + len, sizeof text - len, "consent %s\n", line->rows);
    else
        snprintf(text + len, sizeof text - len, "sum %s %s %s %s %s: %s\n", line->rows, line->file,
                 line->run, line->dataset, line->site, line->group);
    return state_dir_append(path, text, true, why, cap);
}
