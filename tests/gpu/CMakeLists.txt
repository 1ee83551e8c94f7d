# SPDX-License-Identifier: MIT
#
# The stand-in for the CUDA driver, and the tests of the drivers.
#
# The stand-in is a libcuda.so.1 that runs the kernels' C source on the CPU, so the real programs run
# unchanged.  After registering tests in any later folder, call
#
#     gradwire_use_stand_in(TEST... [ONLY])
#
# These tests and their child processes then find the stand-in, and it is built with their programs.
# They also get the label gpu, by which `tools/test gpu` runs them on a real card, unless ONLY says
# that they need the settings below.  In that pass GRADWIRE_REAL_CARD is 1, so a test can also leave
# out just those of its cases.  By hand: LD_LIBRARY_PATH=build/stand-in PROGRAM.
#
# A bug in a kernel or in the use of the driver gives NaN, or aborts with a line "stand-in: ...".
# These variables are read whenever a card that is not in use is opened:
#   STAND_IN_CARDS=1, STAND_IN_MEMORY_MIB=4096, STAND_IN_PROCESSORS=4
#   STAND_IN_BLOCK_THREADS=1024, STAND_IN_BLOCK_SHARED_LEN=49152   the limits that it reports
#   STAND_IN_INTEGRATED=1           it shares the host's memory, and what is taken is the page cache
#   STAND_IN_EXCLUSIVE=1            it reports that it admits only one process
#   STAND_IN_SEED=0                 of the orders of launches, blocks and threads; read once
#   STAND_IN_EAGER=1                queued work runs at once, instead of when the host waits
#   STAND_IN_COUNTS=1               the process prints its launches, copies, waits and time at exit
#   STAND_IN_COUNTS_FILE=PATH       it writes them to this file at each wait; read once
#   STAND_IN_PTX=1                  an interpreter executes the embedded PTX, instead of the C source
#   STAND_IN_PROFILE=1              the process prints the runs of each kernel at exit, and with
#                                   STAND_IN_PTX the instructions of its warps, by kind
#   STAND_IN_INSTANT_AFTER=N        the cards take no time after N launches; read once
#   STAND_IN_MISMATCH=1             the driver cannot start, as its kernel module has another version
#   STAND_IN_FAULTY_CARD=N          the following concern only this card, instead of all
#   STAND_IN_CAPABILITY=75          it is too old
#   STAND_IN_BUSY=1                 it is in exclusive use
#   STAND_IN_FULL=1                 it has no memory for a context
#   STAND_IN_TAKEN_MIB=N            other programs use this much of its memory
#   STAND_IN_FULL_AFTER=N           N allocations succeed, whether on the card or pinned
#   STAND_IN_LOST_AFTER_LAUNCHES=N  it is lost after it has run N graphs
#   STAND_IN_HANGS_AFTER_LAUNCHES=N it prints a line after N graphs, and never answers again
#   STAND_IN_LOST_AFTER_CALLS=N     it is lost after N calls; opening it takes 6
#   STAND_IN_WRONG_BITS=1           it rounds towards zero; with 2 it always keeps subnormal numbers,
#                                   and with 3 it always flushes them

set(nn_source ${PROJECT_SOURCE_DIR}/nn/src)
file(GLOB kernel_sources CONFIGURE_DEPENDS ${nn_source}/gpu/kernels/*.c)
list(APPEND kernel_sources kernels/test_kernels.c)
file(GLOB interpreter_sources CONFIGURE_DEPENDS stand_in/ptx/*.c)
list(APPEND interpreter_sources stand_in/base.c stand_in/guarded.c stand_in/order.c)

# It has its own checks and no sanitizer, so that its fibers work and any program can load it.
add_library(stand_in SHARED stand_in/driver.c stand_in/fiber.c stand_in/graph.c stand_in/launch.c
  stand_in/meter.c ${nn_source}/base/thread.c ${kernel_sources})
target_include_directories(stand_in PRIVATE stand_in ${PROJECT_SOURCE_DIR} ${PROJECT_SOURCE_DIR}/nn/include)
get_target_property(warnings gradwire_options INTERFACE_COMPILE_OPTIONS)
list(FILTER warnings EXCLUDE REGEX "sanitize")
target_compile_options(stand_in PRIVATE ${warnings} -Wno-cast-align -O2 -ffp-contract=off
  -fno-math-errno -fno-strict-aliasing)
target_link_libraries(stand_in PRIVATE ptx_interpreter Threads::Threads m)
set_target_properties(stand_in PROPERTIES OUTPUT_NAME cuda SUFFIX .so.1 C_VISIBILITY_PRESET hidden
  LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/stand-in)

set(kernel_options -g0 -fsanitize=alignment -fno-sanitize-recover=alignment)
set(interpreter_options -O3 -ffp-contract=off -fno-math-errno -Wno-missing-field-initializers)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64" AND NOT CMAKE_CROSSCOMPILING)
  file(STRINGS /proc/cpuinfo fma_flags REGEX "^flags.* fma " LIMIT_COUNT 1)
  if(fma_flags)
    list(APPEND kernel_options -mfma)
  endif()
  if(fma_flags MATCHES " avx2 ")
    list(APPEND interpreter_options -mfma -mavx2)
  endif()
endif()
set_source_files_properties(${kernel_sources} PROPERTIES COMPILE_OPTIONS "${kernel_options}")

add_library(ptx_interpreter STATIC EXCLUDE_FROM_ALL ${interpreter_sources})
target_compile_options(ptx_interpreter PRIVATE ${warnings} ${interpreter_options})
set_target_properties(ptx_interpreter PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)

function(gradwire_use_stand_in)
  cmake_parse_arguments(PARSE_ARGV 0 T "ONLY" "" "")
  foreach(test ${T_UNPARSED_ARGUMENTS})
    # For a real card, tests/supervise.c removes this folder again.
    set_property(TEST ${test} APPEND PROPERTY ENVIRONMENT_MODIFICATION
      LD_LIBRARY_PATH=path_list_prepend:${PROJECT_BINARY_DIR}/stand-in)
    get_property(program TEST ${test} PROPERTY REQUIRED_FILES)
    if(program MATCHES "TARGET_FILE:([^>]+)>")
      add_dependencies(${CMAKE_MATCH_1} stand_in)
    endif()
    if(NOT T_ONLY)
      gradwire_label(gpu ${test})
    endif()
  endforeach()
endfunction()
add_dependencies(tests_with_threads stand_in)

# The drivers with the kernels of these tests, instead of libnn's.
add_library(test_drivers STATIC EXCLUDE_FROM_ALL rig.c ${nn_source}/gpu/device.c ${nn_source}/gpu/drivers/cuda.c
  ${nn_source}/gpu/drivers/context.c ${nn_source}/gpu/drivers/modules.c
  ${nn_source}/gpu/drivers/opencl.c ${nn_source}/gpu/drivers/support.c ${nn_source}/base/fail.c)
target_include_directories(test_drivers PUBLIC ${PROJECT_SOURCE_DIR} ${PROJECT_SOURCE_DIR}/nn/include)
target_compile_definitions(test_drivers PUBLIC _POSIX_C_SOURCE=200809L)
target_link_libraries(test_drivers PRIVATE gradwire_options Threads::Threads ${CMAKE_DL_LIBS})
nn_embed_kernels(test_drivers kernels/test_kernels.c)

gradwire_test(NAME test_driver SOURCES test_driver.c LIBS test_drivers)
gradwire_use_stand_in(test_driver)
gradwire_program_test(NAME test_driver_opencl PROGRAM test_driver ARGS opencl LABELS integration)

gradwire_test(NAME test_modules SOURCES test_modules.c LIBS test_drivers LABELS threads)

gradwire_test(NAME test_driver_refusals SOURCES test_driver_refusals.c LIBS test_drivers)
target_link_options(test_driver_refusals PRIVATE LINKER:--wrap=dlopen,--wrap=dlsym)

gradwire_script_test(NAME gpu_embed LABELS checks quick COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/embed)

# The gate has no OpenCL driver, but clang knows the language.
if(NN_HAS_PTX)
  gradwire_script_test(NAME gpu_opencl_syntax COMMAND sh -c
    [["$0" -cl-std=CL1.2 --target=spir64 -fsyntax-only "$1"/*.cl]] ${NN_CLANG} ${nn_BINARY_DIR}/nn-kernels)
endif()

gradwire_test(NAME test_stand_in SOURCES test_stand_in.c LIBS test_drivers)
gradwire_use_stand_in(test_stand_in ONLY)

gradwire_test(NAME test_interpreter SOURCES test_interpreter.c LIBS ptx_interpreter)

# The label ptx marks the tests that depend on clang's output.  tools/test-ptx runs them with another clang.
if(NN_HAS_PTX)
  gradwire_program_test(NAME test_driver_interpreted PROGRAM test_driver ENVIRONMENT STAND_IN_PTX=1 LABELS ptx)
  gradwire_use_stand_in(test_driver_interpreted ONLY)
  foreach(case search product mutants every_kernel subnormals)
    gradwire_script_test(NAME gpu_ptx_${case} TIMEOUT 600 LABELS e2e ptx
      COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/interpreted.py ${case})
    gradwire_use_stand_in(gpu_ptx_${case} ONLY)
  endforeach()
  gradwire_label("slow;long" gpu_ptx_every_kernel gpu_ptx_subnormals)
  set_property(TEST gpu_ptx_every_kernel gpu_ptx_subnormals PROPERTY REQUIRED_FILES
    $<TARGET_FILE:compare_backends> $<TARGET_FILE:test_ordered_product>)
  if(NOT GRADWIRE_SANITIZE)
    gradwire_script_test(NAME gpu_ptx_tensors TIMEOUT 300 LABELS e2e integration
      COMMAND tests/python/with-torch -B tests/gpu/interpreted.py tensors)
    gradwire_use_stand_in(gpu_ptx_tensors ONLY)
  endif()
endif()

add_executable(instant_coordinator instant_coordinator.c ${PROJECT_SOURCE_DIR}/coordinator/cmd/main.c)
target_compile_definitions(instant_coordinator PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(instant_coordinator PRIVATE coordinator_cmd gradwire_options ${CMAKE_DL_LIBS})
target_link_options(instant_coordinator PRIVATE LINKER:--wrap=nn_executor_prove,--wrap=nn_executor_train)
set_target_properties(instant_coordinator PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)

find_program(PTXAS ptxas PATHS /usr/local/cuda/bin)
if(PTXAS AND NN_HAS_PTX)
  gradwire_test(NAME test_ptx SOURCES test_ptx.c LIBS nn ARGS ${PTXAS} LABELS long ptx TIMEOUT 120)
endif()

find_path(CUDA_HEADERS cudaTypedefs.h PATHS /usr/local/cuda/include)
if(CUDA_HEADERS AND NOT CMAKE_CROSSCOMPILING)
  target_sources(test_driver PRIVATE cuda_api_check.c)
  set_source_files_properties(cuda_api_check.c PROPERTIES COMPILE_OPTIONS "-idirafter;${CUDA_HEADERS}")
endif()
