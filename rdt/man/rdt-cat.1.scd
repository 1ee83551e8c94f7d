rdt-cat(1) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt-cat - copy data or carry TCP connections over reliable UDP

# SYNOPSIS

```
rdt-cat [OPTION]... HOST:PORT
rdt-cat [OPTION]... --listen [HOST]:PORT
rdt-cat [OPTION]... --listen [HOST]:PORT --to [NAME=][HOST:]PORT
rdt-cat [OPTION]... HOST:PORT --from [NAME=][HOST:]PORT
rdt-cat --keygen FILE
```

# DESCRIPTION

Copies standard input to the peer and the peer's data to standard output. It
exits when both inputs have ended and both sides have written everything.
Write an IPv6 address in brackets.

A terminal is read only if standard output is a terminal too; Ctrl-D ends the
input. If standard error is a terminal, it shows the progress, unless data is
typed or printed there.

At the end of the peer's data, it closes standard output. If that is the same
socket as standard input, as under *inetd*(8), it shuts down the sending
direction. On the master of a terminal in canonical mode, it types Ctrl-D.

# TUNNEL

Every TCP connection to the port of a *--from* reaches the target of the other
side's *--to* with the same name. Either side may give each option up to 32
times. A side connects only to its own targets, and opens only its own ports.
The listener serves up to 64 clients. If several offer a service, it uses the
newest. Both sides run until SIGINT, SIGTERM or SIGHUP.

Half-closes and resets are passed on, and a connection that is not read delays
no other. Connections outlast an outage that is shorter than the timeout. After
a longer one, or when a side stops, they are reset, and the client connects
again by itself. Host names are resolved again for each connection. An idle
tunnel sends a keep-alive every 25 seconds.

Connections also survive when one side gets a new address. If that is the
listener, it must listen on all addresses without *--tcp*, and no NAT or
firewall in front of the client may drop packets from the new address.

# KEYS

With a key, data is encrypted and authenticated. The first of these applies:
*--key-file*, *--plain*, and the environment variable *RDT_KEY*, which holds what
a key file would. Without any of them:

- A listener makes a new key, and prints the command for the
  other side, also with *--quiet*. That command passes the key in *RDT_KEY*,
  which other users cannot see. If the listener has several addresses, you may
  have to replace the one in the command.
- A tunnel's listener also saves that key, unless its port is 0, and uses it again
  with the same host name, address and services. It prints the file's name, which is
  in _$XDG_STATE_HOME/rdt-cat_ or _~/.local/state/rdt-cat_. To revoke the key, stop
  the listener and delete that file.
- Connecting is refused.

This holds on loopback too, which every user of the machine can reach.

The command is printed only if standard error is a terminal, or a file that no
other user can read. Otherwise the listener names a private file in _/proc_ that
holds the command for as long as the listener runs.

# OPTIONS

*-l*, *--listen*
	Print the bound address and accept one connection, or a tunnel's clients. Port 0
	picks a free port.

*--to* [_NAME_=][_HOST_:]_PORT_
	Offer this TCP target to the other side. The default host is 127.0.0.1. A
	name has up to 32 letters, digits, hyphens and underscores.

*--from* [_NAME_=][_HOST_:]_PORT_
	Accept TCP connections for the other side's target of that name. The default
	host is 127.0.0.1, which every user of this machine can reach.

*--from* [_NAME_=]-
	Carry one connection on standard input and output, as for the ProxyCommand of
	*ssh*(1), and exit when it ends. It must be the only service of a client.

*-k*, *--key-file* _FILE_
	Encrypt with this key, which the peer needs too; see *rdt_key_read*(3). A
	listener reports peers without it and keeps waiting.

*--keygen* _FILE_
	Write a random key to a new file and exit.

*--plain*
	Send clear text, which anyone on the path can read and alter, and accept any
	peer. Both sides need it. A tunnel refuses it.

*-t*, *--tcp*
	Use TCP while UDP does not pass, as through an SSH tunnel. Both sides need it.

*-n*, *--no-input*
	Do not read standard input. Use it for a receiver in a script or under ssh.

*-w*, *--timeout* _SECONDS_
	Give up on a peer that does not respond, from 0.1 to 86400. The default is 10
	while connecting and then 60, or 900 in a tunnel, but 2.5 once the peer's port
	has closed (10 with *--tcp*). An idle tunnel notices a closed port later.
	A peer whose input or output is blocked still responds. A tunnel's listener
	waits as long for its target to accept a connection, by default 10 seconds.

*--rate-limit* _RATE_
	Send at most this much, including headers and retransmissions, such as
	_20mbit_. The units are bit, kbit, mbit and gbit. All clients of a listener
	share its limit. To limit both directions, give it to both sides.

*-q*, *--quiet*
	Print only errors, and how to use a key that the listener made.

*--impair* _LINK_
	Pass received packets through a simulated link; see *rdt_link_parse*(3) and
	*rdt_link_model_load*(3).

*-h*, *--help*, *--version*
	Show the usage or the version.

# EXIT STATUS

0 if all data was written on both sides, 1 if the transfer is incomplete, 2 for
a usage error, and 3 if no connection was made. A tunnel exits with 0 after a
signal, unless it uses standard input and output.

# PROTOCOL

Data travels in ordered messages of up to 65536 bytes. An empty message ends it.
A second empty message confirms that the peer's data has been written.
The framing of a tunnel is in librdt's _docs/tunnel.md_.

# EXAMPLE

```
server$ rdt-cat --listen :7700 | tar x
listening on [::]:7700
on the other side, run: RDT_KEY=5f1c... rdt-cat 192.0.2.7:7700
client$ tar c photos | RDT_KEY=5f1c... rdt-cat 192.0.2.7:7700
```

```
server$ rdt-cat --listen :7800 --to 127.0.0.1:8080
listening on [::]:7800
on the other side, run: RDT_KEY=9b2e... rdt-cat 192.0.2.7:7800 --from 8081
client$ RDT_KEY=9b2e... rdt-cat 192.0.2.7:7800 --from 8081 &
client$ curl http://127.0.0.1:8081/
```

# SEE ALSO

*rdt*(7)
