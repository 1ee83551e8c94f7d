/* SPDX-License-Identifier: MIT */
/* A line is a keyword and settings.  Each keyword has a table of its settings, which also provides
 * the error messages. */
#include "scenario.h"

#include <cluster/collective/tree.h>
#include <cluster/util/text.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_LEN_MAX = 400, LINKS_MAX = 16, COUNT_MAX = 100000000, BATCH_MAX = 4096 };

static const double time_max_ns = 1e14, noise_max = 0.5, spread_max = 2;
static const double default_noise = 0.03, default_ratio_max = 1.1;
static const uint64_t default_checkpoint_ns = 60000000000;
static const char blanks[] = " \t\r";

struct parser {
    struct scenarios list;
    struct scenario *scenario; /* NULL before the first */
    size_t line, scenario_line;
    char words[LINE_LEN_MAX + 1], *rest; /* the line, and its unread part */
    struct named_link {
        char name[SCENARIO_NAME_MAX];
        struct rdt_link_config config;
    } links[LINKS_MAX];
    size_t links_count;
    char why[SCENARIO_WHY_MAX];
};

/* A table ends with a NULL key.  A setting without `read` has no value, and sets a bool. */
struct setting {
    const char *key;
    bool (*read)(struct parser *p, const char *text, void *out);
    void *out;
};

struct unit {
    const char *suffix;
    double factor;
};

#define FAIL(p, ...) (text_format((p)->why, sizeof(p)->why, __VA_ARGS__), false)

/* ---------- values ---------- */

/* Returns NaN unless the text is a number without a sign, followed by one of the units. */
static double quantity(const char *text, const struct unit *units)
{
    char *end;
    const double number = strtod(text, &end);

    for (; *text >= '0' && *text <= '9' && units->suffix; units++)
        if (strcmp(end, units->suffix) == 0)
            return number * units->factor;
    return (double)NAN;
}

static bool read_count(struct parser *p, const char *text, void *out)
{
    static const struct unit units[] = {{"", 1}, {"k", 1e3}, {"M", 1e6}, {NULL, 0}};
    const double count = quantity(text, units);

    if (!(count >= 1 && count <= COUNT_MAX) || fabs(count - round(count)) > 1e-6)
        return FAIL(p, "'%s' is not a whole number from 1 to 100M", text);
    *(uint32_t *)out = (uint32_t)round(count);
    return true;
}

static bool read_time(struct parser *p, const char *text, void *out)
{
    static const struct unit units[] = {
        {"us", 1e3}, {"ms", 1e6}, {"s", 1e9}, {"min", 6e10}, {NULL, 0}};
    const double time_ns = quantity(text, units);

    if (!(time_ns <= time_max_ns))
        return FAIL(p, "'%s' is not a time of up to 100000s (units: us, ms, s, min)", text);
    *(uint64_t *)out = (uint64_t)round(time_ns);
    return true;
}

static bool read_number(struct parser *p, const char *text, void *out)
{
    static const struct unit units[] = {{"", 1}, {"%", 0.01}, {NULL, 0}};
    const double number = quantity(text, units);

    *(double *)out = number;
    return number <= COUNT_MAX || FAIL(p, "'%s' is not a number or percentage from 0 to 1e8", text);
}

static bool read_range(struct parser *p, const char *text, void *out)
{
    struct bounds *range = out;
    const char *dots = strstr(text, "..");
    const char *most = dots ? dots + 2 : text;
    char least[LINE_LEN_MAX];

    text_format(least, sizeof least, "%.*s", dots ? (int)(dots - text) : LINE_LEN_MAX, text);
    *range = (struct bounds){0, (double)INFINITY};
    if ((*least && !read_number(p, least, &range->least)) ||
        (*most && !read_number(p, most, &range->most)))
        return false;
    if ((!*least && !*most) || range->least > range->most)
        return FAIL(p, "'%s' is not a range such as 3, 2..4, 2.. or ..4", text);
    return true;
}

/* Stores the index of the text in `names`, which ends with NULL. */
static bool read_choice(struct parser *p, const char *text, const char *const *names, uint32_t *out)
{
    char allowed[LINE_LEN_MAX] = "";

    for (*out = 0; names[*out]; ++*out) {
        if (strcmp(text, names[*out]) == 0)
            return true;
        text_append(allowed, sizeof allowed, "%s%s", *out > 0 ? ", " : "", names[*out]);
    }
    return FAIL(p, "unknown word '%s' (allowed: %s)", text, allowed);
}

static bool read_mode(struct parser *p, const char *text, void *out)
{
    return read_choice(p, text, (const char *[]){"auto", "sync", "local", NULL}, out);
}

static bool read_optimizer(struct parser *p, const char *text, void *out)
{
    return read_choice(p, text, (const char *[]){"unknown", "sgd", "adaptive", "orthogonal", NULL},
                       out);
}

static bool read_truth(struct parser *p, const char *text, void *out)
{
    return read_choice(p, text, (const char *[]){"no", "yes", NULL}, out);
}

static bool read_codec(struct parser *p, const char *text, void *out)
{
    enum codec_kind codec;

    if (!codec_parse_dense(text, &codec) && !codec_parse_rotated(text, &codec))
        return FAIL(p, "unknown codec '%s' (allowed: f32, bf16, f16, int8, int4, rot8, rot6, rot4)",
                    text);
    *(uint32_t *)out = codec;
    return true;
}

static const struct rdt_link_config *find_link(const struct parser *p, const char *name)
{
    for (size_t i = 0; i < p->links_count; i++)
        if (strcmp(name, p->links[i].name) == 0)
            return &p->links[i].config;
    return NULL;
}

static void add_to_hash(struct scenario *scenario, const void *bytes, size_t len)
{
    const uint64_t fnv_prime = 0x100000001b3;

    for (size_t i = 0; scenario && i < len; i++)
        scenario->hash = (scenario->hash ^ ((const uint8_t *)bytes)[i]) * fnv_prime;
}

static bool read_link(struct parser *p, const char *text, void *out)
{
    const struct rdt_link_config *named = find_link(p, text);

    if (strchr(text, '='))
        return rdt_link_parse(out, text, p->why, sizeof p->why) == 0;
    if (!named)
        return FAIL(p, "'%s' is neither a link of this file nor settings such as rate=1gbit", text);
    *(struct rdt_link_config *)out = *named;
    add_to_hash(p->scenario, named, sizeof *named);
    return true;
}

static bool read_machines(struct parser *p, const char *text, void *out)
{
    uint32_t machines = 0;

    for (uint32_t i = 0; i < p->scenario->machines_count; i++)
        if (strcmp(text, "all") == 0 || strcmp(text, p->scenario->machines[i].name) == 0)
            machines |= 1u << i;
    *(uint32_t *)out = machines;
    return machines != 0 || FAIL(p, "no machine above this line is called '%s'", text);
}

/* ---------- words ---------- */

/* Returns "" at the end of the line. */
static const char *next_word(struct parser *p)
{
    char *word = p->rest + strspn(p->rest, blanks);

    p->rest = word + strcspn(word, blanks);
    if (*p->rest)
        *p->rest++ = '\0';
    return word;
}

static bool take_name(struct parser *p, char name[SCENARIO_NAME_MAX])
{
    const char *word = next_word(p);
    const size_t len = strspn(word, "abcdefghijklmnopqrstuvwxyz0123456789-_");

    if (len == 0 || len >= SCENARIO_NAME_MAX || word[len] || *word == '-')
        return FAIL(p, "'%s' is not a name of 1 to %d small letters, digits, '-' and '_'", word,
                    SCENARIO_NAME_MAX - 1);
    memcpy(name, word, len + 1);
    return true;
}

static bool read_setting(struct parser *p, const char *word, const struct setting *table,
                         uint32_t *idx)
{
    const size_t key_len = strcspn(word, "=");
    char allowed[LINE_LEN_MAX] = "";

    for (*idx = 0; table[*idx].key; ++*idx) {
        const struct setting *at = &table[*idx];
        const bool has_key = strlen(at->key) == key_len && memcmp(at->key, word, key_len) == 0;

        if (has_key && at->read && word[key_len])
            return at->read(p, word + key_len + 1, at->out);
        if (has_key && !at->read && !word[key_len]) {
            *(bool *)at->out = true;
            return true;
        }
        text_append(allowed, sizeof allowed, " %s%s", at->key, at->read ? "=" : "");
    }
    return FAIL(p, "unknown setting '%s' (allowed:%s)", word, allowed);
}

/* Reads the rest of the line.  `given` may be NULL, and gets a bit for each entry that was set. */
static bool take_settings(struct parser *p, const struct setting *table, uint32_t *given)
{
    uint32_t seen = 0, idx;

    for (const char *word = next_word(p); *word; word = next_word(p)) {
        if (!read_setting(p, word, table, &idx))
            return false;
        if (seen >> idx & 1)
            return FAIL(p, "%s is set twice", table[idx].key);
        seen |= 1u << idx;
    }
    if (given)
        *given = seen;
    return true;
}

/* ---------- lines ---------- */

static bool parse_link(struct parser *p)
{
    struct named_link link;

    if (p->links_count == LINKS_MAX)
        return FAIL(p, "a file may name up to %d links", LINKS_MAX);
    if (!take_name(p, link.name) || !read_link(p, next_word(p), &link.config))
        return false;
    if (find_link(p, link.name))
        return FAIL(p, "there is already a link '%s'", link.name);
    p->links[p->links_count++] = link;
    return true;
}

static bool end_scenario(struct parser *p)
{
    if (!p->scenario || (p->scenario->job.steps > 0 && p->scenario->machines_count > 0))
        return true;
    p->line = p->scenario_line;
    return FAIL(p, "the scenario %s needs a job and at least one machine", p->scenario->name);
}

static bool parse_scenario(struct parser *p)
{
    struct scenario scenario = {.ratio_max = default_ratio_max};
    const struct setting table[] = {
        {"long", NULL, &scenario.is_long}, {"whole", NULL, &scenario.is_whole}, {NULL, NULL, NULL}};

    if (!end_scenario(p) || !take_name(p, scenario.name) || !take_settings(p, table, NULL))
        return false;
    if (scenarios_find(&p->list, scenario.name))
        return FAIL(p, "there is already a scenario '%s'", scenario.name);
    if (p->list.count == p->list.cap)
        return FAIL(p, "there may be up to %zu scenarios", p->list.cap);
    p->scenario_line = p->line;
    p->scenario = &p->list.all[p->list.count++];
    *p->scenario = scenario;
    return true;
}

static bool check_job(struct parser *p, const struct scenario_job *job)
{
    const bool is_inexact = job->codec != STRATEGY_CODEC_AUTO && job->codec != CODEC_F32;

    if (job->parameters == 0 || job->batch == 0 || job->steps == 0)
        return FAIL(p, "a job needs parameters, batch and steps");
    if (job->batch > BATCH_MAX || job->micro_batch > job->batch)
        return FAIL(p, "batch may be up to %d, and micro-batch up to batch", BATCH_MAX);
    if (elastic_leaves(job->batch, job->micro_batch) > TREE_LEAVES_MAX)
        return FAIL(p, "a batch may have up to %d micro-batches", TREE_LEAVES_MAX);
    if ((uint64_t)job->steps * job->batch > SCENARIO_SAMPLES_MAX)
        return FAIL(p, "steps times batch may be up to %d", SCENARIO_SAMPLES_MAX);
    if (job->steps % job->loops != 0)
        return FAIL(p, "steps must be a multiple of loops");
    if (job->cost_spread > spread_max || (job->cost_spread > 0 && job->has_own_data))
        return FAIL(p, "costs may be up to %g, and cannot be combined with own-data", spread_max);
    if ((job->mode == ELASTIC_SYNC && is_inexact) ||
        (job->mode == ELASTIC_LOCAL && codec_is_rotated(job->codec)))
        return FAIL(p, "mode sync takes only f32, and mode local takes no codec for gradients");
    if (job->has_own_data && job->mode != ELASTIC_LOCAL)
        return FAIL(p, "own-data needs mode=local");
    return true;
}

static bool parse_job(struct parser *p)
{
    struct scenario_job *job = &p->scenario->job;
    const struct setting table[] = {{"parameters", read_count, &job->parameters},
                                    {"batch", read_count, &job->batch},
                                    {"micro-batch", read_count, &job->micro_batch},
                                    {"pass-samples", read_count, &job->pass_samples},
                                    {"steps", read_count, &job->steps},
                                    {"loops", read_count, &job->loops},
                                    {"costs", read_number, &job->cost_spread},
                                    {"optimizer", read_optimizer, &job->optimizer},
                                    {"mode", read_mode, &job->mode},
                                    {"codec", read_codec, &job->codec},
                                    {"planned", NULL, &job->is_planned},
                                    {"fine-tuning", NULL, &job->is_fine_tuning},
                                    {"overlap", NULL, &job->overlaps},
                                    {"no-matrices", NULL, &job->has_no_matrices},
                                    {"batch-norm", NULL, &job->has_batch_norm},
                                    {"own-data", NULL, &job->has_own_data},
                                    {"use-all", NULL, &job->use_all},
                                    {NULL, NULL, NULL}};

    if (job->steps > 0)
        return FAIL(p, "a scenario has only one job");
    *job = (struct scenario_job){.micro_batch = 1,
                                 .loops = 1,
                                 .optimizer = OPTIMIZER_ADAPTIVE,
                                 .codec = STRATEGY_CODEC_AUTO};
    return take_settings(p, table, NULL) && check_job(p, job);
}

static bool parse_machine(struct parser *p)
{
    struct scenario *scenario = p->scenario;
    struct scenario_machine machine = {.noise = default_noise,
                                       .checkpoint_ns = default_checkpoint_ns};
    uint32_t count = 1;
    const struct setting table[] = {{"count", read_count, &count},
                                    {"sample", read_time, &machine.sample_ns},
                                    {"pass", read_time, &machine.pass_ns},
                                    {"optimizer", read_time, &machine.optimizer_ns},
                                    {"first-pass", read_time, &machine.first_pass_ns},
                                    {"start", read_time, &machine.start_ns},
                                    {"checkpoint-every", read_time, &machine.checkpoint_ns},
                                    {"noise", read_number, &machine.noise},
                                    {"link", read_link, &machine.link},
                                    {"home", NULL, &machine.is_home},
                                    {NULL, NULL, NULL}};

    if (!take_name(p, machine.name) || !take_settings(p, table, NULL))
        return false;
    if (machine.sample_ns == 0 || machine.noise > noise_max)
        return FAIL(p, "a machine needs a sample time above 0, and noise of at most 50%%");
    if (scenario->machines_count + count > SCENARIO_MACHINES_MAX)
        return FAIL(p, "a scenario may have up to %d machines", SCENARIO_MACHINES_MAX);
    if (machine.is_home && scenario->machines_count > 0)
        return FAIL(p, "only the first machine may be home");
    for (uint32_t i = 0; i < count; i++) {
        scenario->machines[scenario->machines_count++] = machine;
        machine.is_home = false;
    }
    return true;
}

static bool parse_medium(struct parser *p)
{
    if (p->scenario->has_medium)
        return FAIL(p, "a scenario has only one medium");
    p->scenario->has_medium = true;
    return read_link(p, next_word(p), &p->scenario->medium);
}

static bool read_steps(struct parser *p, const char *text, void *out)
{
    uint32_t steps;

    if (!read_count(p, text, &steps))
        return false;
    *(uint64_t *)out = steps;
    return true;
}

static bool take_change(struct parser *p, struct scenario_event *event)
{
    bool flag;
    uint32_t given;
    const struct setting table[] = {
        [SET_LINK] = {"link", read_link, &event->link},
        [SET_MEDIUM] = {"medium", read_link, &event->link},
        [SET_SPEED] = {"speed", read_number, &event->speed},
        [PAUSE_SCRIPT] = {"pause", read_time, &event->duration_ns},
        [DELAY_SAMPLE] = {"long-sample", read_time, &event->duration_ns},
        [CUT_LINK] = {"outage", read_time, &event->duration_ns},
        [KILL_PROCESS] = {"kill", NULL, &flag},
        [RESTART_PROCESS] = {"restart", NULL, &flag},
        {"every", event->counts_steps ? read_steps : read_time, &event->period},
        {"times", read_count, &event->times},
        {NULL, NULL, NULL}};

    if (!take_settings(p, table, &given))
        return false;
    const uint32_t changes = given & ((2u << RESTART_PROCESS) - 1);

    if (__builtin_popcount(changes) != 1)
        return FAIL(p, "an event needs exactly one of link, medium, speed, pause, long-sample, "
                       "outage, kill and restart");
    event->change = (enum scenario_change)__builtin_ctz(changes);
    return true;
}

static bool parse_event(struct parser *p)
{
    struct scenario *scenario = p->scenario;
    struct scenario_event event = {.speed = 1};
    const struct setting moments[] = {
        {"step", read_steps, &event.first}, {"time", read_time, &event.first}, {NULL, NULL, NULL}};
    uint32_t moment;

    if (scenario->events_count == SCENARIO_EVENTS_MAX)
        return FAIL(p, "a scenario may have up to %d events", SCENARIO_EVENTS_MAX);
    if (!read_setting(p, next_word(p), moments, &moment))
        return false;
    event.counts_steps = moment == 0;
    if (!read_machines(p, next_word(p), &event.machines) || !take_change(p, &event))
        return false;
    if (event.speed < 1e-3 || event.speed > 1e3)
        return FAIL(p, "speed is %g (allowed: 0.001 to 1000)", event.speed);
    if (event.change == SET_MEDIUM && !scenario->has_medium)
        return FAIL(p, "there is no medium above this line");
    if (event.times > 1 && event.period == 0)
        return FAIL(p, "an event that happens several times needs every=");
    if (event.times == 0)
        event.times = event.period > 0 ? UINT32_MAX : 1;
    scenario->events[scenario->events_count++] = event;
    return true;
}

static bool add_expectation(struct parser *p, const char *word, bool is_never)
{
    struct scenario *scenario = p->scenario;
    struct expectation new = {.is_never = is_never};
    const struct setting table[] = {[EXPECT_MODE] = {"mode", read_mode, &new.value},
                                    [EXPECT_CODEC] = {"codec", read_codec, &new.value},
                                    [EXPECT_OVERLAP] = {"overlap", read_truth, &new.value},
                                    [EXPECT_WORKS] = {"works", read_machines, &new.value},
                                    [EXPECT_STANDS_BY] = {"stands-by", read_machines, &new.value},
                                    [EXPECT_MEMBERS] = {"members", read_range, &new.range},
                                    [EXPECT_BATCH] = {"batch", read_range, &new.range},
                                    [EXPECT_VIEWS] = {"views", read_range, &new.range},
                                    [EXPECT_TRANSFERS] = {"transfers", read_range, &new.range},
                                    [EXPECT_ROUND_STEPS] = {"round-steps", read_range, &new.range},
                                    [EXPECT_PAUSE] = {"pause-seconds", read_range, &new.range},
                                    [EXPECT_SPEED_UP] = {"speed-up", read_range, &new.range},
                                    {"ratio", read_number, &scenario->ratio_max},
                                    {NULL, NULL, NULL}};
    uint32_t idx;

    if (!read_setting(p, word, table, &idx))
        return false;
    if (is_never && idx >= EXPECT_MEMBERS)
        return FAIL(p, "never applies only to mode, codec, overlap, works and stands-by");
    if (idx == EXPECT_MODE && new.value == ELASTIC_AUTO)
        return FAIL(p, "a running plan has the mode sync or local");
    if (table[idx].out == &scenario->ratio_max)
        return true;
    if (scenario->expectations_count == SCENARIO_EXPECTATIONS_MAX)
        return FAIL(p, "a scenario may have up to %d expectations", SCENARIO_EXPECTATIONS_MAX);
    new.subject = (enum subject)idx;
    text_format(new.text, sizeof new.text, "%s%s", is_never ? "never " : "", word);
    scenario->expectations[scenario->expectations_count++] = new;
    return true;
}

static bool parse_expect(struct parser *p)
{
    const char *word = next_word(p);
    const bool is_never = strcmp(word, "never") == 0;

    if (is_never)
        word = next_word(p);
    do {
        if (!add_expectation(p, word, is_never))
            return false;
        word = next_word(p);
    } while (*word);
    return true;
}

static bool parse_words(struct parser *p)
{
    static const char *const keywords[] = {"link",   "scenario", "job",    "machine",
                                           "medium", "at",       "expect", NULL};
    static bool (*const parsers[])(struct parser *) = {parse_link,    parse_scenario, parse_job,
                                                       parse_machine, parse_medium,   parse_event,
                                                       parse_expect};
    const char *keyword = next_word(p);
    uint32_t idx;

    if (!*keyword)
        return true;
    if (!read_choice(p, keyword, keywords, &idx))
        return false;
    const bool is_in_scenario = parsers[idx] != parse_link && parsers[idx] != parse_scenario;

    if (is_in_scenario && !p->scenario)
        return FAIL(p, "'%s' must follow a scenario line", keyword);
    if (is_in_scenario && parsers[idx] != parse_expect)
        add_to_hash(p->scenario, p->rest, strlen(p->rest) + 1);
    if (!parsers[idx](p))
        return false;
    const char *extra = next_word(p);

    return !*extra || FAIL(p, "the line must end before '%s'", extra);
}

static bool parse_line(struct parser *p, const char *text, size_t len)
{
    p->line++;
    if (len > LINE_LEN_MAX || memchr(text, '\0', len))
        return FAIL(p, "a line may have up to %d bytes, and no NUL", LINE_LEN_MAX);
    memcpy(p->words, text, len);
    p->words[len] = '\0';
    p->words[strcspn(p->words, "#")] = '\0';
    p->rest = p->words;
    return parse_words(p);
}

bool scenarios_parse(struct scenarios *list, const char *file, const char *text, size_t len,
                     char why[SCENARIO_WHY_MAX])
{
    struct parser p = {.list = *list};
    bool is_valid = true;

    for (size_t at = 0; is_valid && at < len;) {
        const char *newline = memchr(text + at, '\n', len - at);
        const size_t end = newline ? (size_t)(newline - text) : len;

        is_valid = parse_line(&p, text + at, end - at);
        at = end + 1;
    }
    if (!is_valid || !end_scenario(&p)) {
        text_format(why, SCENARIO_WHY_MAX, "%s:%zu: %s", file, p.line, p.why);
        return false;
    }
    *list = p.list;
    return true;
}

const struct scenario *scenarios_find(const struct scenarios *list, const char *name)
{
    for (size_t i = 0; i < list->count; i++)
        if (strcmp(list->all[i].name, name) == 0)
            return &list->all[i];
    return NULL;
}
