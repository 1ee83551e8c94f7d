# SPDX-License-Identifier: MIT
#
# Defines `target` for linking what pkg_check_modules has found under `prefix`.  A shared library
# in the compiler's own search path is linked by name, so that -static selects its archive instead.
function(rdt_dependency target prefix)
  if(TARGET ${target})
    return()
  endif()
  set(searched ${CMAKE_C_IMPLICIT_LINK_DIRECTORIES} ${CMAKE_CXX_IMPLICIT_LINK_DIRECTORIES})
  set(libraries)
  foreach(library ${${prefix}_LINK_LIBRARIES})
    get_filename_component(directory "${library}" DIRECTORY)
    list(FIND searched "${directory}" position)
    if(position GREATER -1 AND library MATCHES "/lib([^/]+)[.]so$")
      set(library -l${CMAKE_MATCH_1})
    endif()
    list(APPEND libraries "${library}")
  endforeach()
  add_library(${target} INTERFACE IMPORTED)
  set_target_properties(${target} PROPERTIES
    INTERFACE_LINK_LIBRARIES "${libraries}" INTERFACE_LINK_OPTIONS "${${prefix}_LDFLAGS_OTHER}")
endfunction()
