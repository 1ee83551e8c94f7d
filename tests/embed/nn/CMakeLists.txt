# SPDX-License-Identifier: MIT
#
# A foreign project; `run` puts the program of nn/README.md beside it.
cmake_minimum_required(VERSION 3.22)
project(embed_nn LANGUAGES C)

find_package(nn 0.1 REQUIRED)
add_executable(network network.c)
target_link_libraries(network PRIVATE nn::nn)
