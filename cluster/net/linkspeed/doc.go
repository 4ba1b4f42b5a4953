// Package linkspeed measures a link between two hosts as a checkpoint stream would experience it: round-trip time, path
// MTU, and throughput in both directions. One side runs Serve and the other Measure. The load comes in short bursts, so
// that other guests' checkpoints can use the link in between.
package linkspeed
