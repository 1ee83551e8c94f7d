# SPDX-License-Identifier: MIT
#
# nn: neural networks on floats.  Builds alone (cmake -S nn), too.  Bits matter here as much as speed: no contraction of
# a * b + c anywhere, and the loops of kernels.c and steps.c are built once for each instruction set.
cmake_minimum_required(VERSION 3.22)
project(nn VERSION 0.1.0 LANGUAGES C DESCRIPTION "Neural networks on floats")

if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 11)
  message(FATAL_ERROR "gcc is version ${CMAKE_C_COMPILER_VERSION}; 11 or later is needed "
    "(on RHEL 8, install gcc-toolset-13 and use a new build directory)")
endif()

include(GNUInstallDirs)
if(NOT TARGET gradwire_options)
  # Alone.  Assertions stay on, as in the whole tree.
  if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE Release)
  endif()
  set(CMAKE_C_STANDARD 17)
  set(CMAKE_C_EXTENSIONS OFF)
  include(cmake/exact_math.cmake)
  add_library(gradwire_options INTERFACE)
  target_compile_options(gradwire_options INTERFACE -UNDEBUG)
endif()
find_package(PkgConfig REQUIRED)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
find_package(ZLIB REQUIRED)

# The archive can become part of a shared library, which then exports none of its names.
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_C_VISIBILITY_PRESET hidden)

add_library(nn STATIC
  src/readers/io/array.c
  src/readers/io/array_file.c
  src/readers/io/checked_rows.c
  src/readers/data/augment.c
  src/cpu/kernels/best.c
  src/cpu/kernels/rounding_proof.c
  src/cpu/ops/conv.c
  src/cpu/ops/conv_input.c
  src/cpu/ops/conv_output.c
  src/cpu/ops/conv_weight.c
  src/cpu/ops/correlate.c
  src/cpu/ops/rounded.c
  src/cpu/ops/split.c
  src/cpu/ops/unfold.c
  src/cpu/ops/winograd.c
  src/cpu/ops/winograd_weight.c
  src/base/cpu.c
  src/readers/text/cell.c
  src/readers/text/date.c
  src/readers/text/names.c
  src/readers/text/spelling.c
  src/readers/text/words.c
  src/readers/text/notes.c
  src/readers/text/short_number.c
  src/readers/io/encoding.c
  src/readers/io/image.c
  src/readers/io/npz_arrays.c
  src/readers/data/classes.c
  src/readers/data/layout.c
  src/readers/data/load.c
  src/readers/data/packed.c
  src/readers/data/schema.c
  src/readers/data/schema_json.c
  src/readers/data/unusable.c
  src/readers/data/view.c
  src/base/buffer.c
  src/readers/io/foreign.c
  src/readers/table/grid.c
  src/readers/table/json_rows.c
  src/readers/table/numbers.c
  src/readers/table/origin.c
  src/readers/table/totals.c
  src/readers/loader/inspect.c
  src/readers/table/centering.c
  src/readers/table/csv.c
  src/readers/table/dialect.c
  src/readers/table/date_column.c
  src/readers/table/encode.c
  src/readers/table/fields.c
  src/readers/table/frame.c
  src/readers/table/header.c
  src/readers/table/profile.c
  src/readers/table/hints.c
  src/readers/table/selection.c
  src/readers/table/settings.c
  src/readers/table/spellings.c
  src/readers/table/text_column.c
  src/readers/table/vocabulary.c
  src/readers/loader/channels.c
  src/readers/loader/column_sample.c
  src/readers/loader/folder.c
  src/readers/loader/image_cache.c
  src/readers/loader/image_list.c
  src/readers/loader/image_survey.c
  src/readers/loader/image_table.c
  src/readers/loader/images.c
  src/readers/loader/inspect_images.c
  src/readers/loader/layout.c
  src/readers/loader/matrix_columns.c
  src/readers/loader/matrix_lines.c
  src/readers/loader/matrix_table.c
  src/readers/loader/record_arrays.c
  src/readers/loader/record_format.c
  src/readers/loader/record_request.c
  src/readers/loader/records.c
  src/readers/loader/split_names.c
  src/readers/loader/pipeline.c
  src/readers/loader/pixel_order.c
  src/readers/loader/plain.c
  src/readers/loader/quantiles.c
  src/readers/loader/ranges.c
  src/readers/loader/robust.c
  src/readers/loader/rows.c
  src/readers/loader/scaling.c
  src/readers/loader/source.c
  src/readers/loader/split.c
  src/readers/data/dataset.c
  src/cpu/ops/dense.c
  src/cpu/ops/dense_panels.c
  src/cpu/group.c
  src/cpu/ops/dropout.c
  src/base/elementary.c
  src/base/fail.c
  src/readers/io/file.c
  src/readers/io/gunzip.c
  src/cpu/ops/finite.c
  src/model/fingerprint.c
  src/blas/gemm.c
  src/blas/library_copy.c
  src/blas/multiply.c
  src/blas/opencl.c
  src/model/graph.c
  src/readers/io/hash.c
  src/readers/io/idx.c
  src/cpu/inference/batches.c
  src/cpu/inference/direct.c
  src/cpu/inference/inference.c
  src/cpu/inference/ops.c
  src/cpu/inference/plan.c
  src/cpu/inference/tiled.c
  src/cpu/inference/value.c
  src/cpu/inference/weights.c
  src/cpu/inference/window.c
  src/model/init.c
  src/cpu/ops/join.c
  src/cpu/leaf.c
  src/cpu/ops/loss.c
  src/base/memory.c
  src/model/model.c
  src/model/node.c
  src/cpu/ops/norm.c
  src/readers/io/npy.c
  src/readers/io/npyhead.c
  src/model/optim.c
  src/model/running.c
  src/model/tuning.c
  src/readers/data/order.c
  src/base/philox.c
  src/base/sort.c
  src/cpu/packed.c
  src/model/plan.c
  src/model/orders.c
  src/cpu/arena.c
  src/cpu/cost.c
  src/cpu/shortcuts.c
  src/cpu/ops/op.c
  src/cpu/ops/pointwise.c
  src/cpu/ops/pool.c
  src/blas/product.c
  src/blas/weighted_sum.c
  src/readers/io/safetensors.c
  src/cpu/ops/softmax.c
  src/model/blocks.c
  src/model/spec.c
  src/readers/io/table.c
  src/base/thread.c)

# These have loops over all values of a table.
set_source_files_properties(src/readers/loader/robust.c PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
set_source_files_properties(src/readers/io/array.c src/readers/loader/ranges.c src/readers/loader/rows.c PROPERTIES COMPILE_OPTIONS -O3)

target_include_directories(nn PUBLIC
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
  $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_compile_options(nn PRIVATE -ffp-contract=off)
target_compile_definitions(nn PRIVATE _POSIX_C_SOURCE=200809L)
# gemm.c loads OpenBLAS at run time.
target_link_libraries(nn PRIVATE $<BUILD_INTERFACE:gradwire_options> PkgConfig::JANSSON PkgConfig::XXHASH
  ZLIB::ZLIB ${CMAKE_DL_LIBS} m)

# The core build replaces the readers of images and .npz files with files that refuse them.
# The libraries' flags reach only those readers, so a compiler cache shares all other objects.
if(GRADWIRE_CORE)
  set(NN_FORMAT_MODULES "")
  target_sources(nn PRIVATE src/readers/io/image_absent.c src/readers/io/npz_absent.c)
else()
  set(NN_FORMAT_MODULES libpng libjpeg libtiff-4 libwebp libwebpdemux libexif libzip)
  pkg_check_modules(NN_FORMATS IMPORTED_TARGET ${NN_FORMAT_MODULES})
  if(NOT NN_FORMATS_FOUND)
    message(FATAL_ERROR "Images and .npz files need the libraries above (Debian: "
      "libpng-dev libjpeg-dev libtiff-dev libwebp-dev libexif-dev libzip-dev). "
      "Install them, or build without these features: cmake --preset core")
  endif()
  add_library(nn_readers OBJECT src/readers/io/image_bmp.c src/readers/io/image_decoder.c src/readers/io/image_jpeg.c
    src/readers/io/image_png.c src/readers/io/image_tiff.c src/readers/io/image_webp.c src/readers/io/npz.c)
  target_include_directories(nn_readers PRIVATE include)
  target_compile_options(nn_readers PRIVATE -ffp-contract=off)
  target_compile_definitions(nn_readers PRIVATE _POSIX_C_SOURCE=200809L)
  target_link_libraries(nn_readers PRIVATE gradwire_options PkgConfig::JANSSON PkgConfig::NN_FORMATS)
  target_sources(nn PRIVATE $<TARGET_OBJECTS:nn_readers>)
  target_link_libraries(nn INTERFACE $<LINK_ONLY:PkgConfig::NN_FORMATS>)
endif()

# Optimised whatever the build type, so that a test of the dev build tests these loops.  Sanitizers
# make them so large that gcc takes minutes to optimise them fully, and clang as long for anything:
# there they have none.
set(NN_LOOPS -O3)
set(NN_LOOPS_OPTIONS gradwire_options)
if(GRADWIRE_SANITIZE AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
  set(NN_LOOPS -O1)
  # In unrolled tiles these checks take most of the compile time.  Accesses are still checked.
  set_source_files_properties(src/cpu/kernels/rows.c src/cpu/kernels/dots.c src/cpu/kernels/blocked.c src/cpu/kernels/sparse.c
    PROPERTIES COMPILE_OPTIONS
    "-fno-sanitize=pointer-overflow,null,alignment,object-size;-fno-sanitize-address-use-after-scope")
  # At -O1 this file takes eight times as long to compile.
  set_source_files_properties(src/cpu/kernels/transforms.c PROPERTIES COMPILE_OPTIONS -Og)
elseif(GRADWIRE_SANITIZE)
  set(NN_LOOPS_OPTIONS)
endif()
if(CMAKE_C_COMPILER_ID STREQUAL "GNU") # on AArch64 early scheduling spills a tile's sums
  list(APPEND NN_LOOPS -fno-schedule-insns)
  # gcc would compute the vectors of approx.h one after the other.
  set_source_files_properties(src/cpu/kernels/kernels.c PROPERTIES COMPILE_OPTIONS -fno-tree-ter)
endif()
set_source_files_properties(src/blas/weighted_sum.c PROPERTIES COMPILE_OPTIONS "${NN_LOOPS}")
function(nn_loops file isa)
  set(table ${file}_${isa})
  add_library(nn_${table} OBJECT src/cpu/kernels/${file}.c)
  target_include_directories(nn_${table} PRIVATE include)
  string(TOUPPER ${file} macro)
  target_compile_definitions(nn_${table} PRIVATE ISA=${isa})
  if(file MATCHES "kernels|steps")
    target_compile_definitions(nn_${table} PRIVATE ${macro}=${table})
  endif()
  target_link_libraries(nn_${table} PRIVATE ${NN_LOOPS_OPTIONS})
  target_compile_options(nn_${table} PRIVATE ${NN_LOOPS} -ffp-contract=off
    -fno-math-errno -fno-trapping-math ${ARGN})
  target_sources(nn PRIVATE $<TARGET_OBJECTS:nn_${table}>)
endfunction()

set(NN_AVX512 -mfma -mavx512f -mavx512dq -mavx512bw -mavx512vl -mprefer-vector-width=512)
foreach(file kernels steps tiles rows dots transforms blocked sparse losses masks norms pools
    rounding)
  nn_loops(${file} base)
  if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|amd64|AMD64")
    nn_loops(${file} avx2 -mavx2 -mfma)
    nn_loops(${file} avx512 ${NN_AVX512})
    if(file MATCHES "^(rows|rounding)$")
      nn_loops(${file} bf16 ${NN_AVX512} -mavx512bf16 -DBF16_PAIRS)
    endif()
  endif()
endforeach()

# The thin products, for each type.  Other CPUs leave those shapes to OpenBLAS.
function(nn_thin bits isa)
  set(name thin_f${bits}_${isa})
  add_library(nn_${name} OBJECT src/blas/thin.c)
  target_include_directories(nn_${name} PRIVATE include)
  target_compile_definitions(nn_${name} PRIVATE THIN=${name} THIN_F64=$<EQUAL:${bits},64>)
  target_link_libraries(nn_${name} PRIVATE ${NN_LOOPS_OPTIONS})
  target_compile_options(nn_${name} PRIVATE ${NN_LOOPS} -ffp-contract=off ${ARGN})
  target_sources(nn PRIVATE $<TARGET_OBJECTS:nn_${name}>)
endfunction()

if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|amd64|AMD64")
  foreach(bits 32 64)
    nn_thin(${bits} avx2 -mavx2 -mfma)
    nn_thin(${bits} avx512 -mfma -mavx512f -mavx512dq -mavx512vl)
  endforeach()
endif()

include(cmake/gpu.cmake)

# For others: find_package(nn), pkg-config nn.  `cmake --install build --component nn` is this alone.
include(CMakePackageConfigHelpers)
set(NN_CONFIG_DIR ${CMAKE_INSTALL_LIBDIR}/cmake/nn)
file(RELATIVE_PATH NN_PC_INCLUDEDIR
  ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_FULL_INCLUDEDIR})
list(JOIN NN_FORMAT_MODULES " " NN_FORMAT_REQUIRES)
configure_file(nn.pc.in nn.pc @ONLY)
configure_file(nnConfig.cmake.in nnConfig.cmake @ONLY)
write_basic_package_version_file(nnConfigVersion.cmake COMPATIBILITY SameMinorVersion)
install(TARGETS nn EXPORT nnTargets COMPONENT nn)
install(EXPORT nnTargets NAMESPACE nn:: DESTINATION ${NN_CONFIG_DIR} COMPONENT nn)
install(DIRECTORY include/nn DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT nn
  PATTERN internal EXCLUDE)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/nnConfig.cmake ${CMAKE_CURRENT_BINARY_DIR}/nnConfigVersion.cmake
  DESTINATION ${NN_CONFIG_DIR} COMPONENT nn)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/nn.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig
  COMPONENT nn)
