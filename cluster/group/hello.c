/* SPDX-License-Identifier: MIT */
#include <cluster/group/hello.h>

#include <cluster/util/bytes.h>

enum { HELLO_MAGIC = 0x42494c47 /* "GLIB" */ };

/* Returns whether the fields that every version has are there. */
static bool wire_hello(struct wire_cursor *c, struct hello *hello)
{
    uint32_t magic = HELLO_MAGIC;

    wire_u32(c, &magic);
    wire_u32(c, &hello->from.version);
    wire_u32(c, &hello->from.size);
    wire_u32(c, &hello->from.id);
    wire_u32(c, &hello->to);
    const bool has_prefix = !c->failed && magic == HELLO_MAGIC;
    wire_u64(c, &hello->from.run_id);
    wire_u64(c, &hello->from.instance);
    wire_u64(c, &hello->to_instance);
    return has_prefix;
}

void hello_write(const struct hello *hello, uint8_t out[HELLO_LEN])
{
    struct wire_cursor w = wire_writer(out, HELLO_LEN);
    struct hello copy = *hello;

    wire_hello(&w, &copy);
    assert(w.len == HELLO_LEN);
}

enum hello_result hello_read(struct hello *out, const struct identity *self, const uint8_t *bytes,
                             size_t len)
{
    struct wire_cursor r = wire_reader(bytes, len);
    const struct identity *from = &out->from;
    const bool has_prefix = wire_hello(&r, out);

    if (has_prefix && from->version != self->version)
        return HELLO_WRONG_VERSION;
    if (!has_prefix || !read_done(&r))
        return HELLO_MALFORMED;
    if (out->to_instance != 0 && out->to_instance != self->instance)
        return HELLO_MISDIRECTED;
    if (from->size != self->size || from->run_id != self->run_id)
        return HELLO_WRONG_GROUP;
    if (out->to != self->id || from->id == self->id || (self->size > 0 && from->id >= self->size))
        return HELLO_WRONG_ID;
    return HELLO_OK;
}

uint64_t hello_receiver(const uint8_t *bytes, size_t len)
{
    struct wire_cursor r = wire_reader(bytes, len);
    struct hello hello = {.to = 0};

    return wire_hello(&r, &hello) && read_done(&r) ? hello.to_instance : 0;
}
