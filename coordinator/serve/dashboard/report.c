/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/dashboard/report.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/serve/dashboard/page.h>
#include <coordinator/status/history.h>
#include <coordinator/status/load.h>
#include <nn/data.h>

#include <jansson.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

/* With the configuration and the summary, if they can be read. */
static json_t *load_run(const char *dir, char *why, size_t cap)
{
    struct status_source source;

    if (!status_source_open(&source, dir, why, cap))
        return NULL;
    json_t *run = status_source_read(&source, STATUS_ALL, why, cap);
    json_object_set_new(run, "config", history_read_json(source.dir, "config.json"));
    json_object_set_new(run, "summary", history_read_json(source.dir, "summary.json"));
    close(source.dir);
    return run;
}

/* Without '<', no text can end the script element or open a comment. */
static void write_data(FILE *out, const char *json)
{
    fputs("<script id=\"report\" type=\"application/json\">", out);
    for (; *json; json++) {
        if (*json == '<')
            fputs("\\u003c", out);
        else
            fputc(*json, out);
    }
    fputs("</script>\n", out);
}

static int write_page(const char *path, const json_t *runs, char *why, size_t cap)
{
    struct nn_error error = {.text = "not enough memory for the report"};
    char *json = status_dump(runs), *page = NULL;
    size_t len = 0;
    FILE *out = json ? open_memstream(&page, &len) : NULL;
    bool ok = false;

    if (out) {
        fputs((const char *)page_bytes, out);
        write_data(out, json);
        ok = !ferror(out);
        ok = fclose(out) == 0 && ok;
    }
    free(json);
    ok = ok && nn_file_write(path, page, len, &error) == 0;
    free(page);
    if (!ok)
        text_format(why, cap, "%s", error.text);
    return ok ? 0 : EXIT_OTHER;
}

/* Keeps a mistyped -o from destroying weights, logs or data. */
static bool may_replace(const char *path)
{
    static const char doctype[] = "<!doctype html";
    char start[sizeof doctype];
    struct stat info;

    if (stat(path, &info) < 0 || !S_ISREG(info.st_mode) || info.st_size == 0)
        return true;
    FILE *file = fopen(path, "re");
    if (!file)
        return false;
    const bool is_html = fgets(start, sizeof start, file) && strcasecmp(start, doctype) == 0;
    fclose(file);
    return is_html;
}

int report_write(const char *path, const char *const *dirs, size_t count, char *why, size_t cap)
{
    if (!may_replace(path)) {
        text_format(why, cap, "-o %s: would replace a file that is not HTML; choose another name",
                    path);
        return EXIT_USAGE;
    }
    json_t *runs = json_array();
    int code = 0;

    for (size_t i = 0; i < count && code == 0; i++) {
        json_t *run = load_run(dirs[i], why, cap);

        if (!run) {
            code = EXIT_USAGE;
        } else if (json_array_append_new(runs, run) < 0) {
            text_format(why, cap, "not enough memory for the report");
            code = EXIT_OTHER;
        }
    }
    if (code == 0)
        code = write_page(path, runs, why, cap);
    json_decref(runs);
    return code;
}
