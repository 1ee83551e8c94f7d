# SPDX-License-Identifier: MIT
find_package(Threads REQUIRED)
add_executable(nn-bench nn_bench.c ${PROJECT_SOURCE_DIR}/train/compute.c) # a node's threads
target_include_directories(nn-bench PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(nn-bench PRIVATE nn gradwire_options Threads::Threads)

add_executable(nn-layer-bench layer_bench.c)
target_include_directories(nn-layer-bench PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(nn-layer-bench PRIVATE nn gradwire_options)
