// Package hostrules is what can be seen of a host, and what it means for guests that are to outlive it. It is
// pure: package host reads the facts, and each file here judges one area of them.
//
// A check fails where guests can't run, can't be protected, or not as promised. It warns of what costs time or safety and
// leaves a host fit. What does not matter here is skipped or not asked at all: a check that cries wolf teaches people to
// pass over the others.
package hostrules
