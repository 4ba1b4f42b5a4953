// Package testbed runs a whole Pollux cluster on one machine, and injects faults into it. Each host and witness has its
// own network and PID namespaces, and the networks between them can be cut.
//
// Everything lives in one session (session.go): a process that is PID 1 in new namespaces. Nothing that it creates is
// visible outside, and however it ends, the kernel removes all its processes, interfaces and bridges. Sessions are
// isolated from each other.
//
//	the session's network namespace: the switches     lan       cluster    repl
//	  machine a: br0 (uplink lan0), cluster0, repl0    |  \        |  |       |
//	  machine b: the same                              a   b ...   a  w       a ...
//	  the witness w: cluster0
//	  clients: lan0
//
// A machine (machine.go) is also a PID namespace. The session starts only its init process, and killing that kills
// everything on the machine at once, like a power cut.
package testbed
