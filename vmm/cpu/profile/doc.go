// Package profile describes hosts: a CPU's CPUID leaves, and what a kernel's KVM makes of them. Tests use profiles in
// place of hardware, to try every policy of vmm/cpu on every host.
//
// A profile has two halves. The CPU's half (Processor) can come from published CPUID dumps, which are in
// testdata/processors. The other half (KVM) is either collected on a running host by `pollux qualify --profile`, or
// derived with rules taken from a kernel's source (Kernels).
//
// To turn a user's profile into a test, put the file into testdata/hosts under a descriptive name
// (xeon-6338-debian12.txt) and run
//
//	go test ./vmm/cpu/profile -update
//
// testdata/sent.golden then shows which policies start on it, alone and with every other host, and where the rules of
// its kernel mispredict it. A new kernel series needs one more element in Kernels, and one more letter in each row of
// the tables that follow it.
//
// The package is pure. A profile holds no serial numbers, addresses or host names.
package profile
