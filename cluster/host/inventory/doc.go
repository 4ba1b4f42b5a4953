// Package inventory collects the facts about a host that determine whether two hosts can protect guests: its identity,
// capacity, disk flush latency, bridges, replication interfaces and clock. It only measures, and evaluates nothing.
package inventory
