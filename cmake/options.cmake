# SPDX-License-Identifier: MIT
#
# What holds for every target of the tree: the language, the warnings, the sanitizers.
# Targets opt in with target_link_libraries(x PRIVATE gradwire_options); a header of
# ours that a foreign project compiles never drags these flags along.

option(GRADWIRE_TESTS "Build the tests" ${PROJECT_IS_TOP_LEVEL})
option(GRADWIRE_WERROR "Warnings are errors (dev presets and CI, not a user's build)" OFF)
set(GRADWIRE_SANITIZE "" CACHE STRING "address,undefined | thread | empty")
option(GRADWIRE_FUZZ "Build the libFuzzer targets (needs clang)" OFF)
option(GRADWIRE_CORE "Leave out the features that need image, ZIP, XML, HTTP or curses libraries" OFF)
if(GRADWIRE_CORE AND SKBUILD)
  message(FATAL_ERROR "The Python package has every feature, so it cannot be built with GRADWIRE_CORE")
elseif(GRADWIRE_CORE AND GRADWIRE_TESTS)
  message(FATAL_ERROR "The tests need every feature, so GRADWIRE_CORE requires -DGRADWIRE_TESTS=OFF")
endif()

set(CMAKE_C_STANDARD 17)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(PROJECT_IS_TOP_LEVEL AND NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()

# Assertions stay on in every build.
foreach(type RELEASE RELWITHDEBINFO MINSIZEREL)
  string(REPLACE "-DNDEBUG" "" CMAKE_C_FLAGS_${type} "${CMAKE_C_FLAGS_${type}}")
endforeach()

include(${CMAKE_CURRENT_LIST_DIR}/../nn/cmake/exact_math.cmake)

add_library(gradwire_options INTERFACE)
target_compile_options(gradwire_options INTERFACE
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wsign-conversion -Wcast-qual -Wcast-align
  -Wpointer-arith -Wwrite-strings -Wstrict-prototypes -Wmissing-prototypes -Wredundant-decls
  -Wundef -Wvla -Wswitch-enum -Wformat=2 -Wdouble-promotion -Wnull-dereference
  $<$<C_COMPILER_ID:GNU>:-Wlogical-op -Wduplicated-cond -Wduplicated-branches -Wjump-misses-init>
  # Numbers are named in enums, and in C such a constant is an int.
  $<$<C_COMPILER_ID:Clang>:-Wno-enum-float-conversion>
  -fno-omit-frame-pointer)
if(GRADWIRE_WERROR)
  target_compile_options(gradwire_options INTERFACE -Werror)
endif()
if(GRADWIRE_SANITIZE)
  target_compile_options(gradwire_options INTERFACE
    -fsanitize=${GRADWIRE_SANITIZE} -fno-sanitize-recover=all)
  target_compile_definitions(gradwire_options INTERFACE GRADWIRE_SANITIZED)
  if(GRADWIRE_SANITIZE STREQUAL "thread")
    target_compile_definitions(gradwire_options INTERFACE GRADWIRE_SANITIZED_THREAD)
  endif()
  target_link_options(gradwire_options INTERFACE -fsanitize=${GRADWIRE_SANITIZE})
  if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND GRADWIRE_SANITIZE MATCHES "address")
    # With vm.mmap_rnd_bits=32, the kernel may load a PIE where gcc 12's sanitizer has its heap.
    add_link_options($<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-no-pie>)
  endif()
endif()
if(GRADWIRE_FUZZ)
  # Coverage for libFuzzer in everything; the targets alone link its main.
  target_compile_options(gradwire_options INTERFACE -fsanitize=fuzzer-no-link
    -fno-sanitize-coverage=stack-depth) # it varies with address randomization
endif()
