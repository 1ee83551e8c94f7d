# SPDX-License-Identifier: MIT
#
# The arithmetic of the dispatcher's blocks, for both programs: products, sums, searches and inference.
add_library(blocks STATIC candidates.c elements.c exact_score.c inference.c kernel.c keys.c scratch.c search_check.c search_filter.c
  search_tile.c fingerprint.c tile_compute.c file_fingerprint.c matrix_file.c
  ops/inference.c ops/product.c ops/search.c ops/sum.c)
set_source_files_properties(elements.c exact_score.c search_filter.c PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
set_source_files_properties(file_fingerprint.c matrix_file.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
target_compile_options(blocks PRIVATE -ffp-contract=off)
target_link_libraries(blocks PUBLIC cluster nn PRIVATE gradwire_options m)
