/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/matrix_client.h>

#include <blocks/matrix_device.h>
#include <cluster/util/machine.h>
#include <cluster/util/text.h>
#include <coordinator/listen/unix_listener.h>
#include <coordinator/serve/call.h>

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { LAYOUTS_MAX = 1 + SERVICE_TERMS_MAX, BRIEF_COST_MAX = 1 << 26 };

struct client_call {
    struct call call;
    bool is_pending;
    uint32_t id;
};

struct client {
    struct regions regions;
    uint64_t key;
    int fd;          /* -1: the client has gone */
    bool has_input;  /* it may send more */
    int finished[2]; /* a pipe of the indices of calls, a byte each */
    uint32_t pending;
    /* The message that is being handled, and the layouts at its end. */
    uint8_t message[sizeof(struct service_request) + sizeof(struct service_layout[LAYOUTS_MAX])];
    struct service_layout layouts[LAYOUTS_MAX];
    struct client_call calls[SERVICE_PENDING_MAX];
};

static bool send_reply(int fd, const struct service_reply *reply)
{
    return send(fd, reply, sizeof *reply, MSG_DONTWAIT | MSG_NOSIGNAL) == sizeof *reply;
}

static void disconnect(struct client *client)
{
    client->fd = -1;
    client->has_input = false;
    for (size_t i = 0; i < SERVICE_PENDING_MAX; i++)
        if (client->calls[i].is_pending)
            client->calls[i].call.operation.cancelled = true;
}

/* The socket holds a reply and a progress report for each pending request, so it fills only if the
 * client exceeds its limit without reading. */
static void answer(struct client *client, const struct service_reply *reply)
{
    if (client->fd >= 0 && !send_reply(client->fd, reply))
        disconnect(client);
}

/* ---------- calls ---------- */

static void on_finished(struct operation *operation)
{
    const struct client *client = operation->context;
    const uint8_t idx = (uint8_t)((struct client_call *)operation - client->calls);
    const ssize_t written = write(client->finished[1], &idx, sizeof idx);

    assert(written == sizeof idx);
}

static void answer_finished(struct client *client)
{
    uint8_t idx;

    if (read(client->finished[0], &idx, sizeof idx) != sizeof idx)
        return;
    struct client_call *slot = &client->calls[idx];
    struct service_reply reply = {.id = slot->id};

    call_finish(&slot->call, &client->regions, &reply);
    slot->is_pending = false;
    client->pending--;
    client->regions.service->pending--;
    answer(client, &reply);
}

static enum operation_where default_where(const struct matrix_service *service,
                                          const struct block *block)
{
    const bool is_long = service->local_cost_max > 0 && block_has_factors(block) &&
                         block_cost(block) > service->local_cost_max;

    return is_long ? OPERATION_NODES : service->where;
}

static bool are_in_memory(const struct call_operand *operands, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (!operands[i].part.region->bytes)
            return false;
    return true;
}

/* A file or a device may stall. */
static bool is_brief(const struct call *call)
{
    const struct block *block = &call->operation.block;
    const struct call_operands *operands = &call->operands;

    if (block->has_device || block_cost(block) > BRIEF_COST_MAX)
        return false;
    if (call->op->may_be_slow && call->op->may_be_slow(block))
        return false;
    return are_in_memory(operands->in, operands->count) &&
           are_in_memory(operands->results, operands->result_count);
}

static void start_call(struct client *client, const struct service_request *request,
                       const struct service_layout *layouts, struct service_reply *reply)
{
    struct matrix_service *service = client->regions.service;
    struct client_call *slot = client->calls;
    struct block block;

    if (!call_describe(&block, request, reply))
        return;
    /* A client's first request is always taken, so that others cannot shut it out. */
    if (client->pending == SERVICE_PENDING_MAX ||
        (client->pending > 0 && service->pending >= MATRIX_PENDING_MAX)) {
        reply_fail(reply, SERVICE_FULL, "the queue is full: %d requests per client, %d in all",
                   SERVICE_PENDING_MAX, MATRIX_PENDING_MAX);
        return;
    }
    while (slot->is_pending)
        slot++;
    block.has_device = matrix_device_takes(service->device, &block);
    slot->call.operation =
        (struct operation){.block = block,
                           .where = request->where ? (enum operation_where)request->where
                                                   : default_where(service, &block),
                           .client = client->key,
                           .finished = on_finished,
                           .context = client};
    if (!call_open(&slot->call, &client->regions, request, layouts, reply))
        return;
    slot->call.operation.is_brief = is_brief(&slot->call);
    slot->id = request->id;
    slot->is_pending = true;
    client->pending++;
    service->pending++;
    dispatch_loop_submit(service->loop, &slot->call.operation);
}

static void cancel_call(struct client *client, uint32_t id)
{
    for (size_t i = 0; i < SERVICE_PENDING_MAX; i++)
        if (client->calls[i].is_pending && client->calls[i].id == id)
            client->calls[i].call.operation.cancelled = true;
}

static void report_progress(struct client *client, uint32_t id)
{
    for (size_t i = 0; i < SERVICE_PENDING_MAX; i++) {
        const struct client_call *slot = &client->calls[i];
        struct service_reply reply = {.status = SERVICE_RUNNING, .id = id};

        if (!slot->is_pending || slot->id != id)
            continue;
        reply.blocks = slot->call.operation.blocks;
        reply.done_blocks = slot->call.operation.done;
        answer(client, &reply);
    }
}

/* ---------- messages ---------- */

/* The layouts that follow the request in a message of this length, or NULL. */
static const struct service_layout *layouts_of(struct client *client,
                                               const struct service_request *request, size_t len)
{
    const size_t request_len = service_request_len(request);
    const size_t layouts_len = service_layouts_len(request);

    if (layouts_len == 0 || len != request_len + layouts_len)
        return NULL;
    return memcpy(client->layouts, client->message + request_len, layouts_len);
}

static void on_request(struct client *client, const struct service_request *request, size_t len,
                       int fd)
{
    struct service_reply reply = {.id = request->id};
    const bool is_call = call_op_of(request->kind) != NULL;
    const bool has_reply = request->kind != SERVICE_RELEASE && request->kind != SERVICE_CANCEL &&
                           request->kind != SERVICE_PROGRESS;
    const struct service_layout *layouts = layouts_of(client, request, len);

    if (!layouts && len != service_request_len(request))
        reply_fail(&reply, SERVICE_INVALID, "malformed request of %zu bytes", len);
    else if (request->kind == SERVICE_ATTACH)
        regions_attach(&client->regions, request->out.region, fd, &reply);
    else if (request->kind == SERVICE_ATTACH_FILE)
        regions_attach_file(&client->regions, request, fd, &reply);
    else if (request->kind == SERVICE_CACHE || request->kind == SERVICE_CACHE_TYPED)
        regions_cache(&client->regions, request, layouts, &reply);
    else if (request->kind == SERVICE_RELEASE)
        regions_release(&client->regions, request->out.region);
    else if (request->kind == SERVICE_CANCEL)
        cancel_call(client, request->id);
    else if (request->kind == SERVICE_PROGRESS)
        report_progress(client, request->id);
    else
        start_call(client, request, layouts, &reply);
    if (reply.status != SERVICE_OK || (!is_call && has_reply))
        answer(client, &reply);
}

static void receive(struct client *client)
{
    struct service_request request = {.kind = 0};
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    struct iovec part = {client->message, sizeof client->message};
    /* There is room for exactly one descriptor; the kernel closes any others. */
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = CMSG_LEN(sizeof(int))};
    const ssize_t len = recvmsg(client->fd, &message, MSG_DONTWAIT | MSG_TRUNC | MSG_CMSG_CLOEXEC);
    const struct cmsghdr *header = len >= 0 ? CMSG_FIRSTHDR(&message) : NULL;
    int fd = -1;

    if (header && header->cmsg_type == SCM_RIGHTS)
        memcpy(&fd, control + CMSG_LEN(0), sizeof fd);
    if (len > 0) {
        memcpy(&request, client->message,
               (size_t)len < sizeof request ? (size_t)len : sizeof request);
        on_request(client, &request, (size_t)len, fd);
    } else if (len == 0 || (errno != EAGAIN && errno != EINTR)) {
        client->has_input = false;
    }
    if (fd >= 0)
        close(fd);
}

static void greet(struct client *client)
{
    const struct matrix_device *device = client->regions.service->device;
    struct service_reply greeting = {.id = SERVICE_VERSION};

    if (matrix_device_is_named(device)) {
        text_format(greeting.method.device, sizeof greeting.method.device, "%s",
                    matrix_device_name(device));
    }
    answer(client, &greeting);
}

void matrix_client_serve(void *service, int fd)
{
    struct client *client = calloc(1, sizeof *client);

    if (!client || pipe2(client->finished, O_CLOEXEC) < 0) {
        free(client);
        return;
    }
    client->regions.service = service;
    client->regions.client_fd = fd;
    client->key = dispatch_loop_new_key(client->regions.service->loop);
    client->fd = fd;
    client->has_input = true;
    greet(client);
    while (client->has_input || client->pending > 0) {
        struct pollfd fds[] = {{client->finished[0], POLLIN, 0},
                               {client->fd, client->has_input ? POLLIN : 0, 0}};

        poll(fds, 2, -1);
        if (fds[0].revents)
            answer_finished(client);
        else if (fds[1].revents & (POLLHUP | POLLERR))
            disconnect(client);
        else if (fds[1].revents)
            receive(client);
    }
    for (uint32_t id = 0; id < SERVICE_REGIONS; id++)
        regions_release(&client->regions, id);
    close(client->finished[0]);
    close(client->finished[1]);
    free(client);
}

void matrix_client_refuse(int fd, bool is_full)
{
    struct service_reply reply = {.id = SERVICE_VERSION};

    if (is_full)
        reply_fail(&reply, SERVICE_FULL, "too many clients; the maximum is %d",
                   UNIX_CONNECTIONS_MAX);
    else
        reply_fail(&reply, SERVICE_FULL,
                   "too many clients; the service cannot start a thread " MACHINE_THREADS_HINT);
    send_reply(fd, &reply);
}
