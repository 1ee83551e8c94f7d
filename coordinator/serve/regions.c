/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/regions.h>

#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>

enum { SHARED_MAX = 512 }; /* so that all clients together stay below vm.max_map_count */

void reply_fail(struct service_reply *reply, enum service_status status, const char *format, ...)
{
    va_list args;

    reply->status = status;
    va_start(args, format);
    vsnprintf(reply->text, sizeof reply->text, format, args);
    va_end(args);
}

static bool is_free(const struct regions *regions, uint32_t id, struct service_reply *reply)
{
    if (id < SERVICE_REGIONS && !regions->table[id])
        return true;
    reply_fail(reply, SERVICE_INVALID, "region %" PRIu32 " is not free (allowed: 0 to %d)", id,
               SERVICE_REGIONS - 1);
    return false;
}

/* Touching a mapping raises SIGBUS if its file has shrunk, or is of huge pages and none is left.
 * Returns 0 unless neither can happen. */
static size_t safe_len(int fd)
{
    const int seals = fcntl(fd, F_GET_SEALS);
    struct statfs system;
    struct stat info;

    if (seals < 0 || !(seals & F_SEAL_SHRINK) || fstat(fd, &info) < 0 || fstatfs(fd, &system) < 0)
        return 0;
    return system.f_type == TMPFS_MAGIC ? (size_t)info.st_size : 0;
}

void regions_attach(struct regions *regions, uint32_t id, int fd, struct service_reply *reply)
{
    const size_t len = safe_len(fd);

    if (!is_free(regions, id, reply))
        return;
    if (len == 0) {
        reply_fail(reply, SERVICE_INVALID, "expected a non-empty memfd with F_SEAL_SHRINK");
        return;
    }
    const bool fits = regions->shared_count < SHARED_MAX &&
                      len <= regions->service->memory - regions->shared_bytes;
    struct region *region = fits ? malloc(sizeof *region) : NULL;
    void *bytes = region ? mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0) : MAP_FAILED;
    if (!region || bytes == MAP_FAILED) {
        free(region);
        reply_fail(reply, SERVICE_FULL,
                   "cannot share %zu more bytes; the maximum is %" PRIu64 " bytes in %d buffers",
                   len, regions->service->memory, SHARED_MAX);
        return;
    }
    *region = (struct region){.bytes = bytes, .len = len, .users = 1};
    regions->table[id] = region;
    regions->shared_bytes += len;
    regions->shared_count++;
}

void regions_cache(struct regions *regions, const struct service_request *request,
                   struct service_reply *reply)
{
    struct matrix_service *service = regions->service;
    const size_t len = request->n;
    struct region *source = is_free(regions, request->out.region, reply)
                                ? regions_use(regions, request->operands, len, reply)
                                : NULL;

    if (!source)
        return;
    struct region *region = malloc(sizeof *region);
    service->cached += len;
    uint8_t *bytes = service->cached <= service->memory / 2 ? malloc(len) : NULL;
    if (region && bytes) {
        memcpy(bytes, source->bytes + request->operands->offset, len);
        *region = (struct region){bytes, len, dispatch_loop_new_key(service->loop), 1};
        regions->table[request->out.region] = region;
    } else {
        free(region);
        free(bytes);
        service->cached -= len;
        reply_fail(reply, SERVICE_FULL,
                   "cannot cache %zu more bytes; the maximum for all clients is %" PRIu64, len,
                   service->memory / 2);
    }
    regions_unuse(regions, source);
}

struct region *regions_use(struct regions *regions, const struct service_operand *operand,
                           size_t len, struct service_reply *reply)
{
    struct region *region =
        operand->region < SERVICE_REGIONS ? regions->table[operand->region] : NULL;

    if (!region) {
        reply_fail(reply, SERVICE_INVALID, "region %" PRIu32 " is unknown or was released",
                   operand->region);
        return NULL;
    }
    if (len == 0 || len > region->len || operand->offset > region->len - len ||
        (region->key != 0 && len != region->len)) {
        reply_fail(reply, SERVICE_INVALID,
                   "an operand needs %zu bytes at offset %" PRIu64 ", but its memory has %zu", len,
                   operand->offset, region->len);
        return NULL;
    }
    region->users++;
    return region;
}

void regions_unuse(struct regions *regions, struct region *region)
{
    if (--region->users > 0)
        return;
    if (region->key != 0) {
        dispatch_loop_forget(regions->service->loop, region->key);
        regions->service->cached -= region->len;
        free(region->bytes);
    } else {
        munmap(region->bytes, region->len);
        regions->shared_bytes -= region->len;
        regions->shared_count--;
    }
    free(region);
}

void regions_release(struct regions *regions, uint32_t id)
{
    if (id >= SERVICE_REGIONS || !regions->table[id])
        return;
    regions_unuse(regions, regions->table[id]);
    regions->table[id] = NULL;
}
