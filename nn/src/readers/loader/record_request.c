/* SPDX-License-Identifier: MIT */
#include "record_request.h"

#include "../table/header.h"

#include <stdio.h>
#include <string.h>

void nn_records_add_name(struct nn_records_info *info, const char *name)
{
    uint64_t pair[] = {info->names, 0};
    char lower[64];

    do {
        size_t len = 0;

        for (; *name && len < sizeof lower; name++)
            lower[len++] = (char)(*name >= 'A' && *name <= 'Z' ? *name - 'A' + 'a' : *name);
        pair[1] = 3 * pair[1] + nn_hash64(lower, len);
    } while (*name);
    info->names = nn_hash64(pair, sizeof pair);
    info->name_set += pair[1];
}

bool nn_record_declines_ids(const struct record_request *request)
{
    return request->options.id && strcmp(request->options.id, "none") == 0;
}

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

bool nn_record_is_id_name(const char *name)
{
    static const char usual[] =
        "id\nids\nindex\nidx\nrow\nrownames\nkey\nkeys\nlevel_0\nuid\nuids\nuuid\nuuids\nguid\n"
        "guids\ndocid\ndocids\nrowid\nrowids\npid\npids\nqid\nqids";
    size_t len = strlen(name);

    if (nn_cell_is_in(nn_cell_of(name), usual) || starts_with(name, "Unnamed: ") ||
        starts_with(name, "__index_level_"))
        return true;
    len -= len > 0 && strchr("sS", name[len - 1]);
    if (len < 3 || !nn_cell_is_in((struct cell){.at = name + len - 2, .len = 2}, "id"))
        return false;
    const char before = name[len - 3];
    return strchr(" _-./", before) || (name[len - 2] == 'I' && before >= 'a' && before <= 'z');
}

bool nn_record_is_vector_name(const char *name)
{
    return nn_cell_is_in(nn_cell_of(name), "embeddings\nembedding\nemb\nvectors\nvector");
}

bool nn_record_ends_in_vector_name(struct cell name)
{
    while (name.len > 0 && strchr("0123456789 _-.\"", name.at[name.len - 1]))
        name.len--;
    name.len -= name.len > 0 && strchr("sS", name.at[name.len - 1]);
    for (size_t len = 1; len <= name.len && len <= strlen("embedding"); len++) {
        const struct cell ending = {.at = name.at + name.len - len, .len = len};

        if (nn_cell_is_in(ending, "embedding\nembed\nemb\nvector\nvec"))
            return true;
    }
    return false;
}

size_t nn_record_find(const struct names *names, const char *name)
{
    return nn_header_find(&(struct header){.names = *names}, name);
}

const char *nn_record_word(const struct names *names, size_t idx, char out[RECORD_WORD_MAX])
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_./";
    const char *name = nn_names_at(names, idx);
    const size_t len = strspn(name, plain);

    if (len > 0 && len < RECORD_WORD_MAX && name[len] == '\0' && strcmp(name, "none") != 0)
        return name;
    snprintf(out, RECORD_WORD_MAX, "'#%zu'", idx + 1);
    return out;
}

int nn_record_fail_unknown(const struct record_request *request, const struct names *names,
                           const char *option, const char *name)
{
    char shown[NAMES_SHOWN_MAX];

    return file_fail(request->error, NN_EFORMAT, request->path,
                     "has nothing named '%.60s'; give %s %sone of: %s", name, option,
                     option == request->options.id_option ? "none, or " : "",
                     nn_names_show(names, shown));
}
