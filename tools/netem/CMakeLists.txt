# SPDX-License-Identifier: MIT
if(NOT EXISTS ${PROJECT_SOURCE_DIR}/rdt/core/endpoint/endpoint.c)
  return()
endif()
add_executable(linkemu linkemu.c place.c train.c)
target_compile_definitions(linkemu PRIVATE _GNU_SOURCE)
target_link_libraries(linkemu PRIVATE rdt::rdt gradwire_options)
# A tool of ours, not a program of the user's.
set_target_properties(linkemu PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tools)
