/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_CUDA_API_H
#define NN_SRC_GPU_CUDA_API_H

/*
 * The part of CUDA's driver API that cuda.c uses, so that building needs no CUDA toolkit.  All of
 * it is in version 11.4.  tests/gpu/cuda_api_check.c compares it with NVIDIA's headers.
 */
#include <stddef.h>

enum {
    CUDA_OK = 0,
    CUDA_INVALID_VALUE = 1,
    CUDA_OUT_OF_MEMORY = 2,
    CUDA_STUB_LIBRARY = 34,
    CUDA_DEVICE_UNAVAILABLE = 46,
    CUDA_NO_DEVICE = 100,
    CUDA_INVALID_DEVICE = 101,
    CUDA_NOT_READY = 600,
    CUDA_LAUNCH_FAILED = 719
};

enum {
    CUDA_ATTRIBUTE_BLOCK_THREADS = 1,
    CUDA_ATTRIBUTE_BLOCK_SHARED_LEN = 8,
    CUDA_ATTRIBUTE_PROCESSORS = 16,
    CUDA_ATTRIBUTE_INTEGRATED = 18,
    CUDA_ATTRIBUTE_COMPUTE_MODE = 20,
    CUDA_ATTRIBUTE_CAPABILITY_MAJOR = 75,
    CUDA_ATTRIBUTE_CAPABILITY_MINOR = 76,
    CUDA_MODE_DEFAULT = 0,
    CUDA_STREAM_NON_BLOCKING = 1,
    CUDA_EVENT_BLOCKING_SYNC = 1,
    CUDA_EVENT_DISABLE_TIMING = 2,
    CUDA_JIT_ERROR_LOG = 5,
    CUDA_JIT_ERROR_LOG_LEN = 6
};

/* The handles have NVIDIA's tags, so that the types of the functions can be compared. */
/* NOLINTBEGIN(readability-identifier-naming) */
typedef struct CUctx_st *cuda_context;
typedef struct CUstream_st *cuda_stream;
typedef struct CUevent_st *cuda_event;
typedef struct CUmod_st *cuda_module;
typedef struct CUfunc_st *cuda_function;
typedef struct CUgraph_st *cuda_graph;
typedef struct CUgraphNode_st *cuda_node;
typedef struct CUgraphExec_st *cuda_executable;
/* NOLINTEND(readability-identifier-naming) */
typedef unsigned long long cuda_address;

struct cuda_kernel_node {
    cuda_function function;
    unsigned grid[3];
    unsigned block[3];
    unsigned shared_len;
    void **arguments;
    void **extra;
};

/* X(our name, the library's symbol, parameters...).  Each returns an unsigned status. */
#define CUDA_FUNCTIONS(X)                                                                          \
    X(init, cuInit, unsigned flags)                                                                \
    X(error_string, cuGetErrorString, unsigned status, const char **text)                          \
    X(device_count, cuDeviceGetCount, int *count)                                                  \
    X(device_get, cuDeviceGet, int *card, int idx)                                                 \
    X(device_name, cuDeviceGetName, char *name, int len, int card)                                 \
    X(device_attribute, cuDeviceGetAttribute, int *value, unsigned attribute, int card)            \
    X(context_retain, cuDevicePrimaryCtxRetain, cuda_context *context, int card)                   \
    X(context_release, cuDevicePrimaryCtxRelease_v2, int card)                                     \
    X(context_push, cuCtxPushCurrent_v2, cuda_context context)                                     \
    X(context_pop, cuCtxPopCurrent_v2, cuda_context *context)                                      \
    X(memory_info, cuMemGetInfo_v2, size_t *free_len, size_t *total_len)                           \
    X(memory_allocate, cuMemAlloc_v2, cuda_address *address, size_t len)                           \
    X(memory_free, cuMemFree_v2, cuda_address address)                                             \
    X(host_allocate, cuMemHostAlloc, void **bytes, size_t len, unsigned flags)                     \
    X(host_free, cuMemFreeHost, void *bytes)                                                       \
    X(upload, cuMemcpyHtoDAsync_v2, cuda_address to, const void *from, size_t len,                 \
      cuda_stream stream)                                                                          \
    X(download, cuMemcpyDtoHAsync_v2, void *to, cuda_address from, size_t len, cuda_stream stream) \
    X(stream_create, cuStreamCreate, cuda_stream *stream, unsigned flags)                          \
    X(stream_wait, cuStreamSynchronize, cuda_stream stream)                                        \
    X(stream_destroy, cuStreamDestroy_v2, cuda_stream stream)                                      \
    X(event_create, cuEventCreate, cuda_event *event, unsigned flags)                              \
    X(event_record, cuEventRecord, cuda_event event, cuda_stream stream)                           \
    X(event_query, cuEventQuery, cuda_event event)                                                 \
    X(event_wait, cuEventSynchronize, cuda_event event)                                            \
    X(event_destroy, cuEventDestroy_v2, cuda_event event)                                          \
    X(module_load, cuModuleLoadDataEx, cuda_module *module, const void *image,                     \
      unsigned option_count, unsigned *options, void **values)                                     \
    X(module_function, cuModuleGetFunction, cuda_function *function, cuda_module module,           \
      const char *name)                                                                            \
    X(module_unload, cuModuleUnload, cuda_module module)                                           \
    X(launch, cuLaunchKernel, cuda_function function, unsigned grid_x, unsigned grid_y,            \
      unsigned grid_z, unsigned block_x, unsigned block_y, unsigned block_z, unsigned shared_len,  \
      cuda_stream stream, void **arguments, void **extra)                                          \
    X(graph_create, cuGraphCreate, cuda_graph *graph, unsigned flags)                              \
    X(graph_add_kernel, cuGraphAddKernelNode, cuda_node *node, cuda_graph graph,                   \
      const cuda_node *after, size_t after_count, const struct cuda_kernel_node *kernel)           \
    X(graph_instantiate, cuGraphInstantiateWithFlags, cuda_executable *executable,                 \
      cuda_graph graph, unsigned long long flags)                                                  \
    X(graph_destroy, cuGraphDestroy, cuda_graph graph)                                             \
    X(executable_launch, cuGraphLaunch, cuda_executable executable, cuda_stream stream)            \
    X(executable_destroy, cuGraphExecDestroy, cuda_executable executable)

#endif
