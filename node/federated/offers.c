/* SPDX-License-Identifier: MIT */
#include <node/federated/offers.h>

#include <cluster/util/text.h>

#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

/* These return NULL, or the problem. */
static const char *read_paths(struct offer_files *files, const char *paths)
{
    const char *comma = access(paths, F_OK) == 0 ? NULL : strrchr(paths, ',');

    if (strlen(paths) >= CONFIG_PATH_MAX)
        return strerror(ENAMETOOLONG);
    memcpy(files->samples, paths, comma ? (size_t)(comma - paths) : strlen(paths));
    if (comma)
        memcpy(files->answers, comma + 1, strlen(comma + 1));
    if (access(files->samples, R_OK) < 0 || (comma && access(files->answers, R_OK) < 0))
        return strerror(errno);
    return NULL;
}

static const char *add_files(struct offers *offers, enum body_which which, const char *value)
{
    const size_t len = strcspn(value, "=/");
    char name[BODY_NAME_MAX] = "default";

    if (value[len] == '=') {
        text_format(name, sizeof name, "%.*s", (int)len, value);
        if (len >= sizeof name || !body_name_ok(name))
            return "expected a name of 1 to 63 letters, digits, '.', '_' or '-'";
        value += len + 1;
    }
    struct offer *offer = offers_find(offers, name);

    if (!offer && offers->count == OFFERS_MAX)
        return "a node can offer at most 16 data sets";
    if (!offer)
        offer = &offers->list[offers->count++];
    if (offer->files[which].samples[0])
        return "the name is already in use; give each data set its own, as NAME=PATH";
    memcpy(offer->name, name, sizeof name);
    return read_paths(&offer->files[which], value);
}

static const char *add_setting(struct offers *offers, const char *value)
{
    static const char *const keys[] = {"data.csv.", "data.image.",
                                       "data.train.arrays=", "data.test.arrays="};

    if (offers->sets_count == OFFERS_MAX)
        return "a node takes at most 16 settings";
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        if (strncmp(value, keys[i], strlen(keys[i])) == 0) {
            offers->sets[offers->sets_count++] = value;
            return NULL;
        }
    }
    return "not a setting of a node (allowed: data.csv.*, data.image.*, data.train.arrays, "
           "data.test.arrays)";
}

static const char *set_secure_min(struct offers *offers, const char *value)
{
    char *end;
    const long count = strtol(value, &end, 10);

    if (*end != '\0' || count < 1 || count > SECAGG_CLIENTS_MAX)
        return "expected a number of sites from 1 to 255";
    offers->secure_min = count > 1 ? (uint32_t)count : 0;
    offers->has_secure_min = true;
    return NULL;
}

static const char *add_approval(struct offers *offers, const char *value)
{
    const size_t len = strlen(value);

    if (strcmp(value, "any") == 0) {
        offers->approves_any = true;
        return NULL;
    }
    if (len != FEDERATED_HEX_MAX - 1 || strspn(value, "0123456789abcdef") != len)
        return "expected the hash of a run, 64 hexadecimal digits, or any";
    if (offers->approved_count == OFFERS_MAX)
        return "a node can approve at most 16 runs";
    offers->approved[offers->approved_count++] = value;
    return NULL;
}

int offers_add_option(struct offers *offers, const char *option, const char *value, char *why,
                      size_t cap)
{
    const char *problem;

    if (strcmp(option, "--set") == 0)
        problem = add_setting(offers, value);
    else if (strcmp(option, "--require-secure") == 0)
        problem = set_secure_min(offers, value);
    else if (strcmp(option, "--approve") == 0)
        problem = add_approval(offers, value);
    else
        problem = add_files(offers, strcmp(option, "--offer") == 0 ? BODY_TRAIN : BODY_TEST, value);
    if (problem)
        text_format(why, cap, "%s %.300s: %s", option, value, problem);
    return problem ? -1 : 0;
}

int offers_finish(struct offers *offers, char *why, size_t cap)
{
    const bool has_approval = offers->approved_count > 0 || offers->approves_any;
    const char *dependent = offers->has_secure_min   ? "--require-secure"
                            : has_approval           ? "--approve"
                            : offers->sets_count > 0 ? "--set"
                            : offers->record_dir     ? "--record"
                                                     : NULL;
    char problem[CONFIG_WHY_MAX];

    if (offers->count == 0 && dependent) {
        text_format(why, cap, "%s requires --offer", dependent);
        return -1;
    }
    if (!offers->has_secure_min)
        offers->secure_min = CONFIG_GROUP_SITES;
    for (size_t i = 0; i < offers->count; i++) {
        if (!offers->list[i].files[BODY_TRAIN].samples[0]) {
            text_format(why, cap, "--offer-test: no --offer has the name '%s'",
                        offers->list[i].name);
            return -1;
        }
    }
    if (config_read_sets(&offers->config, offers->sets, offers->sets_count, problem) < 0) {
        text_format(why, cap, "%s", problem);
        return -1;
    }
    if (offers->count > 0 &&
        getrandom(offers->seed, sizeof offers->seed, 0) != sizeof offers->seed) {
        text_format(why, cap, "cannot get random bytes: %s", strerror(errno));
        return -1;
    }
    return 0;
}

struct offer *offers_find(struct offers *offers, const char *name)
{
    for (size_t i = 0; i < offers->count; i++)
        if (strcmp(offers->list[i].name, name) == 0)
            return &offers->list[i];
    return NULL;
}
