# SPDX-License-Identifier: MIT
#
# One program for each fuzz target.  With GRADWIRE_FUZZ libFuzzer drives it (tools/fuzz); in every
# other build it replays its corpus, and is a test.
add_library(fuzz_common STATIC fuzz.c)
add_library(fuzz_replay OBJECT replay.c)
target_compile_definitions(fuzz_replay PRIVATE _GNU_SOURCE)
target_link_libraries(fuzz_replay PRIVATE gradwire_options)
target_compile_definitions(fuzz_common PRIVATE _GNU_SOURCE)
target_link_libraries(fuzz_common PRIVATE gradwire_options)
add_custom_target(fuzzers)

# fuzz_target(NAME LIBS lib... [LABELS label...])
function(fuzz_target name)
  cmake_parse_arguments(PARSE_ARGV 1 T "" "" "SOURCES;LIBS;LABELS")
  set(program fuzz_${name})
  add_executable(${program} fuzz_${name}.c ${T_SOURCES})
  target_include_directories(${program} PRIVATE ${PROJECT_SOURCE_DIR})
  target_link_libraries(${program} PRIVATE fuzz_common ${T_LIBS} gradwire_options m)
  set_target_properties(${program} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
  add_dependencies(fuzzers ${program})
  if(GRADWIRE_FUZZ)
    # What guides the fuzzer is the code under test, not the target.
    set_source_files_properties(fuzz_${name}.c ${T_SOURCES} PROPERTIES
      COMPILE_OPTIONS -fno-sanitize=fuzzer-no-link)
    target_link_options(${program} PRIVATE -fsanitize=fuzzer)
  else()
    target_link_libraries(${program} PRIVATE fuzz_replay)
    add_test(NAME ${program} COMMAND ${program} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
    gradwire_test_properties(${program} 60 fuzz ${T_LABELS})
  endif()
endfunction()

find_package(ZLIB REQUIRED)
foreach(target frame handshake encrypted link addr)
  fuzz_target(${target} LIBS rdt_core LABELS rdt)
endforeach()
fuzz_target(endpoint SOURCES play.c play_net.c LIBS rdt_core LABELS rdt)
fuzz_target(message LIBS cluster LABELS cluster)
fuzz_target(config LIBS cluster nn LABELS cluster)
foreach(target npy safetensors csv table schema npz image)
  fuzz_target(${target} LIBS nn LABELS nn)
endforeach()
fuzz_target(idx LIBS nn ZLIB::ZLIB LABELS nn)
fuzz_target(codec LIBS collective LABELS cluster)
fuzz_target(collective LIBS collective LABELS cluster)
fuzz_target(secagg LIBS secagg LABELS cluster)
fuzz_target(federated SOURCES ../federated/study.c LIBS coordinator_core node_core fingerprint_once
  LABELS coordinator)
target_compile_definitions(fuzz_federated PRIVATE _GNU_SOURCE)
fuzz_target(segment LIBS train LABELS train)
fuzz_target(library LIBS gradwire_objects LABELS lib)
fuzz_target(coordinator SOURCES ../coordinator/fake_node.c LIBS coordinator_core LABELS coordinator)
