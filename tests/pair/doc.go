// Package pair runs the product's drivers on both hosts of a guest under a hostile schedule: the primary's engine, the
// replica's side with its disks, the data plane's roles and the daemon's decisions, joined by the Raft state. Only the
// machine, the network and Raft's log are simulated. Time is fake, so a schedule takes as long as its work. README.md
// describes the faults and the checks.
package pair
