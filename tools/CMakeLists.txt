# SPDX-License-Identifier: MIT
add_subdirectory(netem)
if(NOT GRADWIRE_CORE)
  foreach(suite codec core cores transport nn)
    add_subdirectory(bench/${suite})
  endforeach()
endif()
