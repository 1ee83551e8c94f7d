# SPDX-License-Identifier: MIT
#
# Every back end against the scalar reference.  A failure prints the options that replay it.

# test_workloads checks that so many seeds reach every layer, fusion, loss and optimizer.
set(gate_seeds 77)

function(backends_options target)
  target_include_directories(${target} PRIVATE ${PROJECT_SOURCE_DIR})
  target_compile_definitions(${target} PRIVATE _POSIX_C_SOURCE=200809L)
  target_compile_options(${target} PRIVATE -ffp-contract=off)
  target_link_libraries(${target} PRIVATE nn gradwire_options m)
endfunction()

set(reference_sources conv.c dense.c elementwise.c loss.c network.c norms.c optimizer.c pools.c
  softmax.c winograd.c)
list(TRANSFORM reference_sources PREPEND ${PROJECT_SOURCE_DIR}/nn/src/reference/)
add_library(nn_reference STATIC EXCLUDE_FROM_ALL ${reference_sources})
backends_options(nn_reference)

add_library(backends STATIC EXCLUDE_FROM_ALL backend_cpu.c backend_device.c backend_reference.c
  graphs.c host.c networks.c outcome.c workload.c)
backends_options(backends)
target_link_libraries(backends PRIVATE nn_reference)

add_executable(compare_backends compare_backends.c)
backends_options(compare_backends)
target_link_libraries(compare_backends PRIVATE backends Threads::Threads)
set_target_properties(compare_backends PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)

gradwire_test(NAME test_workloads SOURCES test_workloads.c LIBS backends nn LABELS nn)
target_compile_definitions(test_workloads PRIVATE GATE_SEEDS=${gate_seeds})

# ---------- the CPU ----------

gradwire_program_test(NAME test_backend_cpu PROGRAM compare_backends ARGS --seeds ${gate_seeds}
  LABELS nn heavy)
gradwire_program_test(NAME test_backend_cpu_more PROGRAM compare_backends
  ARGS --seed ${gate_seeds} --seeds 400 LABELS nn slow long TIMEOUT 120)
gradwire_program_test(NAME test_backend_cpu_networks PROGRAM compare_backends
  ARGS --list networks --seeds 8 LABELS nn slow long TIMEOUT 120)

# A level that the CPU lacks runs as its best.
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|amd64|AMD64")
  foreach(isa sse2 avx2)
    gradwire_program_test(NAME test_backend_${isa} PROGRAM compare_backends ARGS --seeds 14
      ENVIRONMENT GRADWIRE_ISA=${isa} LABELS nn heavy)
    gradwire_program_test(NAME test_backend_${isa}_more PROGRAM compare_backends
      ARGS --seed 14 --seeds 140 ENVIRONMENT GRADWIRE_ISA=${isa} LABELS nn slow long)
  endforeach()
endif()

# ---------- GPUs ----------

gradwire_script_test(NAME test_backend_cuda LABELS nn heavy TIMEOUT 120
  COMMAND tests/backends/compare-cuda $<TARGET_FILE:compare_backends> ${gate_seeds})
set_property(TEST test_backend_cuda PROPERTY REQUIRED_FILES $<TARGET_FILE:compare_backends>)
gradwire_use_stand_in(test_backend_cuda)

# test_backend_cpu_networks shows that the CPU has the reference's bits for these.
gradwire_program_test(NAME test_backend_cuda_networks PROGRAM compare_backends
  ARGS --device cuda --oracle cpu --list networks --seeds 8 LABELS nn slow long TIMEOUT 120)
gradwire_use_stand_in(test_backend_cuda_networks ONLY)

# OpenCL promises 32 KiB of local memory, of which the driver leaves a little to the device.
set(least_shared STAND_IN_BLOCK_SHARED_LEN=32704)
gradwire_program_test(NAME test_backend_cuda_32_kib PROGRAM compare_backends
  ARGS --device cuda --seeds 5 ENVIRONMENT ${least_shared} LABELS nn)
gradwire_program_test(NAME test_backend_cuda_32_kib_more PROGRAM compare_backends
  ARGS --device cuda --seed 5 --seeds ${gate_seeds} ENVIRONMENT ${least_shared}
  LABELS nn slow long TIMEOUT 120)
gradwire_program_test(NAME test_backend_cuda_32_kib_networks PROGRAM compare_backends
  ARGS --device cuda --oracle cpu --list networks --seeds 8
  ENVIRONMENT ${least_shared} STAND_IN_PROCESSORS=1
  LABELS nn slow long TIMEOUT 120)
gradwire_use_stand_in(test_backend_cuda_32_kib test_backend_cuda_32_kib_more
  test_backend_cuda_32_kib_networks ONLY)

gradwire_program_test(NAME test_backend_opencl PROGRAM compare_backends
  ARGS --device opencl --seeds ${gate_seeds} LABELS nn integration TIMEOUT 300)

gradwire_test(NAME test_device_executor SOURCES test_device_executor.c LIBS backends nn m LABELS nn heavy)
gradwire_use_stand_in(test_device_executor)
target_compile_definitions(test_device_executor PRIVATE _POSIX_C_SOURCE=200809L)
