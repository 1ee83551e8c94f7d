/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_PTX_WARP_H
#define TESTS_GPU_PTX_WARP_H

/*
 * What an instruction sees: the registers and the memory of 32 threads.
 *
 * DESIGN: an instruction runs for a whole warp at once, which shares the cost of dispatching it.  A
 * register has 64 bits for each lane, of which those beyond its own width are zero.
 */
#include "../guarded.h"
#include "program.h"

#define ALL_LANES UINT32_MAX

enum { GLOBAL_REGIONS = 4, COPIES_IN_FLIGHT_MAX = 512 };

struct block {
    const struct ptx_program *program;
    uint32_t idx[3];
    struct guarded globals[GLOBAL_REGIONS]; /* all the global memory that the launch may use */
    struct guarded shared, parameters;
};

struct async_copy {
    char *to;
    const char *from; /* NULL: zeros */
    uint32_t len, group;
};

/* The copies of one thread that have not arrived, from the oldest on. */
struct copy_queue {
    uint32_t count, committed_groups;
    struct async_copy all[COPIES_IN_FLIGHT_MAX];
};

struct warp {
    const struct block *block;
    uint32_t first_thread;
    uint32_t active;              /* a bit for each lane that executes the instruction */
    uint64_t (*registers)[LANES]; /* (program->register_count) */
    char *local;                  /* (LANES, program->local_len) */
    struct copy_queue copies[LANES];
};

#define EACH_LANE(lane) for (uint32_t lane = 0; (lane) < LANES; (lane)++)
#define EACH_ACTIVE_LANE(lane, warp)                                                               \
    EACH_LANE (lane)                                                                               \
        if ((warp)->active >> (lane)&1)

static inline uint32_t lowest_lane(uint32_t lanes)
{
    return (uint32_t)__builtin_ctz(lanes);
}

/* An operand that an instruction lacks reads as %tid.x. */
static inline const uint64_t *warp_read(const struct warp *warp, const struct operand *operand)
{
    return operand->constant ? operand->constant : warp->registers[operand->idx];
}

static inline uint64_t warp_address(const struct warp *warp, const struct operand *address,
                                    uint32_t lane)
{
    return warp_read(warp, address)[lane] + (uint64_t)address->offset;
}

/* Sets the active lanes. */
void warp_write(struct warp *warp, const struct operand *operand, const uint64_t values[LANES]);

/* The host's address of `len` bytes at this lane's `address`, which must be a multiple of `len`. */
char *warp_locate(const struct warp *warp, const struct instruction *in, uint32_t lane,
                  enum space space, uint64_t address, size_t len);

/* What cvta adds to an address of this space. */
uint64_t generic_window(enum space space);

_Noreturn void warp_fail(const struct warp *warp, const struct instruction *in, uint32_t lane,
                         const char *fault);

/* The low bits that a type has, extended by its sign or by zeros. */
static inline uint64_t extend(struct type type, uint64_t bits)
{
    const uint64_t mask = UINT64_MAX >> (64 - type.bits);
    const uint64_t sign = type.kind == 's' ? (uint64_t)1 << (type.bits - 1) : 0;

    return ((bits & mask) ^ sign) - sign;
}

/* Defines an instruction whose result is an expression of the bits a, b and c of its sources.  It
 * is also computed for inactive lanes, so it must not trap. */
#define LANEWISE(name, expression)                                                                 \
    static void name(struct warp *warp, const struct instruction *in)                              \
    {                                                                                              \
        const uint64_t *all_a = warp_read(warp, &in->operands[1]);                                 \
        const uint64_t *all_b = warp_read(warp, &in->operands[2]);                                 \
        const uint64_t *all_c = warp_read(warp, &in->operands[3]);                                 \
        uint64_t results[LANES];                                                                   \
                                                                                                   \
        EACH_LANE (lane) {                                                                         \
            const uint64_t a = all_a[lane], b = all_b[lane], c = all_c[lane];                      \
                                                                                                   \
            (void)b, (void)c;                                                                      \
            results[lane] = (expression);                                                          \
        }                                                                                          \
        warp_write(warp, &in->operands[0], results);                                               \
    }

#endif
