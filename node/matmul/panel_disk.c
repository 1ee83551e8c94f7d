/* SPDX-License-Identifier: MIT */
#include <node/matmul/panel_disk.h>

#include <cluster/proto/row_selection.h>
#include <nn/nn.h>

#include <stdlib.h>
#include <string.h>

/* If the disk is further behind than this, or than that share of the memory, panels are not kept.
 */
enum { UNKEPT_LEN_MAX = 128 << 20, UNKEPT_SHARE = 16 };

static const char no_memory[] = "not enough memory for a tile";

static void abandon(struct panel_disk *disk, struct disk_task *task)
{
    LIST_REMOVE(task, pending);
    disk->disk->abandon(disk->disk, task);
}

void panel_disk_close(struct panel_disk *disk)
{
    while (!LIST_EMPTY(&disk->tasks))
        abandon(disk, LIST_FIRST(&disk->tasks));
}

/* Submits a copy of the task, which then owns the bytes.  NULL: there is no memory. */
static struct disk_task *submit(struct panel_disk *disk, const struct disk_task *draft)
{
    struct disk_task *task = malloc(sizeof *task);

    if (!task)
        return NULL;
    *task = *draft;
    task->key = disk->operands[task->operand].key;
    LIST_INSERT_HEAD(&disk->tasks, task, pending);
    disk->disk->submit(disk->disk, task);
    return task;
}

/* A service may ask for one file in each of its requests. */
static void note_file(struct panel_disk *disk, const struct disk_task *task)
{
    uint64_t *noted = &disk->noted[disk->operands[task->operand].side];

    if (*noted != task->file.fingerprint)
        actions_event(disk->uplink->out, EVENT_NOTE, "found an operand in %.250s", task->file.path);
    *noted = task->file.fingerprint;
}

static void answer_find(struct panel_disk *disk, const struct disk_task *task)
{
    const size_t count =
        task->cached.count < FOUND_PANELS_MAX ? task->cached.count : FOUND_PANELS_MAX;
    const struct message head = {.kind = MSG_FOUND,
                                 .found = {.serial = task->serial,
                                           .place = task->place,
                                           .operand = task->operand,
                                           .finding = task->finding}};
    struct action *action = uplink_send(disk->uplink, head);
    uint8_t *body =
        count > 0 ? actions_new_body(disk->uplink->out, action, count * PANEL_ENCODED_LEN) : NULL;

    for (size_t i = 0; body && i < count; i++)
        panel_encode(&task->cached.items[i].panel, body + i * PANEL_ENCODED_LEN);
    if (task->place == DISK_FILE && task->finding != DISK_MISSING)
        note_file(disk, task);
}

/* The path is left out, so that a file which has moved is still found in the cache.  Never 0. */
static uint64_t key_of(const struct operand_file *file)
{
    const uint64_t facts[] = {file->len, file->fingerprint, file->is_transposed, file->f64,
                              file->stored};
    const uint64_t of_window = file->has_window ? nn_hash64(&file->window, sizeof file->window) : 0;
    const uint64_t hash = nn_hash64(facts, sizeof facts) + of_window;

    return (file->is_selection ? ~hash : hash) | 1;
}

const char *panel_disk_on_find(struct panel_disk *disk, const struct input *input)
{
    const struct message_find *find = &input->head.find;
    struct disk_task task = {.kind = DISK_FIND, .operand = find->operand, .serial = find->serial};

    if (find->operand >= DISK_OPERANDS_MAX || find->side > BLOCK_B ||
        !operand_file_decode(&task.file, input->body, input->body_len))
        return "received a malformed FIND";
    disk->operands[task.operand] =
        (struct known_operand){key_of(&task.file), (enum block_side)find->side};
    for (task.place = DISK_FILE; task.place < DISK_PLACES; task.place++)
        if (!disk->disk || !submit(disk, &task))
            answer_find(disk, &task);
    return NULL;
}

/* Fills in what READ and KEEP have in common.  false: the message does not fit the slot. */
static bool decode(const struct panel_disk *disk, const struct input *input,
                   const struct stored_panel *panel, struct disk_task *task)
{
    const bool names_rows = task->place == DISK_FILE && input->body_len > PANEL_ENCODED_LEN;

    task->operand = input->head.panel.operand;
    task->slot = input->head.panel.slot;
    return panel && task->operand < DISK_OPERANDS_MAX && disk->operands[task->operand].key != 0 &&
           panel_decode(&task->panel, input->body,
                        names_rows ? PANEL_ENCODED_LEN : input->body_len) &&
           panel_len(&task->panel) == panel->len;
}

static const char *decode_rows(const struct input *input, struct disk_task *task)
{
    const uint8_t *body = input->body + PANEL_ENCODED_LEN;
    const size_t len = input->body_len - PANEL_ENCODED_LEN;

    if (len == 0)
        return NULL;
    if (row_selection_decode(NULL, body, len) != task->panel.rows)
        return "received a malformed READ";
    task->rows = malloc(task->panel.rows * sizeof *task->rows);
    if (!task->rows)
        return no_memory;
    row_selection_decode(task->rows, body, len);
    return NULL;
}

const char *panel_disk_on_read(struct panel_disk *disk, const struct input *input,
                               struct stored_panel *panel)
{
    struct disk_task task = {.kind = DISK_READ,
                             .place = (enum disk_place)input->head.read.place,
                             .hash = input->head.read.hash};

    if (!disk->disk || input->head.read.place >= DISK_PLACES || !decode(disk, input, panel, &task))
        return "received a malformed READ";
    const char *error = decode_rows(input, &task);
    if (error)
        return error;
    task.bytes = panel->bytes;
    task.allocation = panel->allocation;
    panel->read = submit(disk, &task);
    if (!panel->read) {
        free(task.rows);
        return no_memory;
    }
    panel->allocation = panel->bytes = NULL;
    return NULL;
}

const char *panel_disk_on_keep(struct panel_disk *disk, const struct input *input)
{
    const struct stored_panel *panel = panel_store_find(
        disk->store, (struct panel_place){input->head.keep.slot, input->head.keep.serial});
    struct disk_task task = {.kind = DISK_KEEP, .place = DISK_CACHE};

    if (!decode(disk, input, panel, &task) || panel->received < panel->len ||
        input->head.keep.other_operand >= DISK_OPERANDS_MAX)
        return "received a malformed KEEP";
    task.other_key = disk->operands[input->head.keep.other_operand].key;
    if (!disk->disk || disk->unkept_len > UNKEPT_LEN_MAX ||
        disk->unkept_len > disk->store->limit / UNKEPT_SHARE)
        return NULL;
    task.allocation = task.bytes = malloc(panel->len);
    if (!task.bytes)
        return NULL;
    memcpy(task.bytes, panel->bytes, panel->len);
    if (submit(disk, &task))
        disk->unkept_len += panel->len;
    else
        free(task.allocation);
    return NULL;
}

void panel_disk_stop_read(struct panel_disk *disk, struct stored_panel *panel)
{
    if (panel->read)
        abandon(disk, panel->read);
    panel->read = NULL;
}

/* A failure is answered with the complement of the expected hash, and never with the real one. */
static void answer_read(struct panel_disk *disk, struct disk_task *task)
{
    struct stored_panel *panel = panel_store_at(disk->store, task->slot);

    assert(panel->read == task);
    panel->read = NULL;
    if (task->is_right) {
        panel_store_fill(disk->store, panel, task->bytes, task->allocation);
        task->allocation = NULL;
    } else if (!disk->has_warned[task->place]) {
        disk->has_warned[task->place] = true;
        actions_event(disk->uplink->out, EVENT_WARNING_TEXT,
                      "this node's %s of operand %c differs from the coordinator's or cannot be "
                      "read; using the network instead",
                      task->place == DISK_FILE ? "file" : "cached copy",
                      "AB"[disk->operands[task->operand].side]);
    }
    uplink_send(disk->uplink,
                (struct message){.kind = MSG_PULLED,
                                 .pulled = {.slot = panel->place.slot,
                                            .serial = panel->place.serial,
                                            .attempt = panel->attempt,
                                            .hash = task->is_right ? task->hash : ~task->hash,
                                            .busy_ns = task->busy_ns}});
}

void panel_disk_advance(struct panel_disk *disk)
{
    if (LIST_EMPTY(&disk->tasks))
        return;
    for (struct disk_task *task; (task = disk->disk->next_done(disk->disk)); disk_task_free(task)) {
        LIST_REMOVE(task, pending);
        switch (task->kind) {
        case DISK_FIND:
            answer_find(disk, task);
            break;
        case DISK_READ:
            answer_read(disk, task);
            break;
        case DISK_KEEP:
            disk->unkept_len -= panel_len(&task->panel);
            break;
        }
    }
}
