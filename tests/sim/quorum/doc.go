// Package quorum runs the real Raft library with the Raft state as its state machine, over an in-memory network that
// loses, delays, duplicates and partitions, with voters that crash and come back. Package sim assumes Raft's contract;
// this one checks that the contract is kept: committed assignments never diverge, nothing that was answered is lost,
// and the Raft state's rules hold for what was committed.
//
// Threads and true time are real here, so a seed decides the faults and not the whole schedule.
package quorum
