/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_DRIVER_H
#define NN_SRC_GPU_DRIVER_H

/*
 * What CUDA and OpenCL have in common: memory, copies, graphs of launches, and waiting.  A device
 * has one queue, which runs copies, launches and graphs in the order of their calls.
 *
 * Calls return 0, NN_ENOMEM or NN_EDEVICE, and describe a failure in device->error.  The failure of
 * queued work is reported by a later call, at the latest by `wait`.  NN_EDEVICE is final.
 * `record` and the launches return NN_EINVAL for a kernel beyond the device's limits.  They then
 * queue nothing, and the device stays usable.
 */
#include "nn/internal/device.h"

enum {
    KERNEL_NAME_MAX = 40,
    KERNEL_JOB_MAX = 256,          /* bytes */
    KERNEL_SHARED_MAX = 12 * 1024, /* floats: the 48 KiB that CUDA gives without asking */
    KERNEL_GRID_SIDE_MAX = 65535,  /* blocks along y and along z */
    DEVICE_MARKS = 4
};

struct device_context;
struct device_memory; /* on the device */
struct kernel;

/* One call of a KERNEL of kernels/dialect.h. */
struct launch {
    char kernel[KERNEL_NAME_MAX];
    uint32_t grid[3]; /* blocks; none is 0 */
    uint32_t threads; /* of a block, as the kernel declares */
    uint32_t shared_floats;
    uint32_t job_len;
    _Alignas(8) unsigned char job[KERNEL_JOB_MAX];
    struct device_memory *inputs[2]; /* of a KERNEL_WITH_INPUTS, which cannot be in a graph */
    const uint32_t *after;           /* the earlier launches of its graph that must have ended */
    uint32_t after_count;
};

struct device_graph; /* launches that are ready to run any number of times */

/* Pinned memory of the host, which the device copies without the CPU. */
struct host_memory {
    void *bytes; /* 64-byte aligned */
    void *handle;
};

struct device_copy {
    struct device_memory *memory;
    uint64_t offset; /* bytes */
    void *host; /* within a host_memory.  It is in use until a later mark has been waited for */
    size_t len;
};

/* The stream and the addresses of a launch for a different library in this process. */
struct foreign_places {
    void *stream;
    uint64_t memory, inputs[2];
};

/* A driver's own state begins with this. */
struct nn_device {
    const struct driver *driver;
    struct device_context *context;
    bool is_exclusive;  /* while this process has the context, no other can use the card */
    bool keeps_context; /* when it is closed */
    char name[NN_DEVICE_NAME_MAX];
    uint32_t processors;
    uint32_t threads_max;       /* of a block */
    uint32_t shared_floats_max; /* of a block; at most KERNEL_SHARED_MAX */
    uint64_t memory_len;
    uint64_t allocation_max; /* bytes of one device_memory */
    uint64_t used_len;
    struct nn_error error;
    bool has_failed; /* with NN_EDEVICE, and `error` keeps the first cause */
    long pid;        /* of the process that opened it */
};

struct driver {
    _Atomic long *starter; /* the process that has started it, or 0 */
    bool compiles_files;   /* a module has a whole file, instead of one kernel */

    /* For context.c and modules.c.  Closing the context unloads its modules.  Several threads may
     * compile at once. */
    int (*open_context)(struct nn_device *device, void **handle);
    void (*close_context)(struct nn_device *device);
    int (*compile)(const struct nn_device *device, const struct kernel *kernel, void **module,
                   struct nn_error *error);

    int (*count)(uint32_t *count, struct nn_error *error);
    /* The devices on one card can use each other's memory, and different threads may use them. */
    int (*open)(struct nn_device **out, uint32_t idx, struct nn_error *error);
    void (*close)(struct nn_device *device);
    uint64_t (*free_len)(struct nn_device *device);

    /* The contents are undefined.  Releasing waits for the queue, and accepts NULL. */
    int (*allocate)(struct nn_device *device, uint64_t len, struct device_memory **out);
    void (*release)(struct nn_device *device, struct device_memory *memory);
    int (*allocate_host)(struct nn_device *device, size_t len, struct host_memory *out);
    void (*release_host)(struct nn_device *device, struct host_memory *memory);

    /* Loads the kernels that are new to the context.  Every launch gets `memory`. */
    int (*record)(struct nn_device *device, struct device_memory *memory,
                  const struct launch *launches, uint32_t count, struct device_graph **out);
    void (*release_graph)(struct nn_device *device, struct device_graph *graph);

    /* These only add to the queue. */
    int (*upload)(struct nn_device *device, const struct device_copy *copy);
    int (*download)(struct nn_device *device, const struct device_copy *copy);
    int (*play)(struct nn_device *device, struct device_graph *graph);
    int (*launch)(struct nn_device *device, struct device_memory *memory,
                  const struct launch *launch);           /* it ignores `after` */
    int (*mark)(struct nn_device *device, uint32_t mark); /* below DEVICE_MARKS */

    /* Adds to that library's stream instead.  NULL: the driver cannot. */
    int (*launch_foreign)(struct nn_device *device, const struct foreign_places *places,
                          const struct launch *launch);

    /* Returns when the queue has passed the place where that mark was last set. */
    int (*wait)(struct nn_device *device, uint32_t mark);
};

extern const struct driver driver_cuda, driver_opencl;

/* NN_EDEVICE if the device has failed, or this process is a forked child.  Ask before touching a
 * host_memory, because CUDA's pinned memory is not mapped in a child. */
int driver_check(struct nn_device *device);

/* Whether the device can run a block of this size. */
bool driver_fits_block(const struct nn_device *device, uint32_t threads, uint32_t shared_floats);

/* For a kernel with a pipeline of `stages`: all of them if they fit its shared memory, or else 1.
 */
uint32_t driver_stages(const struct nn_device *device, uint32_t stages, uint32_t stage_floats);

#endif
