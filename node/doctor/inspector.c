/* SPDX-License-Identifier: MIT */
#include <node/doctor/inspector.h>

#include <cluster/proto/federated.h>
#include <cluster/proto/probe.h>

#include <string.h>

static const uint64_t retry_ns = 1000000000;
static const uint64_t answer_ns = 15 * UINT64_C(1000000000);
static const uint64_t queue_ns = 300 * UINT64_C(1000000000);

static void connect_now(struct inspector *in)
{
    in->state = INSPECTOR_CONNECTING;
    in->uplink.addr = in->config->worker.peers[in->attempts % in->config->worker.peers_count];
    struct action *connect = actions_add(in->uplink.out, ACT_CONNECT);

    connect->is_coordinator = true;
    connect->peer = in->uplink.addr;
}

/* This and the following functions return whether the inspection goes on. */
static bool on_time(struct inspector *in)
{
    const uint64_t now = in->uplink.now;

    if (in->state == INSPECTOR_NEW) {
        in->began_ns = now;
        in->until_ns = now + in->wait_ns;
    } else if (now >= in->until_ns) {
        return false;
    }
    if (in->state == INSPECTOR_NEW || in->state == INSPECTOR_QUEUED)
        connect_now(in);
    in->next_ns = UINT64_MAX;
    return true;
}

static bool on_closed(struct inspector *in, const struct input *input)
{
    if (in->state == INSPECTOR_QUEUED) {
        in->next_ns = in->uplink.now + retry_ns;
        return in->uplink.now - in->began_ns < in->wait_ns + queue_ns;
    }
    if (input->reason == RDT_CLOSED_TIMEOUT) {
        in->attempts++;
        connect_now(in);
        return true;
    }
    in->closed = input->reason;
    in->rdt_version = input->version;
    return false;
}

static bool on_inspected(struct inspector *in, const struct input *input)
{
    in->answer = input->head;
    if (in->answer.inspected.protocol != MESSAGE_PROTOCOL ||
        in->answer.inspected.allowed_probes > PROBE_BULK_IDLE ||
        !body_refuse_decode(in->seen_as, input->body, input->body_len))
        return false;
    in->link.bulk_max = in->answer.inspected.allowed_probes;
    in->state = in->answer.inspected.allowed_probes > 0 ? INSPECTOR_TESTING : INSPECTOR_QUEUED;
    return true;
}

static bool on_message(struct inspector *in, const struct input *input)
{
    const enum message_kind kind = input->head.kind;

    in->until_ns = in->uplink.now + answer_ns;
    if (kind == MSG_INSPECTED && in->state == INSPECTOR_ASKING)
        return on_inspected(in, input);
    if (kind == MSG_WELCOME && in->state == INSPECTOR_TESTING && input->body_len <= BODY_MAX) {
        in->welcome_head = input->head;
        memcpy(in->welcome_body, input->body, input->body_len);
        in->has_job = in->welcome_head.welcome.purpose != PURPOSE_FEDERATED;
    }
    if (kind == MSG_FED_SETUP && in->welcome_head.welcome.purpose == PURPOSE_FEDERATED)
        in->has_job = pieces_add(&in->setup, input, FEDERATED_SETUP_MAX) == PIECES_COMPLETE;
    if (kind == MSG_PROBED)
        link_test_on_answer(&in->link, &in->uplink, &input->head);
    in->run_ended = kind == MSG_BYE;
    return !in->run_ended;
}

static bool dispatch(struct inspector *in, const struct input *input)
{
    switch (input->kind) {
    case IN_TIME:
        return on_time(in);
    case IN_CONNECTED:
        in->state = INSPECTOR_ASKING;
        in->uplink.conn = input->conn;
        in->until_ns = in->uplink.now + answer_ns;
        uplink_send(&in->uplink,
                    (struct message){.kind = MSG_INSPECT, .inspect.protocol = MESSAGE_PROTOCOL});
        break;
    case IN_CLOSED:
        return on_closed(in, input);
    case IN_MESSAGE:
        return on_message(in, input);
    case IN_STOP:
        return false;
    case IN_MOVED:
    case IN_RELEASED:
    case IN_COMPUTED:
        break;
    }
    return true;
}

void inspector_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct inspector *in = state;

    in->uplink.out = out;
    in->uplink.ep = input->ep;
    in->uplink.now = now_ns;
    const bool continues = dispatch(in, input);

    if (continues && in->has_job)
        in->next_ns = link_test_advance(&in->link, &in->uplink);
    if (input->kind == IN_STOP)
        actions_exit(out, WORKER_STOPPED, "stopped by the user");
    else if (!continues || in->link.phase == LINK_DONE)
        actions_exit(out, WORKER_DONE, "");
}

uint64_t inspector_deadline(const void *state)
{
    const struct inspector *in = state;

    return in->next_ns < in->until_ns ? in->next_ns : in->until_ns;
}
