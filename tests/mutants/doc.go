// Package mutants holds small mistakes in the product's source, and finds out whether the tests notice them.
//
// Each mistake is a text in a file and its replacement; a text that is no longer there is an error. The tree is never
// touched: `go test -overlay` compiles the changed files instead. All mistakes are compiled at once, and each is
// inactive until the environment names it. So every test binary is built once, and it also serves for the unchanged
// tree.
package mutants
