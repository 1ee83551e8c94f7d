# SPDX-License-Identifier: MIT
#
# nn: neural networks on floats.  Builds alone (cmake -S nn), too.
#
#   nn          the engine: models, datasets in memory, and the back ends
#   nn_readers  everything that reads or writes files; needs the engine
#   nn_public   both as libnn.a, which is installed as nn::nn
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

# cmake/prefix_symbols.cmake cannot rename code that is generated only when a program is linked.
set(CMAKE_INTERPROCEDURAL_OPTIMIZATION OFF)
add_compile_options(-fno-lto)

# Bits matter here as much as speed, so a * b + c is never contracted.
function(nn_library name type)
  add_library(${name} ${type})
  target_include_directories(${name} PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/include)
  target_compile_options(${name} PRIVATE -ffp-contract=off)
  target_compile_definitions(${name} PRIVATE _POSIX_C_SOURCE=200809L)
  target_link_libraries(${name} PRIVATE gradwire_options)
endfunction()

# nn_sources(TARGET FOLDER FILE...), for a folder of src.
function(nn_sources target folder)
  list(TRANSFORM ARGN PREPEND src/${folder}/)
  target_sources(${target} PRIVATE ${ARGN})
endfunction()

# ---------- the engine ----------

nn_library(nn STATIC)
set_target_properties(nn PROPERTIES OUTPUT_NAME nn_engine)
nn_sources(nn base buffer.c cpu.c elementary.c fail.c file_bytes.c hash.c lifetimes.c memory.c philox.c sort.c
  thread.c)
nn_sources(nn dataset augment.c checked_rows.c dataset.c order.c packed.c view.c)
nn_sources(nn model blocks.c fingerprint.c graph.c init.c model.c node.c optim.c orders.c plan.c
  running.c spec.c tuning.c)
nn_sources(nn cpu arena.c cost.c group.c initializers.c leaf.c packed.c shortcuts.c update.c)
nn_sources(nn cpu/kernels best.c rounding_proof.c)
nn_sources(nn cpu/ops conv.c conv_input.c conv_output.c conv_weight.c correlate.c dense.c
  dense_panels.c dropout.c finite.c join.c loss.c norm.c op.c pointwise.c pool.c rounded.c softmax.c
  split.c unfold.c winograd.c winograd_weight.c)
nn_sources(nn cpu/inference batches.c direct.c inference.c ops.c plan.c tiled.c value.c weights.c
  window.c)
nn_sources(nn blas gemm.c library_copy.c multiply.c ordered.c product.c weighted_sum.c)

# OpenBLAS and the drivers of devices are loaded at run time.
set(NN_ENGINE_LIBRARIES PkgConfig::JANSSON PkgConfig::XXHASH ${CMAKE_DL_LIBS} m)
target_link_libraries(nn PRIVATE ${NN_ENGINE_LIBRARIES} pthread) # which no public call needs

include(cmake/loops.cmake)
include(cmake/gpu.cmake)

# ---------- the readers ----------

nn_library(nn_readers STATIC)
nn_sources(nn_readers readers/text cell.c date.c names.c notes.c number_list.c short_number.c spelling.c words.c)
nn_sources(nn_readers readers/io array.c array_file.c encoding.c file.c file_hash.c foreign.c
  gunzip.c idx.c image.c npy.c npyhead.c npz_arrays.c safetensors.c table.c)
nn_sources(nn_readers readers/data classes.c layout.c load.c log_factor.c schema.c site_rows.c
  schema_json.c unusable.c)
nn_sources(nn_readers readers/table centering.c csv.c date_column.c dialect.c encode.c extent.c fields.c
  frame.c grid.c header.c hints.c json_rows.c numbers.c origin.c profile.c selection.c settings.c
  site_table.c spellings.c stray_quotes.c text_column.c totals.c vocabulary.c)
nn_sources(nn_readers readers/loader channels.c column_sample.c folder.c image_cache.c image_list.c
  image_survey.c image_table.c images.c inspect.c inspect_images.c layout.c matrix_columns.c
  matrix_lines.c matrix_table.c pipeline.c pixel_order.c plain.c quantiles.c ranges.c
  record_arrays.c record_format.c record_request.c records.c robust.c rows.c scaling.c source.c
  histograms.c split.c split_names.c suspects.c)

set(NN_READER_LIBRARIES PkgConfig::JANSSON PkgConfig::XXHASH ZLIB::ZLIB ${CMAKE_DL_LIBS} m)
target_link_libraries(nn_readers PUBLIC nn PRIVATE ${NN_READER_LIBRARIES})

# These have loops over all values of a table.
set_source_files_properties(src/readers/loader/robust.c
  PROPERTIES COMPILE_OPTIONS "-O3;-fno-trapping-math")
set_source_files_properties(src/readers/io/array.c src/readers/loader/ranges.c
  src/readers/loader/rows.c PROPERTIES COMPILE_OPTIONS -O3)

# The core build replaces the readers of images and .npz files with files that refuse them.
# The libraries' flags reach only those readers, so a compiler cache shares all other objects.
if(GRADWIRE_CORE)
  set(NN_FORMAT_MODULES "")
  nn_sources(nn_readers readers/io image_absent.c npz_absent.c)
else()
  set(NN_FORMAT_MODULES libpng libjpeg libtiff-4 libwebp libwebpdemux libexif libzip)
  pkg_check_modules(NN_FORMATS IMPORTED_TARGET ${NN_FORMAT_MODULES})
  if(NOT NN_FORMATS_FOUND)
    message(FATAL_ERROR "Images and .npz files need the libraries above (Debian: "
      "libpng-dev libjpeg-dev libtiff-dev libwebp-dev libexif-dev libzip-dev). "
      "Install them, or build without these features: cmake --preset core")
  endif()
  nn_library(nn_formats OBJECT)
  nn_sources(nn_formats readers/io image_bmp.c image_decoder.c image_jpeg.c image_png.c
    image_png_orientation.c image_tiff.c image_webp.c npz.c)
  target_link_libraries(nn_formats PRIVATE PkgConfig::JANSSON PkgConfig::NN_FORMATS ZLIB::ZLIB)
  target_sources(nn_readers PRIVATE $<TARGET_OBJECTS:nn_formats>)
  target_link_libraries(nn_readers INTERFACE $<LINK_ONLY:PkgConfig::NN_FORMATS>)
  list(APPEND NN_READER_LIBRARIES PkgConfig::NN_FORMATS)
endif()

include(cmake/install.cmake)
