# SPDX-License-Identifier: MIT
#
# cpack runs this for a build without PTX.  A package must also serve the machines that have a card.
message(FATAL_ERROR "This build has no kernels for NVIDIA's cards, which the packages contain. "
  "Install clang, configure with -DNN_PTX=ON, and build again.")
