# SPDX-License-Identifier: MIT
file(GLOB web CONFIGURE_DEPENDS web/*.html web/*.css web/*.js)
add_custom_command(OUTPUT page_bytes.c DEPENDS embed.cmake ${web} VERBATIM
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=page_bytes.c -P ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake)

add_library(coordinator_dashboard STATIC dashboard.c page_bytes.c prometheus.c report.c)
target_compile_definitions(coordinator_dashboard PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_dashboard PUBLIC coordinator_run PRIVATE gradwire_options)
