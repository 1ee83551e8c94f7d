/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_OPENCL_API_H
#define NN_SRC_GPU_OPENCL_API_H

/* The part of OpenCL 1.2 that opencl.c uses.  Every object of OpenCL is a pointer. */
#include <stddef.h>
#include <stdint.h>

enum {
    OPENCL_OK = 0,
    OPENCL_DEVICE_NOT_AVAILABLE = -2,
    OPENCL_ALLOCATION_FAILURE = -4,
    OPENCL_OUT_OF_HOST_MEMORY = -6,
    OPENCL_INVALID_BUFFER_SIZE = -61
};

enum {
    OPENCL_TYPE_CPU = 2,
    OPENCL_TYPE_GPU = 4,
    OPENCL_TYPE_ACCELERATOR = 8,
    OPENCL_INFO_COMPUTE_UNITS = 0x1002,
    OPENCL_INFO_BLOCK_THREADS = 0x1004,
    OPENCL_INFO_BLOCK_SIDES = 0x1005,
    OPENCL_INFO_ALLOCATION_MAX = 0x1010,
    OPENCL_INFO_SINGLE_CONFIG = 0x101b,
    OPENCL_INFO_MEMORY_LEN = 0x101f,
    OPENCL_INFO_LOCAL_LEN = 0x1023,
    OPENCL_INFO_NAME = 0x102b,
    OPENCL_INFO_DOUBLE_CONFIG = 0x1032,
    OPENCL_CORRECT_DIVISION = 1 << 7,
    OPENCL_READ_WRITE = 1,
    OPENCL_BUILD_LOG = 0x1183
};

/* X(our name, the library's symbol, result, parameters...) */
#define OPENCL_FUNCTIONS(X)                                                                        \
    X(platforms, clGetPlatformIDs, int, unsigned capacity, void **platforms, unsigned *count)      \
    X(devices, clGetDeviceIDs, int, void *platform, uint64_t type, unsigned capacity, void **ids,  \
      unsigned *count)                                                                             \
    X(device_info, clGetDeviceInfo, int, void *id, unsigned what, size_t capacity, void *value,    \
      size_t *len)                                                                                 \
    X(context_create, clCreateContext, void *, const intptr_t *properties, unsigned count,         \
      void *const *ids, void (*notify)(void), void *argument, int *status)                         \
    X(context_release, clReleaseContext, int, void *context)                                       \
    X(queue_create, clCreateCommandQueue, void *, void *context, void *id, uint64_t properties,    \
      int *status)                                                                                 \
    X(queue_flush, clFlush, int, void *queue)                                                      \
    X(queue_finish, clFinish, int, void *queue)                                                    \
    X(queue_release, clReleaseCommandQueue, int, void *queue)                                      \
    X(buffer_create, clCreateBuffer, void *, void *context, uint64_t flags, size_t len,            \
      void *host, int *status)                                                                     \
    X(buffer_write, clEnqueueWriteBuffer, int, void *queue, void *buffer, unsigned blocks,         \
      size_t offset, size_t len, const void *from, unsigned after_count, void *const *after,       \
      void **event)                                                                                \
    X(buffer_read, clEnqueueReadBuffer, int, void *queue, void *buffer, unsigned blocks,           \
      size_t offset, size_t len, void *to, unsigned after_count, void *const *after, void **event) \
    X(buffer_release, clReleaseMemObject, int, void *buffer)                                       \
    X(program_create, clCreateProgramWithSource, void *, void *context, unsigned count,            \
      const char *const *texts, const size_t *lens, int *status)                                   \
    X(program_build, clBuildProgram, int, void *program, unsigned count, void *const *ids,         \
      const char *options, void (*notify)(void), void *argument)                                   \
    X(program_info, clGetProgramBuildInfo, int, void *program, void *id, unsigned what,            \
      size_t capacity, void *value, size_t *len)                                                   \
    X(program_release, clReleaseProgram, int, void *program)                                       \
    X(kernel_create, clCreateKernel, void *, void *program, const char *name, int *status)         \
    X(kernel_argument, clSetKernelArg, int, void *kernel, unsigned idx, size_t len,                \
      const void *value)                                                                           \
    X(kernel_launch, clEnqueueNDRangeKernel, int, void *queue, void *kernel, unsigned dimensions,  \
      const size_t *offset, const size_t *all, const size_t *block, unsigned after_count,          \
      void *const *after, void **event)                                                            \
    X(kernel_release, clReleaseKernel, int, void *kernel)                                          \
    X(marker, clEnqueueMarkerWithWaitList, int, void *queue, unsigned after_count,                 \
      void *const *after, void **event)                                                            \
    X(event_wait, clWaitForEvents, int, unsigned count, void *const *events)                       \
    X(event_release, clReleaseEvent, int, void *event)

#endif
