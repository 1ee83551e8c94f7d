/* SPDX-License-Identifier: MIT */
/* Loads, stores, atomic operations, and the conversions of addresses. */
#include "warp.h"

#include <string.h>

enum { ELEMENTS_MAX = 4 };

/* A copy of constant length is one instruction of the host. */
static void copy_element(void *to, const void *from, size_t len)
{
    if (len == 4)
        memcpy(to, from, 4);
    else
        memcpy(to, from, len);
}

static char *locate(const struct warp *warp, const struct instruction *in, uint32_t lane,
                    const struct operand *address, size_t len)
{
    return warp_locate(warp, in, lane, in->space, warp_address(warp, address, lane), len);
}

static void load(struct warp *warp, const struct instruction *in)
{
    const size_t count = in->operand_count - 1, len = in->type.bits / 8;
    uint64_t values[ELEMENTS_MAX][LANES];

    EACH_ACTIVE_LANE (lane, warp) {
        const char *bytes = locate(warp, in, lane, &in->operands[count], count * len);

        for (size_t i = 0; i < count; i++) {
            uint64_t bits = 0;

            copy_element(&bits, bytes + i * len, len);
            values[i][lane] = extend(in->type, bits);
        }
    }
    for (size_t i = 0; i < count; i++)
        warp_write(warp, &in->operands[i], values[i]);
}

static void store(struct warp *warp, const struct instruction *in)
{
    const size_t count = in->operand_count - 1, len = in->type.bits / 8;

    EACH_ACTIVE_LANE (lane, warp) {
        char *bytes = locate(warp, in, lane, &in->operands[0], count * len);

        for (size_t i = 0; i < count; i++)
            copy_element(bytes + i * len, &warp_read(warp, &in->operands[1 + i])[lane], len);
    }
}

static void add_atomically(struct warp *warp, const struct instruction *in)
{
    const size_t len = in->type.bits / 8;
    uint64_t earlier[LANES] = {0};

    EACH_ACTIVE_LANE (lane, warp) {
        char *bytes = locate(warp, in, lane, &in->operands[1], len);

        copy_element(&earlier[lane], bytes, len);
        const uint64_t sum = earlier[lane] + warp_read(warp, &in->operands[2])[lane];
        copy_element(bytes, &sum, len);
    }
    warp_write(warp, &in->operands[0], earlier);
}

LANEWISE(to_generic, a + generic_window(in->space))
LANEWISE(from_generic, a - generic_window(in->space))

const struct opcode memory_opcodes[] = {{"ld.SPACE.ANY", "va", load},
                                        {"ld.SPACE.v2.ANY", "{vv}a", load},
                                        {"ld.SPACE.v4.ANY", "{vvvv}a", load},
                                        {"ld.SPACE.nc.ANY", "va", load},
                                        {"st.SPACE.ANY", "av", store},
                                        {"st.SPACE.v2.ANY", "a{vv}", store},
                                        {"st.SPACE.v4.ANY", "a{vvvv}", store},
                                        {"atom.SPACE.add.INT", "vav", add_atomically},
                                        {"cvta.SPACE.u64", "vv", to_generic},
                                        {"cvta.to.SPACE.u64", "vv", from_generic},
                                        {0}};
