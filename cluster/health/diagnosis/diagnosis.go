// Package diagnosis decides whether a host or a guest has a problem, or soon will, and whether a guest would be better
// off on its replica's host.
//
// Each type takes timestamped observations and returns a verdict. None does I/O or reads a clock, and none is safe for
// concurrent use. Their users are:
//
//	cluster/host/sensors         -> Networks, NICs     the state of guests' bridges and taps
//	                             -> Trend              how file systems fill up
//	                             -> Modules, Shortage  memory errors, and too little memory
//	cluster/placement/quarantine -> Faults             which host has lost guests too often
//	cluster/health/selfcheck     -> Problems           what the daemon itself lacks
//	cluster/health/monitor       -> Condition, Planner which guest leaves its host, and why
//
// A verdict changes nothing by itself. It is a reason for an alarm, a switchover, or a proposal to quarantine a host.
package diagnosis
