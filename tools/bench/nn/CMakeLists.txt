# SPDX-License-Identifier: MIT
add_executable(nn-bench nn_bench.c)
target_compile_definitions(nn-bench PRIVATE _GNU_SOURCE)
target_link_libraries(nn-bench PRIVATE coordinator_run gradwire_options)

# The same program on the imitated machine, for tools/bench/cores/run.
add_executable(nn-bench-imitated EXCLUDE_FROM_ALL nn_bench.c ../cores/machine_from_environment.c)
target_link_libraries(nn-bench-imitated PRIVATE imitated_machine coordinator_run gradwire_options)

add_executable(nn-layer-bench layer_bench.c)
target_include_directories(nn-layer-bench PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(nn-layer-bench PRIVATE nn gradwire_options)
