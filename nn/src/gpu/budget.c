/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: an idle user gives up on the thread that needs its memory, which holds the lock of the
 * list for that.  The user takes the same lock to wake up, so it finds itself whole or closed.
 */
#include "budget.h"

#include "drivers/context.h"

#include <pthread.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct nn_idle_user *oldest;

static void forget_users(void)
{
    pthread_mutex_init(&lock, NULL);
    oldest = NULL;
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, forget_users);
}

static void lock_users(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&lock);
}

/* Returns the end of the list if the user is not in it. */
static struct nn_idle_user **place_of(const struct nn_idle_user *user)
{
    struct nn_idle_user **place = &oldest;

    while (*place && *place != user)
        place = &(*place)->next;
    return place;
}

void nn_idle_begin(struct nn_idle_user *user)
{
    lock_users();
    user->next = NULL;
    *place_of(user) = user;
    pthread_mutex_unlock(&lock);
}

void nn_idle_end(struct nn_idle_user *user)
{
    lock_users();
    struct nn_idle_user **place = place_of(user);

    if (*place)
        *place = user->next;
    pthread_mutex_unlock(&lock);
}

uint64_t budget_idle_len(const struct nn_device *device)
{
    uint64_t len = 0;

    lock_users();
    for (const struct nn_idle_user *user = oldest; user; user = user->next)
        len += user->device->context == device->context ? user->device->used_len : 0;
    pthread_mutex_unlock(&lock);
    return len;
}

static bool close_oldest(const struct device_context *context)
{
    struct nn_idle_user **place = &oldest;

    lock_users();
    while (*place && (*place)->device->context != context)
        place = &(*place)->next;
    struct nn_idle_user *user = *place;

    if (user) {
        *place = user->next;
        user->give_up(user->argument);
    }
    pthread_mutex_unlock(&lock);
    return user != NULL;
}

bool budget_make_room(struct nn_device *device, uint64_t len)
{
    while (device->driver->free_len(device) < len)
        if (!close_oldest(device->context))
            return false;
    return true;
}

void nn_idle_give_up_all(const struct nn_device *device)
{
    const struct device_context *context = device->context; /* the device may be an idle user's */

    while (close_oldest(context))
        continue;
}
