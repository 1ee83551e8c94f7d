/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/command_line.h>

#include <cluster/util/text.h>

static void append_settings(const struct args *args, char *out, size_t cap)
{
    for (size_t i = 0; i < args->sets_count; i++)
        text_append_option(out, cap, "--set", args->sets[i]);
}

static void append_shared_options(const struct args *args, char *out, size_t cap)
{
    text_append_option(out, cap, "--token-file", args->pool ? NULL : args->token_file);
    if (args->is_plain)
        text_append_word(out, cap, "--plain");
    if (args->threads > 0)
        text_append(out, cap, " --threads %u", args->threads);
    text_append_option(out, cap, "--device", args->device_text);
    if (args->json)
        text_append_word(out, cap, "--json");
    text_append_option(out, cap, "--impair", args->impair);
    text_append_option(out, cap, "--http", args->http);
    text_append_option(out, cap, "--http-token-file", args->http_token_file);
}

static void append_hosts(const struct args *args, char *out, size_t cap)
{
    text_append_option(out, cap, "--hosts", args->hosts);
    text_append_option(out, cap, "--hostfile", args->hostfile);
    text_append_option(out, cap, "--remote-node", args->remote_node);
    if (args->launch->typed_nodes > 0)
        text_append(out, cap, " --nodes %u", args->launch->typed_nodes);
}

void command_line_append_resume(const struct args *args, const char *dir, char *out, size_t cap)
{
    text_append_word(out, cap, args->program);
    text_append_word(out, cap, "resume");
    text_append_path(out, cap, dir);
    text_append_option(out, cap, "--pool", args->pool);
    text_append_option(out, cap, "--listen", args->pool ? NULL : args->listen);
    if (args->may_use_all_cards && args->standalone > 0)
        text_append_option(out, cap, "--standalone", "auto");
    else if (args->where == WHERE_STANDALONE)
        text_append(out, cap, " --standalone %u", args->standalone);
    else if (args_have_hosts(args))
        append_hosts(args, out, cap);
    else if (args->has_nodes)
        text_append(out, cap, " --nodes %u", args->nodes);
    if (args->tcp)
        text_append_word(out, cap, "--tcp");
    append_shared_options(args, out, cap);
    /* The settings of a new run are in its config.json, but those of `resume` are not stored. */
    if (args->resumes)
        append_settings(args, out, cap);
}

void command_line_append_launch(const struct args *args, char *out, size_t cap)
{
    text_append_word(out, cap, args->program);
    text_append_word(out, cap, "launch");
    text_append_path(out, cap, args->first);
    text_append_option(out, cap, "--out", args->out);
    append_shared_options(args, out, cap);
    if (args->has_wait)
        text_append(out, cap, " --wait %u", args->wait_s);
    append_settings(args, out, cap);
}
