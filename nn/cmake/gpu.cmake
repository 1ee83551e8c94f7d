# SPDX-License-Identifier: MIT
#
# The GPU back end: its host code, and its kernels as PTX and as OpenCL source.
file(GLOB NN_GPU_SOURCES CONFIGURE_DEPENDS src/gpu/*.c src/gpu/ops/*.c src/gpu/drivers/*.c)
target_sources(nn PRIVATE ${NN_GPU_SOURCES})
