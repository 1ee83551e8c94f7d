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
  src/io/array.c
  src/io/array_file.c
  src/io/checked_rows.c
  src/data/augment.c
  src/kernels/best.c
  src/kernels/rounding_proof.c
  src/ops/conv.c
  src/ops/conv_input.c
  src/ops/conv_output.c
  src/ops/conv_weight.c
  src/ops/correlate.c
  src/ops/rounded.c
  src/ops/split.c
  src/ops/unfold.c
  src/ops/winograd.c
  src/ops/winograd_weight.c
  src/base/cpu.c
  src/text/cell.c
  src/text/date.c
  src/text/names.c
  src/text/spelling.c
  src/text/words.c
  src/text/notes.c
  src/text/short_number.c
  src/io/encoding.c
  src/io/image.c
  src/io/npz_arrays.c
  src/data/classes.c
  src/data/layout.c
  src/data/load.c
  src/data/packed.c
  src/data/schema.c
  src/data/schema_json.c
  src/data/unusable.c
  src/data/view.c
  src/base/buffer.c
  src/io/foreign.c
  src/table/grid.c
  src/table/json_rows.c
  src/table/numbers.c
  src/table/origin.c
  src/table/totals.c
  src/loader/inspect.c
  src/table/centering.c
  src/table/csv.c
  src/table/dialect.c
  src/table/date_column.c
  src/table/encode.c
  src/table/fields.c
  src/table/frame.c
  src/table/header.c
  src/table/profile.c
  src/table/hints.c
  src/table/selection.c
  src/table/settings.c
  src/table/spellings.c
  src/table/text_column.c
  src/table/vocabulary.c
  src/loader/channels.c
  src/loader/column_sample.c
  src/loader/folder.c
  src/loader/image_cache.c
  src/loader/image_list.c
  src/loader/image_survey.c
  src/loader/image_table.c
  src/loader/images.c
  src/loader/inspect_images.c
  src/loader/layout.c
  src/loader/matrix_columns.c
  src/loader/matrix_lines.c
  src/loader/matrix_table.c
  src/loader/record_arrays.c
  src/loader/record_format.c
  src/loader/record_request.c
  src/loader/records.c
  src/loader/split_names.c
  src/loader/pipeline.c
  src/loader/pixel_order.c
  src/loader/plain.c
  src/loader/quantiles.c
  src/loader/ranges.c
  src/loader/robust.c
  src/loader/rows.c
  src/loader/scaling.c
  src/loader/source.c
  src/loader/split.c
  src/data/dataset.c
  src/ops/dense.c
  src/ops/dense_panels.c
  src/model/group.c
  src/ops/dropout.c
  src/base/elementary.c
  src/base/fail.c
  src/io/file.c
  src/io/gunzip.c
  src/ops/finite.c
  src/model/fingerprint.c
  src/blas/gemm.c
  src/blas/library_copy.c
  src/blas/multiply.c
  src/blas/opencl.c
  src/graph/graph.c
  src/io/hash.c
  src/io/idx.c
  src/inference/batches.c
  src/inference/direct.c
  src/inference/inference.c
  src/inference/ops.c
  src/inference/plan.c
  src/inference/tiled.c
  src/inference/value.c
  src/inference/weights.c
  src/inference/window.c
  src/model/init.c
  src/ops/join.c
  src/model/leaf.c
  src/ops/loss.c
  src/base/memory.c
  src/model/model.c
  src/model/node.c
  src/ops/norm.c
  src/io/npy.c
  src/io/npyhead.c
  src/model/optim.c
  src/model/running.c
  src/model/tuning.c
  src/data/order.c
  src/base/philox.c
  src/base/sort.c
  src/model/packed.c
  src/model/plan.c
  src/ops/pointwise.c
  src/ops/pool.c
  src/blas/product.c
  src/blas/weighted_sum.c
  src/io/safetensors.c
  src/ops/softmax.c
  src/graph/blocks.c
  src/model/spec.c
  src/io/table.c
  src/base/thread.c)

# These have loops over all values of a table.
set_source_files_properties(src/loader/robust.c PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
set_source_files_properties(src/io/array.c src/loader/ranges.c src/loader/rows.c PROPERTIES COMPILE_OPTIONS -O3)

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
  target_sources(nn PRIVATE src/io/image_absent.c src/io/npz_absent.c)
else()
  set(NN_FORMAT_MODULES libpng libjpeg libtiff-4 libwebp libwebpdemux libexif libzip)
  pkg_check_modules(NN_FORMATS IMPORTED_TARGET ${NN_FORMAT_MODULES})
  if(NOT NN_FORMATS_FOUND)
    message(FATAL_ERROR "Images and .npz files need the libraries above (Debian: "
      "libpng-dev libjpeg-dev libtiff-dev libwebp-dev libexif-dev libzip-dev). "
      "Install them, or build without these features: cmake --preset core")
  endif()
  add_library(nn_readers OBJECT src/io/image_bmp.c src/io/image_decoder.c src/io/image_jpeg.c
    src/io/image_png.c src/io/image_tiff.c src/io/image_webp.c src/io/npz.c)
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
  set_source_files_properties(src/kernels/rows.c src/kernels/dots.c src/kernels/blocked.c src/kernels/sparse.c
    PROPERTIES COMPILE_OPTIONS
    "-fno-sanitize=pointer-overflow,null,alignment,object-size;-fno-sanitize-address-use-after-scope")
  # At -O1 this file takes eight times as long to compile.
  set_source_files_properties(src/kernels/transforms.c PROPERTIES COMPILE_OPTIONS -Og)
elseif(GRADWIRE_SANITIZE)
  set(NN_LOOPS_OPTIONS)
endif()
if(CMAKE_C_COMPILER_ID STREQUAL "GNU") # on AArch64 early scheduling spills a tile's sums
  list(APPEND NN_LOOPS -fno-schedule-insns)
  # gcc would compute the vectors of approx.h one after the other.
  set_source_files_properties(src/kernels/kernels.c PROPERTIES COMPILE_OPTIONS -fno-tree-ter)
endif()
set_source_files_properties(src/blas/weighted_sum.c PROPERTIES COMPILE_OPTIONS "${NN_LOOPS}")
function(nn_loops file isa)
  set(table ${file}_${isa})
  add_library(nn_${table} OBJECT src/kernels/${file}.c)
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
