// Package hostcheck qualifies this machine: it reads the facts that package facts judges, measures what has to be
// measured, and has machines of its own run (machines.go). It changes nothing, and leaves nothing behind.
package hostcheck
