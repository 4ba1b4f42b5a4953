// Package paircheck qualifies two hosts of a running cluster as a pair: what each has, what lies between them, and whether a guest
// of theirs outlives what happens to it. The judge*.go files judge, and look at nothing themselves.
//
// Guests that are there are left alone. What it makes ends with this process, however that ends: the guest is removed by the
// hosts' daemons, and the clients' place in the network by the kernel.
package paircheck
