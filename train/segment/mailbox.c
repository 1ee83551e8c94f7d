/* SPDX-License-Identifier: MIT */
#include <train/segment/mailbox.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static_assert(sizeof(struct mail_header) == 32, "no padding");

struct mail *mail_new(const struct mail_header *header, const void *body, size_t len)
{
    struct mail *mail = malloc(sizeof *mail + len);

    if (!mail)
        return NULL;
    *mail = (struct mail){.len = len, .header = *header};
    memcpy(mail->body, body, len);
    return mail;
}

void mail_push(struct mail_queue *queue, struct mail *mail)
{
    mail->next = NULL;
    *(queue->head ? &queue->tail->next : &queue->head) = mail;
    queue->tail = mail;
}

struct mail *mail_pop(struct mail_queue *queue)
{
    struct mail *mail = queue->head;

    if (mail)
        queue->head = mail->next;
    return mail;
}

void mail_move_all(struct mail_queue *to, struct mail_queue *from)
{
    while (from->head)
        mail_push(to, mail_pop(from));
}

void mail_free_all(struct mail_queue *queue)
{
    while (queue->head)
        free(mail_pop(queue));
}

bool mailbox_open(struct mailbox *box, uint32_t chunks, uint32_t workers)
{
    *box = (struct mailbox){
        .chunks = chunks,
        .workers = workers,
        .slots = calloc((size_t)MAIL_KINDS * chunks * workers, sizeof(struct mail *))};
    return box->slots != NULL;
}

void mailbox_close(struct mailbox *box)
{
    for (size_t i = 0; box->slots && i < (size_t)MAIL_KINDS * box->chunks * box->workers; i++)
        mail_free_all(&(struct mail_queue){.head = box->slots[i]});
    free(box->slots);
}

/* The link to it, or the end of its list. */
static struct mail **find(const struct mailbox *box, struct mail_key key)
{
    struct mail **at =
        &box->slots[((size_t)key.kind * box->chunks + key.chunk) * box->workers + key.worker];

    while (*at && key.index != MAIL_ANY && (*at)->header.key.index != key.index)
        at = &(*at)->next;
    return at;
}

bool mailbox_put(struct mailbox *box, struct mail *mail)
{
    const struct mail_key key = mail->header.key;

    if (key.kind >= MAIL_KINDS || key.chunk >= box->chunks || key.worker >= box->workers ||
        *find(box, key)) {
        free(mail);
        return false;
    }
    mail->next = NULL;
    mail->arrival = ++box->arrivals;
    *find(box, key) = mail;
    return true;
}

const struct mail *mailbox_peek(const struct mailbox *box, struct mail_key key)
{
    return *find(box, key);
}

struct mail *mailbox_take(struct mailbox *box, struct mail_key key)
{
    struct mail **at = find(box, key), *mail = *at;

    if (mail)
        *at = mail->next;
    return mail;
}
