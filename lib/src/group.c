/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "group.h"

#include <errno.h>
#include <fenv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { NS_PER_MS = 1000000, FAILED_FLUSH_MS = 1000, LINGER_MS = 500 };

static uint64_t after_ms(uint64_t now_ns, int64_t ms)
{
    return ms < 0 || ms > INT64_MAX / NS_PER_MS ? UINT64_MAX : now_ns + (uint64_t)ms * NS_PER_MS;
}

static uint64_t step(void *context, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct gradwire_group *group = context;
    uint64_t next_ns;

    /* A thread inherits its creator's rounding and subnormal modes, which may differ by rank. */
    if (!group->member.links.ep)
        fesetenv(FE_DFL_ENV);
    next_ns = member_step(&group->member, ep, now_ns);
    if (member_has_left(&group->member))
        rdt_thread_notify(group->thread);
    return next_ns;
}

static void on_socket_failure(void *context, int error)
{
    struct gradwire_group *group = context;
    char what[ERROR_TEXT_MAX];

    snprintf(what, sizeof what, "cannot use its socket: %s", strerror(error));
    member_abort(&group->member, GRADWIRE_ESYS, what);
}

/* `group` is NULL if there was no memory for it. */
static int open_member(struct gradwire_group *group, const struct group_config *config)
{
    struct member_config member = {.rank = config->rank,
                                   .size = config->size,
                                   .dead_ns = after_ms(0, config->dead_ms),
                                   .rendezvous =
                                       config->has_rendezvous ? &config->rendezvous : NULL};

    if (getrandom(&member.instance, sizeof member.instance, 0) < 0)
        return error_set(GRADWIRE_ESYS, "cannot get random bytes: %s", strerror(errno));
    if (!group || !member_open(&group->member, &member))
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a group");
    return 0;
}

int group_open(struct gradwire_group **out, const struct group_config *config)
{
    struct rdt_config endpoint = member_endpoint_config(config->size, after_ms(0, config->dead_ms));
    const struct rdt_uring_config driver = {.size = sizeof driver,
                                            .bind = config->bind,
                                            .impair = config->impair[0] ? config->impair : NULL};
    struct gradwire_group *group = calloc(1, sizeof *group);
    char why[ERROR_TEXT_MAX];
    const struct rdt_thread_config thread = {.size = sizeof thread,
                                             .endpoint = &endpoint,
                                             .driver = &driver,
                                             .step = step,
                                             .on_failure = on_socket_failure,
                                             .ctx = group,
                                             .why = why,
                                             .why_cap = sizeof why};
    int err = open_member(group, config);

    if (err < 0) {
        free(group);
        return err;
    }
    group->config = *config;
    group->pid = getpid();
    endpoint.key = config->has_key ? config->key : NULL;
    err = rdt_thread_start(&group->thread, &thread);
    if (err < 0) {
        member_close(&group->member);
        rdt_wipe(group->config.key, sizeof group->config.key);
        free(group);
        if (err == RDT_EINVAL)
            return error_set(GRADWIRE_EINVAL, "%s", why);
        return error_set(err == RDT_ENOMEM ? GRADWIRE_ENOMEM : GRADWIRE_ESYS, "%s", why);
    }
    group->config.advertised.port = rdt_thread_local(group->thread).port;
    rdt_addr_format(&group->config.advertised, group->address);
    *out = group;
    return 0;
}

static int admit(struct gradwire_group *group, enum call_kind kind,
                 const struct rdt_addr *addresses)
{
    struct links *links = &group->member.links;

    if (kind != CALL_CONNECT) {
        if (links->failure.code == 0 && !group->member.bootstrap.is_done)
            return error_set(GRADWIRE_EINVAL, "%s: gradwire_connect has not completed",
                             call_name(kind));
        return 0;
    }
    if (group->is_connecting)
        return error_set(GRADWIRE_EINVAL, "connect: it has already been called for this group");
    group->is_connecting = true;
    if (addresses)
        memcpy(group->member.bootstrap.addresses, addresses, links->size * sizeof *addresses);
    return 0;
}

static int submit(struct gradwire_group *group, struct gradwire_request *request,
                  const struct rdt_addr *addresses)
{
    int err;

    if (group->pid != getpid())
        return error_set(GRADWIRE_EINVAL, "a group cannot be used in the child of a fork");
    request->has_own_timeout = request->timeout_ms != 0;
    if (!request->has_own_timeout)
        request->timeout_ms = group->config.timeout_ms;
    rdt_thread_lock(group->thread);
    err = admit(group, request->call.kind, addresses);
    if (err == 0) {
        member_submit(&group->member, request);
        rdt_thread_wake(group->thread);
    }
    rdt_thread_unlock(group->thread);
    return err;
}

static int hand_out_or_wait(struct gradwire_request *request, int err,
                            struct gradwire_request **out)
{
    int status = err < 0 ? err : GRADWIRE_PENDING;

    if (err == 0 && out) {
        *out = request;
        return 0;
    }
    while (status == GRADWIRE_PENDING)
        status = gradwire_wait(request, GRADWIRE_FOREVER);
    gradwire_request_free(request);
    return status;
}

int group_connect(struct gradwire_group *group, const struct rdt_addr *addresses,
                  struct gradwire_request **out)
{
    struct gradwire_request *request =
        request_new(CALL_CONNECT, group->config.rank, group->config.size);

    return request ? hand_out_or_wait(request, submit(group, request, addresses), out)
                   : GRADWIRE_ENOMEM;
}

int group_call(struct gradwire_group *group, enum call_kind kind, const struct gradwire_args *args,
               struct gradwire_request **out)
{
    struct gradwire_request *request = request_new(kind, group->config.rank, group->config.size);
    int err;

    if (!request)
        return GRADWIRE_ENOMEM;
    request->timeout_ms = args->timeout_ms;
    err = call_open(&request->call, args);
    return hand_out_or_wait(request, err < 0 ? err : submit(group, request, NULL), out);
}

void gradwire_abort(struct gradwire_group *group)
{
    if (!group || group->pid != getpid())
        return;
    rdt_thread_lock(group->thread);
    member_abort(&group->member, GRADWIRE_EABORTED, "aborted the group");
    rdt_thread_wake(group->thread);
    rdt_thread_unlock(group->thread);
}

void gradwire_close(struct gradwire_group *group)
{
    uint64_t until_ns;

    if (!group || group->pid != getpid())
        return;
    rdt_thread_lock(group->thread);
    until_ns =
        after_ms(rdt_thread_now(group->thread),
                 group->member.links.failure.code ? FAILED_FLUSH_MS : group->config.timeout_ms);
    member_leave(&group->member);
    rdt_thread_wake(group->thread);
    while (!member_has_left(&group->member) && rdt_thread_wait(group->thread, until_ns) == 0)
        continue;
    rdt_thread_unlock(group->thread);
    rdt_thread_stop(group->thread, after_ms(0, LINGER_MS));
    member_close(&group->member);
    rdt_wipe(group->config.key, sizeof group->config.key);
    free(group);
}
