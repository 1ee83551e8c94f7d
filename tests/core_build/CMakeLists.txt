# SPDX-License-Identifier: MIT
#
# The core build.  The gate compiles nothing twice for it: the linker takes the *_absent.c files
# first, and then has no need for the files of the default build that they replace.
if(GRADWIRE_SANITIZE OR CMAKE_CROSSCOMPILING)
  return()
endif()
file(GLOB_RECURSE nn_absent ${PROJECT_SOURCE_DIR}/nn/src/*_absent.c)
file(GLOB_RECURSE coordinator_absent ${PROJECT_SOURCE_DIR}/coordinator/*_absent.c)

function(core_program program library)
  add_executable(core_${program} $<TARGET_OBJECTS:${program}> ${ARGN})
  target_link_libraries(core_${program} PRIVATE ${library} gradwire_options)
  target_link_options(core_${program} PRIVATE LINKER:--as-needed)
  set_target_properties(core_${program} PROPERTIES OUTPUT_NAME gradwire-${program}
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests/core)
endfunction()
core_program(coordinator coordinator_cmd ${nn_absent} ${coordinator_absent})
core_program(node node_doctor ${nn_absent})

gradwire_script_test(NAME core_build_programs LABELS e2e
  COMMAND /usr/bin/python3 -B tests/core_build/programs.py ${PROJECT_BINARY_DIR}/bin-tests/core)
gradwire_script_test(NAME core_build_preset LABELS e2e slow long TIMEOUT 600
  COMMAND /usr/bin/python3 -B tests/core_build/preset.py ${CMAKE_CURRENT_BINARY_DIR}/preset)
