package cosign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	memoryFile = "members.json"
	// maxListLen bounds each list in memory. The oldest entries are dropped, and remain in the event log.
	maxListLen = 256
)

// memory is the persistent state that a member keeps about the others, apart from their logs.
type memory struct {
	Cluster string             `json:"cluster"`
	Members map[string]*member `json:"members"`
	// Keys are the keys that members have presented directly, now or earlier. Only their cosignatures are kept.
	Keys     []string  `json:"keys,omitempty"`
	Findings []Finding `json:"findings,omitempty"`
	// Unwritten holds the details of log-seal events that are not in the event log yet.
	Unwritten []map[string]any `json:"unwritten,omitempty"`

	keys []seal.Key // Keys, parsed
}

// member is what another member has last presented.
type member struct {
	Key    string            `json:"key"`
	Serial string            `json:"serial"` // pki.Peer.JoinSerial
	Logs   map[seal.Kind]int `json:"logs"`   // numbers of the logs that it writes
	Counts []count           `json:"counts,omitempty"`
}

// count is a seal.Count with the size of the copy, in bytes, when it was first reported.
type count struct {
	seal.Count
	Offset int64 `json:"offset"`
}

// current returns the log that the member writes, or the zero Name if none is known.
func (m *member) current(kind seal.Kind) seal.Name {
	if m == nil || m.Logs[kind] == 0 {
		return seal.Name{}
	}
	key, _ := seal.ParseKey(m.Key) // validated earlier
	return key.Log(kind, m.Logs[kind])
}

func appendBounded[T any](list []T, more T) []T {
	return append(list[max(0, len(list)+1-maxListLen):], more)
}

func (n *Cosigner) load() error {
	path := filepath.Join(n.Dir, memoryFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read what is known of the other members' logs: %w", err)
	}
	var m memory
	damaged := err == nil && (json.Unmarshal(text, &m) != nil || !m.parse())
	if damaged || m.Cluster != n.Cluster {
		m = memory{Cluster: n.Cluster, Members: map[string]*member{}}
	}
	n.mu.Lock()
	n.memory = m
	n.mu.Unlock()
	if damaged {
		n.note(seal.CopyDamaged, map[string]any{"log": memoryFile, "reason": "it can't be read: open alarms about the logs of other members are lost"})
	}
	return nil
}

// parse validates the loaded state and parses its keys. It reports whether the state is usable.
func (m *memory) parse() bool {
	for _, text := range m.Keys {
		key, err := seal.ParseKey(text)
		if err != nil {
			return false
		}
		m.keys = append(m.keys, key)
	}
	for _, one := range m.Members {
		if one == nil || one.Logs == nil {
			return false
		}
	}
	return m.Members != nil
}

func (n *Cosigner) save(ctx context.Context) error {
	done, err := acquire(ctx, n.writing)
	if err != nil {
		return err
	}
	defer done()
	n.mu.Lock()
	var text []byte
	if n.dirty {
		text, err = json.Marshal(n.memory)
	}
	n.dirty = false
	n.mu.Unlock()
	if text == nil {
		return err
	}
	if err := durable.Rewrite(filepath.Join(n.Dir, memoryFile), append(text, '\n'), 0o600); err != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.dirty = true
		return fmt.Errorf("note what is known of the other members' logs: %w", err)
	}
	return nil
}

// note queues a log-seal event. It does not block.
func (n *Cosigner) note(what string, detail map[string]any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.noteLocked(what, detail)
}

func (n *Cosigner) noteLocked(what string, detail map[string]any) {
	detail["what"] = what
	if len(n.memory.Unwritten) == maxListLen {
		n.Log.Error("the event log can't be written; an event is lost", zap.Any("detail", detail))
		return
	}
	n.memory.Unwritten, n.dirty = append(n.memory.Unwritten, detail), true
}

// flushEvents writes the queued events to the event log.
func (n *Cosigner) flushEvents(ctx context.Context) error {
	done, err := acquire(ctx, n.writing)
	if err != nil {
		return err
	}
	defer done()
	for {
		n.mu.Lock()
		left := n.memory.Unwritten
		n.mu.Unlock()
		if len(left) == 0 {
			return nil
		}
		if err := n.Events.Append(ctx, audit.Event{Kind: audit.LogSeal, Actor: "daemon", Detail: left[0]}); err != nil {
			return err
		}
		n.mu.Lock()
		n.memory.Unwritten, n.dirty = n.memory.Unwritten[1:], true
		n.mu.Unlock()
	}
}

// learnKey records the key that a member presents, and the serial number of the certificate with which it joined. A
// replacement machine differs in both.
func (n *Cosigner) learnKey(key seal.Key, serial string) {
	name, text := key.Member(), key.String()
	n.mu.Lock()
	defer n.mu.Unlock()
	if w := n.watches[name]; w != nil {
		select {
		case w.asked <- struct{}{}:
		default:
		}
	}
	m := n.memory.Members[name]
	if m != nil && m.Key == text {
		n.dirty, m.Serial = n.dirty || m.Serial != serial, serial
		return
	}
	detail := map[string]any{"member": name, "key": text}
	if m != nil {
		detail["replaces"] = m.Key
	}
	n.noteLocked(seal.KeyPresented, detail)
	if m != nil && m.Serial == serial {
		n.addFindingLocked(key.Log(seal.Events, 1), otherKey, name+" signs with another key, although it has not rejoined")
	}
	n.memory.Members[name] = &member{Key: text, Serial: serial, Logs: map[seal.Kind]int{}}
	if !slices.Contains(n.memory.keys, key) {
		n.memory.Keys, n.memory.keys = appendBounded(n.memory.Keys, text), appendBounded(n.memory.keys, key)
	}
}

func (n *Cosigner) hasKey(name string, key seal.Key) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.memory.Members[name]
	return m != nil && m.Key == key.String()
}

// cosigners returns the keys whose cosignatures this member accepts.
func (n *Cosigner) cosigners() []seal.Key {
	keys := []seal.Key{n.key.Key}
	if n.Outside != nil {
		keys = append(keys, n.Outside.Key)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, key := range slices.Backward(n.memory.keys) {
		keys = append(keys, key)
	}
	return keys
}

// ownerWillSend reports whether a log is currently written by a watched member that responds.
func (n *Cosigner) ownerWillSend(log seal.Name) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.watches[log.Member]
	return w != nil && w.why == "" && n.memory.Members[log.Member].current(log.Kind) == log
}

// Finding is evidence that another member has tampered with its logs.
type Finding struct {
	ID       string    `json:"id"` // deduplicates findings
	Member   string    `json:"member"`
	Text     string    `json:"text"`
	At       time.Time `json:"at"`
	Accepted bool      `json:"accepted,omitempty"`
}
