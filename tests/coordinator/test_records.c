/* SPDX-License-Identifier: MIT */
/* What a run records: events, JSON, and the lines of run.jsonl. */
#include <cluster/runtime/event.h>
#include <cluster/util/json_writer.h>
#include <coordinator/driver/progress.h>
#include <coordinator/store/json_reader.h>
#include <coordinator/store/run_log.h>

#include <check.h>
#include <jansson.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HEAD(step)                                                                                 \
    "{\"step\":" step                                                                              \
    ",\"epoch\":1,\"loss\":0.5,\"samples\":64,\"weights_xxh3\":\"f0112233445566ff\",\"nodes\":3"
#define TAIL ",\"seconds\":0.001500}\n"

START_TEST(event__every_kind_is_read_back_from_its_line)
{
    for (int kind = 0; kind < EVENT_KINDS; kind++) {
        struct event event, back;

        event_format(&event, (enum event_kind)kind, "node=%s", "a\nb");
        event_parse(&back, event.text);
        ck_assert_int_eq(back.kind, kind);
        ck_assert_str_eq(back.text, event.text);
        ck_assert_str_eq(event.text + strlen(event_types[kind].name),
                         kind == EVENT_NOTE ? "node=a?b" : " node=a?b");
    }
}
END_TEST

START_TEST(json__commas_follow_the_nesting)
{
    struct json_writer json;

    json_write_begin(&json, NULL, JSON_LAYOUT_COMPACT);
    json_write_open(&json, "a", JSON_AS_ARRAY);
    json_write_open(&json, NULL, JSON_AS_OBJECT);
    json_write_close(&json, JSON_AS_OBJECT);
    json_write_uint(&json, NULL, 1);
    json_write_close(&json, JSON_AS_ARRAY);
    json_write_encoded(&json, "b", "[2]");
    json_write_end(&json);
    ck_assert_str_eq(json.text, "{\"a\":[{},1],\"b\":[2]}\n");
}
END_TEST

START_TEST(json__values_keep_their_range_and_bytes)
{
    struct json_writer json;

    json_write_begin(&json, NULL, JSON_LAYOUT_SPACED);
    json_write_uint(&json, "a", UINT64_MAX);
    json_write_hash(&json, "b", 255);
    json_write_real(&json, "c", (double)NAN, 17);
    json_write_fixed(&json, "d", -(double)INFINITY, 3);
    json_write_fixed(&json, "e", 2, 3);
    json_write_bool(&json, "f", false);
    json_write_text(&json, "g", "\xff\"\\\n\x1f");
    json_write_end(&json);
    ck_assert_str_eq(
        json.text, "{\"a\": 18446744073709551615, \"b\": \"00000000000000ff\", \"c\": null, \"d\": "
                   "null, \"e\": 2.000, \"f\": false, \"g\": \"\xff\\\"\\\\\\u000a\\u001f\"}\n");

    struct json_reader reader = json_read_begin(json.text);
    ck_assert_uint_eq(json_read_uint(&reader, "a", UINT64_MAX), UINT64_MAX);
    ck_assert_uint_eq(json_read_hash(&reader, "b"), 255);
    ck_assert_double_nan(json_read_real(&reader, "c"));
    ck_assert(!reader.failed);
    json_read_uint(&reader, "a", UINT64_MAX - 1);
    ck_assert(reader.failed);
}
END_TEST

/* The note is also longer than the writer's buffer. */
START_TEST(progress__a_json_note_survives_control_characters)
{
    const int saved = dup(STDERR_FILENO);
    FILE *file = tmpfile();
    struct progress progress;
    char text[6000] = "";

    ck_assert_int_ge(saved, 0);
    ck_assert_ptr_nonnull(file);
    for (size_t i = 0; i + 1 < sizeof text; i++)
        text[i] = (char)(1 + i % 127);
    progress_init(&progress, true, 1, 1);
    dup2(fileno(file), STDERR_FILENO);
    progress_say(&progress, text);
    dup2(saved, STDERR_FILENO);
    close(saved);
    rewind(file);
    json_t *line = json_loadf(file, 0, NULL);
    ck_assert_pstr_eq(json_string_value(json_object_get(line, "note")), text);
    json_decref(line);
    fclose(file);
}
END_TEST

static struct run_log open_log(const char *text, size_t len)
{
    const struct run_log log = {.file = tmpfile()};

    ck_assert_ptr_nonnull(log.file);
    ck_assert_uint_eq(fwrite(text, 1, len, log.file), len);
    rewind(log.file);
    return log;
}

/* The first is all that version 0.1.0 wrote. */
static const struct {
    const char *line;
    struct step_note note;
} released[] = {
    {HEAD("0") TAIL, {.continues = false}},
    {HEAD("0") ",\"exchange\":\"gradients\",\"codec\":\"topk\",\"workers\":1024,\"segment\":"
               "\"reset\"" TAIL,
     {.mode = {.exchange = EXCHANGE_GRADIENTS,
               .codec = CODEC_TOPK,
               .workers = 1024,
               .batch_scale = 1,
               .reset = true,
               .period = 1}}},
    {HEAD("0") ",\"exchange\":\"deltas\",\"codec\":\"f32\",\"workers\":1000,\"sync_every\":300,"
               "\"batch_scale\":2,\"worker\":999" TAIL,
     {.mode = {.exchange = EXCHANGE_DELTAS, .workers = 1000, .batch_scale = 2, .period = 300},
      .continues = true,
      .worker = 999}},
    {HEAD("0") ",\"exchange\":\"servers\",\"codec\":\"f32\",\"workers\":4,\"servers\":2,"
               "\"worker\":0,\"staleness\":7,\"segment\":\"keep\"" TAIL,
     {.mode =
          {.exchange = EXCHANGE_SERVERS, .workers = 4, .servers = 2, .batch_scale = 1, .period = 1},
      .staleness = 7}},
    {HEAD("0") ",\"exchange\":\"servers\",\"codec\":\"f32\",\"workers\":4,\"servers\":2,"
               "\"rule\":2,\"worker\":0,\"staleness\":0" TAIL,
     {.mode = {.exchange = EXCHANGE_SERVERS,
               .workers = 4,
               .servers = 2,
               .batch_scale = 1,
               .period = 1,
               .rule = 2},
      .continues = true}},
};

START_TEST(run_log__released_lines_are_written_and_read)
{
    const struct record record = {.epoch = 1,
                                  .loss = 0.5,
                                  .samples = 64,
                                  .hash = "f0112233445566ff",
                                  .nodes = 3,
                                  .note = released[_i].note,
                                  .taken_ns = 1500000};
    struct run_log log = open_log("", 0);
    struct json_writer json;
    char line[512];

    run_log_format(&json, &record);
    fputs(json.text, log.file);
    rewind(log.file);
    ck_assert_pstr_eq(fgets(line, sizeof line, log.file), released[_i].line);
    rewind(log.file);
    ck_assert_int_eq(run_log_next(&log), RUN_LOG_STEP);
    ck_assert_uint_eq(log.last.epoch, 1);
    ck_assert_uint_eq(log.last.samples, 64);
    ck_assert_uint_eq(log.last.hash, 0xf0112233445566ff);
    ck_assert_double_eq_tol(log.last.loss, 0.5, 1e-15);
    ck_assert_double_eq_tol(log.last.seconds, 0.0015, 1e-15);
    ck_assert_mem_eq(&log.last.note.mode, &record.note.mode, sizeof record.note.mode);
    ck_assert_int_eq(log.last.note.continues, record.note.continues);
    ck_assert_uint_eq(log.last.note.worker, record.note.worker);
    ck_assert_uint_eq(log.last.note.staleness, record.note.staleness);
    ck_assert_int_eq(run_log_next(&log), RUN_LOG_END);
    fclose(log.file);
}
END_TEST

START_TEST(run_log__a_line_cut_anywhere_is_torn)
{
    static const char text[] = HEAD("0") TAIL HEAD("1") TAIL;

    for (size_t len = strlen(text) / 2 + 1; len < strlen(text); len++) {
        struct run_log log = open_log(text, len);

        ck_assert_int_eq(run_log_next(&log), RUN_LOG_STEP);
        ck_assert_int_eq(run_log_next(&log), RUN_LOG_TORN);
        ck_assert_uint_eq(log.last.step, 0);
        ck_assert_int_eq(run_log_next(&log), RUN_LOG_END);
        fclose(log.file);
    }
}
END_TEST

static const struct {
    const char *line;
    enum run_log_line result;
} odd[] = {
    {"{\"step\": 0, \"epoch\": 0, \"loss\": null, \"samples\": 1, \"weights_xxh3\": "
     "\"0000000000000000\", \"new\": \"step\", \"seconds\": 1e-3}\n",
     RUN_LOG_STEP},
    {HEAD("1") TAIL, RUN_LOG_OUT_OF_ORDER},
    {"\n", RUN_LOG_INVALID},
    {"{\"step\":0}\n", RUN_LOG_INVALID},
    {HEAD("-1") TAIL, RUN_LOG_INVALID},
    {HEAD("0.5") TAIL, RUN_LOG_INVALID},
    {HEAD("18446744073709551616") TAIL, RUN_LOG_INVALID},
    {HEAD("0") ",\"seconds\":-1}\n", RUN_LOG_INVALID},
    {HEAD("0") ",\"seconds\":null}\n", RUN_LOG_INVALID},
    {HEAD("0") ",\"seconds\":1\n", RUN_LOG_INVALID},
    {HEAD("0") ",\"seconds\":1}" HEAD("1") TAIL, RUN_LOG_INVALID},
    {HEAD("0") ",\"exchange\":\"deltas\",\"codec\":\"f32\",\"workers\":65537" TAIL,
     RUN_LOG_INVALID},
};

START_TEST(run_log__odd_lines_are_classified)
{
    struct run_log log = open_log(odd[_i].line, strlen(odd[_i].line));

    ck_assert_int_eq(run_log_next(&log), odd[_i].result);
    fclose(log.file);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("records");
    TCase *tcase = tcase_create("records");

    tcase_add_test(tcase, event__every_kind_is_read_back_from_its_line);
    tcase_add_test(tcase, json__commas_follow_the_nesting);
    tcase_add_test(tcase, json__values_keep_their_range_and_bytes);
    tcase_add_test(tcase, progress__a_json_note_survives_control_characters);
    tcase_add_loop_test(tcase, run_log__released_lines_are_written_and_read, 0,
                        sizeof released / sizeof *released);
    tcase_add_test(tcase, run_log__a_line_cut_anywhere_is_torn);
    tcase_add_loop_test(tcase, run_log__odd_lines_are_classified, 0, sizeof odd / sizeof *odd);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
