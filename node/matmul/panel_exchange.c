/* SPDX-License-Identifier: MIT */
#include <node/matmul/panel_exchange.h>

#include <string.h>

/* Each peer has a window of its own, so that a slow one does not delay the others. */
enum { WINDOW_PARTS = 64 };

static const uint64_t request_lifetime_ns = 30000000000;

void panel_exchange_init(struct panel_exchange *exchange, struct peering *peering,
                         struct panel_store *store, struct operand_disk *disk)
{
    exchange->peering = peering;
    exchange->store = store;
    exchange->disk = (struct panel_disk){.disk = disk, .uplink = peering->uplink, .store = store};
    TAILQ_INIT(&exchange->pulls);
}

void panel_exchange_close(struct panel_exchange *exchange)
{
    panel_disk_close(&exchange->disk);
}

/* NULL: there is no direct connection. */
static const struct peer *linked_peer(const struct panel_exchange *exchange, uint32_t id)
{
    const struct peer *peer = peers_by_id(&exchange->peering->peers, id);

    return peer && peer->link && peer->link->state == LINK_OPEN ? peer : NULL;
}

/* Returns the place of the `len` bytes that follow its header, or NULL if it cannot be sent. */
static uint8_t *send_chunk(const struct panel_exchange *exchange, const struct peer *peer,
                           struct panel_chunk chunk, size_t len)
{
    uint8_t *body = peering_message(exchange->peering, peer->rank, PANEL_CHUNK_HEADER + len);

    if (!body)
        return NULL;
    chunk.sender = exchange->peering->uplink->id;
    panel_chunk_encode(&chunk, body);
    return body + PANEL_CHUNK_HEADER;
}

static void end_pull(struct panel_exchange *exchange, struct stored_panel *panel)
{
    TAILQ_REMOVE(&exchange->pulls, panel, pull);
    panel->source_id = 0;
}

static void stop_pull(struct panel_exchange *exchange, struct stored_panel *panel)
{
    const struct peer *peer = linked_peer(exchange, panel->source_id);
    const struct panel_chunk stop = {.kind = PANEL_STOP, .from = panel->source, .to = panel->place};

    if (peer)
        send_chunk(exchange, peer, stop, 0);
    end_pull(exchange, panel);
}

static bool add_parts(struct panel_exchange *exchange, struct stored_panel *panel, bool is_packed,
                      size_t offset, const uint8_t *body, size_t len)
{
    return is_packed ? panel_store_add_run(exchange->store, panel, offset, body, len)
                     : panel_store_add_part(exchange->store, panel, offset, body, len);
}

/* ---------- from the coordinator ---------- */

static struct panel_place place_of(const struct message *head)
{
    return (struct panel_place){head->panel.slot, head->panel.serial};
}

static const char *replace_panel(struct panel_exchange *exchange, const struct message *head)
{
    struct stored_panel *old = panel_store_at(exchange->store, head->panel.slot);

    if (old && old->source_id != 0)
        stop_pull(exchange, old);
    if (old)
        panel_disk_stop_read(&exchange->disk, old);
    return panel_store_replace(exchange->store, place_of(head), head->panel.panel_bytes);
}

static const char *on_operand(struct panel_exchange *exchange, const struct input *input)
{
    const struct message *head = &input->head;

    if (head->operand.offset_bytes == 0) {
        const char *error = replace_panel(exchange, head);

        if (error || head->operand.panel_bytes == 0)
            return error;
    }
    struct stored_panel *panel = panel_store_find(exchange->store, place_of(head));
    if (!panel || panel->source_id != 0 || head->operand.encoding > PANEL_IS_PACKED ||
        !add_parts(exchange, panel, head->operand.encoding == PANEL_IS_PACKED,
                   head->operand.offset_bytes, input->body, input->body_len))
        return "received an unexpected part of an operand";
    return NULL;
}

static const char *on_pull(struct panel_exchange *exchange, const struct message *head)
{
    if (head->pull.panel_bytes == 0 || head->pull.source_id == 0 ||
        head->pull.source_slot >= BLOCK_SLOTS)
        return "received a malformed PULL";
    const char *error = replace_panel(exchange, head);
    if (error)
        return error;
    struct stored_panel *panel = panel_store_at(exchange->store, head->pull.slot);
    panel->source_id = head->pull.source_id;
    panel->source =
        (struct panel_place){(uint32_t)head->pull.source_slot, head->pull.source_serial};
    TAILQ_INSERT_TAIL(&exchange->pulls, panel, pull);
    return NULL;
}

static const char *on_read(struct panel_exchange *exchange, const struct input *input)
{
    const char *error = replace_panel(exchange, &input->head);

    if (error)
        return error;
    return panel_disk_on_read(&exchange->disk, input,
                              panel_store_at(exchange->store, input->head.read.slot));
}

static const char *on_peers(struct panel_exchange *exchange, const struct input *input)
{
    struct uplink *uplink = exchange->peering->uplink;
    struct panel_peers peers;

    if (!panel_peers_decode(&peers, input->body, input->body_len) ||
        (exchange->has_view && input->head.peers.serial <= uplink->view))
        return "received a malformed list of peers";
    uplink->view = input->head.peers.serial;
    exchange->has_view = true;
    peering_close_unlisted(exchange->peering, peers.list, peers.count);
    peering_set_view(exchange->peering, peers.list, peers.count);
    return NULL;
}

/* ---------- from peers ---------- */

static void on_part(struct panel_exchange *exchange, const struct panel_chunk *chunk,
                    const uint8_t *part, size_t len)
{
    struct stored_panel *panel = panel_store_find(exchange->store, chunk->to);

    if (!panel || panel->source_id != chunk->sender ||
        !add_parts(exchange, panel, chunk->kind == PANEL_PACKED, chunk->offset, part, len))
        return;
    panel->pulled_len += len;
    if (panel->received < panel->len)
        return;
    end_pull(exchange, panel);
    uplink_send(exchange->peering->uplink,
                (struct message){.kind = MSG_PULLED,
                                 .pulled = {.slot = panel->place.slot,
                                            .source_id = chunk->sender,
                                            .serial = panel->place.serial,
                                            .attempt = panel->attempt,
                                            .hash = panel->hash,
                                            .received_bytes = panel->pulled_len}});
}

static void on_stop(struct panel_exchange *exchange, const struct panel_chunk *chunk)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < exchange->uploads_count; i++) {
        const struct panel_upload *upload = &exchange->uploads[i];

        if (upload->peer_id != chunk->sender || upload->to.serial != chunk->to.serial)
            exchange->uploads[count++] = *upload;
    }
    exchange->uploads_count = count;
}

/* A repeated request replaces the earlier one. */
static void on_request(struct panel_exchange *exchange, const struct panel_chunk *chunk)
{
    on_stop(exchange, chunk);
    if (exchange->uploads_count == PANEL_UPLOADS_MAX || chunk->offset % PANEL_PART_LEN != 0)
        return;
    exchange->uploads[exchange->uploads_count++] =
        (struct panel_upload){.peer_id = chunk->sender,
                              .from = chunk->from,
                              .to = chunk->to,
                              .sent = chunk->offset,
                              .expires_ns = exchange->peering->uplink->now + request_lifetime_ns};
}

static void on_chunk(struct panel_exchange *exchange, const struct input *input)
{
    struct panel_chunk chunk;

    if (!panel_chunk_decode(&chunk, input->body, input->body_len))
        return;
    switch (chunk.kind) {
    case PANEL_REQUEST:
        on_request(exchange, &chunk);
        break;
    case PANEL_PART:
    case PANEL_PACKED:
        on_part(exchange, &chunk, input->body + PANEL_CHUNK_HEADER,
                input->body_len - PANEL_CHUNK_HEADER);
        break;
    case PANEL_STOP:
        on_stop(exchange, &chunk);
        break;
    }
}

const char *panel_exchange_on_message(struct panel_exchange *exchange, const struct input *input)
{
    if (input->head.kind == MSG_OPERAND)
        return on_operand(exchange, input);
    if (input->head.kind == MSG_PULL)
        return on_pull(exchange, &input->head);
    if (input->head.kind == MSG_FIND)
        return panel_disk_on_find(&exchange->disk, input);
    if (input->head.kind == MSG_READ)
        return on_read(exchange, input);
    if (input->head.kind == MSG_KEEP)
        return panel_disk_on_keep(&exchange->disk, input);
    if (input->head.kind == MSG_PEERS)
        return on_peers(exchange, input);
    if (input->head.kind == MSG_CHUNK)
        on_chunk(exchange, input);
    return NULL;
}

/* ---------- sending ---------- */

/* Asks once the source is connected, and again on each new connection, as parts may be lost. */
static void request_parts(const struct panel_exchange *exchange, struct stored_panel *panel)
{
    const struct peer *peer = linked_peer(exchange, panel->source_id);
    struct panel_chunk request = {.kind = PANEL_REQUEST, .from = panel->source, .to = panel->place};

    if (!peer || step_same_conn(peer->link->conn, panel->asked_on))
        return;
    while (panel->has_part[request.offset / PANEL_PART_LEN])
        request.offset += PANEL_PART_LEN;
    panel->asked_on = peer->link->conn;
    send_chunk(exchange, peer, request, 0);
}

/* Sends the next part, which is here.  If it is packed, those that follow it without a gap join it.
 */
static void send_parts(const struct panel_exchange *exchange, const struct peer *peer,
                       struct stored_panel *panel, struct panel_upload *upload)
{
    if (panel->needs_palette)
        panel->palette = palette_find_any(panel->bytes, panel->len);
    panel->needs_palette = false;
    const struct palette *palette = &panel->palette;
    const bool is_packed = palette->bits > 0;
    const struct panel_chunk chunk = {.kind = is_packed ? PANEL_PACKED : PANEL_PART,
                                      .from = upload->from,
                                      .to = upload->to,
                                      .offset = upload->sent};
    const size_t len_max = is_packed ? palette_run_len(palette, panel->len - chunk.offset)
                                     : panel_part_len(panel->len, chunk.offset);

    while (upload->sent < chunk.offset + len_max && panel->has_part[upload->sent / PANEL_PART_LEN])
        upload->sent += panel_part_len(panel->len, upload->sent);
    const size_t len = upload->sent - chunk.offset;
    uint8_t *body = send_chunk(exchange, peer, chunk, palette_packed_len(palette, len));

    if (body && is_packed)
        palette_pack(palette, panel->bytes + chunk.offset, len, body);
    else if (body)
        memcpy(body, panel->bytes + chunk.offset, len);
}

/* Sends the parts that are here and fit the window.  false: the upload has ended. */
static bool continue_upload(const struct panel_exchange *exchange, struct panel_upload *upload)
{
    struct stored_panel *panel = panel_store_at(exchange->store, upload->from.slot);
    const struct peer *peer = linked_peer(exchange, upload->peer_id);

    if (!peer)
        return exchange->peering->uplink->now < upload->expires_ns;
    /* The panel may still be waiting for its turn at the coordinator. */
    if (!panel || panel->place.serial != upload->from.serial)
        return !panel || panel->place.serial < upload->from.serial;
    while (upload->sent < panel->len && panel->has_part[upload->sent / PANEL_PART_LEN] &&
           peer->link->unacknowledged < WINDOW_PARTS)
        send_parts(exchange, peer, panel, upload);
    return upload->sent < panel->len;
}

static void report_links(struct panel_exchange *exchange)
{
    const struct peers *peers = &exchange->peering->peers;
    const struct message *old = &exchange->reported;
    struct message head = {.kind = MSG_LINKS,
                           .links.peers_serial = exchange->peering->uplink->view};

    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (peer->link)
            head.links.linked_ranks |= UINT64_C(1) << peer->rank;
        else if (peer->has_settled)
            head.links.failed_ranks |= UINT64_C(1) << peer->rank;
    }
    if (head.links.peers_serial == old->links.peers_serial &&
        head.links.linked_ranks == old->links.linked_ranks &&
        head.links.failed_ranks == old->links.failed_ranks)
        return;
    exchange->reported = head;
    uplink_send(exchange->peering->uplink, head);
}

void panel_exchange_advance(struct panel_exchange *exchange)
{
    struct stored_panel *panel;
    uint32_t count = 0;

    panel_disk_advance(&exchange->disk);
    TAILQ_FOREACH (panel, &exchange->pulls, pull) {
        request_parts(exchange, panel);
    }
    for (uint32_t i = 0; i < exchange->uploads_count; i++)
        if (continue_upload(exchange, &exchange->uploads[i]))
            exchange->uploads[count++] = exchange->uploads[i];
    exchange->uploads_count = count;
    if (exchange->has_view)
        report_links(exchange);
}
