/* SPDX-License-Identifier: MIT */
#include <coordinator/store/tile_journal.h>

#include <nn/nn.h>

#include <assert.h>
#include <stddef.h>
#include <string.h>

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the structs are written as they are");
static_assert(sizeof(struct tile_journal_head) == 64, "the head has no padding");
static_assert(sizeof(struct tile_record) == 24, "a record has no padding");
static_assert(sizeof(struct input_digests) == 128, "the digests have no padding");
static_assert(sizeof(struct tile_plan) == 144, "the plan has no padding");

/* The new number keeps an earlier release from misreading packed tiles. */
static const char magic[] = "GWTILES2", released_magic[] = "GWTILES1";

void tile_journal_seal(struct tile_journal_head *head)
{
    memcpy(&head->magic, magic, sizeof head->magic);
    head->checksum = nn_hash64(head, offsetof(struct tile_journal_head, checksum));
}

struct tile_record tile_journal_record(const struct tile_journal_head *head, uint64_t idx,
                                       uint64_t flags)
{
    const uint64_t covered[] = {head->checksum, idx, flags};

    return (struct tile_record){idx, flags, nn_hash64(covered, sizeof covered)};
}

static bool has_magic(const struct tile_journal_head *head, const char *text)
{
    return memcmp(&head->magic, text, sizeof head->magic) == 0;
}

uint64_t tile_journal_salt(const struct tile_journal_head *head)
{
    return has_magic(head, released_magic) ? 0 : head->checksum;
}

static bool is_valid(const struct tile_journal_head *head)
{
    return (has_magic(head, magic) || has_magic(head, released_magic)) &&
           head->checksum == nn_hash64(head, offsetof(struct tile_journal_head, checksum));
}

bool tile_journal_read_head(FILE *file, struct tile_journal_head *out)
{
    return fread(out, sizeof *out, 1, file) == 1 && is_valid(out);
}

bool tile_journal_read_record(FILE *file, const struct tile_journal_head *head,
                              struct tile_record *out)
{
    while (fread(out, sizeof *out, 1, file) == 1)
        if (out->idx < head->tiles &&
            out->checksum == tile_journal_record(head, out->idx, out->flags).checksum)
            return true;
    return false;
}

void tile_journal_seal_plan(struct tile_plan *plan)
{
    plan->checksum = nn_hash64(plan, offsetof(struct tile_plan, checksum));
}

bool tile_journal_read_plan(FILE *file, struct tile_plan *out)
{
    if (fread(out, sizeof *out, 1, file) != 1 ||
        out->checksum != nn_hash64(out, offsetof(struct tile_plan, checksum)))
        return false;
    const bool has_tiles = out->tiling.batch > 0 && out->tiling.m > 0 && out->tiling.n > 0;
    return has_tiles && is_valid(&out->head) && memchr(out->kernel, 0, sizeof out->kernel);
}

void tile_journal_seal_digests(const struct tile_journal_head *head, struct input_digests *digests)
{
    const uint64_t covered[] = {head->checksum,
                                nn_hash64(digests, offsetof(struct input_digests, checksum))};

    digests->checksum = nn_hash64(covered, sizeof covered);
    digests->access_checksum = nn_hash64(digests, offsetof(struct input_digests, access_checksum));
}

bool tile_journal_read_digests(FILE *file, const struct tile_journal_head *head,
                               struct input_digests *out)
{
    *out = (struct input_digests){.checksum = 0};
    if (fread(out, 1, sizeof *out, file) < offsetof(struct input_digests, access))
        return false;
    for (size_t i = 0; i < 2; i++)
        if (out->inputs[i].len > out->inputs[i].file_len)
            return false;
    struct input_digests sealed = *out;
    tile_journal_seal_digests(head, &sealed);
    if (out->access_checksum != sealed.access_checksum)
        memset(out->access, 0, sizeof out->access);
    return out->checksum == sealed.checksum;
}
