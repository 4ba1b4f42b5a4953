// Package paircheck qualifies two hosts of a running cluster as a pair. It checks each host's resources, the links
// between them, and whether a test guest survives injected faults. The evaluate*.go files are pure: they evaluate
// results and collect nothing.
//
// Existing guests are not touched. Everything that the package creates is removed when this process exits for any
// reason: the test guest by the hosts' daemons, and the clients' network namespace by the kernel.
package paircheck
