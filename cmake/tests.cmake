# SPDX-License-Identifier: MIT
#
# gradwire_test(NAME test_x SOURCES a.c... LIBS lib... [ARGS a...] [ENVIRONMENT name=value...]
#   [LABELS l...] [TIMEOUT seconds])
#
# Builds one Check program and registers it with ctest.  The program may include any
# header of the tree by its path from the root ("rdt/core/recovery/rtt.h").  Exit 77 means skipped.
# In its environment: GRADWIRE_BIN, the directory of the programs; GRADWIRE_SOURCE, the
# root of the tree; GRADWIRE_CACHE=off; an empty HOME; and what tests/supervise.c allows.
# TIMEOUT is what is ample on an idle machine, 60 by default.  The test is ended at ten times that.
# The labels decide when it runs: see tools/passes.py and docs/testing.md.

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

# Every test runs under this program.  It is compiled now, so that it exists whichever targets are built.
set(GRADWIRE_SUPERVISE ${PROJECT_BINARY_DIR}/supervise)
set(supervise_source ${PROJECT_SOURCE_DIR}/tests/supervise.c)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${supervise_source})
if(NOT CMAKE_CROSSCOMPILING AND ${supervise_source} IS_NEWER_THAN ${GRADWIRE_SUPERVISE})
  try_compile(GRADWIRE_HAS_SUPERVISE ${PROJECT_BINARY_DIR} ${supervise_source}
    COPY_FILE ${GRADWIRE_SUPERVISE} OUTPUT_VARIABLE compiler_output)
  if(NOT GRADWIRE_HAS_SUPERVISE)
    message(FATAL_ERROR "${supervise_source} does not compile:\n${compiler_output}")
  endif()
endif()
# This target only gives clang-tidy the file's compile command.
add_library(supervise_for_lint OBJECT EXCLUDE_FROM_ALL ${supervise_source})
target_link_libraries(supervise_for_lint PRIVATE gradwire_options)

# Sets `variable` to the start of a test's command.  `program` is a target or a file.
# Further arguments are name=value, and are set after the environment has been restricted.
function(gradwire_supervised variable name program)
  set(start ${GRADWIRE_SUPERVISE} ${name})
  if(ARGN)
    list(APPEND start env ${ARGN})
  endif()
  if(CMAKE_CROSSCOMPILING)
    set(${variable} ${program} PARENT_SCOPE) # add_test then inserts the emulator
  elseif(TARGET ${program})
    set(${variable} ${start} $<TARGET_FILE:${program}> PARENT_SCOPE)
  else()
    set(${variable} ${start} ${program} PARENT_SCOPE)
  endif()
endfunction()

# What the scripts labelled "threads" need, for the thread sanitizer's pass.
add_custom_target(tests_with_threads)

# A C test program is a unit test, unless it has one of these labels.
set(GRADWIRE_NOT_UNIT "(^|;)(heavy|slow|long|serial|integration|e2e|netns)(;|$)")

function(gradwire_test)
  cmake_parse_arguments(PARSE_ARGV 0 T "" "NAME;TIMEOUT" "SOURCES;LIBS;ARGS;ENVIRONMENT;LABELS")
  if(T_UNPARSED_ARGUMENTS OR NOT T_NAME OR NOT T_SOURCES)
    message(FATAL_ERROR "gradwire_test: bad arguments: ${ARGV}")
  endif()
  add_executable(${T_NAME} ${T_SOURCES})
  target_include_directories(${T_NAME} PRIVATE ${PROJECT_SOURCE_DIR})
  target_link_libraries(${T_NAME} PRIVATE ${T_LIBS} gradwire_options
    gradwire_test_options PkgConfig::CHECK Threads::Threads m rt)
  if(NOT GRADWIRE_SANITIZE) # It compiles in half the time, and the libraries do the work.
    target_compile_options(${T_NAME} PRIVATE -O1)
  endif()
  # Beside build/bin, not in it: a user looking for the programs should see only those.
  set_target_properties(${T_NAME} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
  gradwire_program_test(NAME ${T_NAME} PROGRAM ${T_NAME} ARGS ${T_ARGS} ENVIRONMENT ${T_ENVIRONMENT}
    LABELS ${T_LABELS} TIMEOUT ${T_TIMEOUT})
endfunction()

# Registers a run of a C test program that is already defined:
# gradwire_program_test(NAME n PROGRAM target [ARGS a...] [ENVIRONMENT name=value...]).
function(gradwire_program_test)
  cmake_parse_arguments(PARSE_ARGV 0 T "" "NAME;PROGRAM;TIMEOUT" "ARGS;ENVIRONMENT;LABELS")
  if(T_UNPARSED_ARGUMENTS OR NOT T_NAME OR NOT T_PROGRAM)
    message(FATAL_ERROR "gradwire_program_test: bad arguments: ${ARGV}")
  endif()
  if(NOT "${T_LABELS}" MATCHES "${GRADWIRE_NOT_UNIT}")
    list(APPEND T_LABELS unit)
  endif()
  gradwire_supervised(start ${T_NAME} ${T_PROGRAM} ${T_ENVIRONMENT})
  add_test(NAME ${T_NAME} COMMAND ${start} ${T_ARGS})
  gradwire_test_properties(${T_NAME} "${T_TIMEOUT}" program ${T_LABELS})
  if(CMAKE_CROSSCOMPILING)
    set_property(TEST ${T_NAME} APPEND PROPERTY ENVIRONMENT ${T_ENVIRONMENT})
  endif()
  set_property(TEST ${T_NAME} PROPERTY REQUIRED_FILES $<TARGET_FILE:${T_PROGRAM}>)
  set_property(TARGET ${T_PROGRAM} PROPERTY GRADWIRE_IS_TEST ON)
endfunction()

# The same frame for a test that is a script: gradwire_script_test(NAME n COMMAND cmd arg...).
function(gradwire_script_test)
  cmake_parse_arguments(PARSE_ARGV 0 T "" "NAME;TIMEOUT" "COMMAND;LABELS")
  if(T_UNPARSED_ARGUMENTS OR NOT T_NAME OR NOT T_COMMAND)
    message(FATAL_ERROR "gradwire_script_test: bad arguments: ${ARGV}")
  endif()
  list(GET T_COMMAND 0 program)
  gradwire_supervised(start ${T_NAME} ${program})
  string(REGEX REPLACE "^[^;]+(.*)" "\\1" arguments "${T_COMMAND}") # list() would split an escaped ";"
  add_test(NAME ${T_NAME} COMMAND ${start} ${arguments} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  gradwire_test_properties(${T_NAME} "${T_TIMEOUT}" ${T_LABELS})
  if(TARGET ${program})
    set_property(TEST ${T_NAME} PROPERTY REQUIRED_FILES $<TARGET_FILE:${program}>)
  endif()
endfunction()

# gradwire_label(LABELS TEST...) adds a list of labels to tests of this folder.
function(gradwire_label added)
  foreach(test ${ARGN})
    get_property(labels TEST ${test} PROPERTY LABELS)
    if("${added}" MATCHES "${GRADWIRE_NOT_UNIT}")
      list(REMOVE_ITEM labels unit)
    endif()
    set_property(TEST ${test} PROPERTY LABELS ${labels} ${added})
  endforeach()
endfunction()

# Makes a target depend on all that a folder builds by default, except for the C test programs.
# A pass builds only those that its tests name as REQUIRED_FILES.
function(gradwire_depend_on_all_but_tests dependent folder)
  get_directory_property(targets DIRECTORY ${folder} BUILDSYSTEM_TARGETS)
  foreach(target ${targets})
    get_target_property(is_test ${target} GRADWIRE_IS_TEST)
    get_target_property(is_excluded ${target} EXCLUDE_FROM_ALL)
    if(NOT is_test AND NOT is_excluded)
      add_dependencies(${dependent} ${target})
    endif()
  endforeach()
  get_directory_property(subfolders DIRECTORY ${folder} SUBDIRECTORIES)
  foreach(subfolder ${subfolders})
    gradwire_depend_on_all_but_tests(${dependent} ${subfolder})
  endforeach()
endfunction()

# Leaves UBSan's checks of pointers out of the tests' own code, where they are slow to
# compile.  ASan still checks each access, and product sources in a test program keep all checks.
function(gradwire_skip_pointer_checks folder)
  file(GLOB sources ${PROJECT_SOURCE_DIR}/tests/*/*.c)
  get_directory_property(subfolders DIRECTORY ${folder} SUBDIRECTORIES)
  set_property(SOURCE ${sources} DIRECTORY ${subfolders}
    APPEND PROPERTY COMPILE_OPTIONS -fno-sanitize=pointer-overflow,null,alignment,object-size)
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
  set(labels ${ARGN} ${GRADWIRE_FOLDER_LABELS})
  # Check ends a single test after 4 s by default, which a sanitizer run exceeds.  What may take long
  # begins first (COST), or it would be left over when all else is done.
  set_tests_properties(${name} PROPERTIES
    TIMEOUT ${limit}
    COST ${timeout}
    SKIP_RETURN_CODE 77
    SKIP_REGULAR_EXPRESSION "^supervise: not started after the deadline"
    PROCESSORS ${halves}
    LABELS "${labels}"
    ENVIRONMENT "CK_DEFAULT_TIMEOUT=${timeout};CK_TIMEOUT_MULTIPLIER=${slowdown};GRADWIRE_CACHE=off;ORT_DISABLE_TELEMETRY=1;GRADWIRE_BIN=${PROJECT_BINARY_DIR}/bin;GRADWIRE_SOURCE=${PROJECT_SOURCE_DIR}")
  if("serial" IN_LIST ARGN)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()
