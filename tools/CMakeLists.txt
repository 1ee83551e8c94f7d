# SPDX-License-Identifier: MIT
foreach(tool netem bench/codec bench/core bench/cores bench/transport bench/nn)
  add_subdirectory(${tool})
endforeach()
