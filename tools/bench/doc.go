// Package bench measures the overhead and the speed of Pollux. Machines differ and are noisy, so each figure comes with
// a baseline from the same run on the same machine, and the ratio is what matters. The guests run on KVM, and the links
// are real TCP connections with TLS.
//
// Rows have stable IDs: P1 checkpoint pause, P2 throughput, P3 latency, P4 failovers and switchovers, P5 bytes on the
// wire, P6 initial sync, P7 idle overhead, P8 memory, P9 pause by guest size, P10 disk writes with FLUSH, P11 latency
// between the hosts, P12 drills, snapshots and backups, P13 lockstep, P14 a stock kernel's failovers. P1, P5, P9 and
// part of P6 run in this process, on a guest that makes exactly the requested writes (scatter). The others run on a
// full cluster in the demo's lab, each group in a child process with its own session.
package bench
