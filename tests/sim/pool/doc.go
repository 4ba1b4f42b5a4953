// Package pool tries placement (cluster/placement) on random clusters, against rules that know nothing of how it decides. It has only tests.
//
//	world_test.go    hosts, guests, and what their daemons do by themselves
//	leader_test.go   what a leader knows, and how it carries a step out
//	events_test.go   what happens to a cluster
//	rules_test.go    what has to hold
//	pool_test.go     the runs, and the deliberate mistakes
//
// `make sim-pool` runs 1,000,000 clusters. A failure names its seed: -pool.from SEED -pool.clusters 1 -v prints its
// trace.
package pool
