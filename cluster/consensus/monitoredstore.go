package consensus

import (
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/pollux-ha/pollux/storage/durable"
)

// monitoredStore wraps the log store so that a durable.LatencyMonitor monitors its writes, each of which ends in an fsync.
type monitoredStore struct {
	*raftboltdb.BoltStore
	file string
	pace *durable.LatencyMonitor
}

func (p monitoredStore) StoreLog(l *raft.Log) error { return p.StoreLogs([]*raft.Log{l}) }

func (p monitoredStore) StoreLogs(logs []*raft.Log) error {
	return p.pace.Do(p.file, func() error { return p.BoltStore.StoreLogs(logs) })
}

func (p monitoredStore) DeleteRange(first, last uint64) error {
	return p.pace.Do(p.file, func() error { return p.BoltStore.DeleteRange(first, last) })
}

func (p monitoredStore) Set(key, value []byte) error {
	return p.pace.Do(p.file, func() error { return retryWhileFull(func() error { return p.BoltStore.Set(key, value) }) })
}

func (p monitoredStore) SetUint64(key []byte, value uint64) error {
	return p.pace.Do(p.file, func() error { return retryWhileFull(func() error { return p.BoltStore.SetUint64(key, value) }) })
}
