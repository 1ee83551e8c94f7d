/* SPDX-License-Identifier: MIT */
#include <train/exchange/mail.h>

#include <stdlib.h>
#include <string.h>

struct mail *mail_add(struct mail_queue *queue, uint32_t rank, size_t len)
{
    struct mail *mail = malloc(sizeof *mail + len);

    if (!mail)
        return NULL;
    *mail = (struct mail){.rank = rank, .len = len};
    mail_move_all(queue, &(struct mail_queue){mail, mail});
    return mail;
}

bool mail_add_copy(struct mail_queue *queue, uint32_t rank, const uint8_t *bytes, size_t len)
{
    struct mail *mail = mail_add(queue, rank, len);

    if (mail)
        memcpy(mail->bytes, bytes, len);
    return mail != NULL;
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
    if (!from->head)
        return;
    *(to->head ? &to->tail->next : &to->head) = from->head;
    to->tail = from->tail;
    from->head = NULL;
}

void mail_free_all(struct mail_queue *queue)
{
    while (queue->head)
        free(mail_pop(queue));
}
