/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/host_list.h>

#include <cluster/util/options.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <string.h>
#include <strings.h>

#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

enum { LINE_LEN_MAX = 4096, LINES_MAX = 1 << 20, SLOTS_MAX = 1024, NAME_STEM_MAX = 56 };

static const char scheme[] = "ssh://", spaces[] = " \t\r\n", byte_order_mark[] = "\xef\xbb\xbf";

static const char *skip_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : text;
}

/* An IPv6 address has several colons, and a URL has its port after one. */
static bool has_count(const char *word)
{
    const char *colon = strchr(word, ':');

    return colon && colon == strrchr(word, ':') && skip_prefix(word, scheme) == word;
}

static const char *without_user(const char *destination)
{
    const char *at = strrchr(destination, '@');

    return at ? at + 1 : skip_prefix(destination, scheme);
}

/* ssh may put the names of the host and the user into a ProxyCommand, which a shell runs. */
static bool is_destination(const char *text)
{
    const char *rest = skip_prefix(text, scheme), *host = without_user(text);

    if (rest[strspn(rest, NAME_CHARACTERS "@:%+")] != '\0')
        return false;
    return rest[0] != '-' && rest[0] != '@' && host[0] != '-' && host[0] != '\0' &&
           !has_count(text);
}

bool listed_host_is_local(const struct listed_host *host)
{
    return strcmp(host->destination, "localhost") == 0;
}

/* The list may leave out this machine's domain.  With a different domain it means another one. */
static bool is_own_name(const struct host_list *list, const char *text)
{
    const size_t len = strlen(text);

    return strcasecmp(text, list->own_name) == 0 ||
           (len == strcspn(list->own_name, ".") && strncasecmp(text, list->own_name, len) == 0);
}

static bool has_name(const struct host_list *list, const char *name)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (strcmp(list->hosts[i].name, name) == 0)
            return true;
    return false;
}

static void choose_name(const struct host_list *list, struct listed_host *host, const char *text)
{
    char stem[NAME_STEM_MAX];

    text_format(stem, sizeof stem, "%s", without_user(text));
    for (char *at = stem; *at; at++)
        if (!strchr(NAME_CHARACTERS, *at))
            *at = '_';
    text_format(host->name, sizeof host->name, "%s", stem);
    for (uint32_t number = list->count + 1; has_name(list, host->name); number++)
        text_format(host->name, sizeof host->name, "%s-%u", stem, number);
}

/* Returns the entry of this destination, which may have existed before, or NULL. */
static struct listed_host *add(struct host_list *list, const char *text,
                               char why[HOST_LIST_WHY_MAX])
{
    if (strlen(text) >= HOST_LIST_TEXT_MAX || !is_destination(text)) {
        text_format(why, HOST_LIST_WHY_MAX,
                    "\"%.100s\": expected HOST, USER@HOST or ssh://USER@HOST:PORT, with up to %d "
                    "letters, digits, '.', '_' or '-'",
                    text, HOST_LIST_TEXT_MAX - 1);
        if (strchr(text, '[') && !strchr(text, ':'))
            text_append(why, HOST_LIST_WHY_MAX,
                        "; for a range from Slurm, use --hosts \"$(scontrol show hostnames)\"");
        return NULL;
    }
    const char *destination = is_own_name(list, text) ? "localhost" : text;

    for (uint32_t i = 0; i < list->count; i++)
        if (strcmp(list->hosts[i].destination, destination) == 0)
            return &list->hosts[i];
    if (list->count == HOST_LIST_MAX) {
        text_format(why, HOST_LIST_WHY_MAX, "too many hosts; the maximum is %d", HOST_LIST_MAX);
        return NULL;
    }
    struct listed_host *host = &list->hosts[list->count];

    text_format(host->destination, sizeof host->destination, "%s", destination);
    choose_name(list, host, text);
    list->count++;
    return host;
}

static bool has_hosts(const struct host_list *list, char why[HOST_LIST_WHY_MAX])
{
    if (list->count == 0)
        text_format(why, HOST_LIST_WHY_MAX, "expected at least one host");
    return list->count > 0;
}

bool host_list_add_names(struct host_list *list, const char *names, char why[HOST_LIST_WHY_MAX])
{
    char word[HOST_LIST_TEXT_MAX + 1];

    for (const char *at = names; *at;) {
        at += strspn(at, spaces);
        const size_t len = strcspn(at, ",\n");

        text_format(word, sizeof word, "%.*s", (int)len, at);
        if (len > 0 && !add(list, word, why))
            return false;
        at += len + (at[len] != '\0');
    }
    return has_hosts(list, why);
}

/* Open MPI also accepts "slots = 2". */
static void remove_spaces_around_equals(char *line)
{
    char *end = line;

    for (const char *at = line; *at;) {
        const size_t gap = strspn(at, spaces);
        const bool follows_equals = end > line && end[-1] == '=';

        if (gap > 0 && !follows_equals && at[gap] != '=')
            *end++ = ' ';
        at += gap;
        if (*at)
            *end++ = *at++;
    }
    *end = '\0';
}

static bool add_line(struct host_list *list, char *line, char why[HOST_LIST_WHY_MAX])
{
    uint32_t slots = 1;
    const struct option option = {"slots", .number = &slots, .max = SLOTS_MAX};
    const char *count = NULL;
    char *rest;

    line[strcspn(line, "#")] = '\0';
    remove_spaces_around_equals(line);
    char *destination = strtok_r(line, spaces, &rest);

    if (!destination)
        return true;
    if (has_count(destination)) {
        const size_t len = strcspn(destination, ":");

        destination[len] = '\0';
        count = destination + len + 1;
    }
    for (const char *word; (word = strtok_r(NULL, spaces, &rest));) {
        if (skip_prefix(word, "slots=") != word) {
            count = skip_prefix(word, "slots=");
        } else if (skip_prefix(word, "max_slots=") == word &&
                   skip_prefix(word, "max-slots=") == word) {
            text_format(why, HOST_LIST_WHY_MAX,
                        "\"%.100s\": expected one host on a line, and then only slots=N or "
                        "max_slots=N",
                        word);
            return false;
        }
    }
    if (options_number(&option, count, why) < 0) {
        text_append(why, HOST_LIST_WHY_MAX, "; for a port, write ssh://HOST:PORT");
        return false;
    }
    if (slots == 0)
        return true;
    struct listed_host *host = add(list, destination, why);

    if (!host)
        return false;
    host->has_slots = count || host->slots > 0;
    host->slots += slots;
    return true;
}

/* false: the line is too long, or is not text. */
static bool read_line(FILE *file, char line[LINE_LEN_MAX + 1])
{
    size_t len = 0;

    for (int byte; (byte = getc(file)) != EOF && byte != '\n';) {
        if (byte == '\0' || len == LINE_LEN_MAX)
            return false;
        line[len++] = (char)byte;
    }
    line[len] = '\0';
    return true;
}

bool host_list_add_file(struct host_list *list, FILE *file, char why[HOST_LIST_WHY_MAX])
{
    char line[LINE_LEN_MAX + 1], reason[HOST_LIST_WHY_MAX];

    for (int number = 1; !feof(file); number++) {
        if (number > LINES_MAX || !read_line(file, line)) {
            text_format(why, HOST_LIST_WHY_MAX,
                        "line %d: expected UTF-8 text, in up to %d lines of %d bytes", number,
                        LINES_MAX, LINE_LEN_MAX);
            return false;
        }
        if (ferror(file)) {
            text_format(why, HOST_LIST_WHY_MAX, "%s", strerror(errno));
            return false;
        }
        const ptrdiff_t mark_len = skip_prefix(line, byte_order_mark) - line;

        if (!add_line(list, line + mark_len, reason)) {
            text_format(why, HOST_LIST_WHY_MAX, "line %d: %s", number, reason);
            return false;
        }
    }
    return has_hosts(list, why);
}
