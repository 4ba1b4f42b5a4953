// Package lincheck records the history that clients of a Redis server observe, and checks it for lost acknowledged
// writes, stale reads, duplicated writes and linearizability. It knows nothing about Pollux and works with any server
// that implements SET, GET, INCR and APPEND, so its verdict does not depend on the system under test.
//
// Two checkers examine the same history. The detectors (detect.go) rely on unique values and on comparisons of times;
// they count and describe anomalies. The linearizability check (model.go) uses porcupine with a sequential model of one
// key; it finds anomalies that the detectors miss, but answers only yes or no.
package lincheck
