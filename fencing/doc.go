// Package fencing detects silence on a stream, and stalls of this process. A detection only triggers a proposal to
// Raft: the package decides nothing, and no right to run a guest depends on its clocks.
//
// Time comes from CLOCK_BOOTTIME, which keeps running while the host is suspended and is independent of the wall clock.
package fencing
