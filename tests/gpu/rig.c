/* SPDX-License-Identifier: MIT */
#include "rig.h"

#include <stdio.h>
#include <string.h>

int rig_open(struct rig *rig, enum nn_device_kind kind, uint32_t idx)
{
    struct nn_error error;

    *rig = (struct rig){0};
    int err = nn_device_acquire(&rig->device, kind, idx, &error);
    if (err)
        return err;
    rig->driver = rig->device->driver;
    err = rig->driver->allocate(rig->device, RIG_FLOATS * sizeof(float), &rig->memory);
    if (err == 0)
        err = rig->driver->allocate_host(rig->device, RIG_FLOATS * sizeof(float), &rig->host);
    if (err)
        return err;
    rig->floats = rig->host.bytes;
    for (uint32_t i = 0; i < RIG_FLOATS; i++)
        rig->floats[i] = (float)i;
    return NN_OK;
}

void rig_close(struct rig *rig)
{
    if (!rig->device)
        return;
    rig->driver->release_graph(rig->device, rig->graph);
    rig->driver->release_host(rig->device, &rig->host);
    rig->driver->release(rig->device, rig->memory);
    nn_device_release(rig->device);
    *rig = (struct rig){0};
}

struct launch rig_launch(const char *kernel, struct test_job job)
{
    struct launch launch = {.grid = {RIG_BLOCKS, 1, 1}, .threads = TEST_THREADS};

    snprintf(launch.kernel, sizeof launch.kernel, "%s", kernel);
    if (strcmp(kernel, "test_exchange") == 0)
        launch.shared_floats = TEST_THREADS;
    else if (strcmp(kernel, "test_copy") == 0)
        launch.shared_floats = 4 * TEST_THREADS;
    launch.job_len = sizeof job;
    memcpy(launch.job, &job, sizeof job);
    return launch;
}

struct device_copy rig_copy(const struct rig *rig)
{
    return (struct device_copy){rig->memory, 0, rig->floats, RIG_FLOATS * sizeof(float)};
}

int rig_run(struct rig *rig, const struct launch *launches, uint32_t count)
{
    const struct device_copy copy = rig_copy(rig);

    rig->driver->release_graph(rig->device, rig->graph);
    rig->graph = NULL;
    int err = rig->driver->record(rig->device, rig->memory, launches, count, &rig->graph);
    if (err == 0)
        err = rig->driver->upload(rig->device, &copy);
    if (err == 0)
        err = rig->driver->play(rig->device, rig->graph);
    if (err == 0)
        err = rig->driver->download(rig->device, &copy);
    if (err == 0)
        err = rig->driver->mark(rig->device, 0);
    return err ? err : rig->driver->wait(rig->device, 0);
}

uint32_t rig_wrong_sums(const struct rig *rig, uint32_t blocks, float addend)
{
    uint32_t wrong = 0;

    for (uint32_t i = 0; i < blocks * TEST_THREADS; i++)
        wrong += rig->floats[RIG_OUTPUT + i] != (float)(RIG_INPUT + i) + addend;
    return wrong;
}

uint32_t rig_wrong_exchanges(const struct rig *rig)
{
    uint32_t wrong = 0;

    for (uint32_t i = 0; i < RIG_BLOCKS * TEST_THREADS; i++) {
        const uint32_t thread = i % TEST_THREADS;
        const uint32_t source = i - thread + TEST_THREADS - 1 - (thread + 1) % TEST_THREADS;

        wrong += rig->floats[RIG_OUTPUT + i] != (float)(RIG_INPUT + source);
    }
    return wrong;
}

uint32_t rig_wrong_copies(const struct rig *rig)
{
    uint32_t wrong = 0;

    for (uint32_t i = 0; i < 4 * RIG_BLOCKS * TEST_THREADS; i++) {
        const uint32_t thread = i / 4 % TEST_THREADS, mirror = TEST_THREADS - 1 - thread;
        const uint32_t source = i - 4 * thread + 4 * mirror;

        wrong += rig->floats[RIG_OUTPUT + i] != (mirror % 2 ? 0.0f : (float)(RIG_INPUT + source));
    }
    return wrong;
}
