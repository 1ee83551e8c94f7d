# SPDX-License-Identifier: MIT
# These stand for ranks on different machines.  The first two also run through shared memory.
foreach(part operations groups)
  gradwire_test(NAME test_lib_${part} SOURCES test_${part}.c ranks.c LIBS gradwire
    ENVIRONMENT GRADWIRE_SHARED_MEMORY=off LABELS lib threads e2e TIMEOUT 180)
endforeach()
gradwire_test(NAME test_lib_stripes SOURCES test_stripes.c ranks.c LIBS gradwire_objects
  ENVIRONMENT GRADWIRE_SHARED_MEMORY=off LABELS lib threads e2e long TIMEOUT 180)
foreach(part operations groups)
  gradwire_program_test(NAME test_lib_${part}_shared PROGRAM test_lib_${part}
    LABELS lib threads e2e long TIMEOUT 180)
endforeach()
gradwire_test(NAME test_lib_growth SOURCES test_growth.c ranks.c LIBS gradwire_objects LABELS lib)
gradwire_test(NAME test_lib_shares SOURCES test_shares.c ranks.c LIBS gradwire_objects LABELS lib)
gradwire_test(NAME test_lib_packing SOURCES test_packing.c ranks.c LIBS gradwire_objects
  LABELS lib threads e2e TIMEOUT 180)
gradwire_test(NAME test_lib_compression SOURCES test_compression.c LIBS gradwire m LABELS lib)
gradwire_test(NAME test_lib_stages SOURCES test_stages.c LIBS gradwire m LABELS lib)
gradwire_test(NAME test_lib_members SOURCES test_members.c network.c LIBS gradwire_objects
  LABELS lib)
gradwire_test(NAME test_lib_faults SOURCES test_faults.c network.c LIBS gradwire_objects
  LABELS lib)
gradwire_test(NAME test_lib_borrowing SOURCES test_borrowing.c network.c LIBS gradwire_objects
  LABELS lib)
gradwire_test(NAME test_lib_placement SOURCES test_placement.c network.c LIBS gradwire_objects
  LABELS lib)
gradwire_test(NAME test_lib_paths SOURCES test_paths.c network.c LIBS gradwire_objects LABELS lib)
gradwire_test(NAME test_lib_topology SOURCES test_topology.c network.c LIBS gradwire_objects
  LABELS lib)
gradwire_test(NAME test_lib_neighbours SOURCES test_neighbours.c fake_memory.c network.c
  LIBS gradwire_objects LABELS lib)
gradwire_test(NAME test_lib_shared_memory SOURCES test_shared_memory.c ranks.c
  LIBS gradwire_objects LABELS lib threads e2e)
gradwire_label(heavy test_lib_members test_lib_paths)
add_executable(interfaces_rank interfaces_rank.c)
target_link_libraries(interfaces_rank PRIVATE gradwire gradwire_options)
set_target_properties(interfaces_rank PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
if(NOT CMAKE_CROSSCOMPILING)
  gradwire_script_test(NAME lib_interfaces LABELS lib e2e long TIMEOUT 180
    COMMAND python3 tests/lib/interfaces.py $<TARGET_FILE:interfaces_rank>)
endif()
if(NOT GRADWIRE_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
  gradwire_script_test(NAME lib_installed LABELS lib e2e long TIMEOUT 180
    COMMAND python3 tests/lib/installed.py ${PROJECT_BINARY_DIR}/lib)
endif()

# The gate has shorter tests of the same code.
gradwire_label(long test_lib_members)
