// Package cpu computes the CPU that a guest sees. A Model is complete: together with the vCPU's index and the vCPU
// count it determines every CPUID leaf, so the guest sees exactly the same CPU at each start on each host. A Host is
// what one machine can offer to guests. For computes a model that several hosts can run, and Host.Check explains why a
// host can't run a model.
//
// The package is pure: it takes CPUID leaves as data, and returns models as data and text. It makes no KVM calls and
// knows nothing of replication.
//
// Invariants: A feature is exposed only if this package knows it by name and checkpoints carry its state. Intersecting
// models is commutative, and the result's features are a subset of every host's. A model's text is complete: ParseModel
// returns the same model.
package cpu
