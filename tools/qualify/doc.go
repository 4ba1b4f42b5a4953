// Package qualify is what a qualification finds out: questions with their answers, the verdict that follows
// from them, and the forms in which people and programs get them. It is pure: nothing here looks at a machine.
package qualify
