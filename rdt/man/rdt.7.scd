rdt(7) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt - reliable messages over UDP

# SYNOPSIS

```
cc program.c $(pkg-config --cflags --libs rdt)
```

# DESCRIPTION

librdt delivers messages of up to 4 GiB intact and exactly once despite loss,
reordering, duplication and corruption. With a pre-shared key it also encrypts
and authenticates them; see *rdt_key_read*(3).
There are four ways to run it:

*rdt_dial*(3)
	Blocking calls. A background thread keeps connections alive.

*rdt_thread_start*(3)
	The full endpoint API with your own state machine on that thread.

*rdt_uring_open*(3)
	A socket driver that you call from your main loop, a fixed tick or an event
	library.

*rdt_input*(3)
	The protocol alone, with your own I/O and clock.

Times are in nanoseconds. Calls that can fail return a negative error code. A
struct that starts with _size_ needs that field set to its sizeof, and zero in
any other field selects the default. The headers describe every field.

# ABI

A program built against librdt.so.1 runs with every later librdt.so.1. Functions
and constants are only added. Structs that start with _size_ grow only at the
end, and all others never change. A library rejects a configuration that sets a
field it does not know.

# SEE ALSO

*rdt-cat*(1), *rdt_open*(3), *rdt_connect*(3), *rdt_send*(3),
*rdt_addr_parse*(3), *rdt_conn_stats*(3), *rdt_link_open*(3),
*rdt_link_model_load*(3),
*rdt_uring_open_tcp*(3), *rdt_listen_primary*(3), *rdt_interrupt_open*(3),
*rdt_socket_fd*(3), *rdt_dial_start*(3)
