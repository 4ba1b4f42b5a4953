// Package primaryfsm is the primary's state machine. It decides whether the guest runs, which of its output may leave
// the host, and what to propose to Raft. It is pure: Step takes an event and returns actions for the driver, with no
// I/O, goroutines or clock. Time enters only as the Retry event.
//
// Core records facts: the latest assignment, the stream's state, the captured and acknowledged epochs, and the
// proposals of this term. After every event it derives from them the state of the output gate, the state of the vCPUs
// and the pending proposals, and returns the differences as actions. An omission in one event handler therefore cannot
// leave the gate open in another.
//
// A replica is "entitled" if Raft would allow it to take over. To "seal" is to pick the epoch k that Protect will name,
// after which output is held.
//
// The tests check these invariants on random schedules:
//
//  1. The gate is open (output leaves immediately) only while the latest assignment is solo and names this process as
//     primary, and no epoch was sealed and no Protect proposed in its term.
//  2. Otherwise an epoch's output leaves only after the one replica that may be entitled has acknowledged the epoch.
//     This applies from the end of epoch k, before Protect is proposed, until a higher term settles the proposal: an
//     unknown outcome counts as protected. That is safe either way. If Protect was committed, the replica would
//     continue from the latest epoch it acknowledged, which is k or later. If not, only this host may run the guest.
//  3. At most one Protect is proposed per term, with one k and one replica. If it is rejected or its stream is lost,
//     GoSolo must raise the term before another epoch is sealed.
//  4. A proposal that can raise the term is never withdrawn. It is retried until this host's Raft log has applied an
//     assignment with a higher term, or until another proposal that raises the term replaces it. Retries keep the ID,
//     except after a rejection in an unchanged term. Verdicts and reports from peers can pause the guest or hold its
//     output, but never allow it to continue. Only Confirm, which changes no assignment, is settled by its verdict.
//  5. If a term higher than the assignment's is reported, the guest is paused and no output leaves, until an assignment
//     of that term names the primary or a Confirm proposed after the report is applied. If this process stalls for the
//     detection time, no output leaves until a Confirm proposed after the stall is applied.
//  6. Once the final epoch is captured, the vCPUs stay paused for the rest of the term. Switchover is never first
//     proposed after the switchover was abandoned (Cancel) or its stream was lost (GoSolo). If it was proposed before
//     the stream ended, it stays pending until the next Retry, because the peer closes the stream when it starts to run
//     the guest. The final epoch's held output leaves this host only after a higher term confirms it as primary.
//  7. No output leaves before a disk marker written since this process became primary is durable.
//  8. A higher term with a different primary is terminal: the vCPUs stop permanently and held output is dropped. Only a
//     new incarnation can be given the guest again.
//  9. A faulty primary proposes Surrender, never GoSolo, and its vCPUs do not run again.
//  10. A damaged page is repaired only with its content as of the latest captured epoch. The replica must hold all of
//     that epoch, or of an earlier one since which the page was not written. If the page was written since, or no
//     replica can supply it, the primary is faulty.
//  11. The only exception to 2 is lockstep: a frame of the current epoch may leave if the entitled replica's run has
//     sent it too, that run began at the latest captured epoch, and all earlier output has left.
//  12. Epochs omit memory only while the guest is fault tolerant neither in an applied assignment nor in one that a
//     pending proposal may produce. Their output is held like any other.
package primaryfsm
