# SPDX-License-Identifier: MIT
#
# The GPU back end: its host code, and its kernels as PTX and as OpenCL source.
set(NN_PTX AUTO CACHE STRING "Compile the kernels for NVIDIA's cards, with clang: ON | OFF | AUTO")
find_program(NN_AWK awk REQUIRED)
set(clang_names clang)
foreach(version RANGE 14 30)
  list(APPEND clang_names clang-${version})
endforeach()
find_program(NN_CLANG NAMES ${clang_names} NO_CMAKE_FIND_ROOT_PATH)

set(can_compile_ptx OFF)
if(NN_CLANG AND NN_PTX)
  execute_process(COMMAND ${NN_CLANG} --print-targets OUTPUT_VARIABLE targets ERROR_QUIET)
  execute_process(COMMAND ${NN_CLANG} -dumpversion OUTPUT_VARIABLE version ERROR_QUIET)
  if(targets MATCHES "nvptx64" AND version VERSION_GREATER_EQUAL 14)
    set(can_compile_ptx ON)
  endif()
endif()

# AUTO spends the time only where the result is used: on a machine with a card, in a Python package,
# and in a build whose tests check it.  tools/lib.sh looks for a card in the same way.
set(has_ptx OFF)
if(NN_PTX STREQUAL "AUTO")
  if(EXISTS /dev/nvidiactl OR EXISTS /proc/driver/nvidia OR EXISTS /usr/lib/wsl/lib/libcuda.so.1
      OR SKBUILD OR (GRADWIRE_TESTS AND NOT GRADWIRE_SANITIZE))
    set(has_ptx ${can_compile_ptx})
  endif()
elseif(NN_PTX AND NOT can_compile_ptx)
  message(FATAL_ERROR "NN_PTX=ON needs clang 14 or later with the NVPTX target (Debian: clang)")
elseif(NN_PTX)
  set(has_ptx ON)
endif()
set(NN_HAS_PTX ${has_ptx} CACHE INTERNAL "Whether this build has kernels for NVIDIA's cards")
message(STATUS "Kernels for NVIDIA's cards: ${NN_HAS_PTX}")

# A clang that finds a CUDA toolkit would write that version of PTX, which older drivers refuse.
# A new clang would turn the choice of an activation into hundreds of indirect branches.
function(nn_compile_ptx source output)
  set(subnormals preserve-sign)
  if(source MATCHES "/ieee_[^/]*$")
    set(subnormals ieee)
  endif()
  add_custom_command(OUTPUT ${output}
    COMMAND ${CMAKE_C_COMPILER_LAUNCHER} ${NN_CLANG} -std=c17 -O3 -ffreestanding
      --target=nvptx64-nvidia-cuda -march=sm_80 -Xclang -target-feature -Xclang +ptx70
      -Xclang -fconvergent-functions -Xclang -fdenormal-fp-math-f32=${subnormals}
      -ffp-contract=off -fno-math-errno -fno-strict-aliasing -fno-jump-tables
      -mllvm -pragma-unroll-threshold=1000000 -Werror=implicit-function-declaration
      --cuda-path=/dev/null -MD -MQ ${output} -MF ${output}.d -S ${source} -o ${output}
    DEPENDS ${source}
    DEPFILE ${output}.d
    VERBATIM)
endfunction()

# Any C compiler can put a file and its headers together, as OpenCL would see them.  OpenCL
# reserves the word "kernel", which convolutions use as a name.
function(nn_preprocess_for_opencl source output)
  separate_arguments(compiler_arguments UNIX_COMMAND "${CMAKE_C_COMPILER_ARG1}")
  add_custom_command(OUTPUT ${output}
    COMMAND ${CMAKE_C_COMPILER} ${compiler_arguments} -std=c17 -E -P -undef -nostdinc
      -D__OPENCL_VERSION__=120 -Dkernel=kernel_ -MD -MQ ${output} -MF ${output}.d
      ${source} -o ${output}
    DEPENDS ${source}
    DEPFILE ${output}.d
    VERBATIM)
endfunction()

# nn_embed_kernels(TARGET SOURCE...) gives a target the table of drivers/kernel_table.h, with the
# kernels of these files.  What it generates is in the folder TARGET-kernels.
function(nn_embed_kernels target)
  set(folder ${CMAKE_CURRENT_BINARY_DIR}/${target}-kernels)
  set(script ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/gpu_embed.awk)
  set(inputs)
  file(MAKE_DIRECTORY ${folder})
  foreach(source ${ARGN})
    cmake_path(ABSOLUTE_PATH source)
    cmake_path(GET source STEM stem)
    nn_preprocess_for_opencl(${source} ${folder}/${stem}.cl)
    list(APPEND inputs ${folder}/${stem}.cl)
    if(NN_HAS_PTX)
      nn_compile_ptx(${source} ${folder}/${stem}.ptx)
      list(APPEND inputs ${folder}/${stem}.ptx)
    endif()
  endforeach()
  add_custom_command(OUTPUT ${folder}/kernel_table.c
    COMMAND ${NN_AWK} -v output=${folder}/kernel_table.c -v has_ptx=$<BOOL:${NN_HAS_PTX}>
      -f ${script} /dev/null ${inputs}
    DEPENDS ${script} ${inputs}
    VERBATIM)
  target_sources(${target} PRIVATE ${folder}/kernel_table.c)
  set_source_files_properties(${folder}/kernel_table.c PROPERTIES
    INCLUDE_DIRECTORIES ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/../src/gpu/drivers
    COMPILE_OPTIONS -Wno-overlength-strings)
endfunction()

file(GLOB NN_GPU_SOURCES CONFIGURE_DEPENDS src/gpu/*.c src/gpu/ops/*.c src/gpu/drivers/*.c
  src/gpu/matrices/*.c)
file(GLOB NN_KERNEL_SOURCES CONFIGURE_DEPENDS src/gpu/kernels/*.c)
target_sources(nn PRIVATE ${NN_GPU_SOURCES})
nn_embed_kernels(nn ${NN_KERNEL_SOURCES})
