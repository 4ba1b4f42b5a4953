// Package hostrules defines the facts about a host and evaluates what they mean for protected guests. It is pure:
// package hostcheck collects the facts, and each file here evaluates one area of them.
//
// A check fails if guests cannot run, cannot be protected, or not as promised. It warns about what costs performance or
// safety but leaves the host qualified. What does not apply is skipped or omitted, because false alarms teach operators
// to ignore the other checks.
package hostrules
