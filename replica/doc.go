// Package replica is the replica's side of replication. It receives and commits checkpoints, keeps the guest's memory
// and disks at the latest committed epoch, and hands this image over when Raft makes the process the primary.
//
// The decisions are made by replica/replicafsm, a pure state machine. Side is its driver, and owns the streams, the
// silence detector and the image. The steps on the guest's critical path are
//
//	receive -> verify -> reserve journal space -> ack -> apply to RAM -> journal -> sync -> disk -> durable
//
// The goroutine that reads the stream performs all of them up to and including "apply to RAM". replica/store manages
// the disks. In lockstep mode, replica/shadow executes the guest from each epoch; such an execution is a "run".
//
// The package adds these invariants to those of the state machine:
//
//   - An epoch that the state machine has committed is applied even if its stream breaks, and the image is not used
//     until then.
//   - Two streams never access the image concurrently: each waits for its predecessor to end.
package replica
