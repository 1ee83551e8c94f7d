/* SPDX-License-Identifier: MIT */
/* Libraries and devices that the drivers cannot use.  dlopen and dlsym are mocks. */
#include "nn/internal/device.h"
#include "nn/src/gpu/drivers/kernel_table.h"
#include "nn/src/gpu/drivers/opencl_api.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { OPENCL_NOT_FOUND = -1 };

static const struct refusal {
    enum nn_device_kind kind;
    bool lacks_library;
    const char *missing_symbol;
    uint64_t device_type, single_config, double_config;
    const char *message;
} refusals[] = {
    {NN_DEVICE_CUDA, .lacks_library = true, .message = "NVIDIA's driver was not found"},
    {NN_DEVICE_CUDA, .missing_symbol = "cuGraphInstantiateWithFlags",
     .message = "too old, as it lacks cuGraphInstantiateWithFlags; version 470 or later"},
    {NN_DEVICE_OPENCL, .lacks_library = true, .message = "OpenCL could not be loaded"},
    {NN_DEVICE_OPENCL, .missing_symbol = "clEnqueueMarkerWithWaitList",
     .message = "version 1.2 or later is needed"},
    {NN_DEVICE_OPENCL, .message = "no OpenCL device was found"},
    {NN_DEVICE_OPENCL, .device_type = OPENCL_TYPE_GPU, .single_config = OPENCL_CORRECT_DIVISION,
     .message = "lacks double precision"},
    {NN_DEVICE_OPENCL, .device_type = OPENCL_TYPE_CPU, .double_config = 1,
     .message = "lacks correctly rounded division"}};

static const struct refusal *mocked;
static int object;

static int get_platforms(unsigned capacity, void **platforms, unsigned *count)
{
    ck_assert_uint_gt(capacity, 0);
    platforms[0] = &object;
    *count = 1;
    return OPENCL_OK;
}

static int get_devices(void *platform, uint64_t type, unsigned capacity, void **ids,
                       unsigned *count)
{
    (void)platform;
    return type == mocked->device_type ? get_platforms(capacity, ids, count) : OPENCL_NOT_FOUND;
}

static int get_info(void *id, unsigned what, size_t capacity, void *value, const size_t *len)
{
    (void)id, (void)len;
    if (what == OPENCL_INFO_SINGLE_CONFIG)
        memcpy(value, &mocked->single_config, capacity);
    if (what == OPENCL_INFO_DOUBLE_CONFIG)
        memcpy(value, &mocked->double_config, capacity);
    return OPENCL_OK;
}

void *mock_dlopen(const char *name, int flags) __asm__("__wrap_dlopen");
void *mock_dlsym(void *library, const char *name) __asm__("__wrap_dlsym");

void *mock_dlopen(const char *name, int flags)
{
    (void)name, (void)flags;
    return mocked->lacks_library ? NULL : &object;
}

void *mock_dlsym(void *library, const char *name)
{
    void (*function)(void) = abort;
    void *address;

    (void)library;
    if (mocked->missing_symbol && strcmp(name, mocked->missing_symbol) == 0)
        return NULL;
    if (strcmp(name, "clGetPlatformIDs") == 0)
        function = (void (*)(void))get_platforms;
    else if (strcmp(name, "clGetDeviceIDs") == 0)
        function = (void (*)(void))get_devices;
    else if (strcmp(name, "clGetDeviceInfo") == 0)
        function = (void (*)(void))get_info;
    memcpy(&address, &function, sizeof address);
    return address;
}

static void check_refusal(const struct refusal *refusal)
{
    struct nn_device *device = NULL;
    struct nn_error error;

    mocked = refusal;
    ck_assert_int_eq(nn_device_acquire(&device, refusal->kind, 0, &error), NN_EMISSING);
    ck_assert_ptr_null(device);
    ck_assert_msg(strstr(error.text, refusal->message), "%s", error.text);
}

START_TEST(drivers__say_what_is_missing)
{
    check_refusal(&refusals[_i]);
}
END_TEST

START_TEST(cuda__says_that_the_build_has_no_ptx)
{
    static const struct refusal refusal = {NN_DEVICE_CUDA, .missing_symbol = "stand_in_has_kernels",
                                           .message = "install clang, and build again"};

    check_refusal(&refusal);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("driver_refusals");
    TCase *tests = tcase_create("driver_refusals");

    tcase_add_loop_test(tests, drivers__say_what_is_missing, 0, sizeof refusals / sizeof *refusals);
    if (!kernel_table.has_ptx) /* as in the builds with sanitizers */
        tcase_add_test(tests, cuda__says_that_the_build_has_no_ptx);
    suite_add_tcase(suite, tests);

    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
