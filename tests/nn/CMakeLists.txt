# SPDX-License-Identifier: MIT
foreach(module philox hash kernels steps tiles conv gemm model optim init leaf group dropout training
    rounding)
  gradwire_test(NAME test_${module} SOURCES test_${module}.c LIBS nn LABELS nn)
endforeach()
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|amd64|AMD64")
  foreach(isa sse2 avx2)
    gradwire_program_test(NAME test_group_${isa} PROGRAM test_group ENVIRONMENT GRADWIRE_ISA=${isa}
      LABELS nn)
    gradwire_program_test(NAME test_rounding_${isa} PROGRAM test_rounding
      ENVIRONMENT GRADWIRE_ISA=${isa} LABELS nn)
  endforeach()
endif()
gradwire_test(NAME test_gradient SOURCES test_gradient.c nets.c reference.c LIBS nn LABELS nn heavy)

foreach(module order dataset checked_rows augment cell date suspects)
  gradwire_test(NAME test_${module} SOURCES test_${module}.c LIBS nn_readers LABELS nn)
endforeach()
find_package(ZLIB REQUIRED)
set_source_files_properties(disk.c test_csv.c PROPERTIES COMPILE_DEFINITIONS _POSIX_C_SOURCE=200809L)
foreach(module idx source csv robust column_types table_layout table_rules safetensors npy numpy)
  gradwire_test(NAME test_${module} SOURCES test_${module}.c disk.c LIBS nn_readers ZLIB::ZLIB
    LABELS nn)
endforeach()

gradwire_script_test(NAME test_nn_bench COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/nn_bench.py
  LABELS nn)
set_property(TEST test_leaf test_gemm test_dataset APPEND PROPERTY LABELS threads)

# For who opens the same models again and again.
add_library(fingerprint_once INTERFACE)
target_sources(fingerprint_once INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/fingerprint_once.c)
target_link_options(fingerprint_once INTERFACE LINKER:--wrap=nn_fingerprint,--wrap=nn_product_fingerprint)

# Programs that are part of a test.
function(nn_program name)
  add_executable(${name} ${ARGN})
  target_include_directories(${name} PRIVATE ${PROJECT_SOURCE_DIR})
  target_link_libraries(${name} PRIVATE nn gradwire_options m)
  set_target_properties(${name} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
endfunction()

nn_program(optim_steps optim_steps.c)
gradwire_script_test(NAME test_pytorch_optim
  COMMAND tests/python/with-torch tests/nn/pytorch_optim.py $<TARGET_FILE:optim_steps>
  LABELS nn slow long)
nn_program(random_nets random_nets.c nets.c reference.c)
gradwire_script_test(NAME test_pytorch_nets
  COMMAND tests/python/with-torch tests/nn/pytorch_nets.py $<TARGET_FILE:random_nets>
  LABELS nn)
if(NOT GRADWIRE_SANITIZE) # the pass asan would leave it out
  gradwire_label(pytorch test_pytorch_nets)
endif()

# What tests/e2e/data.py asks about the samples of a run.
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
nn_program(predict ${PROJECT_SOURCE_DIR}/examples/predict.c)
target_link_libraries(predict PRIVATE nn_readers PkgConfig::JANSSON)

# The network of nn/README.md, as it stands there.  It takes every object of the engine, and so
# links only if none of them needs the readers.
add_custom_command(OUTPUT readme.c DEPENDS ${PROJECT_SOURCE_DIR}/nn/README.md VERBATIM
  COMMAND awk "/^```c$/ { on = 1; next } /^```/ { on = 0 } on" ${PROJECT_SOURCE_DIR}/nn/README.md
    > readme.c)
nn_program(readme_network ${CMAKE_CURRENT_BINARY_DIR}/readme.c)
target_link_options(readme_network PRIVATE
  "LINKER:--whole-archive,$<TARGET_FILE:nn>,--no-whole-archive")
gradwire_script_test(NAME test_readme_network COMMAND readme_network LABELS nn checks)
set_tests_properties(test_readme_network PROPERTIES
  PASS_REGULAR_EXPRESSION "^loss 0\\.[6-9].*\nloss 0\\.0.., 16 of 16 right\n$")

# A foreign project builds it against what is installed.
gradwire_script_test(NAME test_nn_embed LABELS nn checks
  COMMAND ${PROJECT_SOURCE_DIR}/tests/embed/nn/run ${PROJECT_BINARY_DIR}
    ${CMAKE_CURRENT_BINARY_DIR}/readme.c ${CMAKE_CURRENT_BINARY_DIR}/embed)

# A level that the CPU lacks runs as its best.
gradwire_test(NAME test_packed_inference SOURCES test_packed_inference.c nets.c reference.c LIBS nn
  LABELS nn)
foreach(isa sse2 avx2)
  gradwire_program_test(NAME test_packed_inference_${isa} PROGRAM test_packed_inference
    ENVIRONMENT GRADWIRE_ISA=${isa} LABELS nn)
endforeach()
foreach(program engine_bits layer_bits)
  nn_program(${program} ${program}.c)
  foreach(isa sse2 avx2 avx512)
    gradwire_script_test(NAME test_${program}_${isa} LABELS nn
      COMMAND env GRADWIRE_ISA=${isa} $<TARGET_FILE:${program}>)
  endforeach()
endforeach()

# The gate has shorter tests of the same code.
gradwire_label(long test_nn_bench test_nn_embed)
