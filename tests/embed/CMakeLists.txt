# SPDX-License-Identifier: MIT
#
# A foreign project; `run` puts rdt/examples/message.c beside it.  With RDT_DIRECTORY it takes
# rdt's source in, with RDT_GIT it fetches it, else it finds the installed one.
cmake_minimum_required(VERSION 3.22)
project(embed LANGUAGES C CXX)

if(RDT_DIRECTORY)
  add_subdirectory(${RDT_DIRECTORY} rdt)
elseif(RDT_GIT)
  include(FetchContent)
  FetchContent_Declare(rdt GIT_REPOSITORY ${RDT_GIT} GIT_TAG main SOURCE_SUBDIR ${RDT_SUBDIR})
  FetchContent_MakeAvailable(rdt)
else()
  find_package(rdt 0.1 REQUIRED)
endif()
add_executable(message message.c)
target_link_libraries(message PRIVATE rdt::rdt)
add_executable(message_static message.c)
target_link_libraries(message_static PRIVATE rdt::rdt -static)
add_executable(api api.cc)
target_compile_features(api PRIVATE cxx_std_17)
target_compile_options(api PRIVATE -Wall -Wextra -Wpedantic -Werror)
target_link_libraries(api PRIVATE rdt::rdt)
if(TARGET rdt::rdt_shared)
  add_executable(message_shared message.c)
  target_link_libraries(message_shared PRIVATE rdt::rdt_shared)
endif()
