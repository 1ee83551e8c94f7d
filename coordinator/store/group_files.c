/* SPDX-License-Identifier: MIT */
#include <coordinator/store/group_files.h>

#include <cluster/util/text.h>
#include <coordinator/store/text_file.h>

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

enum { DIGITS = 16, ID_NUMBERS = 8, STEP_NUMBERS = 5, LINE_LEN_MAX = 256 };

static const char id_name[] = "group.id", step_name[] = "group.step", mark_name[] = "is-group";

static bool parse(char *line, uint64_t *numbers, size_t count, char name[BODY_NAME_MAX])
{
    for (size_t i = 0; i < count; i++, line += DIGITS + 1) {
        if (strspn(line, "0123456789abcdef") != DIGITS || line[DIGITS] != ' ')
            return false;
        numbers[i] = strtoull(line, NULL, DIGITS);
    }
    char *end = strchr(line, '\n');

    if (!end || end[1])
        return false;
    *end = '\0';
    text_format(name, BODY_NAME_MAX, "%s", line);
    return !line[0] || body_name_ok(line);
}

/* false: there is no such file. */
static bool read_line(int dir, const char *name, char line[LINE_LEN_MAX])
{
    FILE *file = text_file_open(dir, name);

    if (!file)
        return false;
    line[fread(line, 1, LINE_LEN_MAX - 1, file)] = '\0';
    fclose(file);
    return true;
}

enum group_directory group_files_recognize(int dir)
{
    char head[LINE_LEN_MAX];

    if (faccessat(dir, mark_name, F_OK, 0) == 0)
        return GROUP_DIRECTORY_MARKED;
    const bool has_event = read_line(dir, "events.log", head) && strstr(head, GROUP_MARKER);

    return has_event ? GROUP_DIRECTORY_UNMARKED : GROUP_DIRECTORY_NOT;
}

bool group_files_mark(int dir)
{
    return text_file_replace(dir, mark_name, "", false);
}

bool group_files_read(int dir, struct elastic_memory *out)
{
    char line[LINE_LEN_MAX];
    uint64_t id[ID_NUMBERS];

    *out = (struct elastic_memory){.identity.run = 0};
    if (!read_line(dir, id_name, line))
        return true;
    /* Releases up to 0.4.0 wrote no protocol version. */
    const bool has_version = parse(line, id, ID_NUMBERS, out->main.name);

    if ((!has_version && !parse(line, id, ID_NUMBERS - 1, out->main.name)) || id[0] == 0)
        return false;
    /* The hash is of a message, so it differs between versions for the same model. */
    const uint64_t model = has_version && id[7] == MESSAGE_PROTOCOL ? id[2] : 0;

    out->identity = (struct run_identity){id[0], id[1], model, id[3], id[4]};
    out->main.instance = id[5];
    out->main.has_saved = id[6] != 0;
    group_files_read_step(dir, &out->furthest);
    return true;
}

bool group_files_read_step(int dir, struct furthest *out)
{
    char line[LINE_LEN_MAX];
    uint64_t step[STEP_NUMBERS];
    struct furthest furthest = {.steps = 0};

    if (!read_line(dir, step_name, line) || !parse(line, step, STEP_NUMBERS, furthest.holder))
        return false;
    furthest.history = (struct history){step[0], step[1], step[2]};
    furthest.steps = step[3];
    furthest.is_final = step[4] != 0;
    *out = furthest;
    return true;
}

bool group_files_are_open(int dir)
{
    return faccessat(dir, id_name, F_OK, 0) == 0;
}

bool group_files_have_steps(int dir)
{
    struct furthest furthest;

    if (!group_files_read_step(dir, &furthest))
        return faccessat(dir, step_name, F_OK, 0) == 0;
    return furthest.history.samples > 0 || furthest.steps > 0;
}

static void format(char line[LINE_LEN_MAX], const uint64_t *numbers, size_t count, const char *name)
{
    line[0] = '\0';
    for (size_t i = 0; i < count; i++)
        text_append(line, LINE_LEN_MAX, "%016" PRIx64 " ", numbers[i]);
    const size_t len = strlen(line);

    snprintf(line + len, LINE_LEN_MAX - len, "%s\n", name);
}

bool group_files_write_id(int dir, const struct elastic_memory *memory)
{
    const struct run_identity *identity = &memory->identity;
    const uint64_t numbers[ID_NUMBERS] = {
        identity->group, identity->run,         identity->model,        identity->passes,
        identity->data,  memory->main.instance, memory->main.has_saved, MESSAGE_PROTOCOL};
    char line[LINE_LEN_MAX];

    format(line, numbers, ID_NUMBERS, memory->main.name);
    return text_file_replace(dir, id_name, line, true) && fsync(dir) == 0;
}

bool group_files_write_step(int dir, const struct elastic_memory *memory)
{
    const struct furthest *furthest = &memory->furthest;
    const uint64_t numbers[STEP_NUMBERS] = {furthest->history.position, furthest->history.hash,
                                            furthest->history.samples, furthest->steps,
                                            furthest->is_final};
    char line[LINE_LEN_MAX];

    format(line, numbers, STEP_NUMBERS, furthest->holder);
    return text_file_replace(dir, step_name, line, false);
}

void group_files_remove(int dir)
{
    unlinkat(dir, step_name, 0);
    unlinkat(dir, id_name, 0);
}
