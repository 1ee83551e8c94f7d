# SPDX-License-Identifier: MIT
#
# gradwire_test(NAME test_x SOURCES a.c... LIBS lib... [ARGS a...] [LABELS l...] [TIMEOUT seconds])
#
# Builds one Check program and registers it with ctest.  The program may include any
# header of the tree by its path from the root ("rdt/core/recovery/rtt.h").  Exit 77 means skipped.
# In its environment: GRADWIRE_BIN, the directory of the programs; GRADWIRE_SOURCE, the
# root of the tree; GRADWIRE_CACHE=off, which spares the user's cache of images.
# TIMEOUT is what is ample on an idle machine, 60 by default.  The test is ended at ten times that.

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(CHECK REQUIRED IMPORTED_TARGET check)

# After gradwire_options: Check's float assertions print a float as a double.
add_library(gradwire_test_options INTERFACE)
target_compile_options(gradwire_test_options INTERFACE -Wno-double-promotion)
add_library(gradwire_marks STATIC ${PROJECT_SOURCE_DIR}/tests/marks.c)
target_link_libraries(gradwire_marks PRIVATE gradwire_options PUBLIC PkgConfig::CHECK)
target_link_options(gradwire_marks INTERFACE LINKER:--wrap=_mark_point)
target_link_libraries(gradwire_test_options INTERFACE gradwire_marks)

# What the tests labelled "threads" need, for the thread sanitizer's pass.
add_custom_target(tests_with_threads)

function(gradwire_test)
  cmake_parse_arguments(PARSE_ARGV 0 T "" "NAME;TIMEOUT" "SOURCES;LIBS;ARGS;LABELS")
  if(T_UNPARSED_ARGUMENTS OR NOT T_NAME OR NOT T_SOURCES)
    message(FATAL_ERROR "gradwire_test: bad arguments: ${ARGV}")
  endif()
  add_executable(${T_NAME} ${T_SOURCES})
  target_include_directories(${T_NAME} PRIVATE ${PROJECT_SOURCE_DIR})
  target_link_libraries(${T_NAME} PRIVATE ${T_LIBS} gradwire_options
    gradwire_test_options PkgConfig::CHECK Threads::Threads m rt)
  if(GRADWIRE_TESTS_WERROR)
    target_compile_options(${T_NAME} PRIVATE -O1 -Werror)
  endif()
  # Beside build/bin, not in it: a user looking for the programs should see only those.
  set_target_properties(${T_NAME} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
  if("threads" IN_LIST T_LABELS)
    add_dependencies(tests_with_threads ${T_NAME})
  endif()
  add_test(NAME ${T_NAME} COMMAND ${T_NAME} ${T_ARGS})
  gradwire_test_properties(${T_NAME} "${T_TIMEOUT}" ${T_LABELS})
endfunction()

# The same frame for a test that is a script: gradwire_script_test(NAME n COMMAND cmd arg...).
function(gradwire_script_test)
  cmake_parse_arguments(PARSE_ARGV 0 T "" "NAME;TIMEOUT" "COMMAND;LABELS")
  if(T_UNPARSED_ARGUMENTS OR NOT T_NAME OR NOT T_COMMAND)
    message(FATAL_ERROR "gradwire_script_test: bad arguments: ${ARGV}")
  endif()
  add_test(NAME ${T_NAME} COMMAND ${T_COMMAND} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  gradwire_test_properties(${T_NAME} "${T_TIMEOUT}" ${T_LABELS})
endfunction()

# ctest -j counts halves of a processor: a test that computes takes two of them, one that mostly
# waits for other processes one.
function(gradwire_test_properties name timeout)
  if(NOT timeout)
    set(timeout 60)
  endif()
  if(GRADWIRE_SANITIZE)
    math(EXPR timeout "4 * ${timeout}")
  endif()
  # A limit is only there to end a hang, so it must hold on a slow and busy machine too.
  set(slowdown 10)
  math(EXPR limit "${slowdown} * ${timeout}")
  set(halves 2)
  if("e2e" IN_LIST ARGN OR "netns" IN_LIST ARGN)
    set(halves 1)
  endif()
  # Check ends a single test after 4 s by default, which a sanitizer run exceeds.  What may take long
  # begins first (COST), or it would be left over when all else is done.
  set_tests_properties(${name} PROPERTIES
    TIMEOUT ${limit}
    COST ${timeout}
    SKIP_RETURN_CODE 77
    PROCESSORS ${halves}
    LABELS "${ARGN}"
    ENVIRONMENT "CK_DEFAULT_TIMEOUT=${timeout};CK_TIMEOUT_MULTIPLIER=${slowdown};GRADWIRE_CACHE=off;GRADWIRE_BIN=${PROJECT_BINARY_DIR}/bin;GRADWIRE_SOURCE=${PROJECT_SOURCE_DIR};XDG_STATE_HOME=${PROJECT_BINARY_DIR}/state")
  if("serial" IN_LIST ARGN)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()
