/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* pthread_getattr_np */

#include <python/native/stack.h>

#include <cluster/runtime/background.h>

#include <pthread.h>
#include <stdint.h>

enum { NEEDED_LEN = 1 << 20 }; /* see nn_inference_scratch_open */

struct stack {
    void *lowest;
    size_t len; /* 0: it is unknown */
};

static struct stack find_stack(void)
{
    struct stack stack = {.len = 0};
    pthread_attr_t attributes;

    if (pthread_getattr_np(pthread_self(), &attributes) == 0) {
        pthread_attr_getstack(&attributes, &stack.lowest, &stack.len);
        pthread_attr_destroy(&attributes);
    }
    return stack;
}

/* A coroutine may run on a stack that is not its thread's, and whose size is unknown. */
static bool has_space(void)
{
    static _Thread_local struct stack stack; /* finding that of the main thread reads a file */

    if (stack.len == 0)
        stack = find_stack();
    const uintptr_t free_len = (uintptr_t)__builtin_frame_address(0) - (uintptr_t)stack.lowest;

    return free_len >= NEEDED_LEN && free_len <= stack.len;
}

bool compute_with_stack(void *(*run)(void *arg), void *arg)
{
    pthread_t thread;

    if (has_space()) {
        run(arg);
        return true;
    }
    if (background_start(&thread, 2 * (size_t)NEEDED_LEN, run, arg) != 0)
        return false;
    pthread_join(thread, NULL);
    return true;
}
