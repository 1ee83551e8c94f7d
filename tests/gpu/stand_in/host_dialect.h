/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_HOST_DIALECT_H
#define TESTS_GPU_HOST_DIALECT_H

/* The dialect of nn/src/gpu/kernels/dialect.h for the host's compiler.  launch.c implements it. */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct host_kernel {
    const char *name;
    void (*run_thread)(float *memory, float *shared, const void *job);
    size_t job_len;
    uint32_t thread_count;
    bool has_inputs;
    uint64_t runs;
    struct host_kernel *next;
};

/* Of the thread that is running. */
struct host_position {
    uint32_t thread;
    uint32_t block[3];
    const void *inputs[2];
};

extern struct host_position host_position __attribute__((visibility("hidden")));

void host_add_kernel(struct host_kernel *kernel);
void host_barrier(int line);
void host_commit_copies(void);
void host_wait_for_copies(uint32_t groups_left);
void copy_floats_async(float *to, const float *from, int count, bool is_real);

#define GLOBAL
#define SHARED
#define CONSTANT static const
#define UNROLL
#define ROLLED
#define MAYBE_UNUSED  __attribute__((unused))
#define TEXT_OF(name) #name
#define KERNEL(name, type, threads, blocks)                                                        \
    INLINE void name##_body(float *memory, float *shared, const struct type job);                  \
    static void name##_thread(float *memory, float *shared, const void *job)                       \
    {                                                                                              \
        name##_body(memory, shared, *(const struct type *)job);                                    \
    }                                                                                              \
    __attribute__((constructor)) static void name##_add(void)                                      \
    {                                                                                              \
        static struct host_kernel kernel = {                                                       \
            TEXT_OF(name), name##_thread, sizeof(struct type), (threads), false, 0, NULL};         \
        host_add_kernel(&kernel);                                                                  \
    }                                                                                              \
    INLINE void name##_body(MAYBE_UNUSED float *memory, MAYBE_UNUSED float *shared,                \
                            MAYBE_UNUSED const struct type job)
#define KERNEL_WITH_INPUTS(name, type, threads, blocks)                                            \
    INLINE void name##_body(float *memory, float *shared, const struct type job,                   \
                            const void *first_input, const void *second_input);                    \
    static void name##_thread(float *memory, float *shared, const void *job)                       \
    {                                                                                              \
        name##_body(memory, shared, *(const struct type *)job, host_position.inputs[0],            \
                    host_position.inputs[1]);                                                      \
    }                                                                                              \
    __attribute__((constructor)) static void name##_add(void)                                      \
    {                                                                                              \
        static struct host_kernel kernel = {                                                       \
            TEXT_OF(name), name##_thread, sizeof(struct type), (threads), true, 0, NULL};          \
        host_add_kernel(&kernel);                                                                  \
    }                                                                                              \
    INLINE void name##_body(float *memory, MAYBE_UNUSED float *shared, const struct type job,      \
                            const void *first_input, MAYBE_UNUSED const void *second_input)
#define THREAD                   (+host_position.thread)
#define BLOCK_X                  (+host_position.block[0])
#define BLOCK_Y                  (+host_position.block[1])
#define BLOCK_Z                  (+host_position.block[2])
#define BARRIER()                host_barrier(__LINE__)
#define FMA                      __builtin_fmaf
#define FMA64                    __builtin_fma
#define SQRT                     __builtin_sqrtf
#define SQRT64                   __builtin_sqrt
#define ATOMIC_ADD(word, addend) __atomic_fetch_add(word, addend, __ATOMIC_RELAXED)
#define COPIES_COMMIT()          host_commit_copies()
#define COPIES_WAIT(n)           host_wait_for_copies(n)

typedef struct __attribute__((aligned(16))) {
    float x, y, z, w;
} float4;

#endif
