# SPDX-License-Identifier: MIT
#
# libgradwire_compute, with which the Python package computes in the caller's process.  It contains
# blocks and nn, exports only what python/native/export.h marks, and is private to the package.
function(add_compute_library name)
  add_library(${name} SHARED model.c sample_file.c stack.c ${ARGN})
  target_link_libraries(${name} PRIVATE coordinator_serve blocks gradwire_options m)
  target_link_options(${name} PRIVATE LINKER:--exclude-libs,ALL LINKER:--as-needed LINKER:--gc-sections)
  set_target_properties(${name} PROPERTIES
    C_VISIBILITY_PRESET hidden LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
endfunction()

add_compute_library(gradwire_compute cards.c memory.c threads.c)

# Predictions.  They read no files of samples, so the library takes the readers of the core build.
# Otherwise it would bring the system's image libraries into a process that has its own.
target_sources(gradwire_compute PRIVATE evaluate.c predict.c
  ../../nn/src/readers/io/image_absent.c ../../nn/src/readers/io/npz_absent.c)
set_source_files_properties(cards.c evaluate.c memory.c model.c predict.c sample_file.c
  PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)

# A second library has those readers, for a call that is given a path.
add_compute_library(gradwire_files)

# The coordinator's Python child loads this one, so it is small, and never has a sanitizer.
add_library(gradwire_records SHARED ../../nn/src/readers/loader/suspects.c ../../nn/src/readers/text/number_list.c
  ../../nn/src/readers/text/short_number.c)
target_include_directories(gradwire_records PRIVATE ../../nn/include)
target_link_libraries(gradwire_records PRIVATE m)
set_target_properties(gradwire_records PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
add_dependencies(coordinator gradwire_records)
add_dependencies(gradwire_compute gradwire_records)

# Matrices take the code of the service's client and of the service; see matrices/local_service.h.
add_library(compute_matrices OBJECT matrices/card_product.c matrices/local_devices.c matrices/local_run.c
  matrices/local_service.c matrices/short_calls.c
  ../../lib/src/error.c ../../lib/src/matrix/service_arrays.c ../../lib/src/matrix/service_calls.c
  ../../lib/src/matrix/service_reply.c)
target_include_directories(compute_matrices PRIVATE ../../lib/include)
target_compile_definitions(compute_matrices PRIVATE _GNU_SOURCE)
target_link_libraries(compute_matrices PRIVATE blocks gradwire_options)
set_target_properties(compute_matrices PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
target_sources(gradwire_compute PRIVATE $<TARGET_OBJECTS:compute_matrices>)

# The native files of the wheel.  A wheel holds no symbolic links, so the libraries get their
# unversioned names.
if(TARGET rdt_shared)
  add_custom_target(wheel_contents)
  add_dependencies(wheel_contents coordinator node gradwire gradwire_compute gradwire_files rdt_shared)

  set(wheel_only COMPONENT python EXCLUDE_FROM_ALL)
  install(TARGETS coordinator node RUNTIME DESTINATION gradwire/bin ${wheel_only})
  install(FILES $<TARGET_FILE:gradwire> DESTINATION gradwire/lib RENAME libgradwire.so ${wheel_only})
  install(TARGETS gradwire_compute gradwire_files gradwire_records LIBRARY DESTINATION gradwire/lib ${wheel_only})
  install(FILES $<TARGET_FILE:rdt_shared> DESTINATION gradwire/lib RENAME librdt.so ${wheel_only})
endif()
