// Package fenceagent runs the standard fence agents: programs that switch a host's power through its BMC, a PDU or a
// hypervisor. On Debian they are in the package fence-agents; see fence_ipmilan(8).
//
// Their interface is defined in ClusterLabs' FenceAgentAPI.md. Parameters, including "action", are lines "key=value" on
// standard input. Only exit code 0 is success. For the action "status", 0 means on and 2 means off.
//
// The package guarantees:
//   - A timeout is a failure, never a success.
//   - A host counts as off only if a "status" after the command confirms it in both output and exit code. An
//     interpreter that can't find its script also exits with 2.
//   - No parameter's value ever appears in an error or a log line.
package fenceagent
