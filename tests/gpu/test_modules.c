/* SPDX-License-Identifier: MIT */
/* The compiling of modules, with a driver that does nothing else. */
#include "nn/src/gpu/drivers/context.h"
#include "nn/src/gpu/drivers/modules.h"
#include "nn/src/gpu/drivers/support.h"
#include "rig.h"

#include <tests/nn/suite.h>
#include <unistd.h>

static pthread_barrier_t meeting;
static bool meets, refuses_copy;
static _Atomic int compiled;

static int open_context(struct nn_device *device, void **handle)
{
    *handle = device;
    return NN_OK;
}

static void close_context(struct nn_device *device)
{
    (void)device;
}

static int compile(const struct nn_device *device, const struct kernel *kernel, void **module,
                   struct nn_error *error)
{
    (void)device;
    if (meets)
        pthread_barrier_wait(&meeting);
    if (refuses_copy && strcmp(kernel->name, "test_copy") == 0) {
        *error = (struct nn_error){.text = "no copy"};
        return NN_EDEVICE;
    }
    compiled++;
    *module = &meeting;
    return NN_OK;
}

static void open_device(struct nn_device *device)
{
    static const struct driver driver = {
        .open_context = open_context, .close_context = close_context, .compile = compile};

    driver_init_device(device, &driver);
    driver_set_limits(device, SIZE_MAX, UINT64_MAX);
    ck_assert_int_eq(context_join(device, 0), 0);
}

static int load(struct nn_device *device)
{
    const struct test_job job = {0};
    const struct launch launches[] = {rig_launch("test_add", job), rig_launch("test_copy", job),
                                      rig_launch("test_add", job)};

    return modules_load(device, launches, 3);
}

/* In turn, the first compiler would wait for the second for ever. */
START_TEST(modules__compile_at_the_same_time_and_once_for_a_context)
{
    struct nn_device devices[2];

    meets = sysconf(_SC_NPROCESSORS_ONLN) > 1;
    pthread_barrier_init(&meeting, NULL, 2);
    for (size_t i = 0; i < 2; i++) {
        open_device(&devices[i]);
        ck_assert_int_eq(load(&devices[i]), 0);
    }
    ck_assert_int_eq(compiled, 2);
    for (size_t i = 0; i < 2; i++)
        context_leave(&devices[i]);
}
END_TEST

START_TEST(modules__a_failure_is_reported_and_the_context_is_not_kept)
{
    struct nn_device device;

    refuses_copy = true;
    open_device(&device);
    ck_assert_int_eq(load(&device), NN_EDEVICE);
    ck_assert_str_eq(device.error.text, "no copy");
    device.keeps_context = true;
    context_leave(&device);
    refuses_copy = false;
    compiled = 0;
    open_device(&device);
    ck_assert_int_eq(load(&device), 0);
    ck_assert_int_eq(compiled, 2);
    context_leave(&device);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {modules__compile_at_the_same_time_and_once_for_a_context,
                                  modules__a_failure_is_reported_and_the_context_is_not_kept};

    return RUN_SUITE("modules", tests);
}
