/* SPDX-License-Identifier: MIT */
#include <cluster/group/hello.h>

#include <cluster/util/bytes.h>

enum { HELLO_MAGIC = 0x42494c47 /* "GLIB" */ };

void hello_write(const struct hello *hello, uint8_t out[HELLO_LEN])
{
    struct wire_writer w = wire_writer(out, HELLO_LEN);

    write_u32(&w, HELLO_MAGIC);
    write_u32(&w, hello->from.version);
    write_u32(&w, hello->from.size);
    write_u32(&w, hello->from.id);
    write_u32(&w, hello->to);
    write_u64(&w, hello->from.run_id);
    write_u64(&w, hello->from.instance);
    assert(w.len == HELLO_LEN);
}

enum hello_result hello_read(struct hello *out, const struct identity *self, const uint8_t *bytes,
                             size_t len)
{
    struct wire_reader r = wire_reader(bytes, len);
    struct identity *from = &out->from;
    const uint32_t magic = read_u32(&r);
    bool has_prefix; /* the fields that every version has */

    from->version = read_u32(&r);
    from->size = read_u32(&r);
    from->id = read_u32(&r);
    out->to = read_u32(&r);
    has_prefix = !r.failed && magic == HELLO_MAGIC;
    from->run_id = read_u64(&r);
    from->instance = read_u64(&r);
    if (has_prefix && from->version != self->version)
        return HELLO_WRONG_VERSION;
    if (!has_prefix || !read_done(&r))
        return HELLO_MALFORMED;
    if (from->size != self->size || from->run_id != self->run_id)
        return HELLO_WRONG_GROUP;
    if (out->to != self->id || from->id == self->id || (self->size > 0 && from->id >= self->size))
        return HELLO_WRONG_ID;
    return HELLO_OK;
}
