# SPDX-License-Identifier: MIT
#
# Removes the options that would change results or drop the checks for NaN from the flags of the
# including folder.  A project that embeds this one keeps them for its own code.
set(inexact -ffast-math -funsafe-math-optimizations -fassociative-math -freciprocal-math
  -ffinite-math-only -fno-signed-zeros -fapprox-func -ffp-model=fast -Ofast)
list(JOIN inexact "|" inexact)
foreach(variable C_FLAGS C_FLAGS_DEBUG C_FLAGS_RELEASE C_FLAGS_RELWITHDEBINFO C_FLAGS_MINSIZEREL
    EXE_LINKER_FLAGS SHARED_LINKER_FLAGS)
  string(REGEX MATCHALL "${inexact}" found "${CMAKE_${variable}}")
  if(found)
    list(JOIN found " " found)
    message(STATUS "Ignoring ${found} in CMAKE_${variable}, since results must be reproducible")
    string(REPLACE "-Ofast" "-O3" CMAKE_${variable} "${CMAKE_${variable}}")
    string(REGEX REPLACE "${inexact}" "" CMAKE_${variable} "${CMAKE_${variable}}")
  endif()
endforeach()
