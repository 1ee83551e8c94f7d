/* SPDX-License-Identifier: MIT */
#include <train/exchange/mailbox.h>

#include <stdlib.h>

static_assert(sizeof(struct mail_header) == COLLECTIVE_HEADER, "no padding, and any chunk fits");

void mailbox_open(struct mailbox *box, struct segment *segment, uint32_t chunks, uint32_t workers)
{
    const size_t slots = (size_t)MAIL_KINDS * chunks * workers;

    *box = (struct mailbox){.segment = segment,
                            .chunks = chunks,
                            .workers = workers,
                            .slots = segment_zeros(segment, slots * sizeof(struct mail *))};
}

void mailbox_close(struct mailbox *box)
{
    for (size_t i = 0; box->slots && i < (size_t)MAIL_KINDS * box->chunks * box->workers; i++)
        mail_free_all(&(struct mail_queue){.head = box->slots[i]});
}

/* The link to it, or the end of its list. */
static struct mail **find(const struct mailbox *box, struct mail_key key)
{
    struct mail **at =
        &box->slots[((size_t)key.kind * box->chunks + key.chunk) * box->workers + key.worker];

    while (*at && key.index != MAIL_ANY && mail_header_of(*at).key.index != key.index)
        at = &(*at)->next;
    return at;
}

static bool consume(struct mailbox *box, struct mail *mail, bool is_valid)
{
    if (!is_valid)
        outcome_set(&box->segment->outcome, EXCHANGE_BAD_MESSAGE);
    free(mail);
    return is_valid;
}

static void put(struct mailbox *box, struct mail *mail)
{
    const struct mail_key key = mail->len >= sizeof(struct mail_header)
                                    ? mail_header_of(mail).key
                                    : (struct mail_key){.kind = MAIL_KINDS};

    if (key.kind >= MAIL_KINDS || key.chunk >= box->chunks || key.worker >= box->workers ||
        *find(box, key)) {
        consume(box, mail, false);
        return;
    }
    mail->next = NULL;
    mail->arrival = ++box->arrivals;
    *find(box, key) = mail;
}

void mailbox_receive(struct mailbox *box)
{
    while (box->segment->inbox.head)
        put(box, mail_pop(&box->segment->inbox));
}

void mailbox_send(struct mailbox *box, uint32_t rank, struct mail_header header, const void *body,
                  size_t len)
{
    struct segment *segment = box->segment;
    const struct route_group *group = &segment->config->group;
    const uint32_t end = rank == MAIL_ALL_RANKS ? group->size : rank + 1;

    assert(end <= group->size);
    for (uint32_t to = rank == MAIL_ALL_RANKS ? 0 : rank; to < end; to++) {
        struct mail_queue own = {NULL, NULL};
        struct mail *mail =
            mail_add(to == group->rank ? &own : &segment->outbox, to, sizeof header + len);

        if (!mail) {
            outcome_set(&segment->outcome, EXCHANGE_NO_MEMORY);
            return;
        }
        memcpy(mail->bytes, &header, sizeof header);
        memcpy(mail->bytes + sizeof header, body, len);
        if (own.head)
            put(box, mail);
    }
}

const struct mail *mailbox_peek(const struct mailbox *box, struct mail_key key)
{
    return *find(box, key);
}

struct mail_header mail_header_of(const struct mail *mail)
{
    struct mail_header header;

    assert(mail->len >= sizeof header);
    memcpy(&header, mail->bytes, sizeof header);
    return header;
}

/* Its length is then that of its body. */
static struct mail *unlink_mail(struct mailbox *box, struct mail_key key)
{
    struct mail **at = find(box, key), *mail = *at;

    if (mail) {
        *at = mail->next;
        mail->len -= sizeof(struct mail_header);
    }
    return mail;
}

bool mailbox_take(struct mailbox *box, struct mail_key key, void *out, size_t len)
{
    struct mail *mail = unlink_mail(box, key);

    if (mail && mail->len == len)
        memcpy(out, mail->bytes + sizeof(struct mail_header), len);
    return mail && consume(box, mail, mail->len == len);
}

bool mailbox_take_encoded(struct mailbox *box, struct mail_key key, struct vector_range chunk,
                          float *out)
{
    const struct encoding *encoding =
        key.kind == MAIL_PULL ? &box->segment->pulls : &box->segment->pushes;
    struct mail *mail = unlink_mail(box, key);

    return mail && consume(box, mail,
                           encoding_read(encoding, chunk, mail->bytes + sizeof(struct mail_header),
                                         mail->len, out));
}
