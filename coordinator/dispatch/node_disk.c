/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/node_disk.h>

#include <math.h>

static const uint64_t finding_ns = 1000000000; /* a few dozen seeks; a later answer still counts */
static const uint64_t suspension_ns = 30000000000;
static const double lag_max_ns = 5e8; /* so a slow disk costs a sixtieth of the time */

static uint64_t now_of(const struct node_disk *disk)
{
    return disk->index->members->now;
}

static uint32_t answer_bit(uint32_t operand, uint32_t place)
{
    return 1u << (operand * DISK_PLACES + place);
}

static void invalidate(struct disk_index *index)
{
    panel_set_close(&index->cached[BLOCK_A]);
    panel_set_close(&index->cached[BLOCK_B]);
    index->is_current = false;
}

enum block_side node_disk_operand(const struct operation *operation, enum block_side side)
{
    return operation->keys[BLOCK_A] == operation->keys[BLOCK_B] ? BLOCK_A : side;
}

void node_disk_open(struct node_disk *disk, struct disk_index *index, const struct member *member,
                    const struct operation *operation)
{
    struct members *members = index->members;
    uint8_t body[OPERAND_FILE_BODY_MAX];

    *disk = (struct node_disk){.index = index, .member = member, .asked_ns = members->now};
    index->nodes[member->idx] = disk;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        const struct message head = {.kind = MSG_FIND, .count = side};

        if (!operation->files[side] || node_disk_operand(operation, side) != side)
            continue;
        assert(operation->keys[side] != 0);
        actions_copy_body(members->out, member_send(members, member, head), body,
                          operand_file_encode(operation->files[side], body));
        disk->unanswered |= answer_bit(side, DISK_FILE) | answer_bit(side, DISK_CACHE);
    }
}

void node_disk_close(struct node_disk *disk)
{
    if (!disk->index)
        return;
    if (disk->cached[BLOCK_A].count + disk->cached[BLOCK_B].count > 0)
        invalidate(disk->index);
    disk->index->nodes[disk->member->idx] = NULL;
    panel_set_close(&disk->cached[BLOCK_A]);
    panel_set_close(&disk->cached[BLOCK_B]);
}

/* Here and in the index, a panel for which there is no memory is sent as if it were not cached. */
bool node_disk_on_found(struct node_disk *disk, const struct input *input)
{
    const uint32_t operand = input->head.count, place = input->head.first;
    struct panel panel;

    if (operand > BLOCK_B || place >= DISK_PLACES || input->head.aux > DISK_SHARED ||
        !(disk->unanswered & answer_bit(operand, place)) ||
        input->body_len % PANEL_ENCODED_LEN != 0 || (place == DISK_FILE && input->body_len > 0))
        return false;
    for (size_t at = 0; at < input->body_len; at += PANEL_ENCODED_LEN) {
        if (!panel_decode(&panel, input->body + at, PANEL_ENCODED_LEN))
            return false;
        panel_set_add(&disk->cached[operand], &panel, disk->member->idx);
    }
    disk->unanswered &= ~answer_bit(operand, place);
    disk->findings[operand][place] = (enum disk_finding)input->head.aux;
    if (input->body_len > 0) {
        panel_set_sort(&disk->cached[operand]);
        invalidate(disk->index);
    }
    return true;
}

bool node_disk_is_settled(const struct node_disk *disk)
{
    return disk->unanswered == 0 || now_of(disk) - disk->asked_ns >= finding_ns;
}

enum disk_finding node_disk_find(const struct node_disk *disk, enum disk_place place,
                                 enum block_side operand, const struct panel *panel)
{
    const enum disk_finding finding = disk->findings[operand][place];

    if (finding == DISK_MISSING || now_of(disk) < disk->resumes_ns[place])
        return DISK_MISSING;
    return place == DISK_FILE || panel_set_find(&disk->cached[operand], panel) ? finding
                                                                               : DISK_MISSING;
}

static void rebuild(struct disk_index *index, enum block_side operand)
{
    for (uint32_t idx = 0; idx < index->members->end; idx++) {
        const struct node_disk *disk = index->nodes[idx];

        for (size_t i = 0; disk && i < disk->cached[operand].count; i++)
            panel_set_add(&index->cached[operand], &disk->cached[operand].items[i].panel, idx);
    }
    panel_set_sort(&index->cached[operand]);
}

const struct member *disk_index_find(struct disk_index *index, enum block_side operand,
                                     const struct panel *panel)
{
    if (!index->is_current) {
        rebuild(index, BLOCK_A);
        rebuild(index, BLOCK_B);
        index->is_current = true;
    }
    const struct held_panel *held = panel_set_find(&index->cached[operand], panel);
    const struct node_disk *disk = held ? index->nodes[held->holder] : NULL;

    return disk && node_disk_find(disk, DISK_CACHE, operand, panel) != DISK_MISSING ? disk->member
                                                                                    : NULL;
}

bool node_disk_should_keep(const struct node_disk *disk, enum block_side operand)
{
    const bool may_have_cache = disk->findings[operand][DISK_CACHE] != DISK_MISSING ||
                                (disk->unanswered & answer_bit(operand, DISK_CACHE));

    return may_have_cache && disk->findings[operand][DISK_FILE] != DISK_LOCAL;
}

void node_disk_on_waited(struct node_disk *disk, enum disk_place place, uint64_t taken_ns,
                         double network_ns)
{
    disk->waited_ns += (double)taken_ns;
    disk->lag_ns[place] = fmax(disk->lag_ns[place] + (double)taken_ns - network_ns, 0);
    if (disk->lag_ns[place] > lag_max_ns)
        node_disk_suspend(disk, place);
}

void node_disk_suspend(struct node_disk *disk, enum disk_place place)
{
    disk->lag_ns[place] = 0;
    disk->resumes_ns[place] = now_of(disk) + suspension_ns;
}
