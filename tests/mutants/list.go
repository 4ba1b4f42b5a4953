package mutants

import "slices"

// All are the mistakes, in the order of their numbers.
func All() []Mutant {
	return slices.Concat(engine(), replicas(), disks(), roles(), cluster(), machine(), preseeding(), lockstep(), mirror(), lanes(), restores(), retention())
}
