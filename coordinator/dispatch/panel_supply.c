/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/panel_supply.h>

#include <blocks/panel_hash.h>
#include <coordinator/dispatch/ops/op.h>

#include <stdlib.h>

enum {
    PULLED_LEN_MIN = 32 << 10,  /* a shorter panel is not worth the extra round trips */
    UNSENT_LEN_MAX = 512 << 10, /* the next panel is chosen and read while these bytes leave */
    PULLS_MAX = 6,
    PULL_SLACK_NS = 500000000,
    PULL_ROUND_TRIPS = 8,
    PULL_LATE_FACTOR = 2,
    BUSY_RECEIVERS = 3,
    BUSY_PATIENCE = 3
};

static const uint64_t avoidance_ns = 30000000000;

static uint64_t now_of(const struct panel_supply *supply)
{
    return supply->network->members->now;
}

static struct action *send_for(const struct cache_entry *entry, struct message head)
{
    const struct panel_supply *supply = panel_supply_of(entry);

    head.first = entry->place.slot;
    head.step = entry->place.serial;
    return member_send(supply->network->members, supply->member, head);
}

void panel_supply_wake(struct panel_supply *supply)
{
    if (!supply->is_woken)
        TAILQ_INSERT_TAIL(&supply->network->woken, supply, woken);
    supply->is_woken = true;
}

struct panel_supply *panel_network_next_woken(struct panel_network *network)
{
    struct panel_supply *supply = TAILQ_FIRST(&network->woken);

    if (supply) {
        TAILQ_REMOVE(&network->woken, supply, woken);
        supply->is_woken = false;
    }
    return supply;
}

static void leave_source(struct panel_transfer *transfer)
{
    panel_supply_wake(panel_supply_of(transfer->source));
    panel_supply_wake(panel_supply_of(transfer->entry));
    transfer->source->readers--;
    cache_release(transfer->source);
    transfer->source = NULL;
    panel_supply_of(transfer->entry)->pulls--;
}

static void end_transfer(struct panel_supply *supply, struct panel_transfer *transfer)
{
    if (transfer->source)
        leave_source(transfer);
    else
        supply->unsent_bytes -= transfer->entry->len - transfer->sent;
    TAILQ_REMOVE(&supply->transfers, transfer, link);
    transfer->entry->transfer = NULL;
    free(transfer->bytes);
    free(transfer);
}

/* The coordinator will send a panel that was to be pulled. */
static void fall_back(struct panel_transfer *transfer)
{
    leave_source(transfer);
    panel_supply_of(transfer->entry)->unsent_bytes += transfer->entry->len;
    transfer->operation->usage.fallback_bytes += transfer->entry->len;
}

/* Ends the transfers to and from the entry. */
static void disconnect(struct panel_supply *supply, struct cache_entry *entry)
{
    struct cache_entry *other;

    if (entry->transfer)
        end_transfer(supply, entry->transfer);
    LIST_FOREACH (other, &entry->shared->copies, copy) {
        if (other->transfer && other->transfer->source == entry)
            fall_back(other->transfer);
    }
}

void panel_supply_init(struct panel_supply *supply, struct panel_network *network,
                       struct member *member)
{
    cache_init(&supply->cache, &network->directory);
    TAILQ_INIT(&supply->transfers);
    supply->network = network;
    supply->member = member;
}

void panel_supply_close(struct panel_supply *supply)
{
    for (uint32_t slot = 0; slot < supply->cache.capacity; slot++)
        if (supply->cache.slots[slot])
            disconnect(supply, supply->cache.slots[slot]);
    cache_close(&supply->cache);
    panel_supply_set_absent(supply, true);
    if (supply->is_woken)
        TAILQ_REMOVE(&supply->network->woken, supply, woken);
}

void panel_supply_set_absent(struct panel_supply *supply, bool is_absent)
{
    struct panel_network *network = supply->network;

    if (supply->is_absent == is_absent)
        return;
    supply->is_absent = is_absent;
    if (is_absent) {
        network->link.in_flight -= supply->in_flight;
        network->receivers -= supply->in_flight > 0;
        return;
    }
    for (uint32_t i = 0; i < supply->in_flight; i++)
        link_on_sent(&network->link, network->members->ep, now_of(supply));
    network->receivers += supply->in_flight > 0;
}

struct panel_supply *panel_supply_of(const struct cache_entry *entry)
{
    return (struct panel_supply *)entry->cache;
}

uint64_t panel_supply_bit(const struct panel_supply *supply)
{
    return UINT64_C(1) << supply->member->idx % PANEL_GROUP_MAX;
}

/* ---------- choosing the route ---------- */

static bool can_pull_from(const struct panel_supply *supply, const struct panel_supply *peer)
{
    const bool is_in_group =
        supply->member->idx / PANEL_GROUP_MAX == peer->member->idx / PANEL_GROUP_MAX;

    return is_in_group && (supply->linked & panel_supply_bit(peer)) && !peer->is_late &&
           !(supply->avoided & panel_supply_bit(peer)) && member_is_able(peer->member);
}

/* The first copy on any node, if the panel is of a kind that peers pass on. */
static struct cache_entry *first_copy(const struct panel_supply *supply,
                                      const struct operation *operation, enum block_side side,
                                      const struct panel *panel)
{
    if (dispatch_op_of(&operation->block)->is_interactive || panel_len(panel) < PULLED_LEN_MIN)
        return NULL;
    return directory_find(&supply->network->directory, operation->keys[side], panel);
}

/* The copy with the fewest readers, and then on the node that has uploaded least; or NULL. */
static struct cache_entry *choose_source(const struct panel_supply *supply,
                                         struct cache_entry *first)
{
    struct cache_entry *best = NULL;

    for (struct cache_entry *entry = first; entry; entry = LIST_NEXT(entry, copy)) {
        const struct panel_supply *peer = panel_supply_of(entry);

        if (!can_pull_from(supply, peer))
            continue;
        if (!best || entry->readers < best->readers ||
            (entry->readers == best->readers && peer->uploads < panel_supply_of(best)->uploads))
            best = entry;
    }
    return best;
}

bool panel_supply_can_start(const struct panel_supply *supply, const struct operation *operation,
                            enum block_side side, const struct panel *panel)
{
    if (operation_is_quick(operation))
        return true;
    if (choose_source(supply, first_copy(supply, operation, side, panel)))
        return supply->pulls < PULLS_MAX;
    return supply->unsent_bytes < UNSENT_LEN_MAX;
}

static void start_pull(struct panel_supply *supply, struct panel_transfer *transfer,
                       struct cache_entry *source)
{
    transfer->source = source;
    cache_use(source);
    source->readers++;
    panel_supply_of(source)->uploads++;
    supply->pulls++;
    send_for(transfer->entry, (struct message){.kind = MSG_PULL,
                                               .total_len = source->len,
                                               .count = panel_supply_of(source)->member->id,
                                               .aux = source->place.slot,
                                               .hash = source->place.serial});
}

struct cache_entry *panel_supply_acquire(struct panel_supply *supply, struct operation *operation,
                                         enum block_side side, const struct panel *panel)
{
    struct cache_entry *entry = cache_find(&supply->cache, operation->keys[side], panel);

    if (entry) {
        cache_use(entry);
        return entry;
    }
    struct cache_entry *first = first_copy(supply, operation, side, panel);
    struct cache_entry *source = choose_source(supply, first);
    struct panel_transfer *transfer = malloc(sizeof *transfer);
    if (transfer)
        entry = cache_add(&supply->cache, operation_cache_key(operation, side), panel,
                          operation->kept[side]);
    if (!entry) {
        free(transfer);
        return NULL;
    }
    *transfer = (struct panel_transfer){
        .entry = entry, .operation = operation, .side = side, .begun_ns = now_of(supply)};
    entry->transfer = transfer;
    TAILQ_INSERT_TAIL(&supply->transfers, transfer, link);
    if (source) {
        start_pull(supply, transfer, source);
    } else {
        supply->unsent_bytes += entry->len;
        operation->usage.fallback_bytes += first ? entry->len : 0;
    }
    return entry;
}

/* Closes the gap that an entry leaves in a chain: its readers pull from its own source. */
static void redirect_readers(const struct cache_entry *entry)
{
    struct cache_entry *source = entry->transfer->source, *other;
    const struct panel_supply *peer = panel_supply_of(source);

    LIST_FOREACH (other, &entry->shared->copies, copy) {
        struct panel_supply *reader = panel_supply_of(other);
        struct panel_transfer *transfer = other->transfer;

        if (!transfer || transfer->source != entry || !member_is_able(reader->member) ||
            !can_pull_from(reader, peer))
            continue;
        leave_source(transfer);
        transfer->begun_ns = now_of(reader);
        start_pull(reader, transfer, source);
    }
}

void panel_supply_discard(struct panel_supply *supply, struct cache_entry *entry)
{
    if (entry->transfer && entry->transfer->source)
        redirect_readers(entry);
    disconnect(supply, entry);
    send_for(entry, (struct message){.kind = MSG_OPERAND});
    cache_remove(entry);
}

/* ---------- from the coordinator ---------- */

static void start_read(struct panel_supply *supply, struct panel_transfer *transfer)
{
    struct local_task *task = local_task_add(transfer->operation, supply->network->reads);

    if (!task)
        return;
    task->kind = LOCAL_READ;
    task->side = transfer->side;
    task->panel = transfer->entry->shared->panel;
    task->member_id = supply->member->id;
    task->entry_serial = transfer->entry->place.serial;
    transfer->is_reading = true;
}

static void copy_part(const struct panel_transfer *transfer, uint8_t *out, size_t len)
{
    struct tile tile = {.adds = false};

    tile.panels[transfer->side] = transfer->entry->shared->panel;
    if (transfer->bytes)
        memcpy(out, transfer->bytes + transfer->sent, len);
    else
        tile_read(&tile, &transfer->operation->data, transfer->side, transfer->sent, out, len);
}

/* false: the window is full. */
static bool send_part(struct panel_supply *supply, struct panel_transfer *transfer)
{
    struct panel_network *network = supply->network;
    struct cache_entry *entry = transfer->entry;
    const size_t len = panel_part_len(entry->len, transfer->sent);

    if (!link_has_capacity(&network->link, supply->in_flight, supply->rtt_ns))
        return false;
    struct action *action = send_for(
        entry,
        (struct message){.kind = MSG_OPERAND, .aux = transfer->sent, .total_len = entry->len});
    uint8_t *body = actions_new_body(network->members->out, action, len);
    if (!body)
        return false;
    copy_part(transfer, body, len);
    if (entry->shared->key != 0)
        transfer->hash += panel_hash_part(transfer->sent, body, len);
    if (transfer->sent == 0)
        entry->available_ns = now_of(supply);
    transfer->sent += len;
    transfer->operation->bytes_sent += len;
    supply->unsent_bytes -= len;
    if (len >= PULLED_LEN_MIN) {
        link_on_sent(&network->link, network->members->ep, now_of(supply));
        network->receivers += supply->in_flight++ == 0;
        action->user = supply;
    }
    return true;
}

/* true: all of it is sent. */
static bool send_panel(struct panel_supply *supply, struct panel_transfer *transfer)
{
    const struct operation *operation = transfer->operation;

    if (operation->error || transfer->is_reading)
        return false;
    if (operation->io[transfer->side].context && !transfer->bytes) {
        start_read(supply, transfer);
        return false;
    }
    while (transfer->sent < transfer->entry->len)
        if (!send_part(supply, transfer))
            return false;
    return true;
}

bool panel_supply_send(struct panel_supply *supply)
{
    bool has_completed = false;

    for (struct panel_transfer *transfer = TAILQ_FIRST(&supply->transfers), *next; transfer;
         transfer = next) {
        next = TAILQ_NEXT(transfer, link);
        if (transfer->source || !send_panel(supply, transfer))
            continue;
        transfer->entry->shared->hash = transfer->hash;
        transfer->entry->available_ns = now_of(supply);
        end_transfer(supply, transfer);
        has_completed = true;
    }
    return has_completed;
}

void panel_supply_on_released(struct panel_supply *supply)
{
    supply->in_flight--;
    if (supply->is_absent)
        return;
    supply->network->receivers -= supply->in_flight == 0;
    link_on_delivered(&supply->network->link, supply->network->members->ep, now_of(supply));
}

/* NULL: it has ended. */
static struct panel_transfer *find_transfer(const struct panel_supply *supply, uint64_t serial)
{
    struct panel_transfer *transfer = TAILQ_FIRST(&supply->transfers);

    while (transfer && transfer->entry->place.serial != serial)
        transfer = TAILQ_NEXT(transfer, link);
    return transfer;
}

void panel_supply_on_read(struct panel_supply *supply, struct local_task *task)
{
    struct panel_transfer *transfer = find_transfer(supply, task->entry_serial);

    if (!transfer)
        return;
    transfer->is_reading = false;
    panel_supply_wake(supply);
    if (task->error)
        return;
    transfer->bytes = task->bytes;
    task->bytes = NULL;
}

/* ---------- from peers ---------- */

static void avoid_source(struct panel_supply *supply, struct panel_transfer *transfer)
{
    supply->avoided |= panel_supply_bit(panel_supply_of(transfer->source));
    supply->avoided_ns = now_of(supply);
    fall_back(transfer);
}

const struct member *panel_supply_on_pulled(struct panel_supply *supply, const struct message *head)
{
    struct panel_transfer *transfer = find_transfer(supply, head->step);

    if (!transfer || !transfer->source)
        return NULL;
    struct panel_supply *peer = panel_supply_of(transfer->source);
    if (head->count != peer->member->id) /* a later PULL replaces that copy */
        return NULL;
    if (head->hash == transfer->entry->shared->hash) {
        transfer->operation->usage.peer_bytes += transfer->entry->len;
        transfer->entry->available_ns = peer->delivered_ns = now_of(supply);
        end_transfer(supply, transfer);
    } else {
        avoid_source(supply, transfer);
    }
    return peer->member;
}

static uint64_t later_of(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns > b_ns ? a_ns : b_ns;
}

/*
 * A pull is judged from the time at which its source had parts to give, so that a stall is blamed
 * on the first node of a chain and not on all.  The panel shares this node's link with its other
 * pulls and, until the source has all of it, the coordinator's link with a panel for each node.
 */
static bool is_overdue(const struct panel_supply *supply, const struct panel_transfer *transfer,
                       bool is_starved)
{
    const struct panel_network *network = supply->network;
    const struct cache_entry *source = transfer->source;
    const bool is_rate_unknown = network->link.peak <= 0 && panel_supply_of(source)->in_flight > 0;
    const size_t ahead_len = source->transfer
                                 ? source->len
                                 : (size_t)panel_supply_of(source)->in_flight * PANEL_PART_LEN;
    const double shared_ns = link_transfer_ns(&network->link, ahead_len * network->receivers +
                                                                  source->len * supply->pulls);
    /* If the coordinator's busy link delays the panel, a second copy would not come sooner. */
    const bool is_congested = source->transfer && network->receivers >= BUSY_RECEIVERS;
    const double allowed_ns =
        (is_congested ? BUSY_PATIENCE : 1) *
        (PULL_SLACK_NS + PULL_ROUND_TRIPS * (double)supply->rtt_ns + PULL_LATE_FACTOR * shared_ns);
    uint64_t since_ns = later_of(source->available_ns, transfer->begun_ns);

    if (source->available_ns == 0 || is_rate_unknown)
        return false;
    /* A source that delivers other panels is only busy, which matters once this node is starved. */
    if (!is_starved)
        since_ns = later_of(since_ns, panel_supply_of(source)->delivered_ns);
    return (double)(now_of(supply) - since_ns) > allowed_ns;
}

void panel_supply_watch(struct panel_supply *supply, bool is_starved)
{
    struct panel_transfer *transfer;

    if (now_of(supply) - supply->avoided_ns > avoidance_ns)
        supply->avoided = 0;
    TAILQ_FOREACH (transfer, &supply->transfers, link) {
        if (!transfer->source)
            continue;
        const struct panel_supply *peer = panel_supply_of(transfer->source);
        if (!can_pull_from(supply, peer))
            fall_back(transfer);
        else if (is_overdue(supply, transfer, is_starved))
            avoid_source(supply, transfer);
    }
}
