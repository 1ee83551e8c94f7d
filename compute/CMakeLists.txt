# SPDX-License-Identifier: MIT
#
# libgradwire_compute, with which the Python package computes in the caller's process.  It contains
# blocks and nn, exports only what compute/export.h marks, and is private to the package.
add_library(gradwire_compute SHARED
  threads.c)
target_link_libraries(gradwire_compute PRIVATE blocks gradwire_options)
target_link_options(gradwire_compute PRIVATE LINKER:--exclude-libs,ALL LINKER:--as-needed)
set_target_properties(gradwire_compute PROPERTIES
  C_VISIBILITY_PRESET hidden LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
