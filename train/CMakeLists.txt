# SPDX-License-Identifier: MIT
#
# The arithmetic of training on one node, without sockets.  No result depends on a clock.
find_package(Threads REQUIRED)
add_library(train STATIC buckets.c chosen_device.c device_choice.c fold.c leaves.c optimizers.c replica.c rounds.c
  loading.c local_steps.c round_rule.c samples.c staleness.c step_threads.c table_converter.c update.c
  input_scale.c output_range.c reachability.c
  work.c backends/backends.c backends/cpu.c backends/device.c backends/device_use.c
  backends/opener.c
  exchange/all_reduce.c exchange/averaging.c exchange/exchange.c exchange/mail.c exchange/mailbox.c
  exchange/segment.c exchange/segment_tasks.c exchange/servers.c exchange/shares.c)
set_target_properties(train PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
target_compile_definitions(train PRIVATE _GNU_SOURCE)
target_compile_options(train PRIVATE -ffp-contract=off)
set_source_files_properties(round_rule.c staleness.c PROPERTIES COMPILE_OPTIONS "-O3;-fno-math-errno;-fno-trapping-math")
target_link_libraries(train PUBLIC cluster nn PRIVATE gradwire_options Threads::Threads m)
