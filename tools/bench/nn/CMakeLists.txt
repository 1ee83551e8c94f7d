# SPDX-License-Identifier: MIT
add_executable(nn-bench nn_bench.c)
target_compile_definitions(nn-bench PRIVATE _GNU_SOURCE)
target_link_libraries(nn-bench PRIVATE coordinator_run gradwire_options)

add_executable(nn-layer-bench layer_bench.c)
target_include_directories(nn-layer-bench PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(nn-layer-bench PRIVATE nn gradwire_options)
