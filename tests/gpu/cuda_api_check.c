/* SPDX-License-Identifier: MIT */
/* Compares cuda_api.h with NVIDIA's headers.  It is compiled only where those are installed. */
#if __has_include(<cudaTypedefs.h>)

#include "nn/src/gpu/drivers/cuda_api.h"

#include <assert.h>
#include <cudaTypedefs.h>

#define SAME(ours, theirs) static_assert((int)(ours) == (int)(theirs), #ours)
SAME(CUDA_OK, CUDA_SUCCESS);
SAME(CUDA_INVALID_VALUE, CUDA_ERROR_INVALID_VALUE);
SAME(CUDA_OUT_OF_MEMORY, CUDA_ERROR_OUT_OF_MEMORY);
SAME(CUDA_STUB_LIBRARY, CUDA_ERROR_STUB_LIBRARY);
#if CUDA_VERSION >= 12000
SAME(CUDA_DEVICE_UNAVAILABLE, CUDA_ERROR_DEVICE_UNAVAILABLE);
#endif
SAME(CUDA_NO_DEVICE, CUDA_ERROR_NO_DEVICE);
SAME(CUDA_INVALID_DEVICE, CUDA_ERROR_INVALID_DEVICE);
SAME(CUDA_NOT_READY, CUDA_ERROR_NOT_READY);
SAME(CUDA_LAUNCH_FAILED, CUDA_ERROR_LAUNCH_FAILED);
SAME(CUDA_ATTRIBUTE_BLOCK_THREADS, CU_DEVICE_ATTRIBUTE_MAX_THREADS_PER_BLOCK);
SAME(CUDA_ATTRIBUTE_BLOCK_SHARED_LEN, CU_DEVICE_ATTRIBUTE_MAX_SHARED_MEMORY_PER_BLOCK);
SAME(CUDA_ATTRIBUTE_INTEGRATED, CU_DEVICE_ATTRIBUTE_INTEGRATED);
SAME(CUDA_ATTRIBUTE_COMPUTE_MODE, CU_DEVICE_ATTRIBUTE_COMPUTE_MODE);
SAME(CUDA_MODE_DEFAULT, CU_COMPUTEMODE_DEFAULT);
SAME(CUDA_ATTRIBUTE_PROCESSORS, CU_DEVICE_ATTRIBUTE_MULTIPROCESSOR_COUNT);
SAME(CUDA_ATTRIBUTE_CAPABILITY_MAJOR, CU_DEVICE_ATTRIBUTE_COMPUTE_CAPABILITY_MAJOR);
SAME(CUDA_ATTRIBUTE_CAPABILITY_MINOR, CU_DEVICE_ATTRIBUTE_COMPUTE_CAPABILITY_MINOR);
SAME(CUDA_STREAM_NON_BLOCKING, CU_STREAM_NON_BLOCKING);
SAME(CUDA_EVENT_BLOCKING_SYNC, CU_EVENT_BLOCKING_SYNC);
SAME(CUDA_EVENT_DISABLE_TIMING, CU_EVENT_DISABLE_TIMING);
SAME(CUDA_JIT_ERROR_LOG, CU_JIT_ERROR_LOG_BUFFER);
SAME(CUDA_JIT_ERROR_LOG_LEN, CU_JIT_ERROR_LOG_BUFFER_SIZE_BYTES);

#define SAME_FIELD(ours, theirs)                                                                   \
    SAME(offsetof(struct cuda_kernel_node, ours), offsetof(CUDA_KERNEL_NODE_PARAMS_v1, theirs))
SAME_FIELD(function, func);
SAME_FIELD(grid, gridDimX);
SAME_FIELD(grid[2], gridDimZ);
SAME_FIELD(block, blockDimX);
SAME_FIELD(block[2], blockDimZ);
SAME_FIELD(shared_len, sharedMemBytes);
SAME_FIELD(arguments, kernelParams);
SAME_FIELD(extra, extra);
SAME(sizeof(struct cuda_kernel_node), sizeof(CUDA_KERNEL_NODE_PARAMS_v1));

/* NOLINTBEGIN(readability-identifier-naming) */
#define cuda_kernel_node CUDA_KERNEL_NODE_PARAMS_st
/* Since version 12, the header hides the first form of this function behind a macro. */
#undef cuGraphAddKernelNode
#define cuGraphAddKernelNode (*(PFN_cuGraphAddKernelNode_v10000)NULL)
/* NOLINTEND(readability-identifier-naming) */

#define SAME_TYPE(name, symbol, ...)                                                               \
    static_assert(__builtin_types_compatible_p(__typeof__(symbol), unsigned(__VA_ARGS__)), #name);
CUDA_FUNCTIONS(SAME_TYPE)

#else
typedef int no_cuda_headers; /* a file must not be empty */
#endif
