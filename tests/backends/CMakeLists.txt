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

add_executable(compare_backends EXCLUDE_FROM_ALL compare_backends.c)
backends_options(compare_backends)
target_link_libraries(compare_backends PRIVATE backends Threads::Threads)
set_target_properties(compare_backends PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)

gradwire_test(NAME test_workloads SOURCES test_workloads.c LIBS backends nn LABELS nn)
target_compile_definitions(test_workloads PRIVATE GATE_SEEDS=${gate_seeds})
