// Package perf attributes CPU time while a guest is under load: to the primary's and the replica's processes, their
// kernel time, the guest, and everything else.
//
// The kernel samples all CPUs at once (perf_event_open). The confined data planes take no part in this, so their
// confinement need not be relaxed.
package perf
