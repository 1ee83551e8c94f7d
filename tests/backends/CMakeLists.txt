# SPDX-License-Identifier: MIT
#
# Every back end against the scalar reference.
add_executable(compare_backends EXCLUDE_FROM_ALL compare_backends.c backend_cpu.c backend_device.c
  graphs.c host.c networks.c outcome.c workload.c)
target_include_directories(compare_backends PRIVATE ${PROJECT_SOURCE_DIR})
target_compile_definitions(compare_backends PRIVATE _POSIX_C_SOURCE=200809L)
target_compile_options(compare_backends PRIVATE -ffp-contract=off)
target_link_libraries(compare_backends PRIVATE nn gradwire_options Threads::Threads m)
set_target_properties(compare_backends PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
