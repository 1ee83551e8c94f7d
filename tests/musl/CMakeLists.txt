# SPDX-License-Identifier: MIT
#
# librdt and its tests without the rest of the tree, whose libraries Debian does not build for musl.
# tools/test-musl builds this project.
cmake_minimum_required(VERSION 3.22)
project(rdt_with_musl LANGUAGES C)

# The tests name files from the root of the tree.
get_filename_component(PROJECT_SOURCE_DIR ../.. ABSOLUTE)
include(${PROJECT_SOURCE_DIR}/cmake/options.cmake)
set(RDT_EXAMPLES ON)
set(RDT_TOOLS ON)
add_subdirectory(${PROJECT_SOURCE_DIR}/rdt rdt)

enable_testing()
include(${PROJECT_SOURCE_DIR}/cmake/tests.cmake)
add_subdirectory(../rdt tests/rdt)

# The lengths in musl's msghdr are narrower than glibc's, and its own macros convert implicitly.
set(conversions -Wno-error=conversion -Wno-error=sign-conversion)
target_compile_options(rdt_uring_objects PRIVATE ${conversions})
add_compile_options(${conversions})
add_subdirectory(../rdt_uring tests/rdt_uring)
