// Package hostcheck qualifies the local host. It collects the facts that package hostrules evaluates, takes
// measurements, and runs test guests (guests.go). It changes nothing and leaves nothing behind.
package hostcheck
