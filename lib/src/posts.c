/* SPDX-License-Identifier: MIT */
#include "posts.h"

#include <string.h>

struct chunk_post {
    struct chunk_post *next, **link; /* in the list of those that have begun */
    struct collective_incoming message;
};

/* The engine, and with it every pointer into a caller's vector, ends when the group fails. */
static bool accepts_chunks(const struct posts *posts, const struct peer_link *link)
{
    return posts->sequencer->links->failure.code == 0 && link->is_verified &&
           link->state != LINK_CLOSING;
}

void posts_renew(struct posts *posts, const struct peer_link *link)
{
    struct connection_posts *own = &posts->connections[link->conn.slot];
    struct links *links = posts->sequencer->links;
    const struct link_header header = {.tag = LINK_CHUNK};

    if (own->next || !accepts_chunks(posts, link))
        return;
    struct chunk_post *post = buffers_take(&links->buffers, sizeof *post);
    struct rdt_landing receive = {.cap = COLLECTIVE_HEADER + COLLECTIVE_CHUNK_LEN,
                                  .channel = CHANNEL_COLLECTIVE,
                                  .user = post,
                                  .segments = true};

    /* After a failure here, the pool takes the next chunk. */
    if (!post)
        return;
    *post = (struct chunk_post){.message = {.sender = link->peer->rank}};
    memcpy(&receive.tag, &header, sizeof receive.tag);
    if (rdt_post(links->ep, link->conn, &receive, links->peers.now_ns) == 0)
        own->next = post;
    else
        buffers_give(&links->buffers, post);
}

/* The post of an event's message, which may be the first event of that message. */
static struct chunk_post *post_of(struct posts *posts, const struct peer_link *link,
                                  const struct rdt_event *event)
{
    struct connection_posts *own = &posts->connections[link->conn.slot];
    struct chunk_post *post = event->user;

    if (post != own->next)
        return post;
    post->message.len = event->message_len;
    post->next = own->begun;
    post->link = &own->begun;
    if (post->next)
        post->next->link = &post->next;
    *own = (struct connection_posts){.begun = post};
    posts_renew(posts, link);
    return post;
}

void posts_on_segment(struct posts *posts, const struct peer_link *link,
                      const struct rdt_event *event)
{
    struct chunk_post *post = post_of(posts, link, event);
    size_t stride;
    const size_t count = 1 + rdt_take_segments(posts->sequencer->links->ep, &stride);

    if (!accepts_chunks(posts, link))
        return;
    for (size_t i = 0; i < count; i++)
        collective_on_segment(posts->sequencer->engine, &post->message,
                              event->offset + i * event->len, event->segment + i * stride,
                              event->len);
}

static void free_begun(struct posts *posts, struct chunk_post *post)
{
    struct sequencer *sequencer = posts->sequencer;

    if (sequencer->engine)
        collective_drop_message(sequencer->engine, &post->message);
    *post->link = post->next;
    if (post->next)
        post->next->link = post->link;
    buffers_give(&sequencer->links->buffers, post);
}

void posts_on_end(struct posts *posts, const struct peer_link *link, const struct rdt_event *event)
{
    struct links *links = posts->sequencer->links;

    if (!event->user) /* an offer was cancelled */
        return;
    struct chunk_post *post = post_of(posts, link, event);
    /* No rank cancels a chunk, or sends it with a loss budget. */
    const bool is_whole = event->kind == RDT_EV_MESSAGE && event->missing == 0;

    if (accepts_chunks(posts, link) && is_whole) {
        links->chunk_ns = links->peers.now_ns;
        collective_end_message(posts->sequencer->engine, &post->message);
    } else if (accepts_chunks(posts, link)) {
        links_on_malformed(links, link->peer->rank);
    }
    free_begun(posts, post);
}

void posts_on_closed(struct posts *posts, struct rdt_conn conn)
{
    struct connection_posts *own = &posts->connections[conn.slot];

    while (own->begun)
        free_begun(posts, own->begun);
    if (own->next)
        buffers_give(&posts->sequencer->links->buffers, own->next);
    own->next = NULL;
}
