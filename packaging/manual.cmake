# SPDX-License-Identifier: MIT
#
# cmake -D SOURCE=TREE -D OUT=DIR -P manual.cmake: assembles the manual for installation.  Whatever a
# page links to outside docs/ is copied to DIR/source/, and the links are rewritten to match.
cmake_minimum_required(VERSION 3.20)

function(destination_of path result)
  string(REGEX REPLACE "^source/docs(/|$)" "" moved "source/${path}")
  set(${result} ${OUT}/${moved} PARENT_SCOPE)
endfunction()

file(GLOB_RECURSE queue RELATIVE ${SOURCE} ${SOURCE}/docs/*)
set(seen ${queue} docs)
while(queue)
  list(POP_FRONT queue path)
  destination_of(${path} destination)
  cmake_path(GET destination PARENT_PATH new_folder)
  if(NOT path MATCHES "\\.md$")
    file(COPY ${SOURCE}/${path} DESTINATION ${new_folder} NO_SOURCE_PERMISSIONS
      PATTERN __pycache__ EXCLUDE PATTERN *.md EXCLUDE)
    continue()
  endif()

  cmake_path(GET path PARENT_PATH folder)
  file(READ ${SOURCE}/${path} text)
  string(REPLACE "](" "@LINK@" text "${text}") # a lone bracket would break CMake's lists
  string(REGEX MATCHALL "@LINK@[A-Za-z0-9_.][A-Za-z0-9_./-]*[)#]" links "${text}")
  foreach(link ${links})
    string(REGEX MATCH "@LINK@(.*[^/])/?(.)$" _ ${link})
    set(end ${CMAKE_MATCH_2})
    cmake_path(SET target NORMALIZE ./${folder}/${CMAKE_MATCH_1})
    if(NOT EXISTS ${SOURCE}/${target})
      continue() # code, such as f[0](x)
    endif()
    if(NOT target IN_LIST seen)
      list(APPEND seen ${target})
      list(APPEND queue ${target})
    endif()
    destination_of(${target} moved)
    cmake_path(RELATIVE_PATH moved BASE_DIRECTORY ${new_folder})
    string(REPLACE ${link} "](${moved}${end}" text "${text}")
  endforeach()
  string(REPLACE "@LINK@" "](" text "${text}")
  file(WRITE ${destination} "${text}")
endwhile()
