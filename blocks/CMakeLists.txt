# SPDX-License-Identifier: MIT
#
# The arithmetic of the dispatcher's blocks, for both programs and for python/native/: products, sums, searches and inference.
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_C_VISIBILITY_PRESET hidden)

add_library(blocks STATIC band_sum.c search/candidates.c elements.c search/exact_score.c inference.c kernel.c matrix_device.c search/keys.c layer_threads.c model_memory.c scratch.c
  search/search_check.c search/search_filter.c search/principal_axes.c screen.c search/search_method.c search/search_tile.c fingerprint.c tile_compute.c
  device_panels.c device_tile.c file_fingerprint.c matrix_file.c strip_pool.c ops/inference.c ops/product.c ops/search.c ops/sum.c
  search/corpus_search.c search/key_vector.c search/rough_score.c search/rounded_corpus.c search/stored_rows.c)
set_source_files_properties(band_sum.c elements.c search/exact_score.c search/principal_axes.c search/search_filter.c search/search_method.c
  search/device_rows.c search/key_vector.c search/rough_score.c PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
set_source_files_properties(file_fingerprint.c matrix_file.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
target_sources(blocks PRIVATE integer_product.c)
set_source_files_properties(integer_product.c PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
target_sources(blocks PRIVATE search/best_matches.c search/cluster_centre.c search/cluster_pairs.c search/cluster_search.c search/device_rows.c search/device_screen.c search/exact_grid.c search/few_rows.c search/in_place.c search/row_clusters.c search/zero_ties.c)
set_source_files_properties(search/cluster_centre.c search/cluster_pairs.c search/exact_grid.c search/few_rows.c search/in_place.c search/row_clusters.c search/zero_ties.c
  PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
set_property(SOURCE search/exact_score.c search/in_place.c APPEND PROPERTY COMPILE_OPTIONS -fno-math-errno)
target_compile_options(blocks PRIVATE -ffp-contract=off)
target_link_libraries(blocks PUBLIC cluster nn train PRIVATE gradwire_options m)

# The object library `name` defines the 8-bit kernels of that name.  Further arguments are compiler options.
function(screen_kernel name bits has_dot)
  add_library(${name} OBJECT ${PROJECT_SOURCE_DIR}/blocks/screen_kernel.c ${PROJECT_SOURCE_DIR}/blocks/integer_kernel.c)
  target_compile_definitions(${name} PRIVATE SCREEN_KERNEL=${name} SCREEN_NAME="${name}" SCREEN_BITS=${bits} SCREEN_HAS_DOT=${has_dot}
    INTEGER_KERNEL=${name}_integers)
  target_include_directories(${name} PRIVATE ${PROJECT_SOURCE_DIR})
  # On AArch64, early scheduling spills the sums.
  target_compile_options(${name} PRIVATE -O2 -ffp-contract=off -fno-math-errno $<$<C_COMPILER_ID:GNU>:-fno-schedule-insns> ${ARGN})
  target_link_libraries(${name} PRIVATE gradwire_options)
endfunction()

function(add_screen_kernel name)
  screen_kernel(${ARGV})
  target_sources(blocks PRIVATE $<TARGET_OBJECTS:${name}>)
endfunction()

# A kernel that an old assembler, or the user's -mcpu, may rule out.
function(add_screen_kernel_if_possible name bits option instruction)
  string(TOUPPER SCREEN_WITH_${name} macro)
  set(CMAKE_REQUIRED_FLAGS "${option} -Werror")
  check_c_source_compiles("int main(void) { __asm__ volatile(\"${instruction}\" ::); return 0; }" ${macro})
  if(${macro})
    add_screen_kernel(screen_${name} ${bits} 1 ${option})
    set_property(SOURCE screen.c APPEND PROPERTY COMPILE_DEFINITIONS ${macro})
  endif()
endfunction()

include(CheckCSourceCompiles)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|amd64|AMD64")
  add_screen_kernel(screen_avx2 256 0 -mavx2)
  add_screen_kernel(screen_avx512 512 0 -mavx512bw -mavx512vl)
  add_screen_kernel(screen_avx512_vnni 512 1 -mavx512bw -mavx512vl -mavx512vnni)
  add_screen_kernel_if_possible(avx_vnni 256 -mavxvnni "%{vex%} vpdpbusd %%ymm0, %%ymm0, %%ymm0")
elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64|arm64")
  add_screen_kernel_if_possible(dotprod 128 -march=armv8.2-a+dotprod "sdot v0.4s, v0.16b, v0.16b")
endif()
