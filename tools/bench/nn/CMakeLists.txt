# SPDX-License-Identifier: MIT
add_executable(nn-bench nn_bench.c)
target_include_directories(nn-bench PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(nn-bench PRIVATE cluster nn gradwire_options)

add_executable(nn-layer-bench layer_bench.c)
target_include_directories(nn-layer-bench PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(nn-layer-bench PRIVATE nn gradwire_options)
