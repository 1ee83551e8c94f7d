# SPDX-License-Identifier: MIT
#
# The arithmetic of the dispatcher's blocks, for both programs: products, sums and inference.
add_library(blocks STATIC inference.c tile_compute.c)
target_compile_options(blocks PRIVATE -ffp-contract=off)
target_link_libraries(blocks PUBLIC cluster nn PRIVATE gradwire_options m)
