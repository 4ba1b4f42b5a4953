// Package replicafsm is the replica's state machine. It decides which stream to accept, which epochs to acknowledge,
// when to propose a promotion to Raft and when to start the guest. It is pure: Step takes an event and returns actions
// for the driver, with no I/O, goroutines or clock.
//
//	Waiting -> Syncing -> Replica -> Promoting -> Activating -> Primary
//	   ^          |          |           |                        |
//	   +----------+----------+-----------+      Replica <---------+ (switchover)
//	                                            Ended   <---------+ (loser, stop)
//
// The "image" is this process's copy of the guest. A replica is "entitled" if Raft would allow it to take over. A "run"
// is the replica's own execution of the guest in lockstep mode, from one epoch until the next arrives.
//
// The tests check these invariants on random schedules:
//
//   - Acknowledgements and promotion are serialized. Once the replica has proposed a promotion, it acknowledges nothing
//     until a higher term is committed or the proposal is rejected under an unchanged assignment. A promotion names the
//     latest acknowledged epoch.
//   - It proposes a promotion only if the latest assignment in the local Raft log is protected, names this process and
//     has the highest known term, and the image is at or past the assignment's base epoch.
//   - While pages of the image are damaged, it acknowledges nothing, proposes no promotion and runs nothing, until the
//     primary has resent them. The acknowledgement of the next intact epoch covers the earlier ones.
//   - In lockstep mode the guest also runs here, from the latest acknowledged epoch, and its output never reaches
//     clients. That output is reported to the primary only while an epoch would be acknowledged. From the first report
//     until the next epoch is committed, a failover continues from that run or not at all.
//   - A mirror reboots the guest from the disks of the latest acknowledged epoch. An image with incomplete memory never
//     runs.
//   - Otherwise the guest does not run until the local Raft log has applied the assignment that names this process as
//     primary. A process that has stalled, and has received no verdict since, first proposes Confirm.
//   - Streams are accepted only from the assignment's primary, in the assignment's term.
//   - An image that is entitled according to Raft is never overwritten. (A primary that does not know the outcome of
//     its Protect raises the term before it resyncs the image. An image being resynced is not entitled until it is
//     complete again, whatever the assignment says.)
//   - A sync never overwrites the disk copy that the assignment records as current.
package replicafsm
