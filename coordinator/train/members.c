/* SPDX-License-Identifier: MIT */
#include <coordinator/train/state.h>

#include <cluster/util/text.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct member *member_of(struct coord *coord, const struct guest *guest)
{
    return &coord->members[guest->idx];
}

bool member_is_able(const struct member *member)
{
    return guest_is_able(&member->guest);
}

void member_send(struct coord *coord, struct member *member, struct message head, const void *body,
                 size_t body_len, void *user)
{
    guest_send(&coord->guests, &member->guest, head, body, body_len, user);
}

void member_drop(struct coord *coord, struct member *member, enum guest_end end)
{
    guest_drop(&coord->guests, &member->guest, end);
}

void member_connected(struct coord *coord, const struct input *input)
{
    const struct guest *guest = guest_connected(&coord->guests, input);
    struct member *member;

    if (!guest)
        return;
    member = member_of(coord, guest);
    *member = (struct member){.guest = *guest};
}

/* Was ready, is no member any more: kept for nodes.csv, as far as there is room. */
static void remember(struct coord *coord, const struct member *member, bool lost)
{
    if (coord->gone_count == GUESTS_MAX)
        return;
    coord->gone[coord->gone_count] = member->node;
    coord->gone[coord->gone_count].lost = lost;
    coord->gone_count++;
}

static void free_member(struct member *member)
{
    for (size_t set = 0; set < SET_COUNT; set++) {
        free(member->sent[set]);
        member->sent[set] = NULL;
    }
    member->guest.state = GUEST_FREE;
}

/* What was asked of it is asked of others.  Landings of a closed connection are ours again. */
static void take_pieces_back(struct coord *coord, const struct member *member)
{
    for (uint32_t i = 0; i < coord->pieces_count; i++) {
        struct piece *piece = &coord->pieces[i];

        if (piece->state == PIECE_ASKED && piece->member == member->guest.idx)
            piece->state = PIECE_LOST;
    }
}

/* The number of members has changed.  While the run goes on nobody is waited for. */
static void note_members(struct coord *coord)
{
    coord->record = (struct record){.kind = RECORD_MEMBERS};
    if (coord->phase == PHASE_GATHER)
        coord->record.wanted = coord->config.nodes;
    coord_record(coord);
}

void member_closed(struct coord *coord, struct member *member, enum rdt_closed reason)
{
    const struct guest *guest = &member->guest;
    enum guest_end end = guest_closed(&coord->guests, &member->guest, reason);
    enum guest_state state = guest->state;
    const char *why = guest_end_name(end);

    take_pieces_back(coord, member);
    if (state == GUEST_JOINING || state == GUEST_READY) {
        coord->guests.view++;
        text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                    "%s node=%s reason=%s view=%" PRIu64 " step=%" PRIu64,
                    end == GUEST_LEFT ? "left" : "lost", guest->name, why, coord->guests.view,
                    coord->step);
    }
    if (guest->was_ready)
        remember(coord, member, state == GUEST_READY && end != GUEST_LEFT);
    if (state == GUEST_READY)
        text_format(coord->last_lost, sizeof coord->last_lost,
                    "node %s lost at step %" PRIu64 " (%s)", guest->name, coord->step, why);
    free_member(member);
    if (state == GUEST_READY && coord->phase != PHASE_END)
        note_members(coord);
}

void member_welcome(struct coord *coord, struct member *member)
{
    const uint32_t preparing = guests_in(&coord->guests, GUEST_JOINING);

    member_send(coord, member, (struct message){.kind = MSG_WELCOME, .step = coord->step},
                coord->config.welcome, coord->config.welcome_len, NULL);
    if (coord->phase != PHASE_GATHER ||
        guests_in(&coord->guests, GUEST_READY) + preparing < coord->config.nodes)
        return;
    /* Reading large data takes a while, and looks like waiting for somebody. */
    coord->record = (struct record){
        .kind = RECORD_MEMBERS, .wanted = coord->config.nodes, .preparing = preparing};
    coord_record(coord);
}

/* Negative: `why` the node cannot be sent the samples that it lacks. */
static int open_sent(struct coord *coord, struct member *member, char why[BODY_TEXT_MAX])
{
    const struct nn_dataset *sets[SET_COUNT] = {coord->config.train, coord->config.test};
    const bool has[SET_COUNT] = {member->node.has_train, member->node.has_test};

    text_format(why, BODY_TEXT_MAX, "the coordinator has not enough memory");
    for (size_t set = 0; set < SET_COUNT; set++) {
        size_t bytes = sets[set] ? nn_dataset_sample_bytes(sets[set]) : 0;

        if (!sets[set] || has[set])
            continue;
        if (bytes > BODY_SAMPLE_MAX) {
            text_format(why, BODY_TEXT_MAX,
                        "it has no copy of the data (--data DIR), and samples of %zu bytes, their "
                        "labels included, are too large to send: at most %d",
                        bytes, BODY_SAMPLE_MAX);
            return -1;
        }
        member->sent[set] = calloc(nn_dataset_count(sets[set]) / 8 + 1, 1);
        if (!member->sent[set])
            return -1;
    }
    return 0;
}

/* It was a member before: its numbers go on. */
static void recall(struct coord *coord, struct member *member)
{
    for (size_t i = 0; i < coord->gone_count; i++) {
        if (coord->gone[i].instance != member->node.instance ||
            strcmp(coord->gone[i].name, member->node.name) != 0)
            continue;
        member->node.leaves = coord->gone[i].leaves;
        member->node.samples_sent = coord->gone[i].samples_sent;
        coord->gone[i] = coord->gone[--coord->gone_count];
        return;
    }
}

static struct coord_node node_of(const struct guest *guest, const struct body_ready *ready)
{
    struct coord_node node = {.instance = guest->instance,
                              .peer = guest->peer,
                              .threads = guest->threads,
                              .has_train = ready->has_train,
                              .has_test = ready->has_test};

    static_assert(sizeof node.name == sizeof guest->name, "the same text");
    memcpy(node.name, guest->name, sizeof node.name);
    return node;
}

void member_ready(struct coord *coord, struct member *member, const struct body_ready *ready)
{
    char why[BODY_TEXT_MAX];

    member->node = node_of(&member->guest, ready);
    if (open_sent(coord, member, why) < 0) {
        guest_refuse(&coord->guests, &member->guest, why, true);
        return;
    }
    guest_accept(&member->guest);
    recall(coord, member);
    if (coord_is_running(coord))
        coord->guests.view++;
    text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                "joined node=%s train_data=%s test_data=%s view=%" PRIu64 " step=%" PRIu64
                " nodes=%" PRIu32,
                member->node.name, ready->has_train ? "own" : "sent",
                ready->has_test ? "own" : "sent", coord->guests.view, coord->step,
                guests_in(&coord->guests, GUEST_READY));
    note_members(coord);
    if (coord->phase == PHASE_GATHER &&
        guests_in(&coord->guests, GUEST_READY) >= coord->config.nodes)
        coord_begin(coord);
}

static bool is_node(const struct member *member)
{
    return member->guest.state != GUEST_FREE && member->guest.was_ready;
}

size_t coord_nodes(const struct coord *coord)
{
    size_t count = coord->gone_count;

    for (size_t i = 0; i < GUESTS_MAX; i++)
        count += is_node(&coord->members[i]);
    return count;
}

struct coord_node coord_node(const struct coord *coord, size_t idx)
{
    size_t at = coord->gone_count;

    if (idx < at)
        return coord->gone[idx];
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        if (!is_node(&coord->members[i]))
            continue;
        if (at++ == idx)
            return coord->members[i].node;
    }
    assert(false && "idx < coord_nodes");
    return (struct coord_node){.lost = false};
}
