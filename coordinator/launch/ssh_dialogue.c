/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/ssh_dialogue.h>

#include <cluster/proto/release.h>
#include <cluster/proto/tunnel_record.h>
#include <cluster/util/text.h>
#include <coordinator/launch/args.h>
#include <rdt/key.h>

#include <assert.h>
#include <string.h>
#include <sys/wait.h>

enum {
    NODE_WAIT_S = 300, /* if the coordinator's machine vanishes, sshd may not notice for hours */
    EXIT_SSH_FAILED = 255,
};

extern const char
    start_node_script[]; /* start_node.sh, in one line that may stand in single quotes */

void ssh_dialogue_command(const struct ssh_job *job, const struct listed_host *host,
                          char out[SSH_COMMAND_MAX])
{
    const uint32_t slots = host->slots < ARGS_THREADS_MAX ? host->slots : ARGS_THREADS_MAX;

    assert(body_name_ok(host->name));
    text_format(out, SSH_COMMAND_MAX,
                "exec /bin/sh -c 'set -- %s " TUNNEL_LOG_VARIABLE " --name %s --wait %d",
                job->given_program[0] ? "given" : "usual", host->name, NODE_WAIT_S);
    if (job->threads > 0 || host->has_slots)
        text_append(out, SSH_COMMAND_MAX, " --threads %u", job->threads > 0 ? job->threads : slots);
    if (job->device)
        text_append(out, SSH_COMMAND_MAX, " --device %s", job->device);
    text_append(out, SSH_COMMAND_MAX, "%s; %s'", job->tcp ? " --tcp" : "", start_node_script);
}

/* NULL: the line does not begin with it. */
static const char *after(const char *prefix, const char *line)
{
    return strncmp(line, prefix, strlen(prefix)) == 0 ? line + strlen(prefix) : NULL;
}

bool ssh_dialogue_is_login(const char *line)
{
    return after("gradwire-login ", line) != NULL;
}

static void on_login(struct ssh_dialogue *dialogue, const char *connection, uint16_t port)
{
    const size_t len = strcspn(connection, " ");
    char text[RDT_ADDR_TEXT_MAX];

    *dialogue = (struct ssh_dialogue){.phase = SSH_LOGGED_IN, .uses_stdout = dialogue->uses_stdout};
    text_format(text, sizeof text, memchr(connection, ':', len) ? "[%.*s]:%u" : "%.*s:%u", (int)len,
                connection, port);
    if (len == 0 || rdt_addr_parse(&dialogue->client, text) < 0 || dialogue->client.port != port)
        dialogue->client = rdt_addr_v4(127, 0, 0, 1, port);
}

/* If ssh came from an address of ours, that path is known to work.  Any other address belongs to a
 * jump host or a NAT, and is the last resort. */
static void invite(const struct ssh_job *job, const struct rdt_addr *client, char *line)
{
    struct rdt_addr addrs[CANDIDATES_MAX];
    size_t count = 0;
    bool is_ours = false;

    for (uint32_t i = 0; i < job->addresses.count; i++)
        is_ours = is_ours || rdt_addr_equal(client, &job->addresses.list[i]);
    if (is_ours)
        addrs[count++] = *client;
    for (uint32_t i = 0; i < job->addresses.count; i++)
        if (!rdt_addr_equal(client, &job->addresses.list[i]))
            addrs[count++] = job->addresses.list[i];
    if (!is_ours)
        addrs[count++] = *client;
    ticket_encode(job->key, addrs, count, line);
}

static void on_log(struct ssh_dialogue *dialogue, const char *line, struct ssh_reaction *out)
{
    const char *own = after("gradwire-node: ", line), *text = own ? own : line;
    const char *warning = after("warning: ", text), *silent = after("no response from ", text);

    if (warning) {
        text_format(out->warning, sizeof out->warning, "%s", warning);
    } else if (silent) {
        text_format(out->warning, sizeof out->warning,
                    "its node gets no response from %.*s, directly or through SSH; allow that UDP "
                    "port on this machine, or choose an open one with --listen :PORT",
                    (int)strcspn(silent, ";"), silent);
    } else if (strcmp(text, TUNNEL_ENTERED) == 0) {
        dialogue->is_tunnelled = out->is_specific = true;
        text_format(
            out->warning, sizeof out->warning,
            "UDP does not reach this machine, so the node uses a tunnel through SSH, which "
            "is slower; to avoid that, open a UDP port here and name it with --listen :PORT");
    } else if (strcmp(text, TUNNEL_LEFT) == 0) {
        dialogue->is_tunnelled = false;
        out->is_specific = true;
        text_format(out->warning, sizeof out->warning,
                    "UDP now reaches this machine, so the node joins again without the tunnel");
    } else if (after("joined ", text)) {
        dialogue->has_joined = true;
    } else if (own) {
        text_format(dialogue->error, sizeof dialogue->error, "%s", own);
    }
}

/* Behind a jump host, ssh follows the cause of a failure with these. */
static bool is_consequence(const char *line)
{
    return after("kex_exchange_identification: ", line) || after("stdio forwarding failed", line) ||
           after("Connection closed by UNKNOWN", line);
}

static bool is_closing(const char *line)
{
    return after("kex_exchange_identification: ", line) || after("Connection closed by ", line) ||
           after("Connection reset by ", line);
}

/* Takes a line from ssh, a banner or a login script. */
static void on_message(struct ssh_dialogue *dialogue, const char *line)
{
    const bool is_connecting = dialogue->phase == SSH_CONNECTING;
    const bool is_jump_asking = is_connecting && strcmp(line, SSH_JUMP_ASKS) == 0;

    if (is_connecting && is_closing(line))
        dialogue->is_cut_off = true;
    if (after("ssh: ", line) || after("Received disconnect ", line) ||
        strstr(line, ": open failed: "))
        dialogue->has_cause = true;
    if (is_jump_asking || (dialogue->needs_terminal && is_consequence(line)))
        dialogue->is_jump_refused = true;
    if (dialogue->error[0] && is_consequence(line))
        return;
    text_format(dialogue->error, sizeof dialogue->error, "%s", line);
    dialogue->needs_terminal = dialogue->is_jump_refused ||
                               (is_connecting && (strstr(line, "Permission denied (") ||
                                                  after("Host key verification failed", line)));
}

void ssh_dialogue_on_line(struct ssh_dialogue *dialogue, const struct ssh_job *job,
                          const char *line, struct ssh_reaction *out)
{
    const char *connection = after("gradwire-login ", line);
    const char *version = after("gradwire-node ", line);
    const bool is_version = version && version[0] >= '0' && version[0] <= '9';

    out->answer[0] = out->warning[0] = '\0';
    out->is_specific = false;
    if (dialogue->phase == SSH_RUNNING) {
        on_log(dialogue, line, out);
    } else if (dialogue->phase == SSH_CONNECTING && connection) {
        on_login(dialogue, connection, job->port);
        text_format(out->answer, sizeof out->answer, "%s",
                    job->given_program[0] ? job->given_program : job->usual_program);
    } else if (dialogue->phase == SSH_LOGGED_IN && strcmp(line, "gradwire-missing") == 0) {
        text_format(out->answer, sizeof out->answer, "%s", job->usual_program);
        text_format(out->warning, sizeof out->warning,
                    "it lacks the path of --remote-node, so the usual places are searched");
    } else if (dialogue->phase == SSH_LOGGED_IN && is_version) {
        dialogue->phase = SSH_RUNNING;
        dialogue->error[0] = '\0';
        text_format(dialogue->version, sizeof dialogue->version, "%s", version);
        invite(job, &dialogue->client, out->answer);
    } else if (line[0] && !connection) {
        on_message(dialogue, line);
    }
}

bool ssh_dialogue_was_dropped(const struct ssh_dialogue *dialogue)
{
    return dialogue->is_cut_off && !dialogue->has_cause && !dialogue->needs_terminal;
}

void ssh_dialogue_explain(const struct ssh_dialogue *dialogue, int status, char out[SSH_TEXT_MAX])
{
    const bool has_run = dialogue->phase == SSH_RUNNING;
    const bool is_other_release = has_run && strcmp(dialogue->version, release_name_here()) != 0;
    const bool has_skipped_command = dialogue->phase == SSH_CONNECTING && WIFEXITED(status) &&
                                     WEXITSTATUS(status) != EXIT_SSH_FAILED &&
                                     !after("cannot run ssh: ", dialogue->error);

    /* A node that understands its options is refused by the coordinator, with both versions. */
    if (is_other_release && after("--", dialogue->error)) {
        text_format(out, SSH_TEXT_MAX,
                    "version mismatch: the node has %s and the coordinator has %s; install the "
                    "same release on both",
                    dialogue->version, release_name_here());
    } else if (has_skipped_command) {
        text_format(out, SSH_TEXT_MAX,
                    "the login did not run Gradwire's command; the likely cause is a login script "
                    "(such as \"exec zsh\" in ~/.bashrc) or a forced command");
        if (dialogue->error[0])
            text_append(out, SSH_TEXT_MAX, "; last message: %s", dialogue->error);
    } else if (dialogue->error[0]) {
        text_format(out, SSH_TEXT_MAX, "%s", dialogue->error);
    } else if (WIFSIGNALED(status)) {
        text_format(out, SSH_TEXT_MAX, "killed by signal %d", WTERMSIG(status));
    } else if (has_run && WEXITSTATUS(status) == EXIT_SSH_FAILED) {
        text_format(out, SSH_TEXT_MAX, "the node was killed, or ssh has lost its connection");
    } else {
        text_format(out, SSH_TEXT_MAX, "%s exited with code %d",
                    has_run ? "the node" : "no node started, and ssh", WEXITSTATUS(status));
    }
}
