package consensus

import (
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/pollux-ha/pollux/storage/durable"
)

// paced wraps the log store so that a durable.LatencyMonitor monitors its writes, each of which ends in an fsync.
type paced struct {
	*raftboltdb.BoltStore
	file string
	pace *durable.LatencyMonitor
}

func (p paced) StoreLog(l *raft.Log) error { return p.StoreLogs([]*raft.Log{l}) }

func (p paced) StoreLogs(logs []*raft.Log) error {
	return p.pace.Do(p.file, func() error { return p.BoltStore.StoreLogs(logs) })
}

func (p paced) DeleteRange(first, last uint64) error {
	return p.pace.Do(p.file, func() error { return p.BoltStore.DeleteRange(first, last) })
}

func (p paced) Set(key, value []byte) error {
	return p.pace.Do(p.file, func() error { return withRoom(func() error { return p.BoltStore.Set(key, value) }) })
}

func (p paced) SetUint64(key []byte, value uint64) error {
	return p.pace.Do(p.file, func() error { return withRoom(func() error { return p.BoltStore.SetUint64(key, value) }) })
}
