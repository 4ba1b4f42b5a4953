// Package roles moves a data-plane process between its roles: candidate replica, replica and primary. It connects the
// replica's side (replica.Side), the primary's side (lockstep.Engine), the machine and the disks:
//
//	Applied ─> Side ─┬─> ColdStart, Activate ─> begin ─> Engine
//	                 └─> BecomeReplica <──────── final epoch ─┘
//
// The process becomes primary only under an assignment that its host's Raft log has applied. The machine's output
// passes through the engine, and is dropped while there is none.
//
// Sockets, certificates, the event log and operator commands stay outside the package, behind Config. The product and
// the pair simulation therefore run the same code.
package roles
