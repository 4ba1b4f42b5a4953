// Package diagnosis decides whether a host or a guest is in trouble, or soon will be, and whether a guest would be better off on its replica's host.
//
// Who calls whom. Each type takes what somebody has seen, with the time of it, and returns a verdict. None does I/O or reads a clock,
// and none is safe for concurrent use.
//
//	cluster/host/sensors       -> Networks, Cards     what the bridges and taps of guests are like
//	                         -> Trend               how file systems fill up
//	cluster/placement/quarantine -> Faults              which host has lost guests too often
//	cluster/daemon           -> Modules, Shortage   errors of memory modules, and too little memory
//	                         -> Troubles            what the daemon itself lacks
//	                         -> Condition, Relief   which guest leaves its host, and why
//
// A verdict changes nothing by itself. It is a reason for an alarm, for a switchover, or for a proposal to keep a host out.
package diagnosis
