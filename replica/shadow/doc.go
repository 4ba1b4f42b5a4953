// Package shadow has a replica run its guest beside the primary, for lockstep.
//
// A run begins at an epoch of the image, the common state. It gets the frames that the primary's guest gets, and what it sends goes to the primary to be
// compared. It changes neither the image nor the disks: its memory is a branch (vmm.Branch), and its disk writes stay in an Overlay. The next epoch ends it,
// and all that it has done is taken back. A takeover ends it too, and makes all that it has done part of the image, which then goes on as any other.
//
// replica/replicafsm decides whether a run begins, is heard, and is taken over from. Invariants:
//
//   - The stream never waits for a run to stop or to begin. One whose epoch has been followed by the next may see parts of that for a moment: nobody hears it
//     any more.
//   - A run that is halted keeps its state, its pages and its writes until the next one begins or the runs end.
package shadow
