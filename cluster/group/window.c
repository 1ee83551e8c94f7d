/* SPDX-License-Identifier: MIT */
#include <cluster/group/window.h>

#include <assert.h>

enum {
    LEN_PER_MEMBER = 512 << 10,
    LEN_PER_NS = 2,       /* of round-trip time: enough for 16 Gbit/s */
    MESSAGE_OVERHEAD = 64 /* so that empty messages count too */
};

/* A long path needs a large window.  On a short one, a small window stays in the cache. */
void window_resize(struct window *window, uint32_t members, uint64_t rtt_ns)
{
    const uint64_t len = (uint64_t)members * LEN_PER_MEMBER + rtt_ns * LEN_PER_NS;

    assert(window->min_len <= WINDOW_LEN_MAX);
    window->len = len < WINDOW_LEN_MAX ? len : WINDOW_LEN_MAX;
    if (window->len < window->min_len)
        window->len = window->min_len;
}

void window_on_sent(struct window *window, size_t len)
{
    window->unacknowledged_len += MESSAGE_OVERHEAD + len;
    if (window->is_ahead)
        window->early_len += len;
}

void window_on_released(struct window *window, size_t len)
{
    assert(window->unacknowledged_len >= MESSAGE_OVERHEAD + len);
    window->unacknowledged_len -= MESSAGE_OVERHEAD + len;
}

bool window_has_capacity(const struct window *window)
{
    return window->unacknowledged_len < window->len;
}

bool window_allows_catch_up(const struct window *window)
{
    return window->unacknowledged_len < 2 * window->len;
}

void window_set_ahead(struct window *window, bool is_ahead)
{
    window->is_ahead = is_ahead;
    if (!is_ahead)
        window->early_len = 0;
}

bool window_allows_early(const struct window *window)
{
    return window->early_len < WINDOW_EARLY_MAX;
}

void window_on_packed(struct window *window, size_t saved_len)
{
    if (window->is_ahead)
        window->early_len += saved_len;
}
