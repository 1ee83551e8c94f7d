# SPDX-License-Identifier: MIT
#
# The native files of the wheel.  A wheel holds no symbolic links, so the libraries get their
# unversioned names.
add_custom_target(wheel_contents)
add_dependencies(wheel_contents coordinator node gradwire gradwire_compute gradwire_files rdt_shared)

install(TARGETS coordinator node RUNTIME DESTINATION gradwire/bin COMPONENT python)
install(FILES $<TARGET_FILE:gradwire> DESTINATION gradwire/lib RENAME libgradwire.so COMPONENT python)
install(TARGETS gradwire_compute gradwire_files LIBRARY DESTINATION gradwire/lib COMPONENT python)
install(FILES $<TARGET_FILE:rdt_shared> DESTINATION gradwire/lib RENAME librdt.so COMPONENT python)

# These go to the environment's share/.
set(share ${SKBUILD_DATA_DIR}/share)
install(FILES ../packaging/gradwire.1 DESTINATION ${share}/man/man1 COMPONENT python)
install(FILES ../packaging/gradwire.bash DESTINATION ${share}/bash-completion/completions
  RENAME gradwire COMPONENT python)
install(FILES ../packaging/gradwire.zsh DESTINATION ${share}/zsh/site-functions
  RENAME _gradwire COMPONENT python)
install(FILES ../packaging/gradwire.fish DESTINATION ${share}/fish/vendor_completions.d COMPONENT python)
