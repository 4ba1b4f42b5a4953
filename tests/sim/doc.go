// Package sim runs two hosts in one process: the real decisions (lockstep/primaryfsm, replica/replicafsm,
// cluster/raftstate) under a seeded scheduler with a hostile network, a slow and forgetful Raft, disks that fail,
// clocks that drift, processes that die or freeze, operators, and daemons that come and go. The drivers around the
// decisions are small models of lockstep's engine, replica's Side, dataplane and the daemon's supervisor: what they do
// with each action, without memory, files or sockets.
//
// The checks (checks.go) know nothing of the implementation. They see what leaves the hosts, what Raft has committed,
// what is in the event logs, and what each copy of the guest consists of: a guest is the chain of its events, so
// whether an image contains what a client has seen is a question of ancestry.
//
// A schedule is a function of its seed (plan.go): the faults and their times are drawn first, so that they can be
// removed one by one when a schedule fails (shrink.go). README.md describes how it is used and what it leaves out.
package sim
