// Package demo demonstrates failover and tests it repeatedly. It sets up a cluster on one machine (tools/testbed), runs
// a guest under client load, and injects faults into the hosts. Checkers that know nothing about Pollux
// (tools/lincheck) then verify the history that the clients observed.
package demo
