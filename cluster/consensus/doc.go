// Package consensus runs Raft for one member. It maintains the log that orders the commands of package raftstate,
// forwards proposals to the leader, and manages cluster membership.
//
// It guarantees the following:
//   - A proposal has one of three outcomes, which are never confused: a verdict (the command is committed, and was
//     applied or rejected), definitely not submitted (ErrNoQuorum), or unknown (ErrUnknown). After a timeout or a loss
//     of leadership the outcome is unknown.
//   - A proposal may be sent several times and over several routes. The state machine detects duplicates, so the
//     verdict on any copy holds for all of them.
//   - Every proposal is signed by the member that it originates from. The leader checks that this member is authorized
//     to propose it, no matter how many members forwarded it.
//   - A voter that has lost its log rejoins under a new Raft ID.
package consensus
