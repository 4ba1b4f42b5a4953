// Package shadow runs a second copy of the guest on the replica, for lockstep mode.
//
// A "run" starts from an epoch of the image, the common state. It receives the same frames as the primary's guest, and
// its output goes to the primary for comparison. It modifies neither the image nor the disks: its memory is a branch
// (vmm.Branch), and its disk writes stay in an Overlay. The next epoch ends the run and rolls back its changes. A
// failover also ends it, but merges its changes into the image, which then resumes like any other.
//
// replica/replicafsm decides whether a run starts, whether its output is reported, and whether a failover continues
// from it. Invariants:
//
//   - The stream never waits for a run to stop or start. A superseded run may briefly see parts of the next epoch, but
//     its output is no longer reported.
//   - A halted run keeps its state, pages and writes until the next run starts or lockstep ends.
package shadow
