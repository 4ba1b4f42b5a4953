// Package dataplane implements the process that holds one copy of a guest: `pollux dataplane --config FILE`. The host
// daemon starts it, but it keeps running without the daemon. It connects the machine (vmm), the primary's side
// (lockstep), the replica's side (replica) and the daemon's protocol (cluster/ipc), and leaves the decisions to them.
//
//	waiting -> primary              a Start names this process
//	waiting -> replica -> primary   sync, protection, failover
//	primary <-> replica             a switchover, any number of times; nothing is copied
//	primary -> exit (ExitReplaced)  the guest runs elsewhere: the vCPUs are stopped and the disks drained.
//	                                The daemon starts a new incarnation, which becomes the next replica
//
// The process opens its files and, unless configured otherwise, confines itself before it accepts any input. It runs
// the guest only under an assignment that its host's Raft log has applied. Package cluster/ipc defines the exit codes.
package dataplane
